//! Builds the Jobs that create, verify, copy, restore and delete backups. The operator creates them
//! for a MetaStoreBackup, for the initial data of a cluster, and for a task. Their pods run the
//! binary `metastore-archive` from the members' image.
//!
//! The pods have the members' security settings and no Kubernetes token, and no service selects
//! them. Credentials are passed as references to Secrets. A Job is tried four times, and is kept
//! for a day so that users can read its logs.

mod access;
mod change_archive;
mod copy;
mod in_place_restore;
mod migration;
mod resources;

use access::{BackupAccess, backup_access};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use metastore_crd::{BackupSource, Destination, MetaStoreBackup, RecoveryTarget};
use resources::small_resources;
use serde_json::{Value, json};

use super::container::image;
use super::pod::{VOLUME_MOUNT, volume_container};
use super::security_context::restricted_security_context;
use super::{
    NAME_LABEL, client_url, cluster_object, engine, peer_url, pod_template, stateful_set,
    trust_secret,
};
use crate::backup::change_archive::ChangeArchive;
use crate::backup::job::{REQUEST_ANNOTATION, SETTINGS_ANNOTATION};
use crate::backup::{
    FIND_CONTAINER, REMOVE_CONTAINER, RESTORE_CONTAINER, SAVE_CONTAINER, VERIFY_CONTAINER,
    backup_destination, source_cluster_name,
};
use crate::names::{VOLUME_CONTAINER, secrets};
use crate::{BackupFile, ClusterObject, JobInputs, Ordinal};

pub use change_archive::{change_archive_job, change_archive_job_name, has_former_certificate};
pub use copy::copy_job;
pub(crate) use in_place_restore::is_restore_job;
pub use in_place_restore::{
    detach_job, restore_job, restore_job_name, restore_trial_job, restore_trial_job_name,
};
pub use migration::migration_objects;
pub use resources::{needs_member_resources, with_member_resources};

/// Value of the label [`NAME_LABEL`] on pods of these Jobs.
pub(super) const ARCHIVE_NAME: &str = "metastore-archive";
/// Label with a hash of the claim that a pod reads or writes backups on.
const CLAIM_LABEL: &str = "metastore.io/backups";
/// Volume with the operator's client certificate.
const OPERATOR_VOLUME: &str = "operator";
/// Mount path of the operator's client certificate.
const TLS_MOUNT: &str = "/etc/metastore/operator";
/// Label that makes Azure give a pod the identity of its service account. Other clouds need no
/// label.
const AZURE_IDENTITY: &str = "azure.workload.identity/use";
/// Variables with the proxy for HTTP and its exceptions, in upper or lower case.
const PROXY_ENV: [&str; 4] = ["HTTPS_PROXY", "HTTP_PROXY", "ALL_PROXY", "NO_PROXY"];
/// Labels that Kubernetes itself gives the pods of a Job. It rejects a Job that sets them, or any
/// label with [`JOB_LABEL_PREFIX`].
const JOB_LABELS: [&str; 2] = ["job-name", "controller-uid"];
const JOB_LABEL_PREFIX: &str = "batch.kubernetes.io/";
/// Prefix of annotations that name a container. Kubernetes rejects them in a pod without this
/// container.
pub(super) const APPARMOR_PREFIX: &str = "container.apparmor.security.beta.kubernetes.io/";
/// A pod condition that is never set. As a readiness gate it keeps the pods of Jobs and of a
/// recovery unready, so that no Service sends them clients.
pub(super) const SERVES_CONDITION: &str = "metastore.io/serves-clients";
/// Ordinal of the member that restores a backup for its cluster.
const FIRST_ORDINAL: Ordinal = 0;
const DAY_SECONDS: u32 = 24 * 3600;
/// Maximum duration of a Job, including all retries.
const DEADLINE_SECONDS: u32 = 6 * 3600;

/// Returns the name of the Job that creates the backup with this UID.
pub fn save_name(uid: &str) -> String {
    format!("backup-{uid}")
}

/// Returns the name of the Job that deletes the file of the backup with this UID.
pub fn remove_name(uid: &str) -> String {
    format!("removal-{uid}")
}

