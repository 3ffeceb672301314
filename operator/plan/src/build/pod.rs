//! Builds the operator's own template of a member's pod. `template.rs` adds the user's patch to it.
//! Any difference in the result restarts the members of a cluster.
//!
//! The main container needs only the metastore binary. It gets its flags from the spec and, on an
//! empty volume, the initial cluster from two annotations of the pod.
//!
//! Two init containers run before it. `volume` reports what the volume contains. `identity` exits
//! immediately if the volume contains a member's data. Otherwise it waits until the operator has
//! written the volume's ID into an annotation of the pod
//! (docs/decisions/0022-identity-and-volume.md). It also waits while an annotation names the pod as
//! halted.

use metastore_crd::{CompactionMode, Jwt, Spread};
use serde_json::{Value, json};

use super::certificate::trust_secret;
use super::container::{image, port, pre_stop_delay, resources};
use super::password_port::{LOOPBACK_URL, PASSWORD_PORT_LABEL, proxy_container};
use super::quota_flags::quota_flags;
use super::security_context::{pod_security_context, restricted_security_context};
use super::{
    CLIENT_PORT, ClusterObject, METRICS_PORT, PEER_PORT, PLAINTEXT_PORT, client_url, engine,
    labels, peer_url, selector, token_secret, url,
};
use crate::names::{MEMBER_CONTAINER, VOLUME_CONTAINER, ZONE_LABEL, peer_service, secrets};
use crate::{ObservedCluster, Ordinal, PeerScheme, Scheme, TemplateRevision};

/// Annotation with the ID of the empty volume on which the pod may start a member.
pub const ASSIGNED_VOLUME_ANNOTATION: &str = "metastore.io/volume";
/// Annotation with the value of `--initial-cluster` for a new member.
pub const INITIAL_CLUSTER_ANNOTATION: &str = "metastore.io/initial-cluster";
/// Annotation with the value of `--initial-cluster-state` for a new member.
pub const INITIAL_CLUSTER_STATE_ANNOTATION: &str = "metastore.io/initial-cluster-state";
/// Annotation with the incarnation of the data that the pod uses; absent until the first in-place
/// restore.
pub const INCARNATION_ANNOTATION: &str = "metastore.io/incarnation";
/// Annotation with the name of the pod that must not start its member.
pub const HALTED_ANNOTATION: &str = "metastore.io/halted";
/// Annotation with the hash of the template from which the pod was created.
pub const TEMPLATE_ANNOTATION: &str = "metastore.io/template";
/// Label with the pod's version of MetaStore.
pub const VERSION_LABEL: &str = "app.kubernetes.io/version";

/// Names of the operator's init containers.
pub(super) const INIT_CONTAINERS: [&str; 2] = [VOLUME_CONTAINER, "identity"];

pub(super) const VOLUME_MOUNT: &str = "/var/lib/metastore";
const DATA_DIR: &str = "/var/lib/metastore/data";
const IDENTITY_MOUNT: &str = "/etc/metastore/identity";
const ASSIGNED_FILE: &str = "/etc/metastore/identity/volume";
const TOKEN_KEY_MOUNT: &str = "/etc/metastore/tokens";

/// Returns the value of `--initial-cluster` for these members. Each URL must be the one that the
/// other members have, or they reject the new member.
pub fn initial_cluster(observed: &ObservedCluster, members: &[Ordinal]) -> String {
    let cluster = &observed.cluster;
    let member = |ordinal: &Ordinal| {
        let name = observed.name_of(*ordinal);
        let existing = observed.member(*ordinal);
        let scheme = match existing.map(|member| member.peer_scheme) {
            Some(PeerScheme::Https) => Scheme::Https,
            Some(PeerScheme::Http | PeerScheme::HttpAcceptsTls) => Scheme::Http,
            None => cluster.scheme(),
        };
        format!("{name}={}", url(cluster, &name, scheme, PEER_PORT))
    };
    members.iter().map(member).collect::<Vec<_>>().join(",")
}

