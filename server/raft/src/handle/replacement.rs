//! What an automatic repair needs from raft: a survey of the condition of all members, and one log
//! entry that replaces a member by a new id. The crate `repair` is the only caller.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::join_all;
use metastore_member_id::MemberId;
use metastore_proto::Severity;
use metastore_proto::commandpb::command::Request;
use metastore_proto::commandpb::{MemberAdd, MemberRemove};
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::{AlarmRequest, AlarmType, Member};
use metastore_proto::peerpb::HistoryReport;
use metastore_proto::requests::command;

use super::RaftHandle;
use crate::peer_check::hello::call_hello;
use crate::peer_check::history::{check_report, is_restored_without};
use crate::proposal::append::append;
use crate::read::read_index::wait_all_applied;
use crate::replica::{PeerView, Replica};
use crate::rpc::prober::PeerProber;
use crate::types::Proposal;

/// The calls that a repair makes on this member's part of raft.
pub struct Replacer {
    replica: Arc<Replica>,
    prober: Arc<PeerProber>,
}

/// The raft group as this member has just seen it. The sets can include this member.
#[derive(Debug, Clone, Default)]
pub struct Survey {
    /// The term in which a quorum has confirmed this member as the leader; none if it does not
    /// lead.
    pub leader_term: Option<u64>,
    pub voters: BTreeSet<MemberId>,
    /// The members that respond with the same history as this member, and keep up with the log as
    /// far as this member can tell.
    pub current: BTreeSet<MemberId>,
    /// The members that respond with the same history as this member, and whose files need no
    /// replacement.
    pub intact: BTreeSet<MemberId>,
    /// Whether the vote of a removed member may still count.
    pub has_removed_voter: bool,
}

impl RaftHandle {
    pub fn replacer(&self) -> Replacer {
        Replacer {
            replica: self.replica.clone(),
            prober: self.prober.clone(),
        }
    }
}

impl Replacer {
    /// Returns whether another member is connected, and had intact files at its last response.
    pub fn seems_intact(&self, id: MemberId) -> bool {
        self.replica.is_reachable(id) && self.prober.was_intact(id)
    }

    /// Returns the history of this member, as it reports it to others.
    pub fn history(&self) -> HistoryReport {
        self.replica.recorder.report()
    }

    /// Returns whether this member has stopped because its history is not that of its cluster.
    pub fn has_other_history(&self) -> bool {
        self.replica.history.has_failed()
    }

    /// Records for later starts that no client has written to this member's other history, so that
    /// a repair may drop its files.
    pub fn record_without_writes(&self) -> std::io::Result<()> {
        self.replica.history.record_without_writes()
    }

    /// Calls all other members, and returns their condition. If this member leads, it has applied
    /// all committed entries afterwards.
    pub async fn survey(&self) -> Survey {
        let replica = &*self.replica;
        let local = self.replica.shared.member_id;
        let leadership = replica.shared.leadership();
        let others = replica.other_members();
        let responses = join_all(others.iter().map(|id| call_hello(replica, *id))).await;

        let leads = leadership.leader == Some(local)
            && wait_all_applied(replica).await.is_ok()
            && replica.shared.leadership() == leadership;

        let mut survey = Survey {
            leader_term: leads.then_some(leadership.term),
            voters: replica.membership().voter_ids().collect(),
            ..Survey::default()
        };
        let members = replica.shared.members();
        survey.has_removed_voter = members
            .removed()
            .any(|id| replica.may_vote(MemberId::new(id)));

        if !replica.disk_space.is_full() {
            survey.current.insert(local);
        }
        if replica.shared.damage.severity() < Severity::Corrupt {
            survey.intact.insert(local);
        }

        for (id, response) in others.into_iter().zip(responses) {
            let Some(hello) = response else {
                continue;
            };
            // A member without free disk space (`has_room`) cannot keep up. Only the leader also
            // knows how much of the log a member has.
            if hello.has_room && (!leads || replica.has_caught_up(id)) {
                survey.current.insert(id);
            }
            if hello.damage < Severity::Corrupt as u32 {
                survey.intact.insert(id);
            }
        }
        survey
    }

    /// Replaces the member `old` by a member with its peer URLs and the id `new_id`, if this member
    /// still leads in `term`. Returns whether this member has applied the replacement.
    pub async fn replace(&self, term: u64, old: &Member, new_id: MemberId) -> bool {
        let proposal = Proposal::without_client(replacement(old, new_id).map(command));
        let appended = append(&self.replica.raft, proposal, term);
        let _ = tokio::time::timeout(self.replica.timeouts.request_timeout, appended).await;
        self.replica.shared.members().get(new_id.get()).is_some()
    }

    /// Stops this member, because `sender` lists its peer URLs under a newer id. The cluster then
    /// sends it nothing but offers, so it would not learn of its removal otherwise. `history` is
    /// that of the sender.
    ///
    /// An administrator may have restored this member on purpose. That is known if the sender's
    /// data is not from this member's restore, and is possible if this member is the sole voter. In
    /// both cases, the comparison of the histories decides whether it stops.
    pub fn report_replaced(&self, sender: MemberId, mut history: HistoryReport) {
        if self.replica.is_sole_voter() || is_restored_without(&self.replica, &history) {
            // The comparison only stops a member that the sender lists, so this member is added to
            // the list.
            history.members.push(self.replica.shared.member_id.get());
            // The check itself stops the member.
            let _ = check_report(&self.replica, sender, None, history);
        } else {
            self.replica.shared.set_removed();
        }
    }
}

/// Returns the commands that replace `old` by `new_id`, and that clear the alarms of `old`. All
/// released versions know these commands. Together they add `new_id` only if `old` is still a
/// member:
///
/// - If it is, the first addition fails, because `old` still has the URLs, and so does the removal
///   of the new id. The second addition succeeds.
/// - Otherwise the first two commands add and remove the new id. A removed id cannot be added
///   again, so the second addition fails.
fn replacement(old: &Member, new_id: MemberId) -> [Request; 6] {
    let add = || {
        Request::MemberAdd(MemberAdd {
            member_id: new_id.get(),
            peer_urls: old.peer_urls.clone(),
            is_learner: old.is_learner,
            learners_max: u32::MAX,
        })
    };
    let remove = |id: MemberId| {
        Request::MemberRemove(MemberRemove {
            member_id: id.get(),
        })
    };
    let disarm = |alarm: AlarmType| {
        Request::Alarm(AlarmRequest {
            action: AlarmAction::Deactivate.into(),
            member_id: old.id,
            alarm: alarm.into(),
        })
    };

    [
        add(),
        remove(new_id),
        remove(MemberId::new(old.id)),
        add(),
        disarm(AlarmType::Nospace),
        disarm(AlarmType::Corrupt),
    ]
}
