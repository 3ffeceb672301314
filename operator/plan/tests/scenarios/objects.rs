//! The Kubernetes objects of a cluster, as YAML and as typed objects.

use expect_test::{Expect, expect, expect_file};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use metastore_plan::build::{
    CaKind, Certificate, certificate_objects, certificates, desired_objects, monitoring_objects,
    obsolete_objects, stateful_set, template_hash,
};
use metastore_plan::{ClusterObject, ObservedCluster};
use serde_json::Value;

use crate::checks::{check_round_trip, check_table};
use crate::common::cluster;
use crate::fixtures::{STABLE, applied_object};
use crate::text::observed;

const CHARTS_TEST: &str = include_str!("../../../../charts/metastore/templates/tests/serves.yaml");

#[test]
fn all_objects_are_valid_in_kubernetes() {
    let mut observed = observed(STABLE);
    observed.cluster.spec.network_policy.enabled = true;
    for object in desired_objects(&observed) {
        match object["kind"].as_str().unwrap() {
            "ServiceAccount" => check_round_trip::<ServiceAccount>(&object),
            "Service" => check_round_trip::<Service>(&object),
            "PodDisruptionBudget" => check_round_trip::<PodDisruptionBudget>(&object),
            "NetworkPolicy" => check_round_trip::<NetworkPolicy>(&object),
            kind => panic!("{kind} is not looked at"),
        }
    }
    check_round_trip::<StatefulSet>(&stateful_set(&observed.cluster, 3));
}

#[test]
fn the_objects_of_a_plain_cluster() {
    let observed = observed(STABLE);
    let mut all = desired_objects(&observed);
    all.push(stateful_set(&observed.cluster, 3));
    let yaml: Vec<_> = all
        .iter()
        .map(|object| serde_yaml::to_string(object).unwrap())
        .collect();
    expect_file![concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/scenarios/plain.yaml"
    )]
    .assert_eq(&yaml.join("---\n"));
}

#[test]
fn objects_that_are_no_longer_requested_are_deleted() {
    let check = |spec: &str, expected: Expect| {
        let objects = obsolete_objects(&cluster(spec));
        let kinds = objects
            .iter()
            .map(|object| object["kind"].as_str().unwrap());
        expected.assert_eq(&kinds.collect::<Vec<_>>().join(" "));
    };
    check(
        "{version: 1.0.0}",
        expect!["ConfigMap PodMonitor PrometheusRule NetworkPolicy"],
    );
    check(
        "{version: 1.0.0, monitoring: {enabled: true}, networkPolicy: {enabled: true}}",
        expect![""],
    );
}

/// Returns `minAvailable` of the disruption budget.
fn min_available(observed: &ObservedCluster) -> String {
    applied_object(observed, "PodDisruptionBudget", "orders")["spec"]["minAvailable"].to_string()
}

