//! Applies the commands of the log that change the members, the attributes that they publish, the
//! cluster version and a downgrade (etcd: `applyConfChange` in `server/etcdserver/server.go`,
//! `apply/backend.go`). Each changes the system rows and the table in memory, and queues an event
//! for the node.

use std::sync::Arc;

use metastore_proto::commandpb::{ClusterVersion, Downgrade, MemberAttributes};
use prost::Message;

use crate::apply_events::ApplyEvent;
use crate::membership::is_version;
use crate::outcome::ApplyResult;
use crate::{Error, Members, Response, StateMachine, system_rows};

/// Changes the members atomically: `make` edits a copy, which replaces them unless it fails. The
/// response contains all members after the change.
pub(super) fn change(
    machine: &mut StateMachine,
    make: impl FnOnce(&mut Members) -> Result<(), Error>,
) -> ApplyResult {
    let mut next = Members::clone(&machine.tables.members.read());
    make(&mut next)?;
    machine.replace_members(next);
    let members = machine.tables.members.read().clone();
    Ok(machine.respond(Response::Members(members)))
}

/// Records a member's name and client URLs. The command has no effect if the member is unknown or
/// removed.
pub(super) fn attributes(machine: &mut StateMachine, request: &MemberAttributes) -> ApplyResult {
    let published = machine.tables.members.read().with_attributes(request);
    if let Some(member) = published {
        let name = system_rows::name_of_id(system_rows::MEMBER, member.id);
        let mut txn = machine.writer.begin();
        txn.put_system(&name, &member.encode_to_vec());
        txn.commit();
        let mut members = machine.tables.members.write();
        Arc::make_mut(&mut members).by_id.insert(member.id, member);
        machine.unpublished.push(ApplyEvent::MembersChanged);
    }
    Ok(machine.respond(Response::Empty))
}

pub(super) fn cluster_version(machine: &mut StateMachine, request: &ClusterVersion) -> ApplyResult {
    if !is_version(&request.version) {
        return Err(Error::MalformedVersion.into());
    }
    log_cluster_version(machine, &request.version);

    let mut txn = machine.writer.begin();
    txn.put_system(system_rows::CLUSTER_VERSION, request.version.as_bytes());
    txn.commit();

    let mut members = machine.tables.members.write();
    Arc::make_mut(&mut members).cluster_version = Some(request.version.clone());
    drop(members);
    machine.unpublished.push(ApplyEvent::ClusterVersionChanged);
    Ok(machine.respond(Response::Empty))
}

fn log_cluster_version(machine: &StateMachine, version: &str) {
    let members = machine.view().members();
    let cluster_id = format!("{:x}", members.cluster_id());
    let local_member_id = format!("{:x}", machine.member_id);
    let to = without_patch(version);

    match members.cluster_version().map(without_patch) {
        Some(from) => tracing::info!(
            cluster_id,
            local_member_id,
            from,
            to,
            "updated cluster version"
        ),
        None => tracing::info!(
            cluster_id,
            local_member_id,
            cluster_version = to,
            "set initial cluster version"
        ),
    }
}

fn without_patch(version: &str) -> &str {
    version.rsplit_once('.').map_or(version, |(start, _)| start)
}

/// Records that a downgrade to an older version is enabled or cancelled.
pub(super) fn downgrade(machine: &mut StateMachine, request: &Downgrade) -> ApplyResult {
    let target = request.enabled.then(|| request.target_version.clone());
    if target.as_deref().is_some_and(|target| !is_version(target)) {
        return Err(Error::MalformedVersion.into());
    }
    if let Some(target_version) = &target {
        tracing::info!(target_version, "The server is ready to downgrade");
    }

    let mut txn = machine.writer.begin();
    match &target {
        Some(target) => txn.put_system(system_rows::DOWNGRADE, target.as_bytes()),
        None => txn.delete_system(system_rows::DOWNGRADE),
    }
    txn.commit();

    let mut members = machine.tables.members.write();
    Arc::make_mut(&mut members).downgrade_target = target;
    drop(members);
    machine.unpublished.push(ApplyEvent::ClusterVersionChanged);
    Ok(machine.respond(Response::Empty))
}
