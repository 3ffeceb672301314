//! The rows of the state machine in the store's keyspace `System`, and their encoding. They hold
//! all state except the keys. Commands write them, and they are read when a state machine is loaded
//! or a snapshot is exported. BE stands for big-endian.
//!
//! | name | value | lifetime |
//! |---|---|---|
//! | `lease/` id | TTL, remaining TTL (i64 BE each, seconds) | from grant to revocation |
//! | `alarm/` kind member | empty | while the alarm is active |
//! | `member/` id | encoded `etcdserverpb.Member` | while it is a member |
//! | `removed/` id | empty | permanent, because ids are never reused |
//! | `cluster_id` | u64 BE | permanent |
//! | `origin` | u64 BE, the checksum of the newest restored data | permanent, from a restore on |
//! | `origin/content` | u64 BE, the checksum of all restored data | like `origin` |
//! | `cluster_version` | string, `major.minor.patch` | overwritten |
//! | `downgrade` | string, the target version in the same format | while a downgrade is enabled |
//! | `raft_membership` | defined by the `raft` crate | overwritten |
//! | `raft_history`, `raft_history/current` | defined by the `raft` crate | overwritten |
//! | `auth/enabled` | empty | while authentication is enabled |
//! | `auth/revision` | u64 BE | overwritten; 1 if missing |
//! | `auth/user/` name | encoded `authpb.User`, as in etcd | while the user exists |
//! | `auth/role/` name | encoded `authpb.Role`, as in etcd | while the role exists |
//!
//! `origin` covers only the newest part of the restored data, and `origin/content` all of it.
//! Earlier versions of MetaStore did not write `origin/content` at a restore.
//!
//! Numbers in names are big-endian: 8 bytes for ids, 4 for the kind of an alarm. The position of
//! the last applied log entry is passed to the store, which keeps it in a row of its own: term,
//! then index (u64 BE each).

use std::ops::ControlFlow;

use metastore_mvcc::ReadSystemRows;
use metastore_proto::authpb::{Role, User};
use metastore_proto::etcdserverpb::Member;
use prost::Message;

use crate::auth::Auth;
use crate::{FatalError, Lease, LogPosition};

pub(crate) const LEASE: &[u8] = b"lease/";
pub(crate) const ALARM: &[u8] = b"alarm/";
pub(crate) const MEMBER: &[u8] = b"member/";
pub(crate) const REMOVED: &[u8] = b"removed/";
pub(crate) const CLUSTER_ID: &[u8] = b"cluster_id";
pub(crate) const ORIGIN: &[u8] = b"origin";
pub(crate) const ORIGIN_CONTENT: &[u8] = b"origin/content";
pub(crate) const CLUSTER_VERSION: &[u8] = b"cluster_version";
pub(crate) const DOWNGRADE: &[u8] = b"downgrade";
pub(crate) const RAFT_MEMBERSHIP: &[u8] = b"raft_membership";
pub(crate) const RAFT_HISTORY: &[u8] = b"raft_history";
pub(crate) const RAFT_HISTORY_CURRENT: &[u8] = b"raft_history/current";
pub(crate) const AUTH_ENABLED: &[u8] = b"auth/enabled";
pub(crate) const AUTH_REVISION: &[u8] = b"auth/revision";
pub(crate) const AUTH_USER: &[u8] = b"auth/user/";
pub(crate) const AUTH_ROLE: &[u8] = b"auth/role/";

/// A greater auth revision counts as corrupt. Starting from a smaller one, no possible number of
/// changes makes the revision overflow.
const MAX_AUTH_REVISION: u64 = u64::MAX / 2;

/// Returns the name of a row that contains an id.
pub(crate) fn name_of_id(prefix: &[u8], id: u64) -> Vec<u8> {
    [prefix, &id.to_be_bytes()].concat()
}

pub(crate) fn lease_name(id: i64) -> Vec<u8> {
    name_of_id(LEASE, id.cast_unsigned())
}

pub(crate) fn lease_row(ttl: i64, remaining: i64) -> [u8; 16] {
    let mut row = [0; 16];
    row[..8].copy_from_slice(&ttl.to_be_bytes());
    row[8..].copy_from_slice(&remaining.to_be_bytes());
    row
}

pub(crate) fn alarm_name(kind: i32, member: u64) -> Vec<u8> {
    [ALARM, &kind.to_be_bytes()[..], &member.to_be_bytes()[..]].concat()
}

pub(crate) fn user_name(name: &str) -> Vec<u8> {
    [AUTH_USER, name.as_bytes()].concat()
}

pub(crate) fn role_name(name: &str) -> Vec<u8> {
    [AUTH_ROLE, name.as_bytes()].concat()
}

pub(crate) fn position_row(position: LogPosition) -> [u8; 16] {
    let mut row = [0; 16];
    row[..8].copy_from_slice(&position.term.to_be_bytes());
    row[8..].copy_from_slice(&position.index.to_be_bytes());
    row
}

