//! The lessor, which keeps the deadline of each lease on the leader. Background tasks *promote* it
//! when this member becomes the leader, tell it about grants and revocations, and ask it for
//! expired leases. Clients' renewals reach it through `local_lessor.rs`. A *checkpoint* is a log
//! entry with the remaining TTLs of leases.
//!
//! Only the leader measures time; as in etcd, its lessor is called the primary one. When a member
//! becomes the leader, every lease starts with its full TTL, or with the remaining TTL of its last
//! checkpoint (etcd: lessor.Promote, server/lease/lessor.go). All results belong to the term in
//! which the lessor was promoted, and are invalid in any other term.
//!
//! A renewal takes O(1), because it does not touch the queue of deadlines. An outdated entry of the
//! queue is corrected when it reaches the front.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap, HashSet};
use std::time::{Duration, Instant};

use metastore_raft::NotPrimaryLessor;
use metastore_state_machine::MAX_LEASE_TTL_SECONDS;
use parking_lot::Mutex;

use crate::lease_time::LeaseTime;

#[derive(Debug, Clone, Copy)]
struct TimedLease {
    ttl: i64,
    deadline: Instant,
}

/// The state of the [`Lessor`].
#[derive(Default)]
struct Clock {
    /// The clock for all deadlines, which leaves out the time for which the process was suspended.
    time: LeaseTime,
    /// The term in which this member is the leader.
    term: u64,
    /// The TTL and the deadline of each lease, or `None` while this member is not the leader.
    leases: Option<HashMap<i64, TimedLease>>,
    /// The queue of the times at which leases may expire, with their IDs. Each lease has at least
    /// one entry that is not later than its deadline.
    due: BinaryHeap<Reverse<(Instant, i64)>>,
    /// The leases whose revocation was proposed in `term`. A leader that loses its quorum and
    /// regains it is promoted again in the same term, and its proposals can still be committed. So
    /// such a promotion must not restart the TTL of these leases.
    revoking: HashSet<i64>,
    /// The leases whose remaining TTL is being written to the log in `term`.
    checkpointing: HashSet<i64>,
}

/// The deadlines of all leases on the leader.
#[derive(Default)]
pub(crate) struct Lessor {
    lessor: Mutex<Clock>,
}

/// A lease as the applied log describes it, for a promotion.
pub(crate) struct LeaseState {
    pub(crate) id: i64,
    pub(crate) ttl: i64,
    /// The remaining seconds according to the lease's last checkpoint, or 0 if there is none.
    pub(crate) remaining: i64,
}

/// A list of leases, with the term for which it is valid. The caller must propose its commands for
/// these leases in that term, and in no other.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct InTerm<T> {
    pub(crate) term: u64,
    pub(crate) leases: Vec<T>,
}

/// Converts a TTL to a duration that can be added to an `Instant` without an overflow. An imported
/// lease may have any TTL.
pub(crate) fn seconds(seconds: i64) -> Duration {
    let seconds = seconds.clamp(0, MAX_LEASE_TTL_SECONDS);
    Duration::from_secs(seconds.unsigned_abs())
}

/// Converts a duration to seconds. It rounds up, because a lease must not expire before the TTL
/// that its client has received.
fn seconds_rounded_up(remaining: Duration) -> i64 {
    let started_second = u64::from(remaining.subsec_nanos() > 0);
    i64::try_from(remaining.as_secs() + started_second).unwrap_or(i64::MAX)
}

impl Lessor {
    /// Makes this the primary lessor, and starts the TTL of every lease in `states`. This member
    /// must be the leader of `term`.
    ///
    /// Each lease is extended by `extension`, because its client may have needed that time to find
    /// the new leader. A lease whose revocation was already proposed in this term stays expired.
    pub(crate) fn promote(
        &self,
        term: u64,
        now: Instant,
        extension: Duration,
        states: impl Iterator<Item = LeaseState>,
    ) {
        let mut lessor = self.lessor.lock();
        let now = lessor.time.at(now);
        lessor.due.clear();

        let mut revoking = std::mem::take(&mut lessor.revoking);
        if lessor.term != term {
            revoking.clear();
            lessor.checkpointing.clear();
        }
        lessor.term = term;

        let mut leases = HashMap::new();
        for lease in states {
            let remaining = if lease.remaining > 0 {
                lease.remaining
            } else {
                lease.ttl
            };
            let ttl = lease.ttl;
            let mut deadline = now + seconds(remaining) + extension;
            if revoking.contains(&lease.id) {
                lessor.revoking.insert(lease.id);
                deadline = now;
            }
            leases.insert(lease.id, TimedLease { ttl, deadline });
            lessor.due.push(Reverse((deadline, lease.id)));
        }
        lessor.leases = Some(leases);
    }

