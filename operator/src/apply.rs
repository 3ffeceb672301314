//! Executes steps, and writes objects. Each write names the UID or version of its object, so that an outdated step
//! changes nothing.

mod certificates;
mod claims;
mod conflicts;
mod crds;
mod detach;
mod jobs;
mod maintenance;
mod membership;
mod objects;
mod pods;
mod recovery;
mod restore;
mod stateful_set;
mod status;
mod templates;
mod writes;

use kube::Client;
use metastore_crd::MetaStoreCluster;
use metastore_plan::Step;

pub(crate) use certificates::renew_operator_certificate;
pub(crate) use crds::adopt_crds;
pub(crate) use jobs::{change_job, create_job};
pub(crate) use objects::{apply, ignore_not_found, precondition_uid};
pub(crate) use status::write_status;
pub(crate) use writes::{KnownObjects, execute_writes};

use crate::events::error_text;
use crate::failpoint;
use crate::observe::Observation;

/// Why a step or a write failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// A request to the API server failed.
    #[error("{}", error_text(.0))]
    Kubernetes(#[from] kube::Error),
    /// A request to the members failed.
    #[error("{}: {}", .0.code(), .0.message())]
    Members(#[from] tonic::Status),
    /// A key or certificate could not be generated or parsed.
    #[error("{0}")]
    Issue(#[from] rcgen::Error),
    /// An object that the step or write needs was not observed, or no longer exists. The next pass observes the cluster
    /// again.
    #[error("the cluster has changed since it was observed")]
    Outdated,
}

/// Executes a step. `object` is the cluster with its latest status.
#[allow(clippy::too_many_lines, reason = "one line or two for each step")]
pub(crate) async fn execute_step(
    client: Client,
    object: &MetaStoreCluster,
    observation: &Observation,
    step: &Step,
) -> Result<(), Error> {
    // Simulates a crash between the two writes of a step.
    let between_writes = || failpoint::hit("within", step);
    match step {
        Step::NoOp => {}
        Step::CreateStatefulSet { replicas } => {
            stateful_set::create(client, observation, *replicas).await?;
        }
        Step::RecordInitialVolumes { volumes } => {
            status::record_initial_volumes(client, object, volumes).await?;
        }
        Step::RecordVolume { ordinal, volume } => {
            status::record_volume(client, object, *ordinal, volume).await?;
        }
        Step::AssignVolume {
            ordinal,
            pod,
            volume,
            mode,
        } => pods::assign_volume(client, observation, *ordinal, pod, volume, mode).await?,
        Step::AddLearner { ordinal } => membership::add_learner(observation, *ordinal).await?,
        Step::PromoteLearner { member } => observation.members.promote(*member).await?,
        Step::RemoveMember { member } => membership::remove(client, observation, *member).await?,
        Step::UpdatePeerUrl { ordinal, member } => {
            membership::update_peer_url(observation, *ordinal, *member).await?;
        }
        Step::ChangeIssuer { phase } => {
            let issuers = observation.observed.cluster.issuer_status(*phase);
            status::update_status(client, object, |status| {
                status.certificate_issuer = Some(issuers);
            })
            .await?;
        }
        Step::TransferLeadership { from: _, to } => observation.members.move_leader(*to).await?,
        Step::Scale { from: _, to } => stateful_set::scale(client, observation, *to).await?,
        Step::DeleteVolume { ordinal, claim } => {
            claims::delete_volume(client, observation, *ordinal, claim, between_writes).await?;
        }
        Step::SetTemplate { template: _ } => {
            stateful_set::set_template(client, observation, None).await?
        }
        Step::RecordTemplate { template } => {
            templates::record(client, object, observation, template, between_writes).await?;
        }
        Step::RevertTemplate { template, failed } => {
            templates::revert(
                client,
                object,
                observation,
                template,
                failed,
                between_writes,
            )
            .await?;
        }
        Step::ForceDeletePod { ordinal, pod } => {
            pods::force_delete(client, observation, *ordinal, pod).await?;
        }
        Step::SetHaltedMember { ordinal } => {
            stateful_set::set_halted_member(client, observation, *ordinal).await?;
        }
        Step::EvictPod { ordinal, pod } => pods::evict(client, observation, *ordinal, pod).await?,
        Step::RecordSurvivor { survivor, retained } => {
            recovery::record_survivor(client, object, *survivor, retained).await?;
        }
        Step::CreateIsolationPod { survivor } => {
            recovery::create_isolation_pod(client, observation, *survivor).await?;
        }
        Step::StartIsolationPod { pod } => {
            recovery::start_isolation_pod(client, observation, pod).await?;
        }
        Step::RecordRecovery { survivor } => {
            recovery::record_recovery(client, object, observation, *survivor).await?;
        }
        Step::DeleteIsolationPod { pod } => {
            recovery::delete_isolation_pod(client, observation, pod).await?;
        }
        Step::Restore => restore::restore_initial_data(client, observation).await?,
        Step::ChangeJob { change } => {
            change_job(client, &observation.observed.cluster.namespace, change).await?;
        }
        Step::SwitchOver { pod } => restore::switch_over(client, observation, pod).await?,
        Step::RecordRestoredVolume { volume } => {
            status::record_volume(client, object, 0, volume).await?;
        }
        Step::TryRestore { incarnation } => {
            restore::try_restore(client, observation, *incarnation).await?;
        }
        Step::PrepareRestore { incarnation } => {
            restore::prepare_restore(client, observation, *incarnation).await?;
        }
        Step::RecordRestoredData {
            incarnation,
            volume,
        } => {
            restore::record_restored_data(client, object, observation, *incarnation, volume).await?
        }
        Step::StartOnRestoredData { replicas } => {
            restore::start_on_restored_data(client, observation, *replicas).await?;
        }
        Step::PrepareDetach { incarnation } => {
            detach::prepare_detach(client, observation, *incarnation).await?;
        }
        Step::DetachVolumes => detach::detach_volumes(client, object, observation).await?,
        Step::Defragment { ordinal } => {
            maintenance::defragment(client, object, observation, *ordinal).await?;
        }
        Step::Compact { revision } => {
            maintenance::compact(client, object, observation, *revision).await?;
        }
        Step::DisarmAlarm { alarm } => maintenance::disarm_alarm(observation, *alarm).await?,
        Step::ExpandVolume { ordinal, claim } => {
            claims::expand(client, &observation.observed.cluster, *ordinal, claim).await?;
        }
        Step::OrphanPods => {
            stateful_set::orphan_pods(client, object, observation, between_writes).await?
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use axum::Router;
    use axum::extract::Request;
    use axum::http::{Method, StatusCode};
    use serde_json::json;

    use super::*;
    use crate::observe::{Certificates, Reader, cluster, observe};

    const NOT_FOUND: &str = r#"{"kind":"Status","apiVersion":"v1","metadata":{},"status":"Failure","reason":"NotFound","code":404}"#;

    /// Responds as if no object existed, and rejects all writes.
    fn empty_api() -> Client {
        let lists = ["pods", "claims", "tasks", "schedules", "users"];
        let serve = move |request: Request| {
            let is_list = lists
                .iter()
                .any(|kind| request.uri().path().ends_with(kind));
            ready(match *request.method() {
                Method::GET if is_list => (StatusCode::OK, r#"{"metadata":{},"items":[]}"#),
                Method::GET => (StatusCode::NOT_FOUND, NOT_FOUND),
                _ => (StatusCode::INTERNAL_SERVER_ERROR, "unexpected write"),
            })
        };
        Client::new(Router::new().fallback(serve), "shop")
    }

    #[tokio::test]
    async fn a_step_whose_object_is_missing_is_outdated() {
        let object: MetaStoreCluster = serde_json::from_value(json!({
            "apiVersion": "metastore.io/v1alpha1",
            "kind": "MetaStoreCluster",
            "metadata": { "name": "orders", "namespace": "shop", "uid": "6f1c" },
            "spec": { "version": "1.0.0", "tls": { "enabled": false } },
        }))
        .unwrap();
        let (client, template) = (empty_api(), "0123456789abcdef".to_owned());
        let observed = cluster(&object, "metastore");
        let reader = Reader::new(client.clone());
        let observation = observe(&reader, &object, observed, Certificates::default()).await;
        let observation = observation.unwrap();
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
            let result = execute_step(client.clone(), &object, &observation, &step).await;
            assert!(matches!(result, Err(Error::Outdated)), "{step}: {result:?}");
        }
    }
}
