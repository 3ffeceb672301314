//! Converts the StatefulSet of a cluster into the form that the plan needs, as part of the
//! observation.

use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt as _;
use metastore_plan::StatefulSetState;
use metastore_plan::build::{HALTED_ANNOTATION, TEMPLATE_ANNOTATION};

use super::cluster::{incarnation, ordinal};
use super::volumes::{records_class, template_metadata, template_size_and_class};

pub(crate) fn stateful_set_state(set: &StatefulSet) -> StatefulSetState {
    let spec = set.spec.clone().unwrap_or_default();
    let annotations = spec
        .template
        .metadata
        .and_then(|metadata| metadata.annotations)
        .unwrap_or_default();
    let (storage, class) = template_size_and_class(set);
    // The first ordinal is 0, except during a recovery, while only the survivor has a pod.
    let first = spec
        .ordinals
        .and_then(|ordinals| ordinals.start)
        .unwrap_or(0);

    StatefulSetState {
        first,
        storage,
        class,
        records_class: records_class(set),
        claim_metadata: template_metadata(set),
        halted: annotations
            .get(HALTED_ANNOTATION)
            .and_then(|name| ordinal(name, &set.name_any())),
        // This is the ordinal after that of the last pod, not the number of pods.
        replicas: first + spec.replicas.unwrap_or(1),
        incarnation: incarnation(&annotations),
        // This is the hash of the pod template.
        template: annotations
            .get(TEMPLATE_ANNOTATION)
            .cloned()
            .unwrap_or_default(),
    }
}