    /// Removes all deadlines, because this member is no longer the leader.
    pub(crate) fn demote(&self) {
        let mut lessor = self.lessor.lock();
        lessor.leases = None;
        lessor.due = BinaryHeap::new();
    }

    /// Starts the TTL of a lease whose grant was applied.
    pub(crate) fn granted(&self, now: Instant, id: i64, ttl: i64) {
        let mut lessor = self.lessor.lock();
        lessor.revoking.remove(&id);
        let deadline = lessor.time.at(now) + seconds(ttl);

        let Some(leases) = &mut lessor.leases else {
            return;
        };
        leases.insert(id, TimedLease { ttl, deadline });
        lessor.due.push(Reverse((deadline, id)));
    }

    /// Forgets a lease whose revocation was applied.
    pub(crate) fn revoked(&self, id: i64) {
        let mut lessor = self.lessor.lock();
        lessor.revoking.remove(&id);
        if let Some(leases) = &mut lessor.leases {
            leases.remove(&id);
        }
    }

    /// Returns the IDs of up to `limit` expired leases, which the caller must revoke. After
    /// `retry_after` a lease is returned again, in case its revocation has failed.
    pub(crate) fn expired(&self, now: Instant, limit: usize, retry_after: Duration) -> InTerm<i64> {
        let mut lessor = self.lessor.lock();
        let now = lessor.time.at(now);
        let Clock {
            term,
            leases: Some(leases),
            due,
            revoking,
            ..
        } = &mut *lessor
        else {
            return InTerm::default();
        };

        let mut expired = Vec::new();
        while expired.len() < limit {
            match due.peek() {
                Some(Reverse((deadline, _))) if *deadline <= now => {}
                _ => break,
            }
            let Some(Reverse((_, id))) = due.pop() else {
                break;
            };

            // The entry may be outdated, because the lease was revoked or renewed since.
            let Some(lease) = leases.get(&id) else {
                continue;
            };
            if lease.deadline > now {
                due.push(Reverse((lease.deadline, id)));
            } else {
                expired.push(id);
                revoking.insert(id);
                due.push(Reverse((now + retry_after, id)));
            }
        }

        InTerm {
            term: *term,
            leases: expired,
        }
    }

    /// Takes the ID and the TTL of each lease, and returns its deadline and its ID. A lease that
    /// the lessor does not know yet has its full TTL. Returns `None` if this member is not the
    /// primary lessor.
    pub(crate) fn deadlines(
        &self,
        now: Instant,
        leases: impl Iterator<Item = (i64, i64)>,
    ) -> Option<Vec<(Instant, i64)>> {
        let mut lessor = self.lessor.lock();
        let now = lessor.time.at(now);
        let timed_leases = lessor.leases.as_ref()?;
        let deadline = |(id, ttl)| match timed_leases.get(&id) {
            Some(lease) => (lease.deadline, id),
            None => (now + seconds(ttl), id),
        };
        Some(leases.map(deadline).collect())
    }

    /// Returns the leases with a granted TTL above `longer_than`.
    pub(crate) fn long_leases(&self, longer_than: Duration) -> Vec<i64> {
        let lessor = self.lessor.lock();
        let leases = lessor.leases.iter().flatten();
        let long = leases.filter(|(_, lease)| seconds(lease.ttl) > longer_than);
        let mut ids: Vec<i64> = long.map(|(id, _)| *id).collect();
        ids.sort_unstable();
        ids
    }

    /// Returns the ID and the remaining seconds of each given lease that has not expired, and has
    /// less than its TTL left. The caller writes these to the log as a checkpoint.
    ///
    /// The returned leases cannot be renewed until [`Self::end_checkpoint`], because the checkpoint
    /// would undo the renewal at the next leader.
    pub(crate) fn begin_checkpoint(&self, now: Instant, ids: &[i64]) -> InTerm<(i64, i64)> {
        let mut lessor = self.lessor.lock();
        let now = lessor.time.at(now);
        let term = lessor.term;
        let Some(leases) = &lessor.leases else {
            return InTerm::default();
        };

        let mut remainders = Vec::new();
        for id in ids {
            let Some(lease) = leases.get(id) else {
                continue;
            };
            let remaining = seconds_rounded_up(lease.deadline.saturating_duration_since(now));
            if remaining > 0 && remaining < lease.ttl {
                remainders.push((*id, remaining));
            }
        }

        lessor
            .checkpointing
            .extend(remainders.iter().map(|(id, _)| *id));
        InTerm {
            term,
            leases: remainders,
        }
    }

    /// Allows renewals again after the checkpoint was written or has failed.
    pub(crate) fn end_checkpoint(&self, ids: &[i64]) {
        let mut lessor = self.lessor.lock();
        for id in ids {
            lessor.checkpointing.remove(id);
        }
    }

