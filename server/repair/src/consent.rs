//! Decides how a member that needs a repair answers an offer. The service on the peer port collects
//! the facts, and acts on the answer. This module does no I/O.
//!
//! A repair takes two offers of a leader. The member consents to the first by naming a new id, and
//! the leader replaces the old id by it. A later offer is addressed to the new id, and lets the
//! member join. An offer is settled if its sender leads a quorum in which no removed member has a
//! vote.

use std::time::Duration;

use metastore_member_id::MemberId;
use metastore_proto::peerpb::OfferRequest;
use metastore_raft::KnownHistory;

use crate::obstacle::Obstacle;
use crate::peer_certificates::PeerCertificates;

/// Maximum number of repairs of one data directory in a day.
pub(crate) const MAX_REPAIRS: usize = 3;
/// For this time after the start of the process, the member waits for the volume of `--wal-dir` to
/// be mounted, instead of taking its log for lost.
const MOUNT_TIMEOUT: Duration = Duration::from_secs(30);

/// The ids that a member's files record.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ids {
    pub(crate) cluster: u64,
    pub(crate) member: MemberId,
}

/// What the member knows about its old files.
#[derive(Debug, Clone, Default)]
pub(crate) struct OldMember {
    /// None if the member has no data, or if its ids cannot be read.
    pub(crate) ids: Option<Ids>,
    /// The member's history, as its node knew it and as its files still show it.
    pub(crate) histories: Vec<KnownHistory>,
    /// Whether the member still follows a leader, and so can have newer entries than an offer
    /// shows.
    pub(crate) is_running: bool,
    /// Whether the member has an identity, but its `--wal-dir` has no log.
    pub(crate) lacks_separate_log: bool,
}

/// The member that has received an offer.
pub(crate) struct Receiver<'a> {
    pub(crate) peer_urls: &'a [String],
    pub(crate) engine: &'a str,
    /// The id with which the member would return. Only this process knows it until it consents.
    pub(crate) new_id: MemberId,
    /// The number of repairs of this data directory within the last day.
    pub(crate) recent_repairs: usize,
    /// The time since the start of this process.
    pub(crate) uptime: Duration,
    /// Whether the sender of the offer has a verified certificate.
    pub(crate) peer_certificates: PeerCertificates,
    pub(crate) old: OldMember,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Answer {
    /// The member does not repair itself, for the given reason. An administrator has to act.
    Refuse(String),
    /// The member cannot be repaired yet. The reason may be empty.
    Wait(String),
    /// The member asks the leader to replace it by the new id.
    Consent,
    /// The new id has replaced the old one for good, so the member may move its files and join.
    Join,
}

impl Receiver<'_> {
    pub(crate) fn answer(&self, offer: &OfferRequest) -> Answer {
        if let Some(reason) = self.find_refusal(offer) {
            return Answer::Refuse(reason);
        }

        // `offer.receiver` is the id under which the sender lists this member. Only a consent
        // discloses the new id, so a sender that is not trusted cannot name it. That is why a join
        // needs no check of the certificate.
        let is_replaced = offer.receiver == self.new_id.get();
        if is_replaced && offer.is_settled {
            return Answer::Join;
        }

        if !self.can_trust_sender() {
            return Answer::Wait(Obstacle::NoCertificates.to_string());
        }
        if self.old.lacks_separate_log && self.uptime < MOUNT_TIMEOUT {
            let reason = "--wal-dir has no log, and its volume may still be mounted";
            return Answer::Wait(reason.to_owned());
        }
        // The obstacle is the sender's reason not to replace the member now, and is empty if there
        // is none.
        if !is_replaced && offer.is_settled && offer.obstacle.is_empty() {
            return Answer::Consent;
        }
        Answer::Wait(offer.obstacle.clone())
    }

    /// Returns whether an offer is a reason to keep waiting after the cluster has rejected the
    /// member. An offer that calls a stopped member by its old id is no such reason, because its
    /// sender does not know of the member's removal yet.
    pub(crate) fn is_expected(&self, offer: &OfferRequest) -> bool {
        let has_old_id = self
            .old
            .ids
            .is_some_and(|ids| ids.member.get() == offer.receiver);
        self.find_refusal(offer).is_none() && (self.old.is_running || !has_old_id)
    }

    /// Returns whether the sender has a certificate, or needs none because authentication is off.
    fn can_trust_sender(&self) -> bool {
        let mut histories = self.old.histories.iter();
        self.peer_certificates.are_verified() || !histories.any(|history| history.is_auth_enabled)
    }

    /// Returns why the member must not be repaired by the cluster of this offer, if there is a
    /// reason.
    fn find_refusal(&self, offer: &OfferRequest) -> Option<String> {
        if !self.is_addressed(offer) {
            let reason = "the cluster lists other peer URLs than --initial-advertise-peer-urls";
            return Some(reason.to_owned());
        }
        if self
            .old
            .ids
            .is_some_and(|ids| ids.cluster != offer.cluster_id)
        {
            return Some(format!(
                "the files are not those of the cluster {:x}",
                offer.cluster_id
            ));
        }
        if offer.engine != self.engine {
            return Some(format!("the cluster has --storage-engine={}", offer.engine));
        }

        if let Some(difference) = self.find_difference(offer) {
            return Some(format!(
                "the files may have the only copy of a write: they differ from the cluster, because {difference}"
            ));
        }
        if self.recent_repairs >= MAX_REPAIRS {
            return Some(too_often());
        }
        None
    }

    /// Returns whether an offer is meant for this member, by one of its ids or by its peer URLs.
    fn is_addressed(&self, offer: &OfferRequest) -> bool {
        if offer.receiver == self.new_id.get() {
            return true;
        }
        if let Some(ids) = self.old.ids
            && (offer.receiver == ids.member.get() || offer.removed.contains(&ids.member.get()))
        {
            return true;
        }

        let members = offer.members.iter();
        let called = members.filter(|member| member.id == offer.receiver);
        let mut called_urls = called.flat_map(|member| &member.peer_urls);
        called_urls.any(|url| self.peer_urls.contains(url))
    }

    /// Returns how the old files differ from the history of the sender, if they do.
    fn find_difference(&self, offer: &OfferRequest) -> Option<String> {
        let history = offer.history.clone().unwrap_or_default();
        // Only a leader is sure to have all committed entries, and a running member can have
        // received more of them since the offer was made.
        let has_all_entries = offer.is_settled && !self.old.is_running;

        for own in &self.old.histories {
            if let Some(difference) = own.find_difference(&history) {
                return Some(difference);
            }
            if has_all_entries && let Some(missing) = own.find_missing_entry(&history) {
                return Some(missing);
            }
        }
        None
    }
}

/// Returns the reason for which a member refuses after [`MAX_REPAIRS`].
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
            new_id: MemberId::new(9),
            recent_repairs: MAX_REPAIRS - 1,
            uptime: Duration::ZERO,
            peer_certificates: PeerCertificates::Unverified,
            old: OldMember {
                ids: Some(Ids {
                    cluster: 1,
                    member: MemberId::new(2),
                }),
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
            own.peer_certificates = PeerCertificates::Verified;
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
