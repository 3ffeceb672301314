//! Creates, stops and deletes the Jobs that work with backups. The controllers call this when their
//! plan asks for a Job, or for a change of one.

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

/// Creates a Job. Its pod normally requests few resources. If a dry run shows that the namespace
/// rejects such a pod, for example because of a minimum in a LimitRange, the Job may get the
/// resources of a member instead.
pub(crate) async fn create_job(
    client: Client,
    cluster: &ClusterObject,
    job: &Value,
) -> kube::Result<()> {
    if let Some(rejection) = rejection_of_pod(&client, job).await? {
        let other = with_member_resources(cluster, job);
        let other_rejection = rejection_of_pod(&client, &other).await?;
        // The member's resources are used if the API server admits that pod. They are also used if
        // it rejects that pod for another reason, unless the small pod only lacks room in a quota.
        if needs_member_resources(&rejection, other_rejection.as_deref()) {
            return apply(client, &other).await;
        }
    }
    apply(client, job).await
}

/// Returns the message with which the API server would reject the Job's pod; `None` if it would
/// admit the pod.
async fn rejection_of_pod(client: &Client, job: &Value) -> kube::Result<Option<String>> {
    let job: Job = serde_json::from_value(job.clone()).map_err(kube::Error::SerdeError)?;
    let template = job.spec.unwrap_or_default().template;
    creation_rejection(client, &next_job_pod(&job.metadata, template)).await
}

/// Deletes, suspends or aborts a Job, or fails one of its pods. It is no error if the Job or pod no
/// longer exists.
pub(crate) async fn change_job(
    client: Client,
    namespace: &str,
    change: &JobChange,
) -> kube::Result<()> {
    let jobs: Api<Job> = Api::namespaced(client.clone(), namespace);
    let parameters = PatchParams::default();

    match &change.action {
        JobAction::Delete => {
            // The deletion is in the foreground, so the Job exists until its pods are gone. The
            // next Job has the same name, so its pods cannot write to a volume together with the
            // pods of this one.
            let parameters = DeleteParams {
                preconditions: precondition_uid(&change.uid).preconditions,
                ..DeleteParams::foreground()
            };
            ignore_not_found(jobs.delete(&change.job, &parameters).await)
        }
        JobAction::Suspend { results } => {
            // Suspending a Job deletes its pod, which a sidecar has kept running. The results of
            // its containers would be lost with it, so they are saved in an annotation.
            let metadata =
                json!({ "uid": change.uid, "annotations": { RESULTS_ANNOTATION: results } });
            let patch = Patch::Merge(json!({ "metadata": metadata, "spec": { "suspend": true } }));
            ignore_not_found(jobs.patch(&change.job, &parameters, &patch).await)
        }
        JobAction::Abort { cause: _ } => {
            // Kubernetes fails a Job whose deadline has passed.
            let spec = json!({ "activeDeadlineSeconds": 1 });
            let patch = Patch::Merge(json!({ "metadata": { "uid": change.uid }, "spec": spec }));
            ignore_not_found(jobs.patch(&change.job, &parameters, &patch).await)
        }
        JobAction::FailPod { pod } => {
            // An expired deadline fails the pod. Unlike a deletion, it keeps the pod's logs and its
            // termination messages.
            let patch = Patch::Merge(json!({ "spec": { "activeDeadlineSeconds": 1 } }));
            let pods: Api<Pod> = Api::namespaced(client, namespace);
            ignore_not_found(pods.patch(pod, &parameters, &patch).await)
        }
    }
}
