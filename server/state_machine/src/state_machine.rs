//! The type [`StateMachine`]: its parts, how it is loaded from a store, and how it records its
//! progress in the log. `apply.rs` adds the execution of commands.
//!
//! Keys live in the store. Leases, alarms, users and members live in tables in memory, and every
//! change of them is also written to the store's *system rows* (its keyspace `System`), from which
//! they are loaded at a start. Such a change also creates an `ApplyEvent` for the node's background
//! tasks. The events in this file are those, not the events of watches.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use metastore_mvcc::{Store, Writer};
use metastore_proto::etcdserverpb::{AlarmType, Member};
use prost::Message;

use crate::alarm::Alarms;
use crate::apply_events::{ApplyEvent, ApplyEvents};
use crate::lease::Leases;
use crate::log_position::LogPosition;
use crate::membership::Members;
use crate::observer::Observer;
use crate::view::{StateTables, StateView};
use crate::{FatalError, system_rows};

/// The newest supported format of [`metastore_proto::commandpb::Entry`], which is also the one for
/// new entries.
pub const ENTRY_FORMAT: u32 = 1;

/// Maximum number of events that are collected before they are published. Normally they are
/// published earlier, when the caller has applied the entries that it had at hand.
const MAX_UNPUBLISHED_EVENTS: usize = 4096;

#[derive(Debug, Clone, Default)]
pub struct Options {
    pub member_id: u64,
    /// The id of the cluster for a new store. An existing store keeps its id.
    pub cluster_id: u64,
}

/// Applies the log. A member has only one, and one thread owns it. Other threads use the
/// [`StateView`], the store and the [`ApplyEvents`].
pub struct StateMachine {
    pub(crate) store: Store,
    pub(crate) writer: Writer,
    pub(crate) tables: Arc<StateTables>,
    pub(crate) admission: AdmissionState,
    /// The selected branches of the current transaction and its nested ones; `true` stands for
    /// `success`. The vector is reused to avoid allocations.
    pub(crate) path: Vec<bool>,
    /// The events that [`StateMachine::publish_events`] has not moved to `events` yet.
    pub(crate) unpublished: Vec<ApplyEvent>,
    pub(crate) observers: Vec<Box<dyn Observer>>,
    pub(crate) member_id: u64,
    events: ApplyEvents,
    applied: Option<LogPosition>,
    raft_membership: Option<Vec<u8>>,
    /// The first fatal error. After it nothing is applied, because the store may contain a part of
    /// an entry, which must not be written to the engine.
    fatal_error: Option<FatalError>,
}

impl StateMachine {
    /// Loads the state from the store.
    pub fn open(store: Store, writer: Writer, options: Options) -> Result<Self, FatalError> {
        let mut machine = Self {
            store,
            writer,
            tables: Arc::default(),
            admission: AdmissionState::default(),
            path: Vec::new(),
            unpublished: Vec::new(),
            observers: Vec::new(),
            member_id: options.member_id,
            events: ApplyEvents::default(),
            applied: None,
            raft_membership: None,
            fatal_error: None,
        };

        machine.load()?;
        // A new store has no cluster id yet, which `load` reports as 0.
        if machine.tables.members.read().cluster_id == 0 {
            machine.set_cluster_id(options.cluster_id);
        }
        Ok(machine)
    }

    /// Replaces the store, for example by a snapshot from the leader, and clears an earlier fatal
    /// error. All existing [`StateView`]s and [`ApplyEvents`] stay valid and use the new state. The
    /// queued events are dropped, and their reader is told to read the tables again.
    ///
    /// # Errors
    /// Fails if the store cannot be read or belongs to another cluster. The member must stop then.
    pub fn replace_store(&mut self, store: Store, writer: Writer) -> Result<(), FatalError> {
        let expected = self.tables.members.read().cluster_id;
        // A store without a cluster id is accepted.
        let found = system_rows::read_number(&store, system_rows::CLUSTER_ID)?.unwrap_or(expected);
        if found != expected {
            return Err(FatalError::ClusterIdMismatch { found, expected });
        }

        self.store = store;
        self.writer = writer;
        self.unpublished.clear();
        self.fatal_error = None;
        self.load()?;

        self.events.drop_and_mark_lost();
        for observer in &mut self.observers {
            observer.state_replaced();
        }
        Ok(())
    }

    /// Raises the store's revision to `revision`, and marks all earlier revisions as compacted.
    /// This change is not in the log, so the caller must ensure that other members get the state by
    /// a snapshot.
    pub fn bump_revision(&mut self, revision: i64) -> Result<(), FatalError> {
        let (store, writer) = self.writer.bump_revision(revision)?;
        self.replace_store(store, writer)
    }

