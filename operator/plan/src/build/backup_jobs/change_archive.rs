//! Builds the Job that archives the changes since a backup. The operator's controller for backups
//! creates it for a backup with `continuous`. Unlike the other Jobs, it runs until a later backup
//! takes over.

use k8s_openapi::api::batch::v1::Job;
use metastore_crd::MetaStoreBackup;
use serde_json::{Value, json};

use super::{
    OPERATOR_VOLUME, backup_destination, container, job, member_arguments, owned_job, pod, uid_of,
};
use crate::ClusterObject;
use crate::backup::change_archive::ARCHIVE_CONTAINER;
use crate::names::secrets;

/// Taints with which Kubernetes evicts the pods of a failed node, by default after five minutes.
const FAILURE_TAINTS: [&str; 2] = [
    "node.kubernetes.io/not-ready",
    "node.kubernetes.io/unreachable",
];
/// Seconds after which Kubernetes evicts this Job's pod from a failed node.
const EVICTION_SECONDS: u32 = 10;

/// Returns the name of the Job that archives the changes since the backup with this UID.
pub fn change_archive_job_name(uid: &str) -> String {
    format!("changes-{uid}")
}

/// Returns the Job that archives the changes after the revision `after`, which is the revision of
/// the backup. `members` are the pods to request the changes from.
pub fn change_archive_job(
    cluster: &ClusterObject,
    backup: &MetaStoreBackup,
    members: &[String],
    after: i64,
) -> Value {
    let (mut arguments, access) = member_arguments(
        cluster,
        ARCHIVE_CONTAINER,
        &backup_destination(backup),
        members,
    );
    arguments.push(format!("--after={after}"));
    arguments.extend(interval_argument(backup));

    let mut main_container = container(cluster, ARCHIVE_CONTAINER, arguments, &access);
    // The container is idle most of the time.
    main_container["resources"]["requests"]["cpu"] = json!("10m");
    main_container["readinessProbe"] = json!({
        "exec": { "command": ["metastore-archive", "check", "--report=/dev/null"] },
        "periodSeconds": 10,
        "timeoutSeconds": 5,
    });

    let mut pod = pod(cluster, &[], &main_container, &access);
    pod["spec"]["restartPolicy"] = json!("OnFailure");
    pod["spec"]["tolerations"] = tolerations(&pod["spec"]["tolerations"]);

    // The Job never gives up, and has no deadline.
    let mut job = job(cluster, &change_archive_job_name(&uid_of(backup)), &pod);
    job["spec"]["backoffLimit"] = json!(i32::MAX);
    if let Some(spec) = job["spec"].as_object_mut() {
        spec.remove("activeDeadlineSeconds");
    }
    owned_job("MetaStoreBackup", &backup.metadata, job)
}

/// Returns the tolerations of the Job's pod. Those with which the pod soon leaves a failed node
/// come before the tolerations of the `members`, because the first match counts. The operator
/// normally notices a failed node when the pod stops being ready. But this pod may never be ready,
/// because of a readiness gate, and then only its eviction shows that its node has failed.
fn tolerations(members: &Value) -> Value {
    let own = FAILURE_TAINTS.map(|taint| {
        json!({ "key": taint, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": EVICTION_SECONDS })
    });
    let members = members.as_array().into_iter().flatten().cloned();
    own.into_iter().chain(members).collect()
}

/// Returns whether the certificates of a running Job are outdated. That is so if the Job connects
/// to the members with the certificate of a former issuer, or if it still mounts the CAs of both
/// issuers although the cluster has moved to the new one.
pub fn has_former_certificate(cluster: &ClusterObject, job: &Job) -> bool {
    let spec = job
        .spec
        .as_ref()
        .and_then(|spec| spec.template.spec.as_ref());
    let mut volumes = spec
        .into_iter()
        .flat_map(|spec| spec.volumes.iter().flatten());
    let Some(volume) = volumes.find(|volume| volume.name == OPERATOR_VOLUME) else {
        return false;
    };

    // The volume is a projection while both issuers are trusted, and a plain Secret otherwise.
    let sources = volume
        .projected
        .as_ref()
        .and_then(|projection| projection.sources.as_ref());
    let mut projected = sources
        .into_iter()
        .flatten()
        .filter_map(|source| source.secret.as_ref());
    let projected = projected.next().map(|secret| &secret.name);
    let direct = volume
        .secret
        .as_ref()
        .and_then(|secret| secret.secret_name.as_ref());

    let is_current = projected.or(direct) == Some(&secrets(cluster).operator);
    !is_current || projected.is_some() && !cluster.issuer_change.trusts_both()
}

/// Returns the argument with the archiving interval, if changes are archived.
pub(super) fn interval_argument(backup: &MetaStoreBackup) -> Option<String> {
    let settings = backup.spec.continuous.as_ref()?;
    Some(format!("--every={}", settings.interval_seconds))
}
