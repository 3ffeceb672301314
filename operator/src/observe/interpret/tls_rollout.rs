//! Determines from a cluster's StatefulSet or pods how far the enabling of TLS has come (see
//! `metastore_plan::certificates::tls_rollout`). Each controller needs that before it connects to
//! the members, to choose between TLS and plaintext.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use metastore_crd::MetaStoreCluster;
use metastore_plan::{AcceptedSchemes, ClusterObject, Ordinal, Scheme, TlsRollout};

use super::assigned_ids::has_assigned_ids;

/// Adds to `cluster` what its StatefulSet shows: whether members are reached with TLS, and whether
/// their user IDs are assigned. Returns `None` without a StatefulSet.
pub(crate) fn from_stateful_set(
    object: &MetaStoreCluster,
    mut cluster: ClusterObject,
    set: Option<&StatefulSet>,
) -> Option<ClusterObject> {
    set?;
    cluster.tls_rollout = tls_state_from_pods(object, set, &BTreeMap::new());
    // `false` is the result for a template that has no security context, or a user ID that the
    // operator has not set.
    cluster.has_assigned_ids = has_assigned_ids(false, set, &BTreeMap::new());
    Some(cluster)
}

/// Returns the progress of enabling TLS according to the flags in the StatefulSet's pod template,
/// or in the existing pods if there is no StatefulSet. It determines how to connect to the members.
pub(crate) fn tls_state_from_pods(
    object: &MetaStoreCluster,
    set: Option<&StatefulSet>,
    pods: &BTreeMap<Ordinal, Pod>,
) -> TlsRollout {
    let template = set.and_then(|set| set.spec.as_ref()?.template.spec.as_ref());
    let from_pods = || pods.values().find_map(|pod| pod.spec.as_ref());
    let containers = template
        .or_else(from_pods)
        .map(|spec| spec.containers.as_slice());
    let flags = containers
        .unwrap_or_default()
        .iter()
        .flat_map(|container| container.args.iter().flatten());

    // A cluster whose status has `https` endpoints is still reached with TLS, even if a failed
    // rollout has brought back an earlier template. The members authenticate the operator by its
    // certificate.
    let endpoints = object
        .status
        .as_ref()
        .and_then(|status| status.endpoints.as_ref());
    let former = match endpoints {
        Some(urls) if urls.starts_with("https://") => Scheme::Https,
        _ => Scheme::Http,
    };
    // `accepted` says whether members accept plaintext, TLS or both from each other.
    let accepted = AcceptedSchemes::read(flags.map(String::as_str));
    TlsRollout::of(&object.spec, accepted, former)
}

#[cfg(test)]
mod tests {
    use metastore_plan::build::stateful_set;
    use serde_json::json;

    use super::*;
    use crate::observe::interpret::cluster::cluster;
    use crate::testing::orders;

    fn object(spec: &str, endpoints: &str) -> MetaStoreCluster {
        let spec = json!({ "tls": { "enabled": spec == "secure" } });
        orders(json!({ "spec": spec, "status": { "endpoints": endpoints } }))
    }

    fn set(tls_rollout: TlsRollout, spec: &str) -> StatefulSet {
        let mut cluster = cluster(&object(spec, ""), "metastore");
        cluster.tls_rollout = tls_rollout;
        serde_json::from_value(stateful_set(&cluster, 3)).unwrap()
    }

    #[test]
    fn reads_the_progress_from_the_template_or_the_pods() {
        let (plain, none) = (set(TlsRollout::Complete, "plain"), BTreeMap::new());
        let template = plain.spec.as_ref().unwrap().template.clone();
        let pod = Pod {
            spec: template.spec,
            ..Pod::default()
        };
        let secure = object("secure", "http://orders-0:2379");
        let (waiting, complete) = (TlsRollout::WaitingForCertificates, TlsRollout::Complete);
        assert_eq!(tls_state_from_pods(&secure, Some(&plain), &none), waiting);
        let pods = BTreeMap::from([(0, pod)]);
        assert_eq!(tls_state_from_pods(&secure, None, &pods), waiting);
        assert_eq!(tls_state_from_pods(&secure, None, &none), complete);
        let plaintext = object("plain", "http://orders-0:2379");
        assert_eq!(
            tls_state_from_pods(&plaintext, Some(&plain), &none),
            complete
        );
    }

    #[test]
    fn requires_a_stateful_set_to_reach_members() {
        let secure = object("secure", "http://orders-0:2379");
        let secure_cluster = || cluster(&secure, "metastore");
        assert!(from_stateful_set(&secure, secure_cluster(), None).is_none());
        let plain = set(TlsRollout::Complete, "plain");
        let reachable = from_stateful_set(&secure, secure_cluster(), Some(&plain)).unwrap();
        assert!(!reachable.is_secure());
    }

    #[test]
    fn keeps_tls_when_a_change_is_reverted() {
        let (both, none) = (set(TlsRollout::InProgress, "secure"), BTreeMap::new());
        for (endpoints, expected) in [
            ("http://orders-0:2379", TlsRollout::InProgress),
            ("https://orders-0:2379", TlsRollout::Complete),
        ] {
            let object = object("secure", endpoints);
            assert_eq!(tls_state_from_pods(&object, Some(&both), &none), expected);
        }
    }
}
