//! Decides which followers the entries of a leader do not reach, and which voters could take over.
//! The leader's check calls this once a second. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metastore_member_id::MemberId;
use metastore_proto::peerpb::ReplicationReport;

/// The result of asking a follower about its progress.
#[derive(Clone, Debug)]
pub(super) enum Answer {
    /// The follower is unreachable, or has not answered in time.
    Missing,
    /// The follower has an earlier version and sends no report, so a slow network cannot be told
    /// from one that drops the entries.
    Unsupported,
    Report(ReplicationReport),
}

/// The progress of the followers in one term.
pub(super) struct Followers {
    timeout: Duration,
    /// The length of the leader's log at the previous check.
    log_length: u64,
    followers: BTreeMap<MemberId, Follower>,
}

#[derive(Default)]
struct Follower {
    /// The number of entries that the follower has acknowledged.
    acknowledged: u64,
    /// The count of arrivals in the follower's last report, which grows while it receives bytes.
    arrivals: Option<u64>,
    stalled_for: Duration,
    unanswered_for: Duration,
}

impl Followers {
    pub(super) fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            log_length: 0,
            followers: BTreeMap::new(),
        }
    }

    /// Begins a check with the number of entries that each follower has acknowledged. Returns the
    /// followers that lacked entries at the previous check, and have acknowledged none since.
    pub(super) fn find_stalled(
        &mut self,
        log_length: u64,
        acknowledged: &BTreeMap<MemberId, u64>,
    ) -> Vec<MemberId> {
        let expected = std::mem::replace(&mut self.log_length, log_length);
        self.followers.retain(|id, _| acknowledged.contains_key(id));

        let mut stalled = Vec::new();
        for (&id, &acknowledged) in acknowledged {
            let follower = self.followers.entry(id).or_default();
            if acknowledged == follower.acknowledged && acknowledged < expected {
                stalled.push(id);
            } else {
                *follower = Follower {
                    acknowledged,
                    ..Follower::default()
                };
            }
        }
        stalled
    }

    /// Records the answer of a stalled follower. `elapsed` is the time since the previous check.
    pub(super) fn record(&mut self, id: MemberId, answer: &Answer, elapsed: Duration) {
        let Some(follower) = self.followers.get_mut(&id) else {
            return;
        };

        let is_stalled = match answer {
            // A large proposal of the follower can hold up its answers for a while. So a follower
            // that has reported before still counts as stalled. After the timeout it counts as down
            // instead.
            Answer::Missing => {
                follower.unanswered_for += elapsed;
                follower.arrivals.is_some() && follower.unanswered_for < self.timeout
            }
            Answer::Unsupported => {
                follower.unanswered_for = Duration::ZERO;
                false
            }
            Answer::Report(report) => {
                follower.unanswered_for = Duration::ZERO;
                // The follower is stalled if no byte has arrived since its last report, and its own
                // disk is not the reason.
                let previous = follower.arrivals.replace(report.arrivals);
                previous == Some(report.arrivals) && !report.waits_for_disk
            }
        };

        if is_stalled {
            follower.stalled_for += elapsed;
        } else {
            follower.stalled_for = Duration::ZERO;
        }
    }

    /// Returns the followers that respond, but receive no entries.
    pub(super) fn blocked(&self) -> BTreeSet<MemberId> {
        let followers = self.followers.iter();
        let blocked = followers.filter(|(_, follower)| follower.stalled_for >= self.timeout);
        blocked.map(|(id, _)| *id).collect()
    }

    /// Returns whether a member may still acknowledge the entries. That is always true for the
    /// leader.
    pub(super) fn can_acknowledge(&self, id: MemberId) -> bool {
        self.followers.get(&id).is_none_or(|follower| {
            follower.stalled_for < self.timeout && follower.unanswered_for < self.timeout
        })
    }
}

