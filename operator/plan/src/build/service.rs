//! Builds the objects that give access to a cluster and protect it: its services, its service
//! account, its disruption budget and its network policy. Every reconcile pass applies them if they
//! are outdated.
//!
//! Users may change these objects. Server-side apply resets only the fields that are set here, so
//! all fields with which a change could do harm are set, even to their defaults.

use metastore_crd::ServiceType;
use serde_json::{Value, json};

use super::backup_jobs::ARCHIVE_NAME;
use super::password_port::PASSWORD_PORT;
use super::{
    CLIENT_PORT, METRICS_PORT, NAME_LABEL, PEER_PORT, PLAINTEXT_PORT, cluster_object, selector,
};
use crate::budget::budget;
use crate::names::peer_service;
use crate::{ClusterObject, MemberId, ObservedCluster};

/// Value of the label [`NAME_LABEL`] on the pod of the cluster chart's `helm test`.
const HELM_TEST_NAME: &str = "metastore-probe";

/// Returns an object that has the cluster's name.
fn named_object(cluster: &ClusterObject, api: &str, kind: &str, body: Value) -> Value {
    cluster_object(cluster, api, kind, &cluster.name, body)
}

/// Returns the members' service account. It has no permissions, and its token is not mounted.
pub(super) fn service_account(cluster: &ClusterObject) -> Value {
    let body = json!({ "automountServiceAccountToken": false });
    named_object(cluster, "v1", "ServiceAccount", body)
}

/// Returns the headless service with the members' DNS names. Members must find each other before
/// they are ready.
pub(super) fn headless_service(cluster: &ClusterObject) -> Value {
    let body = json!({ "spec": {
        "type": "ClusterIP",
        "clusterIP": "None",
        "publishNotReadyAddresses": true,
        "selector": selector(cluster),
        "ports": [port("client", CLIENT_PORT), port("peer", PEER_PORT)],
    }});
    service(cluster, &peer_service(cluster), body)
}

/// Returns a service with the labels and annotations of `extraMetadata`.
fn service(cluster: &ClusterObject, name: &str, body: Value) -> Value {
    let mut service = cluster_object(cluster, "v1", "Service", name, body);
    let extra = &cluster.spec.extra_metadata.services;
    for (key, value) in &extra.labels {
        service["metadata"]["labels"][key] = json!(value);
    }
    for (key, value) in &extra.annotations {
        service["metadata"]["annotations"][key] = json!(value);
    }
    service
}

/// Returns the service through which clients reach ready members.
pub(super) fn client_service(cluster: &ClusterObject) -> Value {
    let spec = &cluster.spec;
    let settings = &cluster.spec.client_service;
    let mut ports = vec![external_port("client", CLIENT_PORT, settings.node_port)];
    if spec.tls.enabled && spec.tls.client.plaintext {
        ports.push(port("plaintext", PLAINTEXT_PORT));
    }
    if spec.tls.client.password_port {
        let node_port = settings.password_node_port;
        ports.push(external_port("password", PASSWORD_PORT, node_port));
    }

    let service_type = match spec.client_service.type_ {
        ServiceType::ClusterIP => "ClusterIP",
        ServiceType::NodePort => "NodePort",
        ServiceType::LoadBalancer => "LoadBalancer",
    };
    let body = json!({ "spec": {
        "type": service_type,
        "publishNotReadyAddresses": false,
        "selector": selector(cluster),
        "ports": ports,
    }});

    let mut service = service(cluster, &cluster.name, body);
    for (key, value) in &settings.annotations {
        service["metadata"]["annotations"][key] = json!(value);
    }

    if let Some(policy) = settings.external_traffic_policy {
        service["spec"]["externalTrafficPolicy"] = json!(policy);
    }
    if let Some(class) = &settings.load_balancer_class {
        service["spec"]["loadBalancerClass"] = json!(class);
    }
    if !settings.load_balancer_source_ranges.is_empty() {
        service["spec"]["loadBalancerSourceRanges"] = json!(settings.load_balancer_source_ranges);
    }
    if let Some(distribution) = settings.traffic_distribution {
        service["spec"]["trafficDistribution"] = json!(distribution);
    }
    if let Some(policy) = settings.ip_family_policy {
        service["spec"]["ipFamilyPolicy"] = json!(policy);
    }

    service
}

fn port(name: &str, port: u16) -> Value {
    json!({ "name": name, "port": port, "targetPort": name, "protocol": "TCP" })
}

fn external_port(name: &str, number: u16, node_port: Option<i32>) -> Value {
    let mut port = port(name, number);
    if let Some(node_port) = node_port {
        port["nodePort"] = json!(node_port);
    }
    port
}

/// Returns the disruption budget that keeps the quorum. It also holds after the member `removed`,
/// if there is one, has been removed.
pub(super) fn disruption_budget(observed: &ObservedCluster, removed: Option<MemberId>) -> Value {
    let cluster = &observed.cluster;
    let budget = budget(observed, removed);
    let body = json!({ "spec": {
        "minAvailable": budget.min_available,
        // If a user has set this field, the API server rejects `minAvailable`, and every reconcile
        // pass would fail.
        "maxUnavailable": null,
        "selector": { "matchLabels": selector(cluster) },
        "unhealthyPodEvictionPolicy": budget.unready_pods,
    }});
    named_object(cluster, "policy/v1", "PodDisruptionBudget", body)
}

/// Returns the network policy. The peer port accepts members and the operator, which checks their
/// certificates. The client port accepts the clients in the spec, or all if it names none.
pub(super) fn network_policy(cluster: &ClusterObject) -> Value {
    let allowed = |port: u16| json!({ "port": port, "protocol": "TCP" });
    let operator = json!({
        "namespaceSelector": {},
        "podSelector": { "matchLabels": { NAME_LABEL: "metastore-operator" } },
    });

    let mut ports = vec![allowed(CLIENT_PORT), allowed(PLAINTEXT_PORT)];
    if cluster.spec.tls.client.password_port {
        ports.push(allowed(PASSWORD_PORT));
    }
    let mut clients = json!({ "ports": ports });
    let peers = &cluster.spec.network_policy.clients;
    if !peers.is_empty() {
        let internal = json!({ "key": NAME_LABEL, "operator": "In", "values": [ARCHIVE_NAME, HELM_TEST_NAME] });
        let internal = json!({ "podSelector": { "matchExpressions": [internal] } });
        let external = peers.iter().map(|peer| json!(peer));
        clients["from"] = [operator.clone(), internal]
            .into_iter()
            .chain(external)
            .collect();
    }

    let body = json!({ "spec": {
        "podSelector": { "matchLabels": selector(cluster) },
        "policyTypes": ["Ingress"],
        "ingress": [
            { "ports": [allowed(METRICS_PORT)] },
            clients,
            {
                "ports": [allowed(PEER_PORT)],
                "from": [{ "podSelector": { "matchLabels": selector(cluster) } }, operator],
            },
        ],
    }});
    named_object(cluster, "networking.k8s.io/v1", "NetworkPolicy", body)
}
