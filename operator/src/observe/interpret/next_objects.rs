//! Builds the pods and claims that Kubernetes' own controllers would create for a StatefulSet or a
//! Job. The operator sends them to the API server in a dry run, to learn whether a quota or a
//! policy would refuse them.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{
    PersistentVolumeClaim, PersistentVolumeClaimVolumeSource, Pod, PodSpec, PodTemplateSpec, Volume,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt as _;
use kube::api::ObjectMeta;
use metastore_plan::Ordinal;

/// Returns the claim that the StatefulSet controller creates for an ordinal.
pub(crate) fn next_claim(set: &StatefulSet, ordinal: Ordinal) -> Option<PersistentVolumeClaim> {
    let templates = set.spec.as_ref()?.volume_claim_templates.as_ref()?;
    let mut claim = templates.first()?.clone();
    claim.metadata.name = Some(format!("data-{}-{ordinal}", set.name_any()));
    claim.metadata.namespace = set.namespace();
    Some(claim)
}

/// Returns the pod that the StatefulSet controller creates for an ordinal, with all that quotas and
/// policies evaluate.
pub(crate) fn next_pod(set: &StatefulSet, ordinal: Ordinal) -> Option<Pod> {
    let name = format!("{}-{ordinal}", set.name_any());
    let set_spec = set.spec.as_ref()?;
    let template = set_spec.template.metadata.clone().unwrap_or_default();
    let mut labels = template.labels.unwrap_or_default();
    labels.extend([
        ("apps.kubernetes.io/pod-index".into(), ordinal.to_string()),
        ("statefulset.kubernetes.io/pod-name".into(), name.clone()),
    ]);

    let owner = OwnerReference {
        api_version: "apps/v1".into(),
        kind: "StatefulSet".into(),
        name: set.name_any(),
        uid: set.uid()?,
        controller: Some(true),
        // This stays unset, because some API servers allow it only to clients that may change the
        // finalizers of the StatefulSet.
        block_owner_deletion: None,
    };

    let claims = set_spec.volume_claim_templates.iter().flatten();
    let volume = |claim: String| Volume {
        persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
            claim_name: format!("{claim}-{name}"),
            read_only: None,
        }),
        name: claim,
        ..Volume::default()
    };
    let claims = claims.map(|claim| volume(claim.name_any()));
    let spec = set_spec.template.spec.clone()?;
    let volumes = spec.volumes.into_iter().flatten().chain(claims);

    Some(Pod {
        spec: Some(PodSpec {
            volumes: Some(volumes.collect()),
            hostname: Some(name.clone()),
            subdomain: set_spec.service_name.clone(),
            ..spec
        }),
        metadata: ObjectMeta {
            namespace: set.namespace(),
            labels: Some(labels),
            annotations: template.annotations,
            owner_references: Some(vec![owner]),
            name: Some(name),
            ..ObjectMeta::default()
        },
        status: None,
    })
}

/// Returns the pod that a Job with this metadata and template would create, with all that quotas
/// and policies evaluate.
pub(crate) fn next_job_pod(job: &ObjectMeta, template: PodTemplateSpec) -> Pod {
    Pod {
        metadata: ObjectMeta {
            // The name is fixed, not random. The API server's rejection contains it, and that
            // message must not change from pass to pass.
            name: job.name.as_ref().map(|name| format!("{name}-pod")),
            namespace: job.namespace.clone(),
            ..template.metadata.unwrap_or_default()
        },
        spec: template.spec,
        status: None,
    }
}
