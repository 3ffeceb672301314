//! Labels and annotations of claims, Secrets and Services.

use expect_test::expect;
use k8s_openapi::DeepMerge as _;
use metastore_plan::ObservedCluster;
use metastore_plan::build::{
    certificate_objects, desired_objects, recorded_metadata, stateful_set, template_hash,
};
use metastore_plan::writes::{ObservedObjects, Write, writes};
use serde_json::{Value, json};

use crate::checks::check_observed;
use crate::fixtures::STABLE;
use crate::text::observed;

const EXTRA: &str = "{labels: {app.kubernetes.io/part-of: shop}, annotations: {owner: ann}}";

fn with_metadata(state: &str, extra: &str) -> ObservedCluster {
    let mut observed = observed(state);
    let all = format!("{{claims: {extra}, secrets: {extra}, services: {extra}}}");
    observed.cluster.spec.extra_metadata = serde_yaml::from_str(&all).unwrap();
    observed
}

#[test]
fn new_objects_have_the_metadata_and_no_member_restarts() {
    let mut observed = with_metadata(STABLE, EXTRA);
    let plain = template_hash(&with_metadata(STABLE, "{}").cluster);
    assert_eq!(template_hash(&observed.cluster), plain);
    let issuers = "{clientIssuer: {name: a}, peerIssuer: {name: b}}";
    observed.cluster.spec.tls.cert_manager = serde_yaml::from_str(issuers).unwrap();
    let services = desired_objects(&observed).into_iter();
    let services = services.filter(|object| object["kind"] == "Service");
    let mut all: Vec<_> = services
        .map(|mut service| service["metadata"].take())
        .collect();
    all.push(
        stateful_set(&observed.cluster, 3)["spec"]["volumeClaimTemplates"][0]["metadata"].take(),
    );
    all.push(certificate_objects(&observed.cluster)[0]["spec"]["secretTemplate"].take());
    assert_eq!(all.len(), 4);
    for metadata in all {
        assert_eq!(metadata["labels"]["app.kubernetes.io/part-of"], "shop");
        assert_eq!(metadata["labels"]["metastore.io/cluster"], "orders");
        assert_eq!(metadata["annotations"]["owner"], "ann");
    }
}

/// Returns the patch of an existing claim, which is the same as that of a Secret.
fn patch(extra: &str, object: &Value) -> Option<Value> {
    let metadata = || serde_json::from_value(object["metadata"].clone()).unwrap();
    let objects = ObservedObjects {
        claim_metadata: [(0, metadata())].into(),
        secret_metadata: vec![metadata()],
        ..ObservedObjects::default()
    };
    let writes = writes(&with_metadata(STABLE, extra), &objects, "").into_iter();
    let mut patches = writes.filter_map(|write| match write {
        Write::PatchClaim { patch, .. } | Write::PatchSecret { patch, .. } => Some(patch),
        _ => None,
    });
    let (claim, secret) = (patches.next(), patches.next());
    assert_eq!(claim, secret);
    claim
}

#[test]
fn existing_objects_gain_and_lose_only_what_the_spec_has_named() {
    let original = json!({ "metadata": { "name": "a", "uid": "1", "labels": { "team": "b" }, "annotations": { "note": "c" } } });
    assert_eq!(patch("{}", &original), None);
    let mut object = original.clone();
    for (extra, label) in [
        (EXTRA, json!("shop")),
        (
            "{labels: {app.kubernetes.io/part-of: store}}",
            json!("store"),
        ),
        ("{}", Value::Null),
    ] {
        object.merge_from(patch(extra, &object).unwrap());
        assert_eq!(
            object["metadata"]["labels"]["app.kubernetes.io/part-of"],
            label
        );
        assert_eq!(patch(extra, &object), None);
    }
    assert_eq!(object, original);
}

#[test]
fn the_stateful_set_is_recreated_once_for_future_claims() {
    let mut observed = with_metadata(STABLE, EXTRA);
    check_observed(&observed, expect!["LetGo (Updating)"]);
    let claim = stateful_set(&observed.cluster, 3)["spec"]["volumeClaimTemplates"][0].take();
    let metadata = serde_json::from_value(claim["metadata"].clone()).unwrap();
    observed.set.as_mut().unwrap().claim_metadata = recorded_metadata(&metadata);
    check_observed(&observed, expect!["(AsWanted)"]);

    // A policy has refused the claims of a new cluster without the label.
    check_observed(
        &with_metadata("replicas 3 set=3", EXTRA),
        expect!["LetGo (Updating)"],
    );
    let degraded = "replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter unreachable";
    check_observed(&with_metadata(degraded, EXTRA), expect!["(MemberAway)"]);
}
