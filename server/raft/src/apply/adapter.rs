//! Connects the state machine to openraft. openraft calls this adapter to apply committed entries,
//! to get a snapshot for a follower, and to install a snapshot of the leader.
//!
//! The adapter first applies a group of entries, then publishes their watch events, then advances
//! the applied index, and only then responds to the waiting clients. So after a response, no read
//! or watch on this member returns older data.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{Stream, StreamExt};
use metastore_member_id::MemberId;
use metastore_mvcc::Store;
use metastore_proto::Severity;
use metastore_proto::commandpb::{Command, Entry};
use metastore_proto::etcdserverpb::Member;
use metastore_state_machine::{AppliedState, LogPosition, Outcome, StateMachine, StateView};
use openraft::storage::{
    ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot,
};
use openraft::{EntryPayload, LogIdOptionExt, OptionalSend};
use prost::Message;

use crate::apply::flush::StateFlusher;
use crate::apply::history_recorder::{HistoryRecorder, ProposalSource};
use crate::apply::visible_state::{VisibleState, changes_only_keys};
use crate::error::ProposeError;
use crate::log::store::{EntryStream, LogStore};
use crate::shared_state::SharedState;
use crate::snapshot::{PinnedSnapshot, SnapshotCache, SnapshotData, SnapshotOf};
use crate::state_directory::StateDirectory;
use crate::types::error_cause::is_corruption;
use crate::types::{self, LogId, SnapshotMeta, StoredMembership, TypeConfig};

type C = TypeConfig;

/// Maximum number of responses to clients and to openraft that wait before the applied entries are
/// published. It limits how long a reader waits for new data while a long log is replayed.
const MAX_ENTRIES_PER_BATCH: usize = 64;

/// An entry with more commands than this counts as slow, so it is not applied on raft's thread.
const MAX_INLINE_COMMANDS: usize = 512;
/// Time after which applying yields to other tasks. Raft has only one thread, and heartbeats must
/// not be delayed.
const MAX_APPLY_SLICE: Duration = Duration::from_millis(2);

/// Returns whether a command may take long to apply.
pub type IsSlowCommand = fn(&Command) -> bool;

pub(crate) struct StateMachineAdapter {
    pub(crate) machine: StateMachine,
    pub(crate) view: StateView,
    pub(crate) log: LogStore,
    pub(crate) store: Store,
    pub(crate) shared: Arc<SharedState>,
    pub(crate) visible: Arc<VisibleState>,
    pub(crate) history: Arc<HistoryRecorder>,
    pub(crate) directory: Arc<StateDirectory>,
    /// An entry that takes longer than this to apply is logged.
    pub(crate) slow_apply: Duration,
    pub(crate) is_slow_command: IsSlowCommand,
    pub(crate) flusher: Arc<StateFlusher>,
    pub(crate) snapshot_cache: Arc<SnapshotCache>,
}

/// The sequence number and the outcomes of each applied batch of commands whose clients still wait
/// for their responses.
type PendingOutcomes = Vec<(u64, Vec<Outcome>)>;

impl StateMachineAdapter {
    fn is_slow(&self, batch: &Entry) -> bool {
        batch.commands.len() > MAX_INLINE_COMMANDS
            || batch.commands.iter().any(self.is_slow_command)
    }