/// Returns the template without the user's patch.
pub(super) fn base_template(cluster: &ClusterObject) -> Value {
    let spec = &cluster.spec;
    let overrides = &cluster.spec.pod;

    let mut labels = labels(cluster);
    labels[VERSION_LABEL] = json!(spec.version);
    for (name, value) in &overrides.labels {
        labels[name] = json!(value);
    }

    let mut containers = vec![member_container(cluster)];
    if cluster.has_password_port() {
        labels[PASSWORD_PORT_LABEL] = json!("true");
        containers.push(proxy_container(cluster));
    }

    let mut pod = json!({
        "serviceAccountName": cluster.name,
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        "terminationGracePeriodSeconds": overrides.termination_grace_period_seconds,
        "securityContext": pod_security_context(cluster),
        "affinity": affinity(cluster),
        "topologySpreadConstraints": [zones(cluster)],
        "initContainers": [inspect_volume_container(cluster), wait_for_volume_container(cluster)],
        "containers": containers,
        "volumes": volumes(cluster),
    });

    let mut add = |name: &str, value: Value| pod[name] = value;
    if !overrides.image_pull_secrets.is_empty() {
        add("imagePullSecrets", json!(overrides.image_pull_secrets));
    }
    if !spec.scheduling.node_selector.is_empty() {
        add("nodeSelector", json!(spec.scheduling.node_selector));
    }
    if !spec.scheduling.tolerations.is_empty() {
        add("tolerations", json!(spec.scheduling.tolerations));
    }
    if let Some(class) = &spec.scheduling.priority_class_name {
        add("priorityClassName", json!(class));
    }

    json!({ "metadata": { "labels": labels, "annotations": overrides.annotations }, "spec": pod })
}

/// Returns the affinity that spreads the members over nodes: always, or if enough nodes are
/// available.
fn affinity(cluster: &ClusterObject) -> Value {
    let scheduling = &cluster.spec.scheduling;
    let affinity_term = json!({ "topologyKey": "kubernetes.io/hostname", "labelSelector": { "matchLabels": selector(cluster) } });
    let mut affinity = json!({ "podAntiAffinity": match scheduling.nodes {
        Spread::Required => json!({ "requiredDuringSchedulingIgnoredDuringExecution": [affinity_term] }),
        Spread::Preferred => json!({ "preferredDuringSchedulingIgnoredDuringExecution": [
            { "weight": 100, "podAffinityTerm": affinity_term },
        ]}),
    }});
    if let Some(nodes) = &scheduling.node_affinity {
        affinity["nodeAffinity"] = json!(nodes);
    }
    affinity
}

/// Returns the constraint that spreads the members over zones.
fn zones(cluster: &ClusterObject) -> Value {
    let mut constraint = json!({
        "maxSkew": 1,
        "topologyKey": ZONE_LABEL,
        "whenUnsatisfiable": "ScheduleAnyway",
        "labelSelector": { "matchLabels": selector(cluster) },
    });
    if cluster.spec.scheduling.zones == Spread::Required {
        constraint["whenUnsatisfiable"] = json!("DoNotSchedule");
        // Without `minDomains`, all members may run in one zone as long as no other zone has a
        // node.
        constraint["minDomains"] = json!(2);
    }
    constraint
}

/// Returns the container that reports the volume's content, after it switched the volume to the
/// pod's incarnation.
fn inspect_volume_container(cluster: &ClusterObject) -> Value {
    let mut container = volume_container(cluster, VOLUME_CONTAINER, "look", "/dev/termination-log");
    container["env"] = json!([annotation_variable("INCARNATION", INCARNATION_ANNOTATION)]);
    container
}

/// Returns the container that delays a member on an empty volume until a volume is assigned, and a
/// halted member until it may run.
fn wait_for_volume_container(cluster: &ClusterObject) -> Value {
    let mut container = volume_container(cluster, "identity", "wait", ASSIGNED_FILE);
    container["env"] = json!([
        field("POD_NAME", "metadata.name"),
        annotation_variable("HALTED", HALTED_ANNOTATION),
    ]);
    container
}

/// Returns an init container that accesses the member's volume.
pub(super) fn volume_container(
    cluster: &ClusterObject,
    name: &str,
    verb: &str,
    file: &str,
) -> Value {
    json!({
        "name": name,
        "image": image(cluster),
        "command": ["metastore-volume", verb, VOLUME_MOUNT, file],
        "securityContext": restricted_security_context(),
        "resources": init_resources(cluster),
        "volumeMounts": [
            { "name": "data", "mountPath": VOLUME_MOUNT },
            { "name": "identity", "mountPath": IDENTITY_MOUNT, "readOnly": true },
        ],
    })
}

/// Returns the resources of an init container. It has the member's resources, so that every quota
/// and LimitRange that admits the member also admits the init container. That costs nothing:
/// Kubernetes counts the larger of the two, not their sum.
fn init_resources(cluster: &ClusterObject) -> Value {
    // A cluster whose template an earlier operator has built keeps the fixed resources, so that its
    // members do not restart.
    if cluster.template_revision == TemplateRevision::FixedInitResources {
        json!({ "requests": { "cpu": "10m", "memory": "16Mi" }, "limits": { "memory": "32Mi" } })
    } else {
        resources(cluster)
    }
}