/// Returns the name of the Job that restores a backup for a new cluster.
pub fn restore_name(cluster: &ClusterObject) -> String {
    format!("{}-restore", cluster.name)
}

/// Returns the arguments with which a container connects to the members, and what it needs to
/// access the backup file. `verb` is the subcommand of `metastore-archive`.
fn member_arguments(
    cluster: &ClusterObject,
    verb: &str,
    file: &Destination,
    members: &[String],
) -> (Vec<String>, BackupAccess) {
    let mut access = backup_access(file);
    let urls: Vec<_> = members
        .iter()
        .map(|name| client_url(cluster, name))
        .collect();
    let mut arguments = vec![verb.to_owned(), format!("--members={}", urls.join(","))];

    if cluster.is_secure() {
        arguments.push(format!("--tls={TLS_MOUNT}"));
        access
            .mounts
            .push(json!({ "name": OPERATOR_VOLUME, "mountPath": TLS_MOUNT, "readOnly": true }));
        access.volumes.push(operator_certificate(cluster));
    }
    (arguments, access)
}

/// Returns the volume with the operator's certificate and the CAs that the container trusts. While
/// the issuer is being changed, members may present certificates of either issuer, so the volume
/// has the CAs of both.
fn operator_certificate(cluster: &ClusterObject) -> Value {
    let operator = secrets(cluster).operator;
    let trust = if cluster.issuer_change.trusts_both() {
        trust_secret(cluster)
    } else {
        None
    };
    let Some(trust) = trust else {
        let secret = json!({ "secretName": operator, "defaultMode": 0o440 });
        return json!({ "name": OPERATOR_VOLUME, "secret": secret });
    };

    let projection = |secret: &str, files: &[(&str, &str)]| {
        let item = |(key, path): &(&str, &str)| json!({ "key": key, "path": path });
        let items: Vec<_> = files.iter().map(item).collect();
        json!({ "secret": { "name": secret, "items": items } })
    };
    let certificate = projection(&operator, &[("tls.crt", "tls.crt"), ("tls.key", "tls.key")]);
    let sources = [certificate, projection(&trust, &[("client.crt", "ca.crt")])];
    json!({ "name": OPERATOR_VOLUME, "projected": { "sources": sources, "defaultMode": 0o440 } })
}

/// Returns the Job that creates a backup and, if requested, verifies it. `members` are the pods to
/// request the data from.
pub fn save(cluster: &ClusterObject, backup: &MetaStoreBackup, members: &[String]) -> Value {
    let file = backup_destination(backup);
    let verify = backup.spec.verify.then(|| {
        container(
            cluster,
            VERIFY_CONTAINER,
            [VERIFY_CONTAINER.to_owned()],
            &self::backup_access(&file),
        )
    });

    let (mut arguments, mut access) = member_arguments(cluster, SAVE_CONTAINER, &file, members);
    // This is an environment variable, because an older image would reject an unknown argument.
    let source_cluster = source_cluster_name(&cluster.namespace, &cluster.name);
    access
        .env
        .push(json!({ "name": "METASTORE_ORIGIN", "value": source_cluster }));
    arguments.extend(change_archive::interval_argument(backup));
    let save = container(cluster, SAVE_CONTAINER, arguments, &access);

    // Init containers run first, so the backup is saved before it is verified.
    let (init_containers, main_container) = match verify {
        Some(verify) => (vec![save], verify),
        None => (Vec::new(), save),
    };
    let pod = pod(cluster, &init_containers, &main_container, &access);
    save_job(cluster, backup, &pod)
}

/// Returns the Job that writes the file of a backup or a copy with this pod.
fn save_job(cluster: &ClusterObject, backup: &MetaStoreBackup, pod: &Value) -> Value {
    let job = job(cluster, &save_name(&uid_of(backup)), pod);
    let job = with_inputs(job, JobInputs::for_backup(Some(cluster), backup));
    owned_job("MetaStoreBackup", &backup.metadata, job)
}