/// Returns each voter that could lead, with its group: the voter itself, and the others that could
/// lead and that its large pings have reached.
pub(super) fn healthy_groups(
    reports: &BTreeMap<MemberId, ReplicationReport>,
) -> BTreeMap<MemberId, BTreeSet<MemberId>> {
    let can_lead = |id: &MemberId| reports.get(id).is_some_and(|report| report.can_lead);
    let group = |(id, report): (&MemberId, &ReplicationReport)| {
        let reached = report.reached.iter().copied().map(MemberId::new);
        let members = reached.chain([*id]);
        (*id, members.filter(can_lead).collect())
    };
    let candidates = reports.iter().filter(|(id, _)| can_lead(id));
    candidates.map(group).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: MemberId = MemberId::new(2);
    const SECOND: Duration = Duration::from_secs(1);

    fn report(arrivals: u64) -> ReplicationReport {
        ReplicationReport {
            arrivals,
            ..ReplicationReport::default()
        }
    }

    /// Checks one follower of a log with 100 entries each second. Returns the state after the last
    /// check, and the seconds in which it was blocked.
    fn run(
        seconds: u64,
        acknowledged: impl Fn(u64) -> u64,
        answer: impl Fn(u64) -> Answer,
    ) -> (Followers, Vec<u64>) {
        let mut followers = Followers::new(SECOND * 5);
        let mut blocked = Vec::new();
        for second in 0..=seconds {
            let acknowledged = BTreeMap::from([(ID, acknowledged(second))]);
            for id in followers.find_stalled(100, &acknowledged) {
                followers.record(id, &answer(second), SECOND);
            }
            if followers.blocked().contains(&ID) {
                blocked.push(second);
            }
        }
        (followers, blocked)
    }

    #[test]
    fn a_follower_is_blocked_until_new_bytes_arrive() {
        let arrivals = |second| Answer::Report(report(second / 9));
        let (followers, blocked) = run(14, |_| 90, arrivals);
        assert_eq!(blocked, [6, 7, 8, 14]);
        assert!(!followers.can_acknowledge(ID));
        assert!(followers.can_acknowledge(MemberId::new(1)), "the leader");
    }

    #[test]
    fn a_follower_that_acknowledges_entries_is_not_asked() {
        let no_question = |_| panic!("the follower was asked");
        run(20, |second| second, no_question);
        run(20, |_| 100, no_question);
    }

    #[test]
    fn slow_links_and_disks_and_earlier_versions_are_not_blocked() {
        let slow_link = |second| Answer::Report(report(second / 4));
        let slow_disk = |_| {
            Answer::Report(ReplicationReport {
                waits_for_disk: true,
                ..report(0)
            })
        };
        let answers: [fn(u64) -> Answer; 3] = [slow_link, slow_disk, |_| Answer::Unsupported];
        for answer in answers {
            let (followers, blocked) = run(60, |_| 90, answer);
            assert!(blocked.is_empty(), "{blocked:?}");
            assert!(followers.can_acknowledge(ID));
        }
    }

    #[test]
    fn a_follower_that_is_down_is_not_blocked() {
        let (followers, blocked) = run(20, |_| 90, |_| Answer::Missing);
        assert!(blocked.is_empty(), "{blocked:?}");
        assert!(!followers.can_acknowledge(ID));
    }

    #[test]
    fn single_missing_answers_do_not_restart_the_timeout() {
        let answer = |second| match second % 2 {
            0 => Answer::Missing,
            _ => Answer::Report(report(0)),
        };
        assert_eq!(run(7, |_| 90, answer).1, [6, 7]);
    }

    #[test]
    fn a_group_has_only_healthy_members_that_were_reached() {
        let voter = |can_lead, reached: &[u64]| ReplicationReport {
            can_lead,
            reached: reached.to_vec(),
            ..report(0)
        };
        let [m2, m3, m4] = [2, 3, 4].map(MemberId::new);
        let reports = BTreeMap::from([
            (m2, voter(true, &[3, 4, 5])),
            (m3, voter(true, &[])),
            (m4, voter(false, &[2, 3])),
        ]);
        let expected = [(m2, BTreeSet::from([m2, m3])), (m3, BTreeSet::from([m3]))];
        assert_eq!(healthy_groups(&reports), BTreeMap::from(expected));
    }
}
