//! Records the history of the applied entries in the state, and reports it to other members, which
//! compare it with their own. The adapter of the state machine calls the recorder for each entry.
//!
//! The history consists of runs. A run covers consecutive entries of one term, with a checksum.

use std::sync::Arc;

use metastore_member_id::MemberId;
use metastore_mvcc::Store;
use metastore_proto::peerpb::{History, HistoryReport};
use metastore_state_machine::{FatalError, LogPosition, StateMachine};
use parking_lot::Mutex;
use prost::Message;

use crate::history::chain::{self, Link};
use crate::log::store::LogStore;
use crate::shared_state::SharedState;
use crate::wire;

/// The running member that has proposed an entry, and the checksum of its proposal.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ProposalSource {
    pub(crate) member_id: MemberId,
    pub(crate) checksum: u32,
}

pub(crate) struct HistoryRecorder {
    shared: Arc<SharedState>,
    log: LogStore,
    store: Store,
    recorded: Mutex<Recorded>,
}

struct Recorded {
    history: History,
    /// A random number that changes when the member restarts or receives a snapshot. Other members
    /// then forget the differences that they have found in its earlier reports.
    state_id: u64,
    /// The buffer in which the current run is encoded for the engine.
    row: Vec<u8>,
}

impl Recorded {
    fn load(machine: &StateMachine) -> Result<Self, FatalError> {
        Ok(Self {
            history: chain::decode(machine.raft_history()?, machine.applied()),
            state_id: rand::random(),
            row: Vec::new(),
        })
    }
}

impl HistoryRecorder {
    pub(crate) fn load(
        machine: &StateMachine,
        log: &LogStore,
        shared: &Arc<SharedState>,
    ) -> Result<Arc<Self>, FatalError> {
        Ok(Arc::new(Self {
            shared: shared.clone(),
            log: log.clone(),
            store: machine.store().clone(),
            recorded: Mutex::new(Recorded::load(machine)?),
        }))
    }

    /// Continues with the history of a snapshot that was just installed.
    pub(crate) fn reload(&self, machine: &StateMachine) -> Result<(), FatalError> {
        *self.recorded.lock() = Recorded::load(machine)?;
        Ok(())
    }

    /// Adds the entry that `machine` applies next to the history, so that the entry and the history
    /// reach the engine in one batch. `proposal` is none unless a running member has proposed the
    /// entry.
    pub(crate) fn record(
        &self,
        machine: &mut StateMachine,
        position: LogPosition,
        proposal: Option<ProposalSource>,
    ) {
        let link = Link {
            position,
            revision: self.store.revision(),
            proposal: proposal.map(|proposal| proposal.checksum),
        };
        let Recorded { history, row, .. } = &mut *self.recorded.lock();
        let run = chain::extend(history, link);
        // In a history that may have begun in etcd, each proposer is recorded, because its proposal
        // proves that it has switched to MetaStore.
        let is_new_proposer = match proposal {
            Some(proposal) => chain::add_proposer(history, proposal.member_id),
            None => false,
        };

        // The current run is written with each entry, and the rest only when it has changed.
        let begins_run = run.start == position.index;
        let earlier = if begins_run || is_new_proposer {
            Some(chain::encode_earlier_runs(history))
        } else {
            None
        };
        row.clear();
        run.encode_raw(row);
        machine.set_raft_history(earlier.as_deref(), row);
    }

    /// Returns whether the history may have begun in etcd, and has no proposal of this member yet.
    pub(crate) fn lacks_own_switch(&self) -> bool {
        chain::lacks_switch(&self.recorded.lock().history, self.shared.member_id)
    }

    /// Returns the members whose proposals prove that they have switched from etcd to MetaStore.
    pub(crate) fn switched_members(&self) -> Vec<MemberId> {
        let history = &self.recorded.lock().history;
        let ids = history.switched_members.iter().copied();
        ids.map(MemberId::new).collect()
    }

    /// Returns the origin of the state, or none as long as the member has applied nothing.
    pub(crate) fn origin(&self) -> Option<u64> {
        if self.shared.applied() == 0 {
            return None;
        }
        Some(self.shared.origin())
    }

    /// Describes the state and the log of this member for another member.
    pub(crate) fn report(&self) -> HistoryReport {
        let shared = &self.shared;
        let members = self.shared.members();

        // The log is read before the history. Otherwise an entry that is applied meanwhile would be
        // missing from both. The report has the last entry of each term that is not applied yet.
        let unapplied_terms = self.log.last_ids_per_term(shared.applied());

        let ids = || members.iter().map(|member| member.id);
        let recorded = self.recorded.lock();
        HistoryReport {
            applied: Some(recorded.history.clone()),
            state_id: recorded.state_id,
            origin: self.origin(),
            origin_content: members.origin_content(),
            revision: self.store.revision(),
            unapplied_terms: unapplied_terms.into_iter().map(wire::log_id).collect(),
            members: ids().collect(),
            // A member publishes its client URLs in the state when it first serves.
            started_members: ids().filter(|id| members.has_published(*id)).collect(),
            voters: shared.voters() as u64,
            is_leader: shared.leadership().leader == Some(shared.member_id),
        }
    }
}
