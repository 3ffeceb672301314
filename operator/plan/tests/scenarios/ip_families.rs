//! IPv4, IPv6 and both. Kubernetes assigns the addresses of pods and services.

use k8s_openapi::api::core::v1::Service;
use metastore_plan::build::{certificate_objects, stateful_set};
use serde_json::{Value, json};

use crate::checks::check_round_trip;
use crate::common::cluster;
use crate::fixtures::applied_object;
use crate::text::observed;

/// Returns the specs of the service for clients and of the members' service.
fn services(client_service: &str) -> [Value; 2] {
    let mut observed = observed("replicas 3 bootstrapped; 0 voter leader");
    observed.cluster.spec.client_service = serde_yaml::from_str(client_service).unwrap();
    ["orders", "orders-peer"].map(|name| {
        let service = applied_object(&observed, "Service", name);
        check_round_trip::<Service>(&service);
        service["spec"].clone()
    })
}

#[test]
fn the_client_service_has_the_ip_families_of_the_spec() {
    for policy in ["SingleStack", "PreferDualStack", "RequireDualStack"] {
        let [clients, members] = services(&format!("{{ipFamilyPolicy: {policy}}}"));
        assert_eq!(clients["ipFamilyPolicy"], policy);
        assert!(members["ipFamilyPolicy"].is_null());
    }
}

/// The API server then assigns addresses of the family that the Kubernetes cluster uses first. A field with a value
/// would also revert a change that a user has made to an existing service.
#[test]
fn no_service_requests_an_ip_family_by_default() {
    for spec in services("{}") {
        for field in ["ipFamilies", "ipFamilyPolicy", "clusterIPs"] {
            assert!(spec[field].is_null(), "{field}: {spec}");
        }
    }
}

/// Members listen on IPv6 as well if the address is `0.0.0.0`, as etcd does.
#[test]
fn members_listen_on_all_addresses_and_are_known_by_names() {
    for spec in [
        "{version: 1.0.0}",
        "{version: 1.0.0, tls: {enabled: false}}",
        "{version: 1.0.0, tls: {client: {plaintext: true}}}",
    ] {
        let set = stateful_set(&cluster(spec), 3);
        let container = &set["spec"]["template"]["spec"]["containers"][0];
        let flags = container["args"].as_array().unwrap().iter();
        let (mut listening, mut advertised) = (0, 0);
        for flag in flags.filter_map(Value::as_str) {
            let (name, value) = flag.split_once('=').unwrap();
            if name.starts_with("--listen-") {
                listening += 1;
                let all = |url: &str| url.contains("://0.0.0.0:");
                assert!(value.split(',').all(all), "{flag}");
            } else if name.contains("advertise-") {
                advertised += 1;
                assert!(value.contains("://$(POD_NAME).orders-peer."), "{flag}");
            }
        }
        assert_eq!((listening, advertised), (3, 2), "{spec}");
        // The kubelet probes the address of the pod.
        for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
            assert!(container[probe]["httpGet"]["host"].is_null(), "{probe}");
        }
    }
}

#[test]
fn an_ipv6_address_of_the_members_is_an_address_in_their_certificate() {
    let spec = "{version: 1.0.0, tls: {extraSans: ['fd00::5', orders.example.com], \
                certManager: {clientIssuer: {name: web}, peerIssuer: {name: inner}}}}";
    let server = &certificate_objects(&cluster(spec))[0]["spec"];
    assert_eq!(server["ipAddresses"], json!(["127.0.0.1", "fd00::5"]));
    let names = server["dnsNames"].as_array().unwrap();
    assert!(names.contains(&json!("orders.example.com")), "{server}");
}
