//! Exports all state except the keys from a snapshot, and imports it into an engine that no store
//! uses yet: members, alarms, leases, users and roles. Backups, restores and the conversion from
//! and to etcd's database format use these functions. The crate `mvcc` does the same for the keys.
//!
//! The functions named `put_…` add rows of the keyspace `System` to a batch for the engine. A state
//! machine can start with the imported state.

use std::ops::ControlFlow;

use metastore_engine::{Batch, Keyspace};
use metastore_mvcc::{ReadSystemRows, Snapshot, put_applied};
use metastore_proto::authpb::{User, UserAddOptions};
use metastore_proto::etcdserverpb::{AlarmMember, Member};
use metastore_proto::requests::prefix_end;
use prost::Message;

use crate::lease::Lease;
use crate::{FatalError, LogPosition, ROOT_ROLE, system_rows};

/// The members, the cluster version and the alarms in a snapshot.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ClusterState {
    /// The last log entry that the state includes.
    pub applied: Option<LogPosition>,
    /// The members by ascending id.
    pub members: Vec<Member>,
    /// The ids of the removed members.
    pub removed: Vec<u64>,
    /// The version that all members supported.
    pub cluster_version: Option<String>,
    pub alarms: Vec<AlarmMember>,
}

impl ClusterState {
    /// Reads the state from a snapshot.
    pub fn read_from(snapshot: &Snapshot) -> Result<Self, FatalError> {
        let applied = snapshot.applied.as_deref().map(system_rows::read_position);
        let alarm = |(alarm, member_id)| AlarmMember { member_id, alarm };
        Ok(Self {
            applied: applied.transpose()?,
            members: system_rows::read_members(snapshot)?,
            removed: system_rows::read_removed(snapshot)?,
            cluster_version: system_rows::read_version(snapshot, system_rows::CLUSTER_VERSION)?,
            alarms: system_rows::read_alarms(snapshot)?
                .into_iter()
                .map(alarm)
                .collect(),
        })
    }
}

/// Users, roles, and whether authentication is enabled. A user or role consists of its name and
/// etcd's encoding (`authpb.User`, `authpb.Role`).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AuthState {
    pub enabled: bool,
    /// The auth revision, which grows with every change.
    pub revision: u64,
    pub users: Vec<(Vec<u8>, Vec<u8>)>,
    pub roles: Vec<(Vec<u8>, Vec<u8>)>,
}

impl AuthState {
    /// Reads the state from a snapshot.
    pub fn of(snapshot: &Snapshot) -> Result<Self, FatalError> {
        let named = |prefix: &[u8]| {
            let mut rows = Vec::new();
            snapshot.scan_system(prefix, &mut |name, row| {
                rows.push((name[prefix.len()..].to_vec(), row.to_vec()));
                ControlFlow::Continue(())
            })?;
            Ok::<_, FatalError>(rows)
        };

        let auth = system_rows::read_auth(snapshot)?;
        Ok(Self {
            enabled: auth.is_enabled(),
            revision: auth.revision(),
            users: named(system_rows::AUTH_USER)?,
            roles: named(system_rows::AUTH_ROLE)?,
        })
    }

    /// Adds a user with the role root and without a password, which can authenticate only with a
    /// certificate. Replaces a user with the same name.
    pub fn add_root(&mut self, name: &str) {
        let user = User {
            name: name.to_owned().into(),
            roles: vec![ROOT_ROLE.to_owned()],
            options: Some(UserAddOptions { no_password: true }),
            ..User::default()
        };

        let row = (name.as_bytes().to_vec(), user.encode_to_vec());
        if self.users.contains(&row) {
            return;
        }
        self.users
            .retain(|(user_name, _)| user_name != name.as_bytes());
        self.users.push(row);
        // Like every change of users, this raises the auth revision. The sum must not wrap around.
        // A revision that is too great is rejected when the state is loaded.
        self.revision = self.revision.saturating_add(1);
    }

    /// Adds the rows of this state to a batch, and deletes all previous users and roles.
    pub fn put_into(&self, batch: &mut Batch) {
        for (prefix, rows) in [
            (system_rows::AUTH_USER, &self.users),
            (system_rows::AUTH_ROLE, &self.roles),
        ] {
            clear(batch, prefix);
            for (name, row) in rows {
                batch.put(Keyspace::System, &[prefix, name].concat(), row);
            }
        }

        let revision = self.revision.to_be_bytes();
        batch.put(Keyspace::System, system_rows::AUTH_REVISION, &revision);
        if self.enabled {
            batch.put(Keyspace::System, system_rows::AUTH_ENABLED, &[])
        } else {
            batch.delete(Keyspace::System, system_rows::AUTH_ENABLED)
        }
    }
}