    /// Applies an entry. `batch` contains its commands, if it has any.
    fn apply_entry(
        &mut self,
        entry: &types::Entry,
        batch: Option<&Entry>,
        pending_outcomes: &mut PendingOutcomes,
    ) -> io::Result<()> {
        let position = log_position(entry.log_id);
        // The field `origin` of a batch has the id of its proposer. It is 0 if no running member
        // has proposed the batch.
        let proposal = match (&entry.payload, batch) {
            (EntryPayload::Normal(proposal), Some(batch)) => {
                let proposer = MemberId::from_optional(batch.origin);
                proposer.map(|member_id| ProposalSource {
                    member_id,
                    checksum: proposal.checksum(),
                })
            }
            _ => None,
        };
        self.history.record(&mut self.machine, position, proposal);

        // This member counts its large proposals that get lost on the way to the leader. A proposal
        // can arrive although this member has given up its connection. Then only the applied entry
        // shows that the proposal was not lost.
        if let (EntryPayload::Normal(proposal), Some(batch)) = (&entry.payload, batch)
            && batch.origin == self.shared.member_id.get()
        {
            self.shared.replication.record_arrival(proposal.byte_len());
        }

        match (&entry.payload, batch) {
            (EntryPayload::Membership(membership), _) => {
                apply_membership(&mut self.machine, entry.log_id, membership);
            }
            (_, Some(batch)) => {
                let has_waiter = batch.origin == self.shared.member_id.get()
                    && self.shared.waiters.contains(batch.sequence);
                let since = Instant::now();
                let outcomes = self.machine.apply(position, batch, has_waiter);
                let outcomes = outcomes.map_err(io::Error::other)?;

                let took = since.elapsed();
                if took > self.slow_apply && batch.commands.len() > 1 {
                    warn_slow_apply(took, self.slow_apply, position, batch);
                }
                if has_waiter {
                    pending_outcomes.push((batch.sequence, outcomes));
                }
            }
            (_, None) => self.machine.apply_empty_entry(position),
        }
        Ok(())
    }

    /// Halts the member if the error was caused by corruption of its own files. Returns any other
    /// error, which stops raft.
    #[cold]
    fn halt_if_corrupt(&self, error: io::Error) -> io::Result<()> {
        if !is_corruption(&error) {
            return Err(error);
        }
        self.shared.damage.set(Severity::Halted, &error);
        Ok(())
    }

    /// Publishes the effects of the entries up to `last`, and responds to their clients.
    fn publish(
        &mut self,
        last: LogId,
        pending_outcomes: &mut PendingOutcomes,
        responders: &mut Vec<ApplyResponder<C>>,
    ) {
        self.machine.publish_events();
        self.shared.set_members(self.view.members());
        self.shared.set_applied(last.index + 1);

        for (sequence, outcomes) in pending_outcomes.drain(..) {
            self.shared.waiters.complete(sequence, outcomes);
        }
        // This tells the proposal sender that no entry of an earlier term can be applied any more.
        self.shared
            .set_settled_term(last.committed_leader_id().term);
        responders
            .drain(..)
            .for_each(|responder| responder.send(()));
    }

    /// Asserts that an installed snapshot continues the state that it has replaced. The caller must
    /// not have published the snapshot's members yet, because the shared state must still have the
    /// origin of the replaced state.
    fn assert_installed(&self, meta: &SnapshotMeta, previous_revision: i64) {
        assert_eq!(
            self.machine.applied(),
            meta.last_log_id.map(log_position),
            "invariant violated: the state of a snapshot is not at the snapshot's position"
        );
        // The revisions of separate restores are not comparable.
        let has_other_origin = self.view.members().origin() != self.shared.origin();
        let revision = self.store.revision();
        assert!(
            revision >= previous_revision || has_other_origin,
            "invariant violated: a snapshot lowers the revision from {previous_revision} to {revision}"
        );
    }

    /// Returns a snapshot of the current state, or an earlier one that is still kept for a
    /// transfer.
    fn pin_snapshot(&mut self) -> io::Result<Arc<PinnedSnapshot>> {
        if let Some(pinned) = self.snapshot_cache.reusable() {
            return Ok(pinned);
        }

        // An engine without disk space may lag behind the store, but the state that it has
        // persisted is a valid snapshot, too. It is used then, because no entry is applied while
        // this function waits for the engine. It is also used if the other snapshot fails, because
        // an error would stop raft.
        let snapshot = if self.store.has_backlog() {
            self.store.persisted_snapshot()
        } else {
            self.store.snapshot()
        };
        let snapshot = snapshot.or_else(|_| self.store.persisted_snapshot());
        let snapshot = snapshot.map_err(io::Error::other)?;

        let applied_state = AppliedState::read_from(&snapshot).map_err(io::Error::other)?;
        let meta = types::position_of(&applied_state)?;
        let pinned = PinnedSnapshot::new(meta, self.directory.kind().name(), snapshot.view);
        self.snapshot_cache.set(pinned.clone());
        Ok(pinned)
    }
}