fn member_container(cluster: &ClusterObject) -> Value {
    let spec = &cluster.spec;
    let mut mounts = vec![json!({ "name": "data", "mountPath": VOLUME_MOUNT })];
    if cluster.accepts_tls() {
        let mut names = vec!["server", "peer"];
        if cluster.issuer_change.trusts_both() {
            names.push("trust");
        }
        for name in names {
            mounts.push(json!({ "name": name, "mountPath": format!("/etc/metastore/{name}"), "readOnly": true }));
        }
    }
    if spec.auth.jwt.is_some() {
        mounts.push(json!({ "name": "tokens", "mountPath": TOKEN_KEY_MOUNT, "readOnly": true }));
    }

    let mut ports = vec![
        port("client", CLIENT_PORT),
        port("peer", PEER_PORT),
        port("metrics", METRICS_PORT),
    ];
    if cluster.accepts_tls() && spec.tls.client.plaintext {
        ports.push(port("plaintext", PLAINTEXT_PORT));
    }

    let mut env = vec![
        field("POD_NAME", "metadata.name"),
        annotation_variable("ETCD_INITIAL_CLUSTER", INITIAL_CLUSTER_ANNOTATION),
        annotation_variable(
            "ETCD_INITIAL_CLUSTER_STATE",
            INITIAL_CLUSTER_STATE_ANNOTATION,
        ),
    ];
    env.extend(spec.pod.env.iter().map(|variable| json!(variable)));

    json!({
        "name": MEMBER_CONTAINER,
        "image": image(cluster),
        "command": ["metastore"],
        "args": arguments(cluster),
        "env": env,
        "ports": ports,
        // A member applies its log before it responds, which takes long if the log is large.
        "startupProbe": probe("/livez", 5, 360),
        // A member without a quorum is alive but not ready.
        "livenessProbe": probe("/livez", 10, 6),
        "readinessProbe": probe("/readyz", 5, 2),
        "lifecycle": pre_stop_delay(),
        // The operator reports a member's last log lines if a rollout fails.
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "resources": resources(cluster),
        "securityContext": restricted_security_context(),
        "volumeMounts": mounts,
    })
}

/// Returns an environment variable whose value is the field of the pod at `path`.
fn field(name: &str, path: &str) -> Value {
    json!({ "name": name, "valueFrom": { "fieldRef": { "fieldPath": path } } })
}

fn annotation_variable(name: &str, annotation: &str) -> Value {
    field(name, &format!("metadata.annotations['{annotation}']"))
}

fn probe(path: &str, period_seconds: u32, failures: u32) -> Value {
    json!({
        "httpGet": { "path": path, "port": "metrics" },
        "periodSeconds": period_seconds,
        "timeoutSeconds": 5,
        "failureThreshold": failures,
    })
}

/// Whether a port accepts connections without TLS.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Plaintext {
    Accepted,
    Refused,
}

/// Returns the URLs to listen on: `https`, `http` or both.
fn listen(cluster: &ClusterObject, port: u16, plaintext: Plaintext) -> String {
    let mut urls = Vec::new();
    if cluster.accepts_tls() {
        urls.push(format!("https://0.0.0.0:{port}"));
    }
    if plaintext == Plaintext::Accepted {
        urls.push(format!("http://0.0.0.0:{port}"));
    }
    urls.join(",")
}

/// Returns the flags of the member.
fn arguments(cluster: &ClusterObject) -> Vec<String> {
    let spec = &cluster.spec;
    // `is_secure` is false without TLS, and also while TLS is being enabled: both ports then accept
    // plaintext. With `tls.client.plaintext`, clients may use plaintext afterwards, too.
    let peer_plaintext = if cluster.is_secure() {
        Plaintext::Refused
    } else {
        Plaintext::Accepted
    };
    let client_plaintext = if spec.tls.client.plaintext {
        Plaintext::Accepted
    } else {
        peer_plaintext
    };

    let mut clients = listen(cluster, CLIENT_PORT, client_plaintext);
    if cluster.accepts_tls() && spec.tls.client.plaintext {
        clients += &format!(",http://0.0.0.0:{PLAINTEXT_PORT}");
    }
    if cluster.has_password_port() {
        clients += &format!(",{LOOPBACK_URL}");
    }

    let mut flags = vec![
        ("name", "$(POD_NAME)".to_owned()),
        ("data-dir", DATA_DIR.into()),
        ("storage-engine", engine(spec).into()),
        ("initial-cluster-token", cluster.uid.clone()),
        (
            "listen-peer-urls",
            listen(cluster, PEER_PORT, peer_plaintext),
        ),
        ("listen-client-urls", clients),
        (
            "listen-metrics-urls",
            format!("http://0.0.0.0:{METRICS_PORT}"),
        ),
        (
            "initial-advertise-peer-urls",
            peer_url(cluster, "$(POD_NAME)"),
        ),
        ("advertise-client-urls", client_url(cluster, "$(POD_NAME)")),
    ];

    if cluster.accepts_tls() {
        flags.extend(tls_flags(cluster));
    }
    if let Some(jwt) = &spec.auth.jwt {
        flags.push(("auth-token", jwt_flag(jwt)));
    }
    if let Some(bytes) = spec.quota_backend_bytes {
        flags.push(("quota-backend-bytes", bytes.to_string()));
    }
    flags.extend(spec.quotas.iter().flat_map(quota_flags));
    if let Some(compaction) = &spec.auto_compaction {
        let mode = match compaction.mode {
            CompactionMode::Periodic => "periodic",
            CompactionMode::Revision => "revision",
        };
        flags.push(("auto-compaction-mode", mode.into()));
        flags.push(("auto-compaction-retention", compaction.retention.clone()));
    }

    let extra = spec
        .extra_args
        .iter()
        .map(|(name, value)| (name.as_str(), value.clone()));
    flags
        .into_iter()
        .chain(extra)
        .map(|(name, value)| format!("--{name}={value}"))
        .collect()
}

