//! The number of members, their scheduling, and other settings of their pods and names.

use expect_test::expect;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Service;
use metastore_plan::build::{certificates, client_url, stateful_set};
use metastore_plan::even_members;
use serde_json::{Map, Value};

use crate::checks::check_round_trip;
use crate::common::cluster;
use crate::fixtures::{applied_object, names};
use crate::text::observed;

const PLACED: &str = "
version: 1.0.0
scheduling:
  nodes: Required
  zones: Required
  nodeSelector: {pool: storage}
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms:
      - matchExpressions: [{key: disk, operator: In, values: [ssd]}]
  tolerations: [{key: dedicated, operator: Equal, value: orders, effect: NoSchedule}]
  priorityClassName: important
pod:
  imagePullSecrets: [{name: registry}]
resources:
  limits: {memory: 2Gi}
  requests: {cpu: 500m, memory: 1Gi}
";

#[test]
fn pods_have_the_scheduling_and_resources_of_the_spec() {
    let set = stateful_set(&cluster(PLACED), 3);
    check_round_trip::<StatefulSet>(&set);
    let pod = &set["spec"]["template"]["spec"];
    let fields = [
        "affinity",
        "imagePullSecrets",
        "nodeSelector",
        "priorityClassName",
        "tolerations",
        "topologySpreadConstraints",
    ];
    let actual: Map<String, Value> = fields
        .into_iter()
        .map(|field| (field.to_owned(), pod[field].clone()))
        .collect();
    expect![[r#"
        affinity:
          nodeAffinity:
            requiredDuringSchedulingIgnoredDuringExecution:
              nodeSelectorTerms:
              - matchExpressions:
                - key: disk
                  operator: In
                  values:
                  - ssd
          podAntiAffinity:
            requiredDuringSchedulingIgnoredDuringExecution:
            - labelSelector:
                matchLabels:
                  metastore.io/cluster: orders
              topologyKey: kubernetes.io/hostname
        imagePullSecrets:
        - name: registry
        nodeSelector:
          pool: storage
        priorityClassName: important
        tolerations:
        - effect: NoSchedule
          key: dedicated
          operator: Equal
          value: orders
        topologySpreadConstraints:
        - labelSelector:
            matchLabels:
              metastore.io/cluster: orders
          maxSkew: 1
          minDomains: 2
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: DoNotSchedule
    "#]]
    .assert_eq(&serde_yaml::to_string(&actual).unwrap());
    expect![[r#"
        limits:
          memory: 2Gi
        requests:
          cpu: 500m
          memory: 1Gi
    "#]]
    .assert_eq(&serde_yaml::to_string(&pod["containers"][0]["resources"]).unwrap());
}

fn client_service(settings: &str) -> Value {
    let mut observed = observed("replicas 1 bootstrapped; 0 voter leader");
    observed.cluster.spec.client_service = serde_yaml::from_str(settings).unwrap();
    let service = applied_object(&observed, "Service", "orders");
    check_round_trip::<Service>(&service);
    service
}

#[test]
fn a_load_balancer_is_created_on_request() {
    let service = "{type: LoadBalancer, annotations: {load-balancer/scope: internal}}";
    let client_service = client_service(service);
    assert_eq!(client_service["spec"]["type"], "LoadBalancer");
    let annotations = &client_service["metadata"]["annotations"];
    assert_eq!(annotations["load-balancer/scope"], "internal");
    assert!(client_service["spec"]["loadBalancerClass"].is_null());
}

#[test]
fn the_client_service_has_the_load_balancer_settings_of_the_spec() {
    let service = "{type: LoadBalancer, loadBalancerClass: example.com/internal, \
                   loadBalancerSourceRanges: [10.0.0.0/8], trafficDistribution: PreferClose}";
    let client_service = client_service(service);
    let spec = &client_service["spec"];
    assert_eq!(spec["loadBalancerClass"], "example.com/internal");
    assert_eq!(spec["loadBalancerSourceRanges"][0], "10.0.0.0/8");
    assert_eq!(spec["trafficDistribution"], "PreferClose");
}

#[test]
fn members_have_the_environment_variables_of_the_spec() {
    let env =
        "[{name: TZ, value: UTC}, {name: KEY, valueFrom: {secretKeyRef: {name: keys, key: a}}}]";
    let set = stateful_set(
        &cluster(&format!("{{version: 1.0.0, pod: {{env: {env}}}}}")),
        3,
    );
    check_round_trip::<StatefulSet>(&set);
    let variables = &set["spec"]["template"]["spec"]["containers"][0]["env"];
    let names = names(variables);
    let defaults = [
        "POD_NAME",
        "ETCD_INITIAL_CLUSTER",
        "ETCD_INITIAL_CLUSTER_STATE",
    ];
    assert_eq!(names, [&defaults[..], &["TZ", "KEY"]].concat());
}

#[test]
fn members_and_certificates_have_names_in_the_domain_of_the_spec() {
    let cluster = cluster("{version: 1.0.0, clusterDomain: corp.internal}");
    let certificates = certificates(&cluster);
    let (server, peer) = (&certificates[0].names, &certificates[1].names);
    let members = "*.orders-peer.shop.svc.corp.internal".to_owned();
    assert!(server.contains(&members), "{server:?}");
    assert!(peer.contains(&members), "{peer:?}");
    let service = "orders.shop.svc.corp.internal".to_owned();
    assert!(server.contains(&service), "{server:?}");

    let url = "https://orders-0.orders-peer.shop.svc.corp.internal:2379";
    assert_eq!(client_url(&cluster, "orders-0"), url);
    let set = stateful_set(&cluster, 3).to_string();
    let peer_url = "https://$(POD_NAME).orders-peer.shop.svc.corp.internal:2380";
    assert!(set.contains(peer_url), "{set}");
    assert!(!set.contains("cluster.local"), "{set}");
}

#[test]
fn an_even_number_of_members_is_reported_once() {
    let message =
        |replicas: i32, last| even_members(&observed(&format!("replicas {replicas}")), last);
    let four = "4 members are requested; one member less would tolerate as many failures";
    assert_eq!(message(4, None).as_deref(), Some(four));
    assert_eq!(message(4, Some("3/3")).as_deref(), Some(four));
    assert_eq!(message(4, Some("2/4")), None);
    assert_eq!(message(3, Some("4/4")), None);
}