/// Lets raft continue although a halted member has not applied an entry. The log retains the entry,
/// because the position of the last flush stays before it.
#[cold]
fn skip_entry(responder: Option<ApplyResponder<C>>) {
    if let Some(responder) = responder {
        responder.send(());
    }
}

/// Reads `stored` up to the entry `id`, and returns that entry.
async fn read_entry(stored: &mut EntryStream, id: LogId) -> io::Result<types::Entry> {
    while let Some(entry) = stored.next().await.transpose()? {
        if entry.log_id == id {
            return Ok(entry);
        }
    }
    Err(io::Error::other(format!(
        "the log lacks the committed entry {id}"
    )))
}

/// Logs a slow entry. An entry with many commands can be slow, although none of the commands is
/// slow enough to get its own warning.
#[cold]
fn warn_slow_apply(took: Duration, expected: Duration, position: LogPosition, entry: &Entry) {
    tracing::warn!(
        ?took,
        expected_duration = ?expected,
        prefix = "",
        request = format_args!(
            "{} commands of {} bytes, term {}, index {}",
            entry.commands.len(),
            entry.encoded_len(),
            position.term,
            position.index
        ),
        "apply request took too long"
    );
}

/// Applies the entry `id`, which changes raft's membership.
pub(crate) fn apply_membership(
    machine: &mut StateMachine,
    id: LogId,
    membership: &types::Membership,
) {
    let stored = StoredMembership::new(Some(id), membership.clone());
    let stored = types::encode_stored_membership(&stored);
    machine.apply_membership(log_position(id), &stored, &members_of(membership));
}

fn members_of(membership: &types::Membership) -> Vec<Member> {
    let voters: std::collections::BTreeSet<MemberId> = membership.voter_ids().collect();
    membership
        .nodes()
        .map(|(id, node)| Member {
            id: id.get(),
            name: node.name.to_string(),
            peer_urls: node.peer_urls.to_vec(),
            client_urls: Vec::new(),
            is_learner: !voters.contains(id),
        })
        .collect()
}

pub(crate) fn log_position(id: LogId) -> LogPosition {
    LogPosition {
        term: id.committed_leader_id().term,
        index: id.index,
    }
}

