//! `kubectl metastore approve`: approves a supervised rollout, which waits before it updates the
//! last member.
//!
//! The approval is an annotation of the MetaStoreCluster, and names the pod template that it is
//! meant for. The command then prints the progress until all members run that template.

use anyhow::{Context as _, ensure};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use metastore_crd::{ConditionType, MetaStoreCluster};
use metastore_plan::Reason;
use metastore_plan::build::TEMPLATE_ANNOTATION;
use metastore_plan::rollout::approval::{approval, short_template_hash};
use metastore_plan::user_annotations::APPROVE_ROLLOUT;
use serde_json::json;

use crate::common_arguments::ClusterArgs;
use crate::follow::{Progress, TrackedObject, follow};
use crate::kubernetes::{KubeClient, api_error_message};
use crate::output::print_line;

pub(crate) async fn approve(
    kubernetes: &KubeClient,
    cluster_args: &ClusterArgs,
) -> anyhow::Result<()> {
    let name = &cluster_args.cluster;
    let cluster = kubernetes.cluster(name).await?;
    let progress = find_condition(&cluster, ConditionType::Progressing);
    let message = progress.map_or("no operator has reconciled it yet", |condition| {
        condition.message.as_str()
    });
    ensure!(
        progress.is_some_and(asks_for_approval),
        "{name} does not wait for approval: {message}"
    );

    let template = pending_template(kubernetes, name).await?;
    let rollout = cluster
        .status
        .as_ref()
        .and_then(|status| status.rollout.clone());
    // The value of the annotation depends on the approvals that the status lists as used, because
    // each value approves only one change.
    let approval = approval(&rollout.unwrap_or_default(), &template);

    // An operator of an earlier version reads only the former name of the annotation.
    let annotations = json!({
        APPROVE_ROLLOUT.name: approval,
        APPROVE_ROLLOUT.former_name: approval,
    });
    let patch = json!({ "metadata": { "annotations": annotations } });
    let clusters = kubernetes.api::<MetaStoreCluster>();
    let result = clusters
        .patch(name, &PatchParams::default(), &Patch::Merge(patch))
        .await;
    result.map_err(api_error_message)?;
    print_line(&format!("metastorecluster/{name} annotated"))?;

    if cluster_args.no_wait {
        return Ok(());
    }
    follow::<MetaStoreCluster>(kubernetes, name).await
}

/// Returns the hash of the template that the last member will run.
async fn pending_template(kubernetes: &KubeClient, cluster: &str) -> anyhow::Result<String> {
    let set = kubernetes.api::<StatefulSet>().get(cluster).await;
    let spec = set.map_err(api_error_message)?.spec;
    let metadata = spec.and_then(|spec| spec.template.metadata);
    let annotations = metadata.and_then(|metadata| metadata.annotations);
    let hash = annotations.and_then(|mut annotations| annotations.remove(TEMPLATE_ANNOTATION));
    hash.with_context(|| format!("the StatefulSet {cluster} does not belong to the operator"))
}

fn find_condition(cluster: &MetaStoreCluster, condition: ConditionType) -> Option<&Condition> {
    condition.find_in(cluster.status.iter().flat_map(|status| &status.conditions))
}

fn asks_for_approval(condition: &Condition) -> bool {
    condition.reason == Reason::WaitingForApproval.name()
}

/// Returns whether all members run the approved template. The status then records it as the last
/// template that all members ran.
fn is_rolled_out(cluster: &MetaStoreCluster) -> bool {
    let rollout = cluster.status.iter().flat_map(|status| &status.rollout);
    let mut last = rollout.flat_map(|rollout| &rollout.template);
    let approved = APPROVE_ROLLOUT.value(cluster.annotations());
    // The approval is the short hash of the template. A dash and a number follow it if the same
    // change was approved before.
    let approved = approved.and_then(|approved| approved.split('-').next());
    last.any(|last| approved == Some(short_template_hash(last)))
}

/// The progress of a cluster is that of its approved rollout.
impl TrackedObject for MetaStoreCluster {
    fn progress(&self) -> Progress {
        // This is checked before the condition `Progressing`, which also reports other pending
        // changes, such as a volume that cannot be expanded.
        if is_rolled_out(self) {
            return Progress {
                succeeded: Some(true),
                messages: vec!["all members run the change".into()],
            };
        }

        // The condition still waits for approval until the operator has read the annotation.
        let progress = find_condition(self, ConditionType::Progressing)
            .filter(|condition| !asks_for_approval(condition));
        let Some(progress) = progress else {
            return Progress::default();
        };

        // `AsWanted` means that the operator has nothing left to do. With any reason other than
        // these two, the rollout is not over (`None`).
        let succeeded = if progress.reason == Reason::RolloutFailed.name() {
            Some(false)
        } else if progress.reason == Reason::AsWanted.name() {
            Some(true)
        } else {
            None
        };
        Progress {
            succeeded,
            messages: vec![progress.message.clone()],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cluster, condition};

    #[test]
    fn a_rollout_ends_when_all_members_run_it_or_one_fails() {
        let succeeded = |reason: &str, last: &str| {
            let progress = condition("Progressing", "False", reason, reason);
            let status = json!({ "rollout": { "template": last }, "conditions": [progress] });
            let mut cluster = cluster(status);
            let approval = (APPROVE_ROLLOUT.name.to_owned(), "1f9c02ab".to_owned());
            cluster.annotations_mut().extend([approval]);
            cluster.progress().succeeded
        };
        let (former, new) = ("0123456789abcdef", "1f9c02ab89abcdef");
        assert_eq!(succeeded("WaitingForProceed", former), None);
        assert_eq!(succeeded("Updating", former), None);
        assert_eq!(succeeded("MemberAway", former), None);
        assert_eq!(succeeded("AsWanted", former), Some(true));
        assert_eq!(succeeded("RolloutFailed", former), Some(false));
        // Another operation is in progress, or waits for a user.
        assert_eq!(succeeded("GrowingVolumes", new), Some(true));
        assert_eq!(succeeded("WaitingForProceed", new), Some(true));
    }
}
