//! Finds out which object a failed step could not create or change because the API server rejected
//! it. The reconcile pass reports that object as a conflict in the cluster's status.

use kube::ResourceExt as _;
use metastore_crd::MetaStoreTask;
use metastore_plan::build::backup_jobs::{restore_job_name, restore_name, restore_trial_job_name};
use metastore_plan::build::isolation_pod_name;
use metastore_plan::{ClusterObject, ConflictCause, ObjectConflict, Step};

use crate::apply;
use crate::observe::{Observation, active_task};
use crate::rejection::is_rejected;

/// Returns the conflict about the object that a step could not create or change, if that is why it
/// has failed.
pub(super) fn rejected_object(
    observation: &Observation,
    step: &Step,
    result: &Result<(), apply::Error>,
) -> Option<ObjectConflict> {
    let Err(apply::Error::Kubernetes(kube::Error::Api(status))) = result else {
        return None;
    };
    if !is_rejected(status) {
        return None;
    }

    let cluster = &observation.observed.cluster;
    let (kind, name) = changed_object(cluster, &observation.tasks, step)?;
    Some(ObjectConflict {
        kind: kind.to_owned(),
        name,
        cause: ConflictCause::Rejected(status.message.clone()),
    })
}

/// Returns the kind and name of the object that a step creates or changes.
fn changed_object(
    cluster: &ClusterObject,
    tasks: &[MetaStoreTask],
    step: &Step,
) -> Option<(&'static str, String)> {
    let task = || active_task(tasks)?.uid();
    match step {
        Step::CreateStatefulSet { .. }
        | Step::Scale { .. }
        | Step::StartSurvivor { .. }
        | Step::SetTemplate { .. } => Some(("StatefulSet", cluster.name.clone())),
        Step::CreateIsolationPod { .. } => Some(("Pod", isolation_pod_name(cluster))),
        Step::Restore => Some(("Job", restore_name(cluster))),
        Step::TryRestore { .. } => Some(("Job", restore_trial_job_name(&task()?))),
        Step::PrepareRestore { .. } | Step::PrepareDetach { .. } => {
            Some(("Job", restore_job_name(&task()?)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{default_cluster, resource};

    #[test]
    fn the_job_that_detaches_a_copy_is_named_after_its_task() {
        let spec = json!({ "clusterName": "orders", "detachCopy": {} });
        let task = resource(
            "detach",
            json!({ "metadata": { "uid": "7a2e" }, "spec": spec }),
        );
        let step = Step::PrepareDetach { incarnation: 1 };

        let object = changed_object(&default_cluster(), &[task], &step);

        assert_eq!(object, Some(("Job", restore_job_name("7a2e"))));
    }
}