    /// Restarts the TTL of a lease, and returns that TTL. A lease that the lessor does not know yet
    /// starts now, with `ttl`.
    ///
    /// A lease after its deadline cannot be renewed, because it is only known later whether it is
    /// revoked, or restarted by the next leader (etcd: lessor.Renew). The error is then
    /// `NotPrimaryLessor`, after which the request is retried. The same happens during a checkpoint
    /// of the lease.
    pub(crate) fn renew(&self, now: Instant, id: i64, ttl: i64) -> Result<i64, NotPrimaryLessor> {
        let mut lessor = self.lessor.lock();
        let now = lessor.time.at(now);
        let is_checkpointing = lessor.checkpointing.contains(&id);
        let Clock { leases, due, .. } = &mut *lessor;
        let leases = leases.as_mut().ok_or(NotPrimaryLessor)?;

        let lease = leases.entry(id).or_insert_with(|| {
            let deadline = now + seconds(ttl);
            due.push(Reverse((deadline, id)));
            TimedLease { ttl, deadline }
        });

        if lease.deadline <= now || is_checkpointing {
            return Err(NotPrimaryLessor);
        }
        // The deadline never moves back, so that the extension after a change of the leader is
        // kept.
        lease.deadline = lease.deadline.max(now + seconds(lease.ttl));
        Ok(lease.ttl)
    }