#[test]
fn the_network_policy_admits_selected_clients_and_the_operator() {
    let ports = |clients: &str| {
        let mut observed = observed("replicas 1 bootstrapped; 0 voter leader");
        let spec = format!("{{enabled: true, clients: [{clients}]}}");
        observed.cluster.spec.network_policy = serde_yaml::from_str(&spec).unwrap();
        let policy = applied_object(&observed, "NetworkPolicy", "orders");
        check_round_trip::<NetworkPolicy>(&policy);
        policy["spec"]["ingress"][1].clone()
    };
    let all_clients = ports("");
    assert_eq!(all_clients["ports"][0]["port"], 2379);
    assert!(all_clients["from"].is_null());
    let selected = ports("{podSelector: {matchLabels: {app: shop}}}");
    assert_eq!(selected["ports"], all_clients["ports"]);
    expect![[r#"
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              app.kubernetes.io/name: metastore-operator
        - podSelector:
            matchExpressions:
            - key: app.kubernetes.io/name
              operator: In
              values:
              - metastore-archive
              - metastore-probe
        - podSelector:
            matchLabels:
              app: shop
    "#]]
    .assert_eq(&serde_yaml::to_string(&selected["from"]).unwrap());
    assert!(CHARTS_TEST.contains("app.kubernetes.io/name: metastore-probe\n"));
}

#[test]
fn the_budget_leaves_a_quorum_whatever_is_changed() {
    check_table(
        min_available,
        expect![[r#"
            replicas 1 bootstrapped; 0 voter leader
                => 0
            replicas 2 bootstrapped; 0 voter leader; 1 voter
                => 1
            replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter
                => 2
            replicas 5 bootstrapped; 0 voter leader; 1 voter; 2 voter; 3 learner
                => 3
            replicas 5 bootstrapped; 0 voter leader; 1 voter; 2 voter; 3 voter; 4 voter
                => 3
            replicas 3
                => 2
            // A member is being replaced, so no other one can be evicted.
            replicas 3 bootstrapped; 0 voter leader; 1 empty; 2 voter
                => 2
        "#]],
    );
}

#[test]
fn the_budget_is_not_lowered_for_fewer_replicas_without_a_quorum() {
    let check = |replicas: i32, members: i32, expected: Expect| {
        let mut observed = observed(&format!("replicas {replicas} bootstrapped no-quorum"));
        observed.record.members = (0..members).collect();
        expected.assert_eq(&min_available(&observed));
    };
    check(3, 5, expect!["3"]);
    check(1, 3, expect!["2"]);
    // Members that will be added count as well.
    check(5, 3, expect!["3"]);
    check(1, 1, expect!["0"]);
}

#[test]
fn the_template_hash_changes_exactly_with_the_pods() {
    let hash = |spec: &str| template_hash(&cluster(spec));
    let plain = hash("{version: 1.0.0}");
    assert_eq!(hash("{version: 1.0.0, replicas: 5}"), plain);
    assert_eq!(
        hash("{version: 1.0.0, clientService: {type: NodePort}, storage: {size: 9Gi}}"),
        plain
    );
    let service = "{type: LoadBalancer, loadBalancerClass: a, trafficDistribution: PreferClose}";
    let other = hash(&format!("{{version: 1.0.0, clientService: {service}}}"));
    assert_eq!(other, plain);
    for change in [
        "version: 1.0.1",
        "version: 1.0.0, extraArgs: {log-level: debug}",
        "version: 1.0.0, tls: {enabled: false}",
        "version: 1.0.0, pod: {env: [{name: TZ, value: UTC}]}",
    ] {
        assert_ne!(hash(&format!("{{{change}}}")), plain, "{change}");
    }
}

#[test]
fn certificates_contain_the_names_that_their_peers_verify() {
    let names = |spec: &str| {
        let line = |certificate: &Certificate| {
            let (secret, common_name) = (&certificate.secret, &certificate.common_name);
            format!("{secret} {common_name} {}", certificate.names.join(","))
        };
        let lines: Vec<_> = certificates(&cluster(spec)).iter().map(line).collect();
        lines.join("\n")
    };
    expect![[r#"
        orders-server-tls orders orders,orders.shop,orders.shop.svc,orders.shop.svc.cluster.local,localhost,127.0.0.1,*.orders-peer.shop.svc.cluster.local,*.orders-peer.shop.svc,*.orders-peer,orders.example.com
        orders-peer-tls orders-peer *.orders-peer.shop.svc.cluster.local,*.orders-peer.shop.svc,*.orders-peer
        orders-operator-tls metastore-operator 
        orders-client-tls client "#]].assert_eq(&names(
        "{version: 1.0.0, tls: {extraSans: [orders.example.com]}}",
    ));
    expect![].assert_eq(&names("{version: 1.0.0, tls: {enabled: false}}"));
    expect![].assert_eq(&names(
        "{version: 1.0.0, tls: {secrets: {server: a, peer: b, operator: c}}}",
    ));
}

#[test]
fn cert_manager_creates_the_secrets_that_the_operator_would_create() {
    assert!(certificate_objects(&cluster("{version: 1.0.0}")).is_empty());
    let cluster = cluster(
        "{version: 1.0.0, tls: {certManager: {clientIssuer: {name: web}, peerIssuer: {name: inner, kind: AWSPCAIssuer, group: awspca.cert-manager.io}}}}",
    );
    let objects = certificate_objects(&cluster);
    let secrets = objects.iter().map(|object| &object["spec"]["secretName"]);
    assert!(
        secrets.eq(certificates(&cluster)
            .iter()
            .map(|certificate| &certificate.secret))
    );
    let issuer = |object: &Value| object["spec"]["issuerRef"]["name"].clone();
    let issuers: Vec<_> = objects.iter().map(issuer).collect();
    assert_eq!(issuers, ["web", "inner", "web", "web"]);
    assert_eq!(
        objects[1]["spec"]["issuerRef"]["group"],
        "awspca.cert-manager.io"
    );
    expect![[r#"
        commonName: orders
        dnsNames:
        - orders
        - orders.shop
        - orders.shop.svc
        - orders.shop.svc.cluster.local
        - localhost
        - '*.orders-peer.shop.svc.cluster.local'
        - '*.orders-peer.shop.svc'
        - '*.orders-peer'
        duration: 2160h0m0s
        ipAddresses:
        - 127.0.0.1
        issuerRef:
          group: cert-manager.io
          kind: Issuer
          name: web
        privateKey:
          algorithm: ECDSA
          rotationPolicy: Always
          size: 256
        renewBefore: 720h0m0s
        secretName: orders-server-tls
        secretTemplate:
          labels:
            metastore.io/cluster: orders
        usages:
        - digital signature
        - server auth
        - client auth
    "#]]
    .assert_eq(&serde_yaml::to_string(&objects[0]["spec"]).unwrap());
}

#[test]
fn members_verify_the_names_of_peers_if_the_issuer_also_signs_for_clients() {
    let flag = |cluster: &ClusterObject| {
        let set = stateful_set(cluster, 3);
        let flags = &set["spec"]["template"]["spec"]["containers"][0]["args"];
        let mut flags = flags.as_array().unwrap().iter().filter_map(Value::as_str);
        let flag = flags.find_map(|flag| flag.strip_prefix("--peer-cert-allowed-cn="));
        flag.map(str::to_owned)
    };
    assert_eq!(flag(&cluster("{version: 1.0.0}")), None);
    let shared = cluster(
        "{version: 1.0.0, tls: {certManager: {clientIssuer: {name: web}, peerIssuer: {name: web}}}}",
    );
    let allowed = flag(&shared).unwrap();
    for certificate in certificates(&shared) {
        let is_allowed = certificate.common_name == allowed;
        assert_eq!(
            is_allowed,
            certificate.ca_kind == CaKind::Peer,
            "{}",
            certificate.secret
        );
    }
}

#[test]
fn prometheus_finds_the_members_and_names_them_by_their_pods() {
    assert!(monitoring_objects(&cluster("{version: 1.0.0}"), "").is_empty());
    let watched =
        cluster("{version: 1.0.0, monitoring: {enabled: true, labels: {release: prometheus}}}");
    let monitors = monitoring_objects(&watched, "");
    expect![[r#"
        - apiVersion: monitoring.coreos.com/v1
          kind: PodMonitor
          metadata:
            labels:
              app.kubernetes.io/instance: orders
              app.kubernetes.io/managed-by: metastore-operator
              app.kubernetes.io/name: metastore
              metastore.io/cluster: orders
              release: prometheus
            name: orders-etcd
            namespace: shop
            ownerReferences:
            - apiVersion: metastore.io/v1alpha1
              controller: true
              kind: MetaStoreCluster
              name: orders
              uid: 6f1c
          spec:
            podMetricsEndpoints:
            - port: metrics
              relabelings:
              - sourceLabels:
                - __meta_kubernetes_pod_name
                targetLabel: instance
            selector:
              matchLabels:
                metastore.io/cluster: orders
    "#]]
    .assert_eq(&serde_yaml::to_string(&monitors[1..2]).unwrap());
}