/// Returns the value of `--auth-token`. It names no public key, because the members derive that
/// from the private key.
fn jwt_flag(jwt: &Jwt) -> String {
    let method = &jwt.sign_method;
    let seconds = jwt.ttl_seconds;
    format!("jwt,sign-method={method},priv-key={TOKEN_KEY_MOUNT}/tls.key,ttl={seconds}s")
}

/// Returns the flags for TLS. Members do not check that a peer's address matches its certificate:
/// all members share one certificate, and the reverse lookup of a pod's address also returns the
/// names of its other services. The operator's peer CA signs certificates of members only. An
/// issuer of cert-manager may sign client certificates as well, so with cert-manager the members
/// check the common name.
fn tls_flags(cluster: &ClusterObject) -> Vec<(&'static str, String)> {
    let file = |side: &str, name: &str| format!("/etc/metastore/{side}/{name}");
    // While the issuer changes, the CAs of both issuers come from a separate Secret.
    let trusted = |side: &str| {
        if cluster.issuer_change.trusts_both() {
            file("trust", &format!("{side}.crt"))
        } else {
            file(side, "ca.crt")
        }
    };

    let mut flags = vec![
        ("cert-file", file("server", "tls.crt")),
        ("key-file", file("server", "tls.key")),
        ("trusted-ca-file", trusted("server")),
        ("client-cert-auth", "true".into()),
        ("peer-cert-file", file("peer", "tls.crt")),
        ("peer-key-file", file("peer", "tls.key")),
        ("peer-trusted-ca-file", trusted("peer")),
        ("peer-client-cert-auth", "true".into()),
        ("peer-skip-client-san-verification", "true".into()),
    ];

    if verifies_peer_names(cluster) {
        flags.push(("peer-cert-allowed-cn", peer_service(cluster)));
    }
    flags
}

/// Returns whether members check the common name of their peers, which they do with cert-manager.
/// The common names in certificates that a user provides are unknown. So members check no name as
/// long as some of them may present such a certificate.
fn verifies_peer_names(cluster: &ClusterObject) -> bool {
    let other = if cluster.issuer_change.trusts_both() {
        cluster.with_other_issuer()
    } else {
        None
    };
    let other = other.as_ref().map(|other| &other.spec.tls);
    let mut issuers = [&cluster.spec.tls].into_iter().chain(other);
    let provides_names = issuers.clone().all(|tls| tls.secrets.is_none());
    provides_names && issuers.any(|tls| tls.cert_manager.is_some())
}

fn volumes(cluster: &ClusterObject) -> Vec<Value> {
    let assigned = json!({ "path": "volume", "fieldRef": { "fieldPath": format!("metadata.annotations['{ASSIGNED_VOLUME_ANNOTATION}']") } });
    let mut volumes = vec![json!({ "name": "identity", "downwardAPI": { "items": [assigned] } })];

    let mut mounted = Vec::new();
    if cluster.accepts_tls() {
        let secrets = secrets(cluster);
        mounted.extend([("server", secrets.server), ("peer", secrets.peer)]);
        if cluster.issuer_change.trusts_both() {
            mounted.extend(trust_secret(cluster).map(|secret| ("trust", secret)));
        }
    }
    mounted.extend(token_secret(cluster).map(|secret| ("tokens", secret)));

    for (name, secret) in mounted {
        volumes.push(
            json!({ "name": name, "secret": { "secretName": secret, "defaultMode": 0o440 } }),
        );
    }
    volumes
}
