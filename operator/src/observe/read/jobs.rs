//! Reads the state of a Job that works with backups, and finds out why a waiting one does not
//! start. All controllers that create such Jobs use this.

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use metastore_plan::BackupJob;

use super::reader::Reader;
use super::warnings;
use crate::observe::interpret::cluster::created;
use crate::observe::interpret::kubelet;
use crate::observe::interpret::next_objects::next_job_pod;

/// Seconds for which a new Job or pod may wait without a cause being reported: a new claim needs a
/// moment to be bound.
const START_GRACE_SECONDS: i64 = 5;
/// Seconds after which a pod that has not started is reported, even if no cause is known.
const UNEXPLAINED_WAIT_SECONDS: i64 = 120;

/// Returns the state of a Job; `None` if it does not exist.
pub(crate) async fn job_state(
    reader: &Reader,
    namespace: &str,
    name: &str,
) -> kube::Result<Option<BackupJob>> {
    let Some(job) = reader.get::<Job>(namespace, name).await? else {
        return Ok(None);
    };

    let mut pods = pods_of(reader, namespace, name).await?;
    // The pods of a former Job with this name may still exist.
    pods.retain(|pod| {
        let mut owners = pod.owner_references().iter();
        owners.any(|owner| Some(&owner.uid) == job.metadata.uid.as_ref())
    });
    pods.sort_by_key(|pod| pod.creation_timestamp());

    let mut state = BackupJob::new(&job, &pods);
    let is_waiting = state.result.is_none() && !state.is_working && !state.is_terminating;
    if is_waiting && let Some(cause) = pending_cause(reader, &job, &pods).await? {
        state.set_pending_cause(&cause);
    }
    Ok(Some(state))
}

/// Returns the pods of the Jobs with this name.
pub(crate) async fn pods_of(
    reader: &Reader,
    namespace: &str,
    name: &str,
) -> kube::Result<Vec<Pod>> {
    let labels = format!("batch.kubernetes.io/job-name={name}");
    reader.list(namespace, &labels).await
}

/// Returns the first cause for which no container of a Job runs. Returns `None` if the wait is
/// still normal. After a long wait without a known cause, the message says where to look.
async fn pending_cause(reader: &Reader, job: &Job, pods: &[Pod]) -> kube::Result<Option<String>> {
    let now = Timestamp::now().as_second();
    let Some(pod) = BackupJob::active_pod(pods) else {
        // The Job has no pod. If the API server rejects the pod, only Kubernetes' Job controller
        // receives the response, so the operator asks for it with a dry run.
        return match &job.spec {
            Some(spec) if now - created(job) >= START_GRACE_SECONDS => {
                let pod = next_job_pod(&job.metadata, spec.template.clone());
                reader.rejection(&pod).await
            }
            _ => Ok(None),
        };
    };

    let age = now - created(pod);
    let status = pod.status.as_ref();
    let is_pending = status.is_some_and(|status| status.phase.as_deref() == Some("Pending"));
    if !is_pending || age < START_GRACE_SECONDS {
        return Ok(None);
    }

    if let Some(cause) = kubelet::pending_reason(pod) {
        return Ok(Some(cause));
    }
    let unexplained = (age >= UNEXPLAINED_WAIT_SECONDS).then(|| {
        let name = pod.name_any();
        format!("its containers are not created; `kubectl describe pod {name}` has the cause")
    });
    Ok(warnings::pod_warning(reader, pod).await.or(unexplained))
}
