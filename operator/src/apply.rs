//! Carries out what the plan has decided for a cluster. In each reconcile pass, the controller for
//! clusters calls [`execute_writes`] for the objects and certificates that it maintains, and
//! [`execute_step`] for at most one step.
//!
//! A step that changes or deletes a member's pod, a claim or the StatefulSet names the UID or
//! version of that object in its request, so that an outdated step changes nothing.

mod certificates;
mod claims;
mod conflicts;
mod crds;
mod detach;
mod error;
mod jobs;
mod maintenance;
mod membership;
mod objects;
mod pass;
mod pods;
mod recovery;
mod restore;
mod stateful_set;
mod status;
mod stored_templates;
mod templates;
mod volume_records;
mod writes;

use kube::api::PatchParams;
use metastore_plan::Step;

pub(crate) use certificates::renew_operator_certificate;
pub(crate) use crds::adopt_crds;
pub(crate) use error::Error;
pub(crate) use jobs::{change_job, create_job};
pub(crate) use objects::{apply, ignore_not_found, patch_secret, precondition_uid};
pub(crate) use pass::{Outcome, Pass};
pub(crate) use status::write_status;
pub(crate) use writes::execute_writes;

use crate::failpoint;

/// Executes one step of the plan.
#[allow(clippy::too_many_lines, reason = "one line or two for each step")]
pub(crate) async fn execute_step(pass: &Pass<'_>, step: &Step) -> Result<(), Error> {
    let cluster = pass.cluster();
    let members = &pass.observation.members;
    // Tests use this failpoint to simulate a crash between the two writes of a step. Without the
    // feature `failpoints` it does nothing.
    let between_writes = || failpoint::hit("within", step);

    match step {
        Step::NoOp => {}
        Step::CreateStatefulSet { replicas } => {
            stateful_set::create(pass, *replicas).await?;
        }
        Step::RecordInitialVolumes { volumes } => {
            volume_records::record_initial_volumes(pass, volumes).await?;
        }
        Step::RecordVolume { ordinal, volume } => {
            volume_records::record_volume(pass, *ordinal, volume).await?;
        }
        Step::AssignVolume {
            ordinal,
            pod,
            volume,
            mode,
        } => pods::assign_volume(pass, *ordinal, pod, volume, mode).await?,
        Step::AddLearner { ordinal } => membership::add_learner(pass, *ordinal).await?,
        Step::PromoteLearner { member } => members.promote(*member).await?,
        Step::RemoveMember { member } => membership::remove(pass, *member).await?,
        Step::UpdatePeerUrl { ordinal, member } => {
            membership::update_peer_url(pass, *ordinal, *member).await?;
        }
        Step::ChangeIssuer { phase } => {
            let issuers = cluster.issuer_status(*phase);
            pass.update_status(|status| {
                status.certificate_issuer = Some(issuers);
            })
            .await?;
        }
        Step::TransferLeadership { from: _, to } => members.move_leader(*to).await?,
        Step::Scale { from: _, to } => stateful_set::scale(pass, *to).await?,
        Step::DeleteVolume { ordinal, claim } => {
            claims::delete_volume(pass, *ordinal, claim, between_writes).await?;
        }
        Step::SetTemplate { template: _ } => stateful_set::set_template(pass, None).await?,
        Step::RecordTemplate { template } => {
            templates::record(pass, template, between_writes).await?;
        }
        Step::RevertTemplate { template, failed } => {
            templates::revert(pass, template, failed, between_writes).await?;
        }
        Step::ForceDeletePod { ordinal, pod } => {
            pods::force_delete(pass, *ordinal, pod).await?;
        }
        Step::SetHaltedMember { ordinal } => {
            stateful_set::set_halted_member(pass, *ordinal).await?;
        }
        Step::EvictPod { ordinal, pod } => pods::restart(pass, *ordinal, pod).await?,
        Step::RecordSurvivor { survivor, retained } => {
            recovery::record_survivor(pass, *survivor, retained).await?;
        }
        Step::CreateIsolationPod { survivor } => {
            recovery::create_isolation_pod(pass, *survivor).await?;
        }
        Step::StartIsolationPod { pod } => {
            recovery::start_isolation_pod(pass, pod).await?;
        }
        Step::RecordRecovery { survivor } => {
            recovery::record_recovery(pass, *survivor).await?;
        }
        Step::DeleteIsolationPod { pod } => {
            recovery::delete_isolation_pod(pass, pod).await?;
        }
        Step::StartSurvivor { survivor } => stateful_set::keep_only(pass, *survivor).await?,
        Step::Restore => restore::restore_initial_data(pass).await?,
        Step::ChangeJob { change } => {
            change_job(pass.client(), &cluster.namespace, change).await?;
        }
        // This ends a migration: its pod learns that the clients of the source are stopped.
        Step::SwitchOver { pod } => restore::switch_over(pass, pod).await?,
        Step::RecordRestoredVolume { volume } => {
            // The initial data of a new cluster is always on the volume of the first member.
            volume_records::record_volume(pass, 0, volume).await?;
        }
        Step::TryRestore { incarnation } => {
            restore::try_restore(pass, *incarnation).await?;
        }
        Step::PrepareRestore { incarnation } => {
            restore::prepare_restore(pass, *incarnation).await?;
        }
        Step::RecordRestoredData {
            incarnation,
            volume,
        } => restore::record_restored_data(pass, *incarnation, volume).await?,
        Step::StartOnRestoredData { replicas } => {
            restore::start_on_restored_data(pass, *replicas).await?;
        }
        Step::PrepareDetach { incarnation } => {
            detach::prepare_detach(pass, *incarnation).await?;
        }
        Step::DetachVolumes => detach::detach_volumes(pass).await?,
        Step::Defragment { ordinal } => {
            maintenance::defragment(pass, *ordinal).await?;
        }
        Step::Compact { revision } => {
            maintenance::compact(pass, *revision).await?;
        }
        Step::DisarmAlarm { alarm } => maintenance::disarm_alarm(pass, *alarm).await?,
        Step::ExpandVolume { ordinal, claim } => {
            claims::expand(
                pass.client(),
                cluster,
                *ordinal,
                claim,
                PatchParams::default(),
            )
            .await?;
        }
        Step::OrphanPods => stateful_set::orphan_pods(pass, between_writes).await?,
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use axum::http::{Method, StatusCode};
    use serde_json::json;

    use super::*;
    use crate::observe::{KnownObjects, Reader, cluster, observe};
    use crate::testing::{failure, fake_api, orders, read};

    #[tokio::test]
    async fn a_step_whose_object_is_missing_is_outdated() {
        let object = orders(json!({ "spec": { "tls": { "enabled": false } } }));
        let client = fake_api(|method, uri, _| match method {
            Method::GET => read(&[], uri.path()),
            _ => failure(StatusCode::INTERNAL_SERVER_ERROR, "unexpected write"),
        });
        let template = "0123456789abcdef".to_owned();
        let observed = cluster(&object, "metastore");
        let reader = Reader::new(client.clone());
        let (outcome, known) = (Outcome::default(), KnownObjects::default());
        let observation = observe(&reader, &object, observed, &outcome.tls, &known, "").await;
        let pass = Pass {
            client: &client,
            object: &object,
            observation: &observation.unwrap(),
            outcome: &outcome,
        };
        for step in [
            Step::Scale { from: 1, to: 3 },
            Step::SetHaltedMember { ordinal: None },
            Step::SetTemplate {
                template: template.clone(),
            },
            Step::RecordTemplate { template },
            Step::OrphanPods,
            Step::TryRestore { incarnation: 1 },
            Step::PrepareRestore { incarnation: 1 },
            Step::StartOnRestoredData { replicas: 1 },
            Step::PrepareDetach { incarnation: 1 },
        ] {
            let result = execute_step(&pass, &step).await;
            assert!(matches!(result, Err(Error::Outdated)), "{step}: {result:?}");
        }
    }
}
