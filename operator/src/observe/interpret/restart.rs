//! Recognizes that a user has requested a restart of the members, as `kubectl rollout restart`
//! does, by an annotation in the StatefulSet's pod template. It also finds the pods that have been
//! restarted since. This is part of the observation of a cluster.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use metastore_plan::rollout::restart::{RESTART_ANNOTATION, restart_status};
use metastore_plan::{ObservedCluster, Ordinal};

/// Updates the record of requested restarts in `observed`. The pass later writes it into the
/// status.
pub(crate) fn observe_restart(
    observed: &mut ObservedCluster,
    set: Option<&StatefulSet>,
    pods: &BTreeMap<Ordinal, Pod>,
) {
    let template = set.and_then(|set| set.spec.as_ref()?.template.metadata.as_ref());
    let value =
        template.and_then(|template| template.annotations.as_ref()?.get(RESTART_ANNOTATION));

    // A pod has been restarted if it was created from a template with the current value.
    let restarted = pods
        .values()
        .filter(|pod| pod.annotations().get(RESTART_ANNOTATION) == value);
    let restarted: Vec<_> = restarted.filter_map(|pod| pod.uid()).collect();

    let status = restart_status(observed, value.map(String::as_str), |pod| {
        restarted.contains(&pod.uid)
    });
    observed.record.rollout.restart = Some(status);
}