pub(crate) fn read_position(row: &[u8]) -> Result<LogPosition, FatalError> {
    let position = split_pair(row).map(|(term, index)| LogPosition {
        term: u64::from_be_bytes(term),
        index: u64::from_be_bytes(index),
    });
    // The largest index is invalid, because the next entry needs a greater one.
    let position = position.filter(|position| position.index < u64::MAX);
    position.ok_or_else(|| corrupt_row(b"applied position"))
}

pub(crate) fn read_leases(store: &dyn ReadSystemRows) -> Result<Vec<Lease>, FatalError> {
    read_rows(store, LEASE, read_lease)
}

/// Decodes a lease from the id in its row's name and the value.
pub(crate) fn read_lease(id: &[u8], row: &[u8]) -> Option<Lease> {
    let (ttl, remaining) = split_pair(row)?;
    Some(Lease {
        id: i64::from_be_bytes(id.try_into().ok()?),
        ttl: i64::from_be_bytes(ttl),
        remaining: i64::from_be_bytes(remaining),
    })
}

/// Reads all alarms, as pairs of the kind and the member's id.
pub(crate) fn read_alarms(store: &dyn ReadSystemRows) -> Result<Vec<(i32, u64)>, FatalError> {
    read_rows(store, ALARM, |name, _| {
        let (kind, member) = name.split_first_chunk::<4>()?;
        let member = u64::from_be_bytes(member.try_into().ok()?);
        Some((i32::from_be_bytes(*kind), member))
    })
}

pub(crate) fn read_members(store: &dyn ReadSystemRows) -> Result<Vec<Member>, FatalError> {
    read_rows(store, MEMBER, |id, row| {
        let id = u64::from_be_bytes(id.try_into().ok()?);
        Member::decode(row).ok().filter(|member| member.id == id)
    })
}

pub(crate) fn read_removed(store: &dyn ReadSystemRows) -> Result<Vec<u64>, FatalError> {
    read_rows(store, REMOVED, |id, _| {
        Some(u64::from_be_bytes(id.try_into().ok()?))
    })
}

/// Reads a number: [`CLUSTER_ID`], [`ORIGIN`] or [`ORIGIN_CONTENT`].
pub(crate) fn read_number(
    store: &dyn ReadSystemRows,
    name: &[u8],
) -> Result<Option<u64>, FatalError> {
    let Some(row) = store.read_system(name)? else {
        return Ok(None);
    };
    let number = row.try_into().map_err(|_| corrupt_row(name))?;
    Ok(Some(u64::from_be_bytes(number)))
}

/// Reads a version: [`CLUSTER_VERSION`] or [`DOWNGRADE`].
pub(crate) fn read_version(
    store: &dyn ReadSystemRows,
    name: &[u8],
) -> Result<Option<String>, FatalError> {
    let row = store.read_system(name)?;
    row.map(|row| String::from_utf8(row).map_err(|_| corrupt_row(name)))
        .transpose()
}

pub(crate) fn read_auth(store: &dyn ReadSystemRows) -> Result<Auth, FatalError> {
    let mut auth = Auth {
        enabled: store.read_system(AUTH_ENABLED)?.is_some(),
        ..Auth::default()
    };
    if let Some(row) = store.read_system(AUTH_REVISION)? {
        let revision = <[u8; 8]>::try_from(row).ok().map(u64::from_be_bytes);
        let revision = revision.filter(|revision| *revision <= MAX_AUTH_REVISION);
        auth.revision = revision.ok_or_else(|| corrupt_row(AUTH_REVISION))?;
    }

    let named = |name: &[u8]| String::from_utf8(name.to_vec()).ok();
    for (name, role) in read_rows(store, AUTH_ROLE, |name, row| {
        Some((named(name)?, Role::decode(row).ok()?))
    })? {
        auth.set_role(name, role);
    }
    for (name, user) in read_rows(store, AUTH_USER, |name, row| {
        Some((named(name)?, User::decode(row).ok()?))
    })? {
        auth.set_user(name, user);
    }
    Ok(auth)
}

/// Reads the rows whose name starts with `prefix`. `read` decodes a row from the rest of its name
/// and its value, and returns `None` if the row is corrupt.
fn read_rows<T>(
    store: &dyn ReadSystemRows,
    prefix: &[u8],
    read: impl Fn(&[u8], &[u8]) -> Option<T>,
) -> Result<Vec<T>, FatalError> {
    let mut rows = Vec::new();
    let mut corrupt = None;
    store.scan_system(
        prefix,
        &mut |name, row| match read(&name[prefix.len()..], row) {
            Some(value) => {
                rows.push(value);
                ControlFlow::Continue(())
            }
            None => {
                corrupt = Some(corrupt_row(name));
                ControlFlow::Break(())
            }
        },
    )?;
    corrupt.map_or(Ok(rows), Err)
}

fn split_pair(row: &[u8]) -> Option<([u8; 8], [u8; 8])> {
    let (first, second) = row.split_first_chunk::<8>()?;
    Some((*first, second.try_into().ok()?))
}

pub(crate) fn corrupt_row(name: &[u8]) -> FatalError {
    FatalError::Corrupt {
        row: name.escape_ascii().to_string(),
    }
}
