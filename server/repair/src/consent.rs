//! Decides how a member that needs a repair answers an offer. Does no I/O.

use std::time::Duration;

use metastore_proto::peerpb::OfferRequest;
use metastore_raft::KnownHistory;

use crate::obstacle::Obstacle;

/// Maximum number of repairs of one data directory in a day.
pub(crate) const MAX_REPAIRS: usize = 3;
/// How long after the start of the process the volume of a separate log may still be mounted.
const MOUNT_TIMEOUT: Duration = Duration::from_secs(30);

/// What the member knows about its old files.
#[derive(Debug, Clone, Default)]
pub(crate) struct OldMember {
    /// The ids of its cluster and its own, unless it has no data or they cannot be read.
    pub(crate) ids: Option<(u64, u64)>,
    pub(crate) histories: Vec<KnownHistory>,
    /// Whether it still follows a leader, and so can be ahead of an offer.
    pub(crate) is_running: bool,
    /// Whether it has an identity, and `--wal-dir` has no log.
    pub(crate) lacks_separate_log: bool,
}

pub(crate) struct Receiver<'a> {
    pub(crate) peer_urls: &'a [String],
    pub(crate) engine: &'a str,
    /// The id that only this process knows.
    pub(crate) new_id: u64,
    pub(crate) recent_repairs: usize,
    /// The time since the start of this process.
    pub(crate) uptime: Duration,
    /// Whether the sender of the offer has a verified certificate.
    pub(crate) has_peer_certificates: bool,
    pub(crate) old: OldMember,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Answer {
    /// An administrator has to act.
    Refuse(String),
    Wait(String),
    Consent,
    /// The new id has replaced the old one for good.
    Join,
}

impl Receiver<'_> {
    pub(crate) fn answer(&self, offer: &OfferRequest) -> Answer {
        let is_replaced = offer.receiver == self.new_id;
        match self.find_refusal(offer) {
            Some(reason) => Answer::Refuse(reason),
            None if is_replaced && offer.is_settled => Answer::Join,
            // Only a consent discloses the new id, so no such sender gets to the case above.
            None if !self.can_trust_sender() => Answer::Wait(Obstacle::NoCertificates.to_string()),
            None if self.old.lacks_separate_log && self.uptime < MOUNT_TIMEOUT => {
                Answer::Wait("--wal-dir has no log, and its volume may still be mounted".to_owned())
            }
            None if !is_replaced && offer.is_settled && offer.obstacle.is_empty() => {
                Answer::Consent
            }
            None => Answer::Wait(offer.obstacle.clone()),
        }
    }

    /// Returns whether an offer is a reason to keep waiting once the cluster has rejected the
    /// member. A sender that calls a stopped member by its old id does not know of its removal.
    pub(crate) fn is_expected(&self, offer: &OfferRequest) -> bool {
        let has_old_id = self.old.ids.is_some_and(|(_, id)| id == offer.receiver);
        self.find_refusal(offer).is_none() && (self.old.is_running || !has_old_id)
    }

    fn can_trust_sender(&self) -> bool {
        let mut histories = self.old.histories.iter();
        self.has_peer_certificates || !histories.any(|history| history.is_auth_enabled)
    }

    fn find_refusal(&self, offer: &OfferRequest) -> Option<String> {
        let (cluster_id, old_id) = self.old.ids.unzip();
        let listed = offer
            .members
            .iter()
            .filter(|member| member.id == offer.receiver);
        let is_addressed = [old_id, Some(self.new_id)].contains(&Some(offer.receiver))
            || old_id.is_some_and(|id| offer.removed.contains(&id))
            || listed
                .flat_map(|member| &member.peer_urls)
                .any(|url| self.peer_urls.contains(url));
        let history = offer.history.clone().unwrap_or_default();
        let is_complete = offer.is_settled && !self.old.is_running;
        let mut histories = self.old.histories.iter();
        if !is_addressed {
            Some("the cluster lists other peer URLs than --initial-advertise-peer-urls".to_owned())
        } else if cluster_id.is_some_and(|id| id != offer.cluster_id) {
            Some(format!(
                "the files are not those of the cluster {:x}",
                offer.cluster_id
            ))
        } else if offer.engine != self.engine {
            Some(format!("the cluster has --storage-engine={}", offer.engine))
        } else if let Some(difference) =
            histories.find_map(|own| own.find_difference(&history, is_complete))
        {
            Some(format!(
                "the files may have the only copy of a write: they differ from the cluster, because {difference}"
            ))
        } else if self.recent_repairs >= MAX_REPAIRS {
            Some(too_often())
        } else {
            None
        }
    }
}

pub(crate) fn too_often() -> String {
    format!("this member was repaired {MAX_REPAIRS} times within a day; check its disk")
}

#[cfg(test)]
mod tests {
    use metastore_proto::etcdserverpb::Member;
    use metastore_proto::peerpb::{History, HistoryReport, HistoryRun, LogId};

