//! The checks that every command of the log must pass before the state machine executes it: active
//! alarms and missing permissions reject it. All members make these checks with the same result.
//! They are separate from the admission against the quotas, which only the proposer makes.
//!
//! The checks run in the order of [`ADMISSION_CHECKS`], the first error is returned, and a check
//! changes nothing. The order is that of etcd's appliers `corrupt`, `capped` and `auth`
//! (`apply/uber_applier.go`).

use metastore_proto::commandpb::Command;
use metastore_proto::commandpb::command::Request;
use metastore_proto::etcdserverpb::request_op::Request as Operation;
use metastore_proto::etcdserverpb::{RequestOp, TxnRequest};

use crate::auth::check_command;
use crate::{Error, StateMachine};

/// Returns an error if the command must be rejected.
type AdmissionCheck = fn(&StateMachine, &Command) -> Result<(), Error>;

/// The checks in the order in which they run.
pub(crate) const ADMISSION_CHECKS: [AdmissionCheck; 3] =
    [check_corrupt, check_no_space, check_permission];

/// Rejects access to keys and leases while the alarm CORRUPT is active, that is, members have
/// inconsistent data (etcd: `apply/corrupt.go`).
fn check_corrupt(machine: &StateMachine, command: &Command) -> Result<(), Error> {
    if !machine.admission.corrupt {
        return Ok(());
    }
    match &command.request {
        Some(
            Request::Put(_)
            | Request::DeleteRange(_)
            | Request::Txn(_)
            | Request::Compaction(_)
            | Request::LeaseGrant(_)
            | Request::LeaseRevoke(_),
        ) => Err(Error::Corrupt),
        _ => Ok(()),
    }
}

/// Rejects commands that need space while the alarm NOSPACE is active, that is, the quota is
/// exceeded (etcd: `apply/capped.go`).
fn check_no_space(machine: &StateMachine, command: &Command) -> Result<(), Error> {
    if !machine.admission.no_space {
        return Ok(());
    }
    match &command.request {
        Some(Request::Put(_) | Request::LeaseGrant(_)) => Err(Error::NoSpace),
        Some(Request::Txn(request)) if contains_put(request) => Err(Error::NoSpace),
        _ => Ok(()),
    }
}

/// Rejects commands without permission while authentication is enabled (etcd: `apply/auth.go`).
fn check_permission(machine: &StateMachine, command: &Command) -> Result<(), Error> {
    if !machine.admission.is_auth_enabled {
        return Ok(());
    }
    check_command(&machine.tables.auth.load(), &machine.tables.leases, command)
}

/// Returns whether any branch contains a put, including those of nested transactions.
fn contains_put(request: &TxnRequest) -> bool {
    let puts = |operation: &RequestOp| match &operation.request {
        Some(Operation::RequestPut(_)) => true,
        Some(Operation::RequestTxn(nested)) => contains_put(nested),
        _ => false,
    };
    request.success.iter().any(puts) || request.failure.iter().any(puts)
}
