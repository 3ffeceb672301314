//! Read access to all state except the keys: leases, alarms, users and members. The state machine
//! changes these tables while it applies the log, and requests and background tasks read them
//! through a [`StateView`].
//!
//! A view is cheap to clone, and usable from any thread. A table is locked only for one small step
//! at a time, so readers do not delay the thread that applies the log. Therefore a list of many
//! leases or keys is not from a single point in time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use metastore_proto::commandpb::{Caller, Command};
use metastore_proto::etcdserverpb::{AlarmMember, AlarmType, TxnRequest};
use parking_lot::RwLock;

use crate::Error;
use crate::alarm::Alarms;
use crate::auth::{Access, Auth, check_command, check_lease_keys, check_txn};
use crate::lease::{Lease, LeaseTableSize, Leases};
use crate::membership::Members;

/// Number of leases or keys that are copied per lock.
const ENTRIES_PER_LOCK: usize = 1024;

/// The tables behind a [`StateView`]. Only the state machine changes them.
#[derive(Debug, Default)]
pub(crate) struct StateTables {
    pub(crate) leases: RwLock<Leases>,
    pub(crate) alarms: RwLock<Alarms>,
    /// Whether `alarms` contains NOSPACE. Every write reads this, so it has no lock.
    pub(crate) has_no_space_alarm: AtomicBool,
    pub(crate) members: RwLock<Arc<Members>>,
    /// Every request reads this, so it is replaced as a whole instead of being locked.
    pub(crate) auth: ArcSwap<Auth>,
}

/// Leases, alarms, users and members after the last applied command.
#[derive(Debug, Clone)]
pub struct StateView {
    pub(crate) tables: Arc<StateTables>,
}

impl StateView {
    pub fn lease(&self, id: i64) -> Option<Lease> {
        self.tables.leases.read().get(id)
    }

    /// Returns all leases by ascending id.
    pub fn leases(&self) -> Vec<Lease> {
        let mut all: Vec<Lease> = Vec::new();
        loop {
            let after = all.last().map(|lease| lease.id);
            let step = self.tables.leases.read().list(after, ENTRIES_PER_LOCK);
            if step.is_empty() {
                return all;
            }
            all.extend(step);
        }
    }

    pub fn lease_count(&self) -> usize {
        self.tables.leases.read().len()
    }

    pub fn lease_table_size(&self) -> LeaseTableSize {
        self.tables.leases.read().size()
    }

    pub fn lease_key_count(&self, id: i64) -> usize {
        self.tables.leases.read().key_count(id)
    }

    /// Returns the keys of a lease in ascending order, or None if the lease does not exist.
    pub fn lease_keys(&self, id: i64) -> Option<Vec<Box<[u8]>>> {
        let mut keys = Vec::new();
        loop {
            let count = keys.len();
            let exists = self
                .tables
                .leases
                .read()
                .list_keys(id, ENTRIES_PER_LOCK, &mut keys);
            if !exists {
                return None;
            }
            if keys.len() < count + ENTRIES_PER_LOCK {
                return Some(keys);
            }
        }
    }

    /// Returns the active alarms of a kind, or all of them for `NONE`, ordered by kind and member.
    pub fn alarms(&self, kind: AlarmType) -> Vec<AlarmMember> {
        self.tables.alarms.read().list(kind as i32)
    }

    pub fn has_alarm(&self, kind: AlarmType) -> bool {
        self.tables.alarms.read().is_raised(kind)
    }

    /// Returns [`Self::has_alarm`] for NOSPACE without taking a lock.
    #[inline]
    pub fn has_no_space_alarm(&self) -> bool {
        self.tables.has_no_space_alarm.load(Ordering::Acquire)
    }

    /// Returns a consistent state of users, roles and permissions.
    pub fn auth(&self) -> Arc<Auth> {
        self.tables.auth.load_full()
    }

    pub fn is_auth_enabled(&self) -> bool {
        self.tables.auth.load().is_enabled()
    }

    /// Rejects a command for which its caller has no permission now.
    pub fn check_command(&self, command: &Command) -> Result<(), Error> {
        check_command(&self.tables.auth.load(), &self.tables.leases, command)
    }

    /// Rejects a read-only transaction if any of its ranges or compares is not allowed.
    pub fn check_txn(&self, caller: Option<&Caller>, request: &TxnRequest) -> Result<(), Error> {
        check_txn(
            &self.tables.auth.load(),
            &self.tables.leases,
            caller,
            request,
        )
    }

    /// Rejects a caller that is not allowed to read all keys of a lease.
    pub fn check_lease_read(&self, caller: Option<&Caller>, lease: i64) -> Result<(), Error> {
        let auth = self.tables.auth.load();
        check_lease_keys(&auth, &self.tables.leases, caller, Access::Read, lease)
    }

    /// Rejects a caller that is not allowed to write all keys of a lease.
    pub fn check_lease_write(&self, caller: Option<&Caller>, lease: i64) -> Result<(), Error> {
        let auth = self.tables.auth.load();
        check_lease_keys(&auth, &self.tables.leases, caller, Access::Write, lease)
    }

    /// Returns a consistent state of the members.
    pub fn members(&self) -> Arc<Members> {
        self.tables.members.read().clone()
    }
}
