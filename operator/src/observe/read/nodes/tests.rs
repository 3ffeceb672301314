use serde_json::{Value, json};

use super::*;
use crate::observe::interpret::nodes::SELECTED_NODE;
use crate::testing::{fake_api, from_json, ok};

fn node(spec: &Value) -> Value {
    let labels = json!({ "kubernetes.io/hostname": "host", "cores": "8" });
    json!({ "metadata": { "name": "worker", "labels": labels }, "spec": spec })
}

fn term(key: &str, operator: &str, values: &[&str]) -> Value {
    json!({ "matchExpressions": [{ "key": key, "operator": operator, "values": values }] })
}

fn label_of(terms: &[Value]) -> Option<NodeLabel> {
    let affinity = json!({ "required": { "nodeSelectorTerms": terms } });
    NodeLabel::of_volume(from_json(json!({ "spec": { "nodeAffinity": affinity } })))
}

fn accepts(spec: &Value, pod: Value) -> bool {
    NodeFacts::new(from_json(node(spec)))
        .state_for(&NextPod::like(from_json(pod)))
        .accepts_pods()
}

#[test]
fn a_node_must_match_the_selector_and_one_term_of_the_affinity() {
    assert!(accepts(
        &json!({}),
        json!({ "nodeSelector": { "cores": "8" } })
    ));
    assert!(!accepts(
        &json!({}),
        json!({ "nodeSelector": { "cores": "4" } })
    ));
    for (term, expected) in [
        (term("cores", "In", &["4", "8"]), true),
        (term("cores", "NotIn", &["8"]), false),
        (term("disk", "NotIn", &["slow"]), true),
        (term("disk", "Exists", &[]), false),
        (term("disk", "DoesNotExist", &[]), true),
        (term("cores", "Gt", &["8"]), false),
        (term("cores", "Lt", &["16"]), true),
    ] {
        let required = json!({ "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": [{}, term] } });
        let pod = json!({ "affinity": { "nodeAffinity": required } });
        assert_eq!(accepts(&json!({}), pod), expected, "{term}");
    }
}

#[test]
fn a_taint_that_is_not_tolerated_counts_as_a_cordon() {
    let tainted = |effect| json!({ "taints": [{ "key": "pool", "value": "a", "effect": effect }] });
    assert!(!accepts(&json!({ "unschedulable": true }), json!({})));
    assert!(accepts(&tainted("PreferNoSchedule"), json!({})));
    for (toleration, expected) in [
        (json!({ "key": "pool", "value": "a" }), true),
        (json!({ "key": "pool", "value": "b" }), false),
        (json!({ "operator": "Exists" }), true),
        (json!({ "operator": "Exists", "key": "other" }), false),
        (
            json!({ "operator": "Exists", "effect": "NoExecute" }),
            false,
        ),
    ] {
        let pod = json!({ "tolerations": [toleration] });
        assert_eq!(
            accepts(&tainted("NoSchedule"), pod),
            expected,
            "{toleration}"
        );
    }
}

#[test]
fn a_volume_is_local_only_if_its_affinity_names_one_node() {
    let hosts = |operator, names| term("kubernetes.io/hostname", operator, names);
    for (terms, is_local) in [
        (vec![hosts("In", &["a"][..])], true),
        (vec![term("topology.topolvm.io/node", "In", &["a"])], true),
        (
            vec![term("topology.kubernetes.io/zone", "In", &["a"])],
            false,
        ),
        (vec![hosts("In", &["a", "b"])], false),
        (vec![hosts("In", &["a"]), hosts("In", &["b"])], false),
        (vec![hosts("NotIn", &["a"])], false),
    ] {
        assert_eq!(label_of(&terms).is_some(), is_local, "{terms:?}");
    }
}

#[test]
fn a_node_is_found_by_its_label_or_else_by_its_name() {
    let facts = Arc::new(NodeFacts::new(from_json(node(&json!({})))));
    let nodes = NodesByName::from([("worker".into(), facts)]);
    for (key, value, selected, expected) in [
        ("kubernetes.io/hostname", "host", "former", "worker"),
        ("openebs.io/nodename", "worker", "former", "worker"),
        ("openebs.io/nodeid", "7", "worker", "worker"),
        ("kubernetes.io/hostname", "other", "former", "former"),
    ] {
        let claim =
            from_json(json!({ "metadata": { "annotations": { SELECTED_NODE: selected } } }));
        let label = label_of(&[term(key, "In", &[value])]).unwrap();
        assert_eq!(node_of_volume(&nodes, &claim, &label), expected, "{key}");
    }
}

#[tokio::test]
async fn a_node_that_only_the_cache_lacks_is_not_gone() {
    let reader = Reader::new(fake_api(|_, _, _| ok(&node(&json!({})))));
    let (mut nodes, used) = (
        NodesByName::new(),
        BTreeMap::from([("worker".into(), None)]),
    );
    confirm_failures(
        &reader,
        &mut nodes,
        used,
        &NextPod::like(from_json(json!({}))),
    )
    .await
    .unwrap();
    assert!(nodes.contains_key("worker"));
}
