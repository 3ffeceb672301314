//! Which nodes accept the next pod of a member, if admission changes pods or a toleration is not understood.

use k8s_openapi::api::core::v1::PodSpec;
use metastore_plan::members::next_pod::NextPod;
use metastore_plan::members::scheduling::NodeFacts;

const NODE: &str = "{metadata: {labels: {pool: a}}, spec: {taints: [{key: pool, value: '7', effect: NoSchedule}]}}";
const TOLERANT: &str = "{tolerations: [{key: pool, value: '7'}]}";

fn spec(text: &str) -> PodSpec {
    serde_yaml::from_str(text).unwrap()
}

fn verdict(pod: &NextPod) -> &'static str {
    let node = NodeFacts::new(serde_yaml::from_str(NODE).unwrap()).state_for(pod);
    match (node.accepts_pods(), node.is_uncertain) {
        (false, _) => "rejects",
        (true, true) => "may accept",
        (true, false) => "accepts",
    }
}

#[test]
fn the_next_pod_has_what_admission_added_but_not_what_the_user_removed() {
    let selective = "{nodeSelector: {pool: b}, tolerations: [{key: pool, value: '7'}]}";
    for (former, pod, template, expected) in [
        ("{}", TOLERANT, "{}", "accepts"),
        (TOLERANT, TOLERANT, "{}", "rejects"),
        (TOLERANT, selective, TOLERANT, "rejects"),
        (selective, selective, TOLERANT, "accepts"),
        (
            TOLERANT,
            TOLERANT,
            "{runtimeClassName: sandbox}",
            "may accept",
        ),
    ] {
        let next = NextPod::after_change(spec(template), &spec(former), &spec(pod));
        assert_eq!(verdict(&next), expected, "{former} {pod} {template}");
    }
}

#[test]
fn a_toleration_with_an_unknown_operator_may_cover_its_own_taint() {
    for (key, expected) in [("pool", "may accept"), ("other", "rejects")] {
        let pod = format!("{{tolerations: [{{key: {key}, operator: Gt, value: '5'}}]}}");
        assert_eq!(verdict(&NextPod::like(spec(&pod))), expected, "{key}");
    }
}