    use super::*;

    type Change = fn(&mut Receiver<'_>, &mut OfferRequest);

    fn applied(term: u64, end: u64) -> HistoryReport {
        let runs = vec![HistoryRun {
            term,
            end,
            ..HistoryRun::default()
        }];
        HistoryReport {
            applied: Some(History {
                runs,
                ..History::default()
            }),
            origin: Some(0),
            ..HistoryReport::default()
        }
    }

    fn answer(change: Change) -> Answer {
        decide(change, |receiver, offer| receiver.answer(offer))
    }

    /// Member 2 of cluster 1 wants to return as member 9.
    fn decide<T>(change: Change, decision: fn(&Receiver<'_>, &OfferRequest) -> T) -> T {
        let peer_urls = ["http://m2:2380".to_owned()];
        let mut receiver = Receiver {
            peer_urls: &peer_urls,
            engine: "",
            new_id: 9,
            recent_repairs: MAX_REPAIRS - 1,
            uptime: Duration::ZERO,
            has_peer_certificates: false,
            old: OldMember {
                ids: Some((1, 2)),
                histories: vec![KnownHistory {
                    state: applied(1, 50),
                    ..KnownHistory::default()
                }],
                ..OldMember::default()
            },
        };
        let mut offer = OfferRequest {
            cluster_id: 1,
            receiver: 2,
            members: vec![Member {
                id: 2,
                peer_urls: peer_urls.to_vec(),
                ..Member::default()
            }],
            history: Some(applied(1, 100)),
            is_settled: true,
            ..OfferRequest::default()
        };
        change(&mut receiver, &mut offer);
        decision(&receiver, &offer)
    }

    #[test]
    fn an_outdated_member_list_does_not_keep_a_removed_member_waiting() {
        let is_expected = |change| decide(change, |receiver, offer| receiver.is_expected(offer));
        assert!(!is_expected(|_, _| {}));
        assert!(!is_expected(|_, offer| offer.receiver = 3));
        assert!(is_expected(
            |_, offer| (offer.receiver, offer.removed) = (3, vec![2])
        ));
        assert!(is_expected(|own, _| own.old.is_running = true));
        assert!(is_expected(|own, _| own.old = OldMember::default()));
    }

    #[test]
    fn joins_only_when_the_old_id_has_no_vote() {
        assert_eq!(answer(|_, _| {}), Answer::Consent);
        assert_eq!(
            answer(|own, _| own.old = OldMember::default()),
            Answer::Consent
        );
        assert_eq!(
            answer(|_, offer| offer.obstacle = "m3".into()),
            Answer::Wait("m3".into())
        );
        assert_eq!(
            answer(|_, offer| (offer.receiver, offer.is_settled) = (9, false)),
            Answer::Wait(String::new())
        );
        assert_eq!(answer(|_, offer| offer.receiver = 9), Answer::Join);
    }

    #[test]
    fn with_authentication_only_a_sender_with_a_certificate_gets_consent() {
        let anonymous = answer(|own, _| own.old.histories[0].is_auth_enabled = true);
        assert!(matches!(anonymous, Answer::Wait(reason) if reason.contains("https")));

        let verified = answer(|own, _| {
            own.old.histories[0].is_auth_enabled = true;
            own.has_peer_certificates = true;
        });
        assert_eq!(verified, Answer::Consent);
    }

    #[test]
    fn waits_for_the_volume_of_its_log_before_it_consents() {
        let at_start = answer(|own, _| own.old.lacks_separate_log = true);
        assert!(matches!(at_start, Answer::Wait(reason) if reason.contains("mounted")));

        let later = answer(|own, _| {
            own.old.lacks_separate_log = true;
            own.uptime = MOUNT_TIMEOUT;
        });
        assert_eq!(later, Answer::Consent);
    }

    #[test]
    fn refuses_what_could_lose_data_or_does_not_help() {
        let cases: [(Change, &str); 8] = [
            (|_, offer| offer.receiver = 3, "other peer URLs"),
            (|_, offer| offer.cluster_id = 5, "not those of the cluster"),
            (
                |_, offer| offer.engine = "memory".into(),
                "--storage-engine",
            ),
            (|_, offer| offer.history = Some(applied(1, 49)), "only copy"),
            (
                |_, offer| offer.history = Some(applied(2, 100)),
                "only copy",
            ),
            (
                |own, _| own.old.histories[0].state.origin = Some(4),
                "only copy",
            ),
            (
                |own, _| {
                    own.old.histories[0].committed = Some(LogId {
                        term: 1,
                        index: 100,
                    })
                },
                "only copy",
            ),
            (|own, _| own.recent_repairs += 1, "check its disk"),
        ];
        for (change, text) in cases {
            let answer = answer(change);
            assert!(
                matches!(&answer, Answer::Refuse(reason) if reason.contains(text)),
                "{text}: {answer:?}"
            );
        }
    }
}
