//! Creates, stops and deletes the Jobs that work with backups.

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, Patch, PatchParams};
use kube::{Api, Client};
use metastore_plan::backup::job::RESULTS_ANNOTATION;
use metastore_plan::build::backup_jobs::{needs_member_resources, with_member_resources};
use metastore_plan::{ClusterObject, JobAction, JobChange};
use serde_json::{Value, json};

use super::objects::{apply, ignore_not_found, precondition_uid};
use crate::observe::next_job_pod;
use crate::rejection::creation_rejection;

/// Creates a Job, with the members' resources if the namespace does not admit its pod otherwise.
pub(crate) async fn create_job(
    client: Client,
    cluster: &ClusterObject,
    job: &Value,
) -> kube::Result<()> {
    if let Some(rejection) = rejection_of_pod(&client, job).await? {
        let other = with_member_resources(cluster, job);
        let other_rejection = rejection_of_pod(&client, &other).await?;
        if needs_member_resources(&rejection, other_rejection.as_deref()) {
            return apply(client, &other).await;
        }
    }
    apply(client, job).await
}

async fn rejection_of_pod(client: &Client, job: &Value) -> kube::Result<Option<String>> {
    let job: Job = serde_json::from_value(job.clone()).map_err(kube::Error::SerdeError)?;
    let template = job.spec.unwrap_or_default().template;
    creation_rejection(client, &next_job_pod(&job.metadata, template)).await
}

pub(crate) async fn change_job(
    client: Client,
    namespace: &str,
    change: &JobChange,
) -> kube::Result<()> {
    let jobs: Api<Job> = Api::namespaced(client.clone(), namespace);
    let parameters = PatchParams::default();
    match &change.action {
        JobAction::Delete => {
            // The next Job has the same name, so its pods cannot write to a volume together with
            // those of this one.
            let parameters = DeleteParams {
                preconditions: precondition_uid(&change.uid).preconditions,
                ..DeleteParams::foreground()
            };
            ignore_not_found(jobs.delete(&change.job, &parameters).await)
        }
        JobAction::Suspend { results } => {
            let metadata =
                json!({ "uid": change.uid, "annotations": { RESULTS_ANNOTATION: results } });
            let patch = Patch::Merge(json!({ "metadata": metadata, "spec": { "suspend": true } }));
            ignore_not_found(jobs.patch(&change.job, &parameters, &patch).await)
        }
        JobAction::Abort { cause: _ } => {
            let spec = json!({ "activeDeadlineSeconds": 1 });
            let patch = Patch::Merge(json!({ "metadata": { "uid": change.uid }, "spec": spec }));
            ignore_not_found(jobs.patch(&change.job, &parameters, &patch).await)
        }
        JobAction::FailPod { pod } => {
            // Unlike a deletion, this keeps the pod's logs and its termination messages.
            let patch = Patch::Merge(json!({ "spec": { "activeDeadlineSeconds": 1 } }));
            let pods: Api<Pod> = Api::namespaced(client, namespace);
            ignore_not_found(pods.patch(pod, &parameters, &patch).await)
        }
    }
}