/// Returns the Job that deletes a backup's file and change archive.
pub fn remove(cluster: &ClusterObject, backup: &MetaStoreBackup) -> Value {
    let mut access = backup_access(&backup_destination(backup));
    if !ChangeArchive::may_have_changes(backup) {
        access.declare_no_changes();
    }

    let remove = container(cluster, REMOVE_CONTAINER, ["remove".to_owned()], &access);
    let pod = pod(cluster, &[], &remove, &access);
    let name = remove_name(&uid_of(backup));
    owned_job(
        "MetaStoreBackup",
        &backup.metadata,
        job(cluster, &name, &pod),
    )
}

/// Returns the claim of the first member and the Job that restores a backup into it. `operator` is
/// the user as which members authenticate the operator.
pub fn restore(
    cluster: &ClusterObject,
    source: &BackupSource,
    archive: &BackupFile,
    operator: &str,
) -> [Value; 2] {
    // `fetch` is the former name of the command `restore`, which images of all versions know.
    let fetch = ["fetch".to_owned(), marker_argument(cluster)];
    let flags = restore_flags(cluster, &cluster.uid, source.revision_bump, operator);
    let pod = restore_pod(cluster, &fetch, archive, flags);
    [first_claim(cluster), bootstrap_job(cluster, &pod)]
}

/// Returns the Job that writes the initial data of a cluster with this pod.
fn bootstrap_job(cluster: &ClusterObject, pod: &Value) -> Value {
    let job = job(cluster, &restore_name(cluster), pod);
    with_inputs(job, JobInputs::for_bootstrap(cluster))
}

/// Returns the argument that the Job for the initial data writes into a file on the volume, so that
/// a later Job recognizes complete data as its own. The value identifies the source as well as the
/// cluster, because the complete data of a former source must not count as that of the current one.
fn marker_argument(cluster: &ClusterObject) -> String {
    let request = JobInputs::for_bootstrap(cluster).request;
    format!("--cluster={}/{}", cluster.uid, request.unwrap_or_default())
}

/// Returns the claim of the first member, identical to the one that the StatefulSet would create.
pub fn first_claim(cluster: &ClusterObject) -> Value {
    let mut claim = stateful_set(cluster, 0)["spec"]["volumeClaimTemplates"][0].take();
    claim["metadata"]["name"] = json!(format!("data-{}", cluster.name_of(FIRST_ORDINAL)));
    claim["metadata"]["namespace"] = json!(cluster.namespace);
    claim["metadata"]["annotations"][super::SIZE_ANNOTATION] = json!(cluster.spec.storage.size);
    claim
}

/// Returns a pod that restores the backup file `archive` into the first member's volume; `flags`
/// are those of `metastore snapshot restore`.
fn restore_pod(
    cluster: &ClusterObject,
    arguments: &[String],
    archive: &BackupFile,
    flags: Vec<String>,
) -> Value {
    let mut access = backup_access(&archive.file);

    let find = find_container(cluster, archive, &access);
    let init_volume = first_volume(cluster, &mut access);
    let init_containers: Vec<_> = find.into_iter().chain([init_volume]).collect();
    let mut arguments = arguments.to_vec();
    arguments.push(format!("--volume={VOLUME_MOUNT}"));
    let restore = restore_container(cluster, arguments, archive, flags, &mut access);
    pod(cluster, &init_containers, &restore, &access)
}

/// Returns the container that finds the backup before it is restored, if its file is not known.
fn find_container(
    cluster: &ClusterObject,
    archive: &BackupFile,
    access: &BackupAccess,
) -> Option<Value> {
    let search = archive.search.as_ref()?;
    let before = search.before.map(|time| format!("--before={time}"));
    let arguments = [
        FIND_CONTAINER.to_owned(),
        format!("--origin={}", search.source_cluster),
    ];
    let arguments = arguments.into_iter().chain(before);
    let mut container = container(cluster, FIND_CONTAINER, arguments, access);
    // This is an environment variable, because an older image would reject an unknown argument.
    if let Some(env) = container["env"].as_array_mut() {
        env.push(json!({ "name": "METASTORE_REPORT_SKIPPED", "value": "true" }));
    }
    Some(container)
}