    pub fn add_observer(&mut self, observer: Box<dyn Observer>) {
        self.observers.push(observer);
    }

    /// Returns a handle to read the state except the keys.
    pub fn view(&self) -> StateView {
        StateView {
            tables: self.tables.clone(),
        }
    }

    /// Returns the queue of events for the leader's background tasks.
    pub fn events(&self) -> ApplyEvents {
        self.events.clone()
    }

    pub fn store(&self) -> &Store {
        &self.store
    }

    pub fn applied(&self) -> Option<LogPosition> {
        self.applied
    }

    /// Returns the last value that was passed to [`StateMachine::apply_membership`].
    pub fn raft_membership(&self) -> Option<&[u8]> {
        self.raft_membership.as_deref()
    }

    /// Reads the values of [`StateMachine::set_raft_history`] from the engine: `earlier`, then
    /// `current`.
    pub fn raft_history(&self) -> Result<[Option<Vec<u8>>; 2], FatalError> {
        Ok([
            self.store.read_system(system_rows::RAFT_HISTORY)?,
            self.store.read_system(system_rows::RAFT_HISTORY_CURRENT)?,
        ])
    }

    /// Stores raft's summary of the member's history together with the next entry, without
    /// interpreting it. It has two parts: `current` changes with each entry, while `earlier`
    /// changes rarely and is `None` if it is unchanged.
    pub fn set_raft_history(&mut self, earlier: Option<&[u8]>, current: &[u8]) {
        if let Some(earlier) = earlier {
            let mut txn = self.writer.begin();
            txn.put_system(system_rows::RAFT_HISTORY, earlier);
            txn.commit();
        }
        // Unlike with `put_system`, the engine gets only the last value if several entries are
        // written together.
        self.writer
            .set_running_row(system_rows::RAFT_HISTORY_CURRENT, current);
    }

    /// Applies a log entry without commands. Does nothing after a [`FatalError`].
    pub fn apply_empty_entry(&mut self, position: LogPosition) {
        if self.fatal_error.is_none() && !self.is_applied(position) {
            self.set_applied(position);
        }
    }

    /// Applies a log entry that changes raft's membership. `raft` is stored for raft without being
    /// interpreted. The first such entry creates the cluster with `members`; later, only commands
    /// change the members. Does nothing after a [`FatalError`].
    pub fn apply_membership(&mut self, position: LogPosition, raft: &[u8], members: &[Member]) {
        if self.fatal_error.is_some() || self.is_applied(position) {
            return;
        }

        let mut txn = self.writer.begin();
        txn.put_system(system_rows::RAFT_MEMBERSHIP, raft);
        txn.commit();
        self.raft_membership = Some(raft.to_vec());

        let current = self.tables.members.read().clone();
        if current.has_never_had_members() {
            self.replace_members(Members {
                by_id: members.iter().cloned().collect::<Members>().by_id,
                ..Members::clone(&current)
            });
        }
        self.set_applied(position);
    }

    /// Stores and publishes a change of the members.
    pub(crate) fn replace_members(&mut self, next: Members) {
        let previous = self.tables.members.read().clone();

        let mut txn = self.writer.begin();
        for (id, member) in &next.by_id {
            if previous.by_id.get(id) != Some(member) {
                let name = system_rows::name_of_id(system_rows::MEMBER, *id);
                txn.put_system(&name, &member.encode_to_vec());
            }
        }
        let is_removed = |id: &&u64| !next.by_id.contains_key(id);
        for id in previous.by_id.keys().filter(is_removed) {
            txn.delete_system(&system_rows::name_of_id(system_rows::MEMBER, *id));
        }

        for id in next.removed.difference(&previous.removed) {
            txn.put_system(&system_rows::name_of_id(system_rows::REMOVED, *id), &[]);
        }
        // An id leaves the removed ones only if that member is forced to form a new cluster.
        for id in previous.removed.difference(&next.removed) {
            txn.delete_system(&system_rows::name_of_id(system_rows::REMOVED, *id));
        }
        txn.commit();

        if next != *previous {
            crate::membership::log_member_changes(self.member_id, &previous, &next);
            *self.tables.members.write() = Arc::new(next);
            self.unpublished.push(ApplyEvent::MembersChanged);
        }
    }

    /// Publishes the events of all entries since the last call. The caller does this after each
    /// batch of entries that it has applied.
    pub fn publish_events(&mut self) {
        self.events.publish(&mut self.unpublished);
    }

