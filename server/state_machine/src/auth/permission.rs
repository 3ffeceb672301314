//! Checks whether a caller has the permissions that a request needs (etcd:
//! `server/etcdserver/apply/auth.go`).
//!
//! The state machine checks each command of the log here. The API makes the same checks through the
//! `StateView`, also for reads that do not use the log, and gets the same result. The checks change
//! nothing.

use metastore_proto::commandpb::command::Request;
use metastore_proto::commandpb::{Caller, Command};
use metastore_proto::etcdserverpb::request_op::Request as Operation;
use metastore_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use parking_lot::RwLock;

use super::{Access, Auth};
use crate::Error;
use crate::lease::Leases;

/// Number of a lease's keys that are copied per lock of the leases.
const KEYS_PER_LOCK: usize = 1024;

/// Rejects a command for which its caller has no permission. Reads that do not use the log are not
/// commands, and are checked elsewhere.
pub(crate) fn check_command(
    auth: &Auth,
    leases: &RwLock<Leases>,
    command: &Command,
) -> Result<(), Error> {
    let Some(request) = &command.request else {
        return Ok(());
    };

    let checker = PermissionChecker {
        auth,
        leases,
        caller: command.caller.as_ref(),
    };
    match request {
        Request::Put(request) => checker.check_put(request),
        Request::DeleteRange(request) => checker.check_delete(request),
        Request::Txn(request) => checker.check_operations(request),
        Request::LeaseRevoke(request) => checker.check_lease_write(request.id),
        Request::AuthEnable(_)
        | Request::AuthDisable(_)
        | Request::UserAdd(_)
        | Request::UserPassword(_)
        | Request::UserDelete(_)
        | Request::UserGrantRole(_)
        | Request::UserRevokeRole(_)
        | Request::RoleAdd(_)
        | Request::RoleDelete(_)
        | Request::RoleGrantPermission(_)
        | Request::RoleRevokePermission(_) => auth.check_root(checker.caller),
        // These requests are not checked here. The API has checked the client's permission before
        // it proposed them, if they need one; the others are created by a member itself.
        Request::Compaction(_)
        | Request::LeaseGrant(_)
        | Request::LeaseCheckpoint(_)
        | Request::Alarm(_)
        | Request::Authentication(_)
        | Request::MemberAttributes(_)
        | Request::ClusterVersion(_)
        | Request::MemberAdd(_)
        | Request::MemberRemove(_)
        | Request::MemberUpdate(_)
        | Request::MemberPromote(_)
        | Request::OnlyMember(_)
        | Request::Downgrade(_) => Ok(()),
    }
}

/// Rejects a transaction with any operation that is not allowed, even if its branch is not
/// selected.
pub(crate) fn check_txn(
    auth: &Auth,
    leases: &RwLock<Leases>,
    caller: Option<&Caller>,
    request: &TxnRequest,
) -> Result<(), Error> {
    let checker = PermissionChecker {
        auth,
        leases,
        caller,
    };
    checker.check_operations(request)
}

/// Rejects a caller that lacks `access` to any key of a lease. A user with the role root always has
/// it, even if users or roles have changed since it was authenticated. A lease that does not exist,
/// or has no keys, passes the check.
pub(crate) fn check_lease_keys(
    auth: &Auth,
    leases: &RwLock<Leases>,
    caller: Option<&Caller>,
    access: Access,
    lease: i64,
) -> Result<(), Error> {
    if auth.check_root(caller).is_ok() {
        return Ok(());
    }

    let ends = leases.read().first_and_last_key(lease);
    let Some([first, last]) = ends else {
        return Ok(());
    };
    // A lease can have a hundred thousand keys, but they are usually adjacent. One check of the
    // range between the first and the last key is then enough.
    if let Ok(Some(permissions)) = auth.permissions_of(caller)
        && permissions.allows_between(access, &first, &last)
    {
        return Ok(());
    }

    // Otherwise each key is checked, some for each lock of the leases.
    let mut keys = Vec::new();
    loop {
        // Only the last key is kept, after which `list_keys` continues.
        keys.drain(..keys.len().saturating_sub(1));
        let checked = keys.len();
        let exists = leases.read().list_keys(lease, KEYS_PER_LOCK, &mut keys);
        if !exists || keys.len() == checked {
            return Ok(());
        }
        for key in &keys[checked..] {
            auth.check_access(caller, access, key, &[])?;
        }
    }
}

struct PermissionChecker<'a> {
    auth: &'a Auth,
    leases: &'a RwLock<Leases>,
    caller: Option<&'a Caller>,
}

impl PermissionChecker<'_> {
    fn check_range(&self, access: Access, key: &[u8], range_end: &[u8]) -> Result<(), Error> {
        self.auth.check_access(self.caller, access, key, range_end)
    }

    fn check_put(&self, request: &PutRequest) -> Result<(), Error> {
        self.check_range(Access::Write, &request.key, &[])?;
        // As in etcd, the caller needs write access to all keys that the lease already has.
        // Otherwise it would attach its key to a lease that it is not allowed to revoke.
        self.check_lease_write(request.lease)?;
        if request.prev_kv {
            self.check_range(Access::Read, &request.key, &[])?;
        }
        Ok(())
    }

    fn check_delete(&self, request: &DeleteRangeRequest) -> Result<(), Error> {
        self.check_range(Access::Write, &request.key, &request.range_end)?;
        if request.prev_kv {
            self.check_range(Access::Read, &request.key, &request.range_end)?;
        }
        Ok(())
    }

    fn check_operations(&self, request: &TxnRequest) -> Result<(), Error> {
        for compare in &request.compare {
            self.check_range(Access::Read, &compare.key, &compare.range_end)?;
        }
        let operations = request.success.iter().chain(&request.failure);
        operations
            .into_iter()
            .try_for_each(|one| self.check_operation(one))
    }

    fn check_operation(&self, operation: &RequestOp) -> Result<(), Error> {
        match &operation.request {
            Some(Operation::RequestRange(range)) => {
                self.check_range(Access::Read, &range.key, &range.range_end)
            }
            Some(Operation::RequestPut(request)) => self.check_put(request),
            Some(Operation::RequestDeleteRange(request)) => self.check_delete(request),
            Some(Operation::RequestTxn(nested)) => self.check_operations(nested),
            None => Ok(()),
        }
    }

    /// Rejects a caller that cannot write all keys of a lease. The id 0 stands for no lease.
    fn check_lease_write(&self, lease: i64) -> Result<(), Error> {
        match lease {
            0 => Ok(()),
            lease => check_lease_keys(self.auth, self.leases, self.caller, Access::Write, lease),
        }
    }
}
