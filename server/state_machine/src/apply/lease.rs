//! Applies the commands of the log that grant, revoke and checkpoint leases (etcd:
//! `server/lease/lessor.go`). Each changes the lease's row in the store and the table in memory. It
//! also queues an event for this member's background task, which decides when leases expire if the
//! member is the leader.

use metastore_proto::etcdserverpb::{
    LeaseCheckpointRequest, LeaseGrantRequest, LeaseRevokeRequest,
};

use crate::apply_events::ApplyEvent;
use crate::lease::{Lease, MAX_LEASE_TTL_SECONDS};
use crate::outcome::ApplyResult;
use crate::{AppliedCommand, Error, Response, StateMachine, system_rows};

/// Grants a lease. The proposer has already chosen its id, and has raised its TTL to the cluster's
/// minimum.
pub(super) fn grant(machine: &mut StateMachine, request: &LeaseGrantRequest) -> ApplyResult {
    let id = request.id;
    let ttl = request.ttl;
    // The id 0 stands for no lease. etcd rejects it with this error.
    if id == 0 {
        return Err(Error::LeaseNotFound.into());
    }
    if ttl > MAX_LEASE_TTL_SECONDS {
        return Err(Error::LeaseTtlTooLarge.into());
    }
    if machine.tables.leases.read().contains(id) {
        return Err(Error::LeaseExists.into());
    }

    // The remaining TTL 0 means that the lease has had no checkpoint yet.
    let mut txn = machine.writer.begin();
    txn.put_system(
        &system_rows::lease_name(id),
        &system_rows::lease_row(ttl, 0),
    );
    let revision = txn.commit();

    machine.tables.leases.write().grant(Lease {
        id,
        ttl,
        remaining: 0,
    });
    machine
        .unpublished
        .push(ApplyEvent::LeaseGranted { id, ttl });
    Ok(AppliedCommand {
        revision,
        response: Response::LeaseGrant { id, ttl },
    })
}

/// Revokes a lease and deletes its keys in ascending order, in one transaction.
pub(super) fn revoke(machine: &mut StateMachine, request: &LeaseRevokeRequest) -> ApplyResult {
    let id = request.id;
    let Some(keys) = machine.tables.leases.read().keys(id) else {
        return Err(Error::LeaseNotFound.into());
    };

    let mut txn = machine.writer.begin();
    txn.delete_leased_keys(id, keys.iter());
    txn.delete_system(&system_rows::lease_name(id));
    // The lease is removed from the table only now, so that readers see it with its keys for as
    // long as their deletion takes.
    machine.tables.leases.write().revoke(id);
    let revision = txn.commit();

    // If there are many keys, another thread frees their memory.
    keys.free();
    machine.unpublished.push(ApplyEvent::LeaseRevoked { id });
    Ok(AppliedCommand {
        revision,
        response: Response::LeaseRevoke,
    })
}

/// Records the remaining TTLs of leases, so that a new leader does not start with their full TTLs.
/// Leases that no longer exist are ignored.
pub(super) fn checkpoint(
    machine: &mut StateMachine,
    request: &LeaseCheckpointRequest,
) -> ApplyResult {
    let mut txn = machine.writer.begin();
    for checkpoint in &request.checkpoints {
        let id = checkpoint.id;
        let remaining = checkpoint.remaining_ttl;
        let Some(lease) = machine.tables.leases.write().checkpoint(id, remaining) else {
            continue;
        };
        let row = system_rows::lease_row(lease.ttl, remaining);
        txn.put_system(&system_rows::lease_name(id), &row);
        let event = ApplyEvent::LeaseCheckpointed { id, remaining };
        machine.unpublished.push(event);
    }

    let revision = txn.commit();
    Ok(AppliedCommand {
        revision,
        response: Response::LeaseCheckpoint,
    })
}