    pub(crate) fn check_not_failed(&self) -> Result<(), FatalError> {
        self.fatal_error.clone().map_or(Ok(()), Err)
    }

    /// Sets the fatal error, after which nothing is applied any more.
    pub(crate) fn fail(&mut self, fatal_error: FatalError) -> FatalError {
        self.fatal_error = Some(fatal_error.clone());
        fatal_error
    }

    /// Returns whether the entry at `position` was already applied. After a restart, the log is
    /// read from an earlier position than that of the store.
    pub(crate) fn is_applied(&self, position: LogPosition) -> bool {
        self.applied
            .is_some_and(|applied| position.index <= applied.index)
    }

    /// Allows the store to write everything so far to the engine, together with `position`.
    pub(crate) fn set_applied(&mut self, position: LogPosition) {
        assert!(
            self.applied
                .is_none_or(|applied| position.can_follow(applied)),
            "invariant violated: entry {position:?} is applied after {:?}",
            self.applied
        );

        self.writer
            .set_applied(&system_rows::position_row(position));
        self.applied = Some(position);
        if self.unpublished.len() >= MAX_UNPUBLISHED_EVENTS {
            self.publish_events();
        }
    }

    /// Loads the position in the log and all tables from the store.
    fn load(&mut self) -> Result<(), FatalError> {
        let applied = self.store.applied();
        self.applied = applied
            .map(|row| system_rows::read_position(&row))
            .transpose()?;
        self.raft_membership = self.store.read_system(system_rows::RAFT_MEMBERSHIP)?;

        self.load_leases()?;
        self.load_alarms()?;
        let auth = system_rows::read_auth(&self.store)?;
        self.admission.is_auth_enabled = auth.enabled;
        self.tables.auth.store(Arc::new(auth));

        let members = system_rows::read_members(&self.store)?;
        *self.tables.members.write() = Arc::new(Members {
            by_id: members
                .into_iter()
                .map(|member| (member.id, member))
                .collect(),
            removed: system_rows::read_removed(&self.store)?
                .into_iter()
                .collect(),
            cluster_id: system_rows::read_number(&self.store, system_rows::CLUSTER_ID)?
                .unwrap_or(0),
            origin: system_rows::read_number(&self.store, system_rows::ORIGIN)?.unwrap_or(0),
            origin_content: system_rows::read_number(&self.store, system_rows::ORIGIN_CONTENT)?,
            cluster_version: system_rows::read_version(&self.store, system_rows::CLUSTER_VERSION)?,
            downgrade_target: system_rows::read_version(&self.store, system_rows::DOWNGRADE)?,
        });
        Ok(())
    }

    /// Loads the leases from their rows. Their keys are not stored with them, and come from the
    /// store's index.
    fn load_leases(&mut self) -> Result<(), FatalError> {
        let mut leases = Leases::default();
        for lease in system_rows::read_leases(&self.store)? {
            leases.grant(lease);
        }
        self.store.leased_keys(&mut |key, lease| {
            if !leases.attach(lease, key) {
                tracing::warn!(lease, key = %key.escape_ascii(), "a key is attached to an unknown lease");
            }
        });
        *self.tables.leases.write() = leases;
        Ok(())
    }

    fn load_alarms(&mut self) -> Result<(), FatalError> {
        let rows = system_rows::read_alarms(&self.store)?;
        let mut alarms = Alarms::default();
        for (kind, member) in rows {
            alarms.raise(kind, member);
        }
        self.admission.update_from_alarms(&alarms, &self.tables);
        *self.tables.alarms.write() = alarms;
        Ok(())
    }

    fn set_cluster_id(&mut self, cluster_id: u64) {
        let mut txn = self.writer.begin();
        txn.put_system(system_rows::CLUSTER_ID, &cluster_id.to_be_bytes());
        txn.commit();
        Arc::make_mut(&mut self.tables.members.write()).cluster_id = cluster_id;
    }
}

/// What the checks before each command need to know: whether the alarms CORRUPT and NOSPACE are
/// active, and whether authentication is enabled. It is copied from the tables, so that the checks
/// need no lock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct AdmissionState {
    pub(crate) corrupt: bool,
    pub(crate) no_space: bool,
    pub(crate) is_auth_enabled: bool,
}

impl AdmissionState {
    pub(crate) fn update_from_alarms(&mut self, alarms: &Alarms, tables: &StateTables) {
        self.corrupt = alarms.is_raised(AlarmType::Corrupt);
        self.no_space = alarms.is_raised(AlarmType::Nospace);
        tables
            .has_no_space_alarm
            .store(self.no_space, Ordering::Release);
    }
}