    /// Returns the remaining time of a lease, or `None` if the lessor does not know the lease yet.
    pub(crate) fn remaining(
        &self,
        now: Instant,
        id: i64,
    ) -> Result<Option<Duration>, NotPrimaryLessor> {
        let mut lessor = self.lessor.lock();
        let now = lessor.time.at(now);
        let leases = lessor.leases.as_ref().ok_or(NotPrimaryLessor)?;
        let remaining = |lease: &TimedLease| lease.deadline.saturating_duration_since(now);
        Ok(leases.get(&id).map(remaining))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AGAIN: Duration = Duration::from_secs(3);
    const TERM: u64 = 4;
    const NONE: [i64; 0] = [];

    fn after(now: Instant, seconds: u64) -> Instant {
        now + Duration::from_secs(seconds)
    }

    fn leading(now: Instant) -> Lessor {
        let lessor = Lessor::default();
        lessor.promote(TERM, now, Duration::ZERO, std::iter::empty());
        lessor
    }

    /// Simulates that `seconds` pass while the process is running. Returns the leases that have
    /// expired.
    fn run(lessor: &Lessor, now: Instant, seconds: u64) -> Vec<i64> {
        let checks =
            (1..=seconds * 2).map(|number| now + Duration::from_millis(500) * number as u32);
        checks
            .flat_map(|time| lessor.expired(time, 10, AGAIN).leases)
            .collect()
    }

    #[test]
    fn leases_expire_at_their_ttl() {
        let now = Instant::now();
        let lessor = leading(now);
        lessor.granted(now, 7, 10);
        assert_eq!(run(&lessor, now, 9), NONE);
        let expired = lessor.expired(after(now, 10), 10, AGAIN);
        let expected = InTerm {
            term: TERM,
            leases: vec![7],
        };
        assert_eq!(expired, expected);
    }

    #[test]
    fn an_imported_lease_may_have_any_ttl() {
        let now = Instant::now();
        let lessor = Lessor::default();
        let imported = [(7, i64::MAX, 0), (8, i64::MAX, i64::MAX), (9, i64::MIN, 0)];
        let imported = imported.map(|(id, ttl, remaining)| LeaseState { id, ttl, remaining });
        lessor.promote(TERM, now, Duration::ZERO, imported.into_iter());
        assert_eq!(lessor.expired(now, 10, AGAIN).leases, [9]);
        assert_eq!(lessor.renew(now, 7, i64::MAX), Ok(i64::MAX));
        assert_eq!(run(&lessor, now, 5), [9]);
    }

    #[test]
    fn a_renewed_lease_does_not_expire() {
        let now = Instant::now();
        let lessor = leading(now);
        lessor.granted(now, 7, 10);
        assert_eq!(run(&lessor, now, 5), NONE);
        assert_eq!(lessor.renew(after(now, 5), 7, 10), Ok(10));
        assert_eq!(run(&lessor, after(now, 5), 9), NONE);
    }

    #[test]
    fn expired_leases_are_returned_until_they_are_revoked() {
        let now = Instant::now();
        let lessor = leading(now);
        lessor.granted(now, 7, 1);
        assert_eq!(run(&lessor, now, 3), [7]);
        assert_eq!(run(&lessor, after(now, 3), 3), [7]);
        // Before that, the revocation is not certain.
        assert_eq!(lessor.renew(after(now, 6), 7, 1), Err(NotPrimaryLessor));
        lessor.revoked(7);
        assert_eq!(run(&lessor, after(now, 6), 6), NONE);
    }

    #[test]
    fn a_new_leader_restarts_or_continues_the_ttl_with_an_extension() {
        let now = Instant::now();
        let lessor = Lessor::default();
        let leases = [(1, 0), (2, 4)].map(|(id, remaining)| LeaseState {
            id,
            ttl: 10,
            remaining,
        });
        lessor.promote(TERM, now, Duration::from_secs(1), leases.into_iter());
        assert_eq!(run(&lessor, now, 4), NONE);
        assert_eq!(run(&lessor, after(now, 4), 1), [2]);
        lessor.revoked(2);
        assert_eq!(run(&lessor, after(now, 5), 5), NONE);
        assert_eq!(run(&lessor, after(now, 10), 1), [1]);
    }

    #[test]
    fn leases_do_not_expire_while_the_process_is_suspended() {
        let now = Instant::now();
        let lessor = leading(now);
        lessor.granted(now, 7, 5);
        assert_eq!(run(&lessor, now, 2), NONE);
        let resumed = after(now, 60);
        let remaining = lessor.remaining(resumed, 7);
        assert_eq!(remaining, Ok(Some(Duration::from_secs(3))));
        assert_eq!(run(&lessor, resumed, 2), NONE);
        assert_eq!(lessor.renew(after(resumed, 2), 7, 5), Ok(5));
        assert_eq!(run(&lessor, after(resumed, 2), 4), NONE);
        assert_eq!(run(&lessor, after(resumed, 6), 1), [7]);
    }

    #[test]
    fn a_lease_cannot_be_renewed_during_its_checkpoint() {
        let now = Instant::now();
        let lessor = leading(now);
        lessor.granted(now, 7, 600);
        lessor.granted(now, 8, 10);
        assert_eq!(lessor.long_leases(Duration::from_secs(300)), [7]);
        // A lease that was just granted or renewed needs no checkpoint.
        assert!(lessor.begin_checkpoint(now, &[7]).leases.is_empty());
        assert_eq!(run(&lessor, now, 1), NONE);
        let checkpoint_time = after(now, 1) + Duration::from_millis(300);
        assert_eq!(
            lessor.begin_checkpoint(checkpoint_time, &[7]).leases,
            [(7, 599)]
        );
        assert_eq!(lessor.renew(checkpoint_time, 7, 600), Err(NotPrimaryLessor));
        assert_eq!(lessor.renew(checkpoint_time, 8, 10), Ok(10));
        lessor.end_checkpoint(&[7]);
        assert_eq!(lessor.renew(checkpoint_time, 7, 600), Ok(600));
    }

    #[test]
    fn deadlines_are_those_of_the_last_renewal_or_of_the_ttl() {
        let now = Instant::now();
        let lessor = leading(now);
        lessor.granted(now, 7, 10);
        let renewed_at = now + Duration::from_millis(500);
        assert_eq!(lessor.renew(renewed_at, 7, 10), Ok(10));
        let deadlines = lessor.deadlines(renewed_at, [(7, 10), (8, 1)].into_iter());
        let expected = vec![(after(renewed_at, 10), 7), (after(renewed_at, 1), 8)];
        assert_eq!(deadlines, Some(expected));
    }

    #[test]
    fn proposals_prevent_renewals_after_another_promotion_in_their_term() {
        let now = Instant::now();
        let lessor = leading(now);
        lessor.granted(now, 7, 2);
        lessor.granted(now, 8, 10);
        assert_eq!(run(&lessor, now, 2), [7]);
        let later = after(now, 2);
        assert_eq!(lessor.begin_checkpoint(later, &[8]).leases, [(8, 8)]);
        let renew_after_promotion = |term| {
            let leases = [(7, 2), (8, 10)];
            let remaining = 0;
            let states = leases.map(|(id, ttl)| LeaseState { id, ttl, remaining });
            lessor.demote();
            lessor.promote(term, later, Duration::ZERO, states.into_iter());
            leases.map(|(id, ttl)| lessor.renew(later, id, ttl).is_ok())
        };
        assert_eq!(renew_after_promotion(TERM), [false, false]);
        assert_eq!(lessor.expired(later, 10, AGAIN).leases, [7]);
        assert_eq!(renew_after_promotion(TERM + 1), [true, true]);
    }

    #[test]
    fn followers_have_no_deadlines() {
        let now = Instant::now();
        let lessor = leading(now);
        lessor.granted(now, 7, 1);
        lessor.demote();
        assert_eq!(run(&lessor, now, 5), NONE);
        assert_eq!(lessor.renew(now, 7, 1), Err(NotPrimaryLessor));
        assert_eq!(lessor.remaining(now, 7), Err(NotPrimaryLessor));
        assert_eq!(lessor.deadlines(now, std::iter::empty()), None);
        assert_eq!(lessor.begin_checkpoint(now, &[7]), InTerm::default());
    }
}
