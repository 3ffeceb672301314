//! Converts a MetaStoreCluster into the form that the plan needs: its spec into a `ClusterObject`,
//! and its status into a `RecordedState`. Every reconcile pass starts with this. The module also
//! reads single facts from the names and annotations of a cluster's objects.

use std::collections::BTreeMap;

use kube::ResourceExt as _;
use metastore_crd::{MetaStoreCluster, StrandedVolume};
use metastore_plan::build::INCARNATION_ANNOTATION;
use metastore_plan::user_annotations::{APPROVE_ISSUER, APPROVE_ROLLOUT, FINISH_MIGRATION};
use metastore_plan::{
    ClusterObject, Countdown, IssuerChange, Ordinal, RecordedState, TemplateRevision, TlsRollout,
    VolumeIdentity,
};

/// Returns the cluster's object in the form that the plan needs. The fields that depend on other
/// objects, such as the progress of enabling TLS, have their defaults until the observation sets
/// them.
pub(crate) fn cluster(object: &MetaStoreCluster, default_image: &str) -> ClusterObject {
    let mut spec = object.spec.clone();
    // The issuer in the status counts only once the cluster is bootstrapped, that is, has an ID or
    // recorded volumes. Before that, no member has certificates that others trust.
    let status = object.status.as_ref();
    let status = status.filter(|status| status.cluster_id.is_some() || !status.volumes.is_empty());
    let issuer = status.and_then(|status| status.certificate_issuer.as_ref());
    // This puts the current issuer into `spec.tls`. One that the user has requested instead is in
    // `issuer_change`.
    let issuer_change = IssuerChange::read(&mut spec.tls, issuer);

    let mut cluster = ClusterObject {
        name: object.name_any(),
        namespace: object.namespace().unwrap_or_default(),
        uid: object.uid().unwrap_or_default(),
        created: created(object),
        generation: object.metadata.generation.unwrap_or_default(),
        default_image: default_image.to_owned(),
        has_assigned_ids: false,
        template_revision: TemplateRevision::Current,
        has_enabled_auth: false,
        rollout_approval: APPROVE_ROLLOUT.value(object.annotations()).cloned(),
        switch_over: is_switch_over_requested(object),
        spec,
        tls_rollout: TlsRollout::default(),
        issuer_change,
    };

    // A user approves a change of the issuer with an annotation, whose value names this very
    // change.
    let approval = cluster.issuer_approval();
    cluster.issuer_change.is_approved = object.annotations().get(APPROVE_ISSUER) == Some(&approval);
    cluster
}

/// Returns what the operator has recorded in the cluster's status in earlier passes.
pub(crate) fn recorded_state(object: &MetaStoreCluster) -> RecordedState {
    let Some(status) = &object.status else {
        return RecordedState::default();
    };

    let identity = |volume: &metastore_crd::VolumeStatus| {
        let identity = VolumeIdentity {
            volume: volume.id.clone(),
            initial_members: volume.founders,
        };
        (volume.ordinal, identity)
    };

    RecordedState {
        cluster_id: status
            .cluster_id
            .as_ref()
            .and_then(|id| u64::from_str_radix(id, 16).ok()),
        members: status
            .members
            .iter()
            .filter_map(|member| ordinal(&member.name, &object.name_any()))
            .collect(),
        learners: status
            .members
            .iter()
            .filter_map(|member| member.ordinal.filter(|_| member.learner))
            .collect(),
        volumes: status.volumes.iter().map(identity).collect(),
        incarnation: status.incarnation.unwrap_or_default(),
        revision: status.revision.unwrap_or_default(),
        survivor: status.survivor,
        retained_claims: status.kept_claims.iter().cloned().collect(),
        // `let_go` is set while the operator recreates the StatefulSet, which it has deleted
        // without its pods.
        has_orphaned_pods: status.let_go.is_some(),
        had_operation: status.operation.is_some(),
        operation_kind: status
            .operation
            .as_ref()
            .map(|operation| operation.kind.clone()),
        countdowns: status.stranded_volumes.iter().map(countdown).collect(),
        rollout: status.rollout.clone().unwrap_or_default(),
        tasks: status.task_history.clone(),
    }
}

fn countdown(volume: &StrandedVolume) -> (Ordinal, Countdown) {
    let countdown = Countdown {
        claim: volume.claim_uid.clone(),
        cause: volume.cause,
        since: volume.since.0.as_second(),
        paused_at: volume.paused_at.as_ref().map(|time| time.0.as_second()),
        delete_at: volume.deletion_time.as_ref().map(|time| time.0.as_second()),
    };
    (volume.ordinal, countdown)
}

/// Returns whether the status was written for the current spec.
pub(crate) fn is_same_spec(object: &MetaStoreCluster) -> bool {
    let status = object.status.as_ref();
    status.and_then(|status| status.observed_generation) == object.metadata.generation
}

/// Returns the creation time of an object, in Unix time.
pub(crate) fn created(object: &impl kube::Resource) -> i64 {
    let time = object.creation_timestamp();
    time.map_or(0, |time| time.0.as_second())
}

/// Returns the number at the end of a name: 2 for `orders-2` with the prefix `orders`.
pub(crate) fn ordinal(name: &str, prefix: &str) -> Option<Ordinal> {
    name.strip_prefix(prefix)?.strip_prefix('-')?.parse().ok()
}

/// Returns the incarnation of the data that a pod uses, according to its annotations. It is 0
/// without the annotation, which stands for the cluster's original data.
pub(crate) fn incarnation(annotations: &BTreeMap<String, String>) -> i64 {
    let number = annotations.get(INCARNATION_ANNOTATION);
    number.and_then(|number| number.parse().ok()).unwrap_or(0)
}

/// Returns whether the annotation of a cluster or pod requests the end of a migration, by declaring
/// that the clients of the source are stopped.
pub(crate) fn is_switch_over_requested(object: &impl kube::Resource) -> bool {
    let value = FINISH_MIGRATION.value(object.annotations());
    value.is_some_and(|value| value == "true")
}

/// Returns the names of the members that the status lists, without testing whether they respond. A
/// hibernated cluster has no pods, so the list is empty for it.
pub(crate) fn reachable_members(cluster: &MetaStoreCluster) -> Vec<String> {
    if cluster.spec.hibernated {
        return Vec::new();
    }

    let members = cluster.status.iter().flat_map(|status| &status.members);
    members.map(|member| member.name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::orders;

    #[test]
    fn parses_ordinals_after_the_whole_name() {
        assert_eq!(ordinal("orders-12", "orders"), Some(12));
        assert_eq!(ordinal("orders-eu-1", "orders"), None);
    }

    #[test]
    fn hibernated_clusters_have_no_reachable_members() {
        let status = json!({ "members": [{ "name": "orders-0" }] });
        let cluster = |hibernated: bool| {
            orders(json!({ "spec": { "hibernated": hibernated }, "status": status }))
        };
        assert_eq!(reachable_members(&cluster(false)), ["orders-0"]);
        assert!(reachable_members(&cluster(true)).is_empty());
    }
}