impl RaftStateMachine<C> for StateMachineAdapter {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = FlushedSnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let applied = self.machine.applied();
        let applied = applied.map(|position| types::log_id(position.term, position.index));
        let membership = types::stored_membership_of(self.machine.raft_membership())?;
        Ok((applied, membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<C>, io::Error>> + Unpin + OptionalSend,
    {
        let mut pending_outcomes = PendingOutcomes::new();
        let mut responders = Vec::new();
        let mut unpublished = None;
        let mut stored = None;
        let mut slice_start = Instant::now();

        while let Some(item) = entries.next().await {
            if slice_start.elapsed() > MAX_APPLY_SLICE {
                tokio::task::yield_now().await;
                slice_start = Instant::now();
            }

            let (mut entry, responder) = item?;
            if self.shared.damage.is_halted() {
                skip_entry(responder);
                continue;
            }

            // The log gives openraft only placeholders for the proposals, to save memory. So the
            // proposal is read from the log now.
            if matches!(&entry.payload, EntryPayload::Normal(proposal) if proposal.is_placeholder())
            {
                // The stream of stored entries reaches as far as the entries of this call, if their
                // number is known.
                let first = entry.log_id.index;
                let end = entries
                    .size_hint()
                    .1
                    .map_or(u64::MAX, |rest| first + 1 + rest as u64);
                let stored = stored.get_or_insert_with(|| self.log.entries(first..end));
                entry = read_entry(stored, entry.log_id).await?;
            }

            let batch = match &entry.payload {
                EntryPayload::Normal(proposal) => {
                    Some(proposal.take_entry().map_err(io::Error::other)?)
                }
                EntryPayload::Blank | EntryPayload::Membership(_) => None,
            };

            let is_slow = batch.as_ref().is_some_and(|batch| self.is_slow(batch));
            if is_slow && let Some(last) = unpublished.take() {
                // The clients of earlier entries do not wait for this one.
                self.publish(last, &mut pending_outcomes, &mut responders);
            }

            // While a slow entry changes only keys, reads may use the state before it.
            let mut commands = batch.iter().flat_map(|batch| &batch.commands);
            if is_slow && commands.all(changes_only_keys) {
                self.visible.slow_entry_started(entry.log_id.index);
            } else {
                self.visible.entry_started(entry.log_id.index);
            }

            // An entry that takes long or may wait for the engine must not block raft's thread.
            let blocks = is_slow || self.store.is_engine_lagging();
            let mut apply = || self.apply_entry(&entry, batch.as_ref(), &mut pending_outcomes);
            let applied = if blocks {
                metastore_blocking::block_in_place(&mut apply)
            } else {
                apply()
            };
            if let Err(error) = applied {
                self.halt_if_corrupt(error)?;
                skip_entry(responder);
                continue;
            }

            self.visible.entry_applied(entry.log_id.index);
            unpublished = Some(entry.log_id);
            responders.extend(responder);
            if pending_outcomes.len() + responders.len() >= MAX_ENTRIES_PER_BATCH {
                self.publish(entry.log_id, &mut pending_outcomes, &mut responders);
                unpublished = None;
            }
        }

        if let Some(last) = unpublished {
            self.publish(last, &mut pending_outcomes, &mut responders);
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> FlushedSnapshotBuilder {
        FlushedSnapshotBuilder {
            flusher: self.flusher.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> Result<(), io::Error> {
        let SnapshotData::Received(staged) = snapshot else {
            return Err(io::Error::other(
                "a snapshot without a state cannot be installed",
            ));
        };

        let incoming_leader_snapshot_index = meta.last_log_id.next_index();
        let current_applied_index = self.shared.applied();
        tracing::info!(
            current_applied_index,
            incoming_leader_snapshot_index,
            "applying snapshot"
        );

        let previous_revision = self.store.revision();
        self.snapshot_cache.clear();
        self.visible.replacing_state(incoming_leader_snapshot_index);
        metastore_blocking::block_in_place(|| {
            self.directory.promote(&staged).map_err(io::Error::other)?;
            let (store, writer) = self
                .store
                .replace_engine(staged.engine.clone())
                .map_err(io::Error::other)?;
            self.machine
                .replace_store(store, writer)
                .map_err(io::Error::other)?;
            self.history
                .reload(&self.machine)
                .map_err(io::Error::other)?;
            self.directory.remove_unused();
            io::Result::Ok(())
        })?;

        self.assert_installed(meta, previous_revision);
        self.flusher.set_durable(meta.clone());
        // The state that could not be read has been replaced, so a halted member applies entries
        // again.
        self.shared.damage.clear(Severity::Halted);
        self.shared.set_members(self.view.members());
        self.shared.set_applied(incoming_leader_snapshot_index);

        // The snapshot may include commands for which clients of this member wait, but it does not
        // contain their outcomes.
        self.shared.waiters.fail_all(ProposeError::ConnectionLost);
        if let Some(last) = meta.last_log_id {
            self.shared
                .set_settled_term(last.committed_leader_id().term);
        }

        tracing::info!(
            current_applied_index,
            incoming_leader_snapshot_index,
            "applied snapshot"
        );
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf>, io::Error> {
        let pinned = metastore_blocking::block_in_place(|| self.pin_snapshot())?;
        Ok(Some(Snapshot {
            meta: pinned.meta.clone(),
            snapshot: SnapshotData::Pinned(pinned),
        }))
    }
}

/// Reports the position up to which the state is durable, which openraft calls building a snapshot.
/// The `StateFlusher` has already done the flush.
pub(crate) struct FlushedSnapshotBuilder {
    flusher: Arc<StateFlusher>,
}

impl RaftSnapshotBuilder<C> for FlushedSnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf, io::Error> {
        Ok(Snapshot {
            meta: self.flusher.durable(),
            snapshot: SnapshotData::Position,
        })
    }
}