/// Adds the first member's volume to `access`, and returns the init container that gives this
/// volume an ID before anything is written to it.
fn first_volume(cluster: &ClusterObject, access: &mut BackupAccess) -> Value {
    let data = json!({ "name": "data", "mountPath": VOLUME_MOUNT });
    let mut container = volume_container(cluster, VOLUME_CONTAINER, "look", "/dev/termination-log");
    container["volumeMounts"] = json!([data]);
    container["resources"] = small_resources(cluster);
    let claim = format!("data-{}", cluster.name_of(FIRST_ORDINAL));
    access.mount_claim("data", VOLUME_MOUNT, &claim);
    container
}

/// Returns the container that restores the backup. `flags` follow after `--`, and are passed on to
/// `metastore snapshot restore`.
fn restore_container(
    cluster: &ClusterObject,
    mut arguments: Vec<String>,
    archive: &BackupFile,
    flags: Vec<String>,
    access: &mut BackupAccess,
) -> Value {
    if let Some(sum) = &archive.sha256 {
        arguments.push(format!("--sha256={sum}"));
    }
    // `until` says how far the change archive is replayed. Without it the change archive is not
    // used.
    if archive.until.is_some() {
        arguments.push("--changes".to_owned());
    }
    if archive.search.is_some() {
        arguments.push("--found".to_owned());
    }

    access.arguments.push("--".into());
    access.arguments.extend(flags);
    access
        .arguments
        .extend(archive.until.iter().filter_map(recovery_target_flag));
    container(cluster, RESTORE_CONTAINER, arguments, access)
}

/// Returns the flag with the recovery target; `None` if all archived changes are to be restored.
fn recovery_target_flag(until: &RecoveryTarget) -> Option<String> {
    let time = until.time.as_ref().map(|time| {
        let time = time.0.strftime("%Y-%m-%dT%H:%M:%SZ");
        format!("--until-time={time}")
    });
    let revision = until.revision;
    time.or_else(|| revision.map(|revision| format!("--until-revision={revision}")))
}

/// Returns the flags of `metastore snapshot restore` for a cluster that consists of the first
/// member. The token makes the cluster ID unique.
fn restore_flags(
    cluster: &ClusterObject,
    token: &str,
    revision_bump: i64,
    operator: &str,
) -> Vec<String> {
    let member = cluster.name_of(FIRST_ORDINAL);
    let url = peer_url(cluster, &member);

    let mut flags = vec![
        format!("--name={member}"),
        format!("--initial-cluster={member}={url}"),
        format!("--initial-cluster-token={token}"),
        format!("--initial-advertise-peer-urls={url}"),
        format!("--storage-engine={}", engine(&cluster.spec)),
        // With authentication, the operator's user gets the role root: a backup of another cluster
        // may contain users, but not that one.
        if cluster.spec.auth.enabled {
            format!("--root-user={operator}")
        } else {
            "--disable-auth".into()
        },
    ];

    if revision_bump > 0 {
        flags.push(format!("--bump-revision={revision_bump}"));
        flags.push("--mark-compacted".into());
    }
    flags
}

/// Returns a container that runs `metastore-archive`. Its command line has `arguments` first, and
/// then the arguments in `access`, which locate the backup file.
fn container(
    cluster: &ClusterObject,
    name: &str,
    arguments: impl IntoIterator<Item = String>,
    access: &BackupAccess,
) -> Value {
    let location_arguments = access.arguments.iter().cloned();
    let env: Vec<_> = proxy_env(cluster).chain(access.env.clone()).collect();

    json!({
        "name": name,
        "image": image(cluster),
        "command": ["metastore-archive"],
        "args": arguments.into_iter().chain(location_arguments).collect::<Vec<_>>(),
        "env": env,
        "envFrom": access.env_from,
        "securityContext": restricted_security_context(),
        "resources": small_resources(cluster),
        // The operator reads the result from the termination message. After a crash this is the end
        // of the log.
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": access.mounts,
    })
}

