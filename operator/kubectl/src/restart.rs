//! `kubectl metastore restart`: requests a restart of all members, and prints its progress.
//!
//! Like `kubectl rollout restart`, it writes the time into an annotation of the StatefulSet's pod
//! template. The operator then restarts the members one at a time.

use anyhow::{Context as _, ensure};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams};
use metastore_crd::{ConditionType, MetaStoreCluster, RestartStatus};
use metastore_plan::rollout::restart::RESTART_ANNOTATION;
use serde_json::json;

use crate::common_arguments::ClusterArgs;
use crate::follow::{Progress, follow_with};
use crate::kubernetes::{KubeClient, api_error_message};
use crate::output::print_line;

pub(crate) async fn restart(
    kubernetes: &KubeClient,
    cluster_args: &ClusterArgs,
) -> anyhow::Result<()> {
    let name = &cluster_args.cluster;
    let cluster = kubernetes.cluster(name).await?;
    ensure!(
        !cluster.spec.hibernated,
        "{name} is hibernated: no member runs"
    );
    let former = restart_status(&cluster).with_context(|| {
        format!("no operator that supports restarts has reconciled {name}: start or upgrade it")
    })?;

    let annotations = json!({ RESTART_ANNOTATION: Timestamp::now().to_string() });
    let patch = json!({ "spec": { "template": { "metadata": { "annotations": annotations } } } });
    let sets = kubernetes.api::<StatefulSet>();
    let result = sets
        .patch(name, &PatchParams::default(), &Patch::Merge(patch))
        .await;
    result.map_err(api_error_message)?;
    print_line(&format!("statefulset/{name} annotated"))?;

    if cluster_args.no_wait {
        return Ok(());
    }
    follow_with(kubernetes, name, |cluster| progress(cluster, former)).await
}

fn restart_status(cluster: &MetaStoreCluster) -> Option<&RestartStatus> {
    cluster.status.as_ref()?.rollout.as_ref()?.restart.as_ref()
}

/// Returns the progress of the requested restart, or of a later one that replaces it. `former` is
/// the status from before the request. As long as the status still names the `former` request, the
/// operator has not seen the new one, and there is no progress.
fn progress(cluster: &MetaStoreCluster, former: &RestartStatus) -> Progress {
    let restart = restart_status(cluster).filter(|restart| restart.request != former.request);
    let (Some(restart), Some(status)) = (restart, &cluster.status) else {
        return Progress::default();
    };

    // `restart.pods` lists the pods that still have to restart, and `status.ready` is a text such
    // as `3/3`.
    let all_ready = format!("{0}/{0}", cluster.spec.replicas);
    if restart.pods.is_empty() && status.ready == Some(all_ready) {
        return Progress {
            succeeded: Some(true),
            messages: vec!["all members have restarted".into()],
        };
    }

    let progressing = ConditionType::Progressing.find_in(&status.conditions);
    Progress {
        succeeded: None,
        messages: Vec::from_iter(progressing.map(|condition| condition.message.clone())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::cluster;

    #[test]
    fn a_restart_ends_when_all_new_pods_are_ready() {
        let former = RestartStatus {
            request: Some("monday".into()),
            pods: Vec::new(),
        };
        let succeeded = |request: &str, pods: &[&str], ready: &str| {
            let restart = json!({ "request": request, "pods": pods });
            let status = json!({ "ready": ready, "rollout": { "restart": restart } });
            progress(&cluster(status), &former).succeeded
        };
        assert_eq!(succeeded("monday", &[], "3/3"), None);
        assert_eq!(succeeded("friday", &["6f1c"], "3/3"), None);
        assert_eq!(succeeded("friday", &[], "2/3"), None);
        assert_eq!(succeeded("friday", &[], "3/3"), Some(true));
    }
}