/// Deletes all system rows whose name starts with `prefix`.
fn clear(batch: &mut Batch, prefix: &[u8]) {
    batch.delete_range(Keyspace::System, prefix, &prefix_end(prefix));
}

/// Visits all leases of a snapshot in the order of their ids as unsigned numbers.
pub fn for_each_lease(
    snapshot: &Snapshot,
    visit: &mut dyn FnMut(Lease) -> ControlFlow<()>,
) -> Result<(), FatalError> {
    let mut corrupt = None;
    snapshot.scan_system(
        system_rows::LEASE,
        &mut |name, row| match system_rows::read_lease(&name[system_rows::LEASE.len()..], row) {
            Some(lease) => visit(lease),
            None => {
                corrupt = Some(system_rows::corrupt_row(name));
                ControlFlow::Break(())
            }
        },
    )?;
    corrupt.map_or(Ok(()), Err)
}

pub fn put_lease(batch: &mut Batch, lease: Lease) {
    let row = system_rows::lease_row(lease.ttl, lease.remaining);
    batch.put(Keyspace::System, &system_rows::lease_name(lease.id), &row);
}

pub fn clear_leases(batch: &mut Batch) {
    clear(batch, system_rows::LEASE);
}

pub fn put_alarm(batch: &mut Batch, alarm: &AlarmMember) {
    let name = system_rows::alarm_name(alarm.alarm, alarm.member_id);
    batch.put(Keyspace::System, &name, &[]);
}

pub fn delete_alarm(batch: &mut Batch, alarm: &AlarmMember) {
    let name = system_rows::alarm_name(alarm.alarm, alarm.member_id);
    batch.delete(Keyspace::System, &name);
}

/// Adds raft's summary of the [history](crate::StateMachine::raft_history) with which a state
/// begins to a batch.
pub fn put_raft_history(batch: &mut Batch, history: &[u8]) {
    batch.put(Keyspace::System, system_rows::RAFT_HISTORY, history);
}

/// Adds the [origin](crate::Members::origin) of a restored state to a batch.
pub fn put_origin(batch: &mut Batch, origin: u64) {
    batch.put(Keyspace::System, system_rows::ORIGIN, &origin.to_be_bytes());
}

/// Adds the [checksum of all restored data](crate::Members::origin_content) to a batch.
pub fn put_origin_content(batch: &mut Batch, checksum: u64) {
    batch.put(
        Keyspace::System,
        system_rows::ORIGIN_CONTENT,
        &checksum.to_be_bytes(),
    );
}

/// The properties of a cluster that starts with an existing state.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct InitialCluster {
    pub cluster_id: u64,
    pub members: Vec<Member>,
    /// The initial members in raft's format.
    pub raft_membership: Vec<u8>,
    pub removed: Vec<u64>,
    /// The version that all members supported, as `major.minor.patch`.
    pub cluster_version: Option<String>,
    /// The target version of an enabled downgrade, in the same format.
    pub downgrade_target: Option<String>,
}

/// Adds the properties of a new cluster to a batch. The state includes the log up to `position`.
pub fn put_initial_cluster(
    batch: &mut Batch,
    initial_cluster: &InitialCluster,
    position: LogPosition,
) {
    let id = initial_cluster.cluster_id.to_be_bytes();
    batch.put(Keyspace::System, system_rows::CLUSTER_ID, &id);

    for member in &initial_cluster.members {
        let name = system_rows::name_of_id(system_rows::MEMBER, member.id);
        batch.put(Keyspace::System, &name, &member.encode_to_vec());
    }
    for id in &initial_cluster.removed {
        batch.put(
            Keyspace::System,
            &system_rows::name_of_id(system_rows::REMOVED, *id),
            &[],
        );
    }

    let versions = [
        (
            system_rows::CLUSTER_VERSION,
            &initial_cluster.cluster_version,
        ),
        (system_rows::DOWNGRADE, &initial_cluster.downgrade_target),
    ];
    for (name, version) in versions {
        if let Some(version) = version {
            batch.put(Keyspace::System, name, version.as_bytes());
        }
    }

    let membership = &initial_cluster.raft_membership;
    batch.put(Keyspace::System, system_rows::RAFT_MEMBERSHIP, membership);
    put_applied(batch, &system_rows::position_row(position));
}