/// Returns those of the members' environment variables that name a proxy. `metastore-archive` uses
/// the proxy for buckets.
fn proxy_env(cluster: &ClusterObject) -> impl Iterator<Item = Value> {
    let variables = cluster.spec.pod.env.iter().filter(|variable| {
        let mut names = PROXY_ENV.iter();
        names.any(|name| name.eq_ignore_ascii_case(&variable.name))
    });
    variables.map(|variable| json!(variable))
}

/// Returns a pod template with the members' scheduling rules, except that it may share a node with
/// a member. It has the labels and annotations in the cluster's spec, which policies may require.
fn pod(
    cluster: &ClusterObject,
    init_containers: &[Value],
    main_container: &Value,
    access: &BackupAccess,
) -> Value {
    let mut spec = pod_template(cluster)["spec"].take();
    spec["restartPolicy"] = json!("Never");
    spec["topologySpreadConstraints"] = json!([]);
    if let Some(affinity) = spec["affinity"].as_object_mut() {
        affinity.remove("podAntiAffinity");
    }
    spec["initContainers"] = json!(init_containers);
    spec["containers"] = json!([main_container]);
    spec["volumes"] = json!(access.volumes);

    let overrides = &cluster.spec.pod;
    let mut labels = overrides.labels.clone();
    let mut annotations = overrides.annotations.clone();
    labels.retain(|name, _| {
        !JOB_LABELS.contains(&name.as_str()) && !name.starts_with(JOB_LABEL_PREFIX)
    });
    annotations.retain(|name, _| !name.starts_with(APPARMOR_PREFIX));
    if !labels.is_empty() {
        // A Service may select the members by these labels. It sends no requests to a pod that is
        // not ready.
        spec["readinessGates"] = json!([{ "conditionType": SERVES_CONDITION }]);
    }

    let mut labels = json!(labels);
    labels[NAME_LABEL] = json!(ARCHIVE_NAME);
    if let Some(claim) = &access.claim {
        labels[CLAIM_LABEL] = json!(claim);
        // The pods that use the same claim prefer the same node. Many volumes can be attached to
        // only one node at a time, and the pod that archives changes uses its volume permanently.
        let selector = json!({ "matchLabels": { CLAIM_LABEL: claim } });
        let affinity_term =
            json!({ "topologyKey": "kubernetes.io/hostname", "labelSelector": selector });
        spec["affinity"]["podAffinity"] = json!({
            "preferredDuringSchedulingIgnoredDuringExecution": [{ "weight": 100, "podAffinityTerm": affinity_term }],
        });
    }

    if let Some(account) = &access.account {
        labels[AZURE_IDENTITY] = json!("true");
        spec["serviceAccountName"] = json!(account);
    }

    json!({ "metadata": { "labels": labels, "annotations": annotations }, "spec": spec })
}

fn job(cluster: &ClusterObject, name: &str, pod: &Value) -> Value {
    let body = json!({ "spec": {
        "backoffLimit": 3,
        "activeDeadlineSeconds": DEADLINE_SECONDS,
        "ttlSecondsAfterFinished": DAY_SECONDS,
        "template": pod,
    }});
    let job = cluster_object(cluster, "batch/v1", "Job", name, body);
    with_inputs(job, JobInputs::for_cluster(cluster))
}

/// Records in the annotations of a Job from which inputs it is created, so that the operator
/// notices when they change.
fn with_inputs(mut job: Value, inputs: JobInputs) -> Value {
    let annotations = &mut job["metadata"]["annotations"];
    annotations[SETTINGS_ANNOTATION] = json!(inputs.settings);
    if let Some(request) = inputs.request {
        annotations[REQUEST_ANNOTATION] = json!(request);
    }
    job
}

/// Makes `owner` the owner of the Job, instead of the cluster.
fn owned_job(kind: &str, owner: &ObjectMeta, mut job: Value) -> Value {
    job["metadata"]["ownerReferences"] = json!([{
        "apiVersion": format!("{}/{}", metastore_crd::GROUP, metastore_crd::VERSION),
        "kind": kind,
        "name": owner.name,
        "uid": owner.uid,
        "controller": true,
    }]);
    job
}

fn uid_of(backup: &MetaStoreBackup) -> String {
    backup.metadata.uid.clone().unwrap_or_default()
}
