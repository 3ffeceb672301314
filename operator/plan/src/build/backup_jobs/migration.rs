//! Builds the Job that copies the data of another cluster, which remains in use, into the first
//! volume of a new cluster. The operator creates it for a cluster with `bootstrap.migrate`.
//!
//! The Job runs until a user declares that the clients of the source are stopped. The operator then
//! annotates the pod, which sees the annotation as a file. The pod can be evicted: that does not
//! count as a failure, and the next pod starts again.

use metastore_crd::Migrate;
use serde_json::{Value, json};

use super::{
    BackupAccess, VOLUME_MOUNT, bootstrap_job, container, first_claim, first_volume,
    marker_argument, pod, restore_flags,
};
use crate::ClusterObject;
use crate::backup::RESTORE_CONTAINER;
use crate::names::SWITCH_OVER_ANNOTATION;

/// Mount path of the Secret with the certificates for the source cluster.
const SOURCE_TLS_MOUNT: &str = "/etc/metastore/source";
/// Mount path of the file that contains the pod's annotation.
const CONTROL_MOUNT: &str = "/etc/metastore/wishes";
const SWITCH_OVER_FILE: &str = "switch-over";
/// Number of retries after a failure. Together they take more than half an hour.
const RETRIES: u32 = 10;

/// Returns the claim of the first member and the Job that replicates the source cluster into it.
/// `operator` is the user as which members authenticate the operator.
pub fn migration_objects(cluster: &ClusterObject, source: &Migrate, operator: &str) -> [Value; 2] {
    let annotation = format!("metadata.annotations['{SWITCH_OVER_ANNOTATION}']");
    let annotation_file =
        json!({ "path": SWITCH_OVER_FILE, "fieldRef": { "fieldPath": annotation } });
    let mut access = BackupAccess {
        mounts: vec![json!({ "name": "wishes", "mountPath": CONTROL_MOUNT, "readOnly": true })],
        volumes: vec![json!({ "name": "wishes", "downwardAPI": { "items": [annotation_file] } })],
        ..BackupAccess::default()
    };

    let init_volume = first_volume(cluster, &mut access);
    let arguments = arguments(cluster, source, operator);
    if let Some(name) = &source.tls_secret_name {
        access.mount_secret("source", SOURCE_TLS_MOUNT, name);
    }
    if let Some(name) = &source.user_secret_name {
        access.env = user_env(name);
    }

    let main_container = container(cluster, RESTORE_CONTAINER, arguments, &access);
    let pod = pod(cluster, &[init_volume], &main_container, &access);

    let mut job = bootstrap_job(cluster, &pod);
    let spec = &mut job["spec"];
    if let Some(spec) = spec.as_object_mut() {
        spec.remove("activeDeadlineSeconds");
    }
    spec["backoffLimit"] = json!(RETRIES);
    let disruption = json!([{ "type": "DisruptionTarget", "status": "True" }]);
    spec["podFailurePolicy"] =
        json!({ "rules": [{ "action": "Ignore", "onPodConditions": disruption }] });

    [first_claim(cluster), job]
}

/// Returns the arguments of the container. Those after `--` are flags of `metastore migrate`.
fn arguments(cluster: &ClusterObject, source: &Migrate, operator: &str) -> Vec<String> {
    // `take-over` is the former name of the command `migrate`, which images of all versions know.
    let mut arguments = vec!["take-over".to_owned(), marker_argument(cluster)];
    arguments.push(format!("--volume={VOLUME_MOUNT}"));
    if source.tls_secret_name.is_some() {
        arguments.push(format!("--tls={SOURCE_TLS_MOUNT}"));
    }
    arguments.push("--".into());
    arguments.push(format!("--from={}", source.endpoints.join(",")));
    arguments.push(format!("--until={CONTROL_MOUNT}/{SWITCH_OVER_FILE}"));
    arguments.push("--json".into());
    // The revisions are not raised, because the clients continue with the revisions that they know.
    arguments.extend(restore_flags(cluster, &cluster.uid, 0, operator));
    arguments
}

/// Returns the variables with the source's user name and password in the form that
/// `metastore migrate` expects.
fn user_env(secret: &str) -> Vec<Value> {
    let variable = |name: &str, key: &str| {
        let from = json!({ "secretKeyRef": { "name": secret, "key": key } });
        json!({ "name": name, "valueFrom": from })
    };
    vec![
        variable("SOURCE_NAME", "username"),
        variable("SOURCE_PASSWORD", "password"),
        json!({ "name": "METASTORE_SOURCE_USER", "value": "$(SOURCE_NAME):$(SOURCE_PASSWORD)" }),
    ]
}
