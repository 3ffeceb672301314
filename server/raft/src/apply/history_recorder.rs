//! Keeps the history of the applied entries in the state, and describes it for other members.

use std::sync::Arc;

use metastore_mvcc::Store;
use metastore_proto::peerpb::{History, HistoryReport};
use metastore_state_machine::{FatalError, LogPosition, StateMachine};
use parking_lot::Mutex;
use prost::Message;

use crate::history::chain::{self, Link};
use crate::log::store::LogStore;
use crate::shared_state::SharedState;
use crate::wire;

pub(crate) struct HistoryRecorder {
    shared: Arc<SharedState>,
    log: LogStore,
    store: Store,
    recorded: Mutex<Recorded>,
}

struct Recorded {
    history: History,
    state_id: u64,
    /// The buffer for the row of the current run.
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

    /// Continues with the history of a received state.
    pub(crate) fn reload(&self, machine: &StateMachine) -> Result<(), FatalError> {
        *self.recorded.lock() = Recorded::load(machine)?;
        Ok(())
    }

    /// Adds the entry that `machine` applies next, so that both reach the engine in one batch.
    /// `proposal` has the member that has proposed it, and its checksum.
    pub(crate) fn record(
        &self,
        machine: &mut StateMachine,
        position: LogPosition,
        proposal: Option<(u64, u32)>,
    ) {
        let (proposer, proposal) = proposal.unzip();
        let link = Link {
            position,
            revision: self.store.revision(),
            proposal,
        };
        let Recorded { history, row, .. } = &mut *self.recorded.lock();
        let run = chain::extend(history, link);
        let is_new_proposer = proposer.is_some_and(|id| chain::add_proposer(history, id));
        let has_changed = run.start == position.index || is_new_proposer;
        let earlier = has_changed.then(|| chain::encode_earlier_runs(history));
        row.clear();
        run.encode_raw(row);
        machine.set_raft_history(earlier.as_deref(), row);
    }

    pub(crate) fn lacks_own_switch(&self) -> bool {
        chain::lacks_switch(&self.recorded.lock().history, self.shared.member_id)
    }

    pub(crate) fn switched_members(&self) -> Vec<u64> {
        self.recorded.lock().history.switched_members.clone()
    }

    /// Returns the origin of the state; none while there is no state.
    pub(crate) fn origin(&self) -> Option<u64> {
        (self.shared.applied() > 0).then(|| self.shared.origin())
    }

    pub(crate) fn report(&self) -> HistoryReport {
        let shared = &self.shared;
        let members = self.shared.members();
        // The log is read first, so that no entry is in neither part.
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
            started_members: ids().filter(|id| members.has_published(*id)).collect(),
            voters: shared.voters() as u64,
            is_leader: shared.leadership().leader == shared.member_id,
        }
    }
}
