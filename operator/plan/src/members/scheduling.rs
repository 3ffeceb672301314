//! Evaluates node selectors, affinities and taints as the Kubernetes scheduler does. While it
//! observes a cluster, the operator uses this module to turn Kubernetes' Nodes and
//! PersistentVolumes into the few facts from which `placement.rs` predicts where a member can run.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Node, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolume, PodSpec, Taint, Toleration,
};

use crate::members::next_pod::NextPod;
use crate::names::{CLUSTER_LABEL, OUT_OF_SERVICE_TAINT, ZONE_LABEL};

const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
/// Labels that identify one node, without their prefix. Storage drivers have their own, such as
/// `topology.topolvm.io/node`.
const NODE_LABEL_NAMES: [&str; 4] = ["hostname", "node", "nodename", "nodeid"];
const CORDON_TAINT: &str = "node.kubernetes.io/unschedulable";
/// Annotations of a Node whose value `true` keeps Karpenter, or the cluster autoscaler, from
/// removing it.
pub(crate) const KEEP_NODE_ANNOTATIONS: [&str; 2] = [
    "karpenter.sh/do-not-disrupt",
    "cluster-autoscaler.kubernetes.io/scale-down-disabled",
];

/// The parts of a Node that matter for scheduling. They do not change with a heartbeat of the node.
#[derive(Debug, PartialEq)]
pub struct NodeFacts {
    name: String,
    labels: BTreeMap<String, String>,
    taints: Vec<Taint>,
    /// Whether an annotation forbids autoscalers to remove the node.
    is_kept: bool,
    pub not_ready_since: Option<i64>,
    ready_since: Option<i64>,
}

impl NodeFacts {
    pub fn new(node: Node) -> Self {
        let mut conditions = node
            .status
            .iter()
            .flat_map(|status| status.conditions.iter().flatten());
        let ready = conditions.find(|condition| condition.type_ == "Ready");
        let since =
            ready.and_then(|ready| Some(ready.last_transition_time.as_ref()?.0.as_second()));
        let is_ready = ready.is_some_and(|ready| ready.status == "True");

        let annotations = node.metadata.annotations.unwrap_or_default();
        let is_set = |name: &&str| annotations.get(*name).is_some_and(|value| value == "true");

        let spec = node.spec.unwrap_or_default();
        let mut taints = spec.taints.unwrap_or_default();
        // A cordon counts by the field `unschedulable`, because Kubernetes adds its taint only a
        // moment after the field is set.
        taints.retain(|taint| taint.key != CORDON_TAINT && taint.effect != "PreferNoSchedule");
        if spec.unschedulable == Some(true) {
            taints.push(Taint {
                key: CORDON_TAINT.into(),
                effect: "NoSchedule".into(),
                ..Taint::default()
            });
        }

        Self {
            name: node.metadata.name.unwrap_or_default(),
            labels: node.metadata.labels.unwrap_or_default(),
            taints,
            is_kept: KEEP_NODE_ANNOTATIONS.iter().any(is_set),
            not_ready_since: if is_ready { None } else { since },
            ready_since: if is_ready { since } else { None },
        }
    }

    /// Returns the node as it appears to the next pod of a member. `pod.is_known` is false if the
    /// operator cannot predict what admission controllers add to that pod. The node is then assumed
    /// to match its selectors, and is marked as uncertain.
    pub fn state_for(&self, pod: &NextPod) -> crate::Node {
        let verdicts: Vec<Tolerance> = self
            .taints
            .iter()
            .map(|taint| tolerance(pod, taint))
            .collect();
        crate::Node {
            zone: self.labels.get(ZONE_LABEL).cloned(),
            is_selected: !pod.is_known || self.is_selected_by(&pod.spec),
            is_cordoned: verdicts.contains(&Tolerance::Rejected),
            is_uncertain: !pod.is_known || verdicts.contains(&Tolerance::Unknown),
            is_kept: self.is_kept,
            not_ready_since: self.not_ready_since,
            ready_since: self.ready_since,
            is_out_of_service: self
                .taints
                .iter()
                .any(|taint| taint.key == OUT_OF_SERVICE_TAINT),
        }
    }

    pub fn has_label(&self, label: &NodeLabel) -> bool {
        self.labels.get(&label.key) == Some(&label.value)
    }

    /// Returns whether the node matches the node selector and the required node affinity of a pod.
    fn is_selected_by(&self, pod: &PodSpec) -> bool {
        let affinity = pod
            .affinity
            .as_ref()
            .and_then(|affinity| affinity.node_affinity.as_ref());
        let required = affinity.and_then(|affinity| {
            affinity
                .required_during_scheduling_ignored_during_execution
                .as_ref()
        });

        let mut selector = pod.node_selector.iter().flatten();
        selector.all(|(key, value)| self.labels.get(key) == Some(value))
            && required.is_none_or(|required| {
                required
                    .node_selector_terms
                    .iter()
                    .any(|term| self.matches(term))
            })
    }

    fn matches(&self, term: &NodeSelectorTerm) -> bool {
        let labels = term.match_expressions.iter().flatten();
        let labels =
            labels.map(|requirement| is_met(requirement, self.labels.get(&requirement.key)));
        // The name is the only field that can be selected.
        let fields = term.match_fields.iter().flatten();
        let fields = fields.map(|requirement| is_met(requirement, Some(&self.name)));

        // An empty term matches no node.
        let results: Vec<bool> = labels.chain(fields).collect();
        !results.is_empty() && results.iter().all(|is_met| *is_met)
    }
}

/// Returns whether the `value` of a node's label or field meets a requirement. It is `None` if the
/// node has no such label.
fn is_met(requirement: &NodeSelectorRequirement, value: Option<&String>) -> bool {
    let values = requirement.values.as_deref().unwrap_or_default();
    let number = |text: Option<&String>| text?.parse::<i64>().ok();
    let numbers = number(value).zip(number(values.first()));
    match requirement.operator.as_str() {
        "In" => value.is_some_and(|value| values.contains(value)),
        "NotIn" => value.is_none_or(|value| !values.contains(value)),
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => numbers.is_some_and(|(value, limit)| value > limit),
        "Lt" => numbers.is_some_and(|(value, limit)| value < limit),
        _ => false,
    }
}

/// Whether a pod tolerates a taint.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Tolerance {
    Tolerated,
    /// A toleration for the taint has an operator that is not evaluated here, such as `Gt`, or
    /// admission may still add a toleration.
    Unknown,
    Rejected,
}

fn tolerance(pod: &NextPod, taint: &Taint) -> Tolerance {
    let tolerations = pod.spec.tolerations.iter().flatten();
    let verdicts: Vec<Tolerance> = tolerations
        .map(|toleration| evaluate(toleration, taint))
        .collect();
    // If the pod is not known, admission may add a toleration for any taint. A cordon is assumed to
    // keep the pod away nevertheless.
    let may_be_added = !pod.is_known && taint.key != CORDON_TAINT;
    if verdicts.contains(&Tolerance::Tolerated) {
        Tolerance::Tolerated
    } else if verdicts.contains(&Tolerance::Unknown) || may_be_added {
        Tolerance::Unknown
    } else {
        Tolerance::Rejected
    }
}

fn evaluate(toleration: &Toleration, taint: &Taint) -> Tolerance {
    let covers =
        |field: Option<&str>, actual| field.is_none_or(|field| field.is_empty() || field == actual);
    if !covers(toleration.key.as_deref(), taint.key.as_str())
        || !covers(toleration.effect.as_deref(), taint.effect.as_str())
    {
        return Tolerance::Rejected;
    }

    let is_equal = toleration.value.as_deref().unwrap_or_default()
        == taint.value.as_deref().unwrap_or_default();
    match toleration.operator.as_deref().unwrap_or_default() {
        "Exists" => Tolerance::Tolerated,
        "" | "Equal" if is_equal => Tolerance::Tolerated,
        "" | "Equal" => Tolerance::Rejected,
        _ => Tolerance::Unknown,
    }
}

/// Returns whether a pod must not share its node with another member of its cluster.
pub fn needs_own_node(pod: &PodSpec) -> bool {
    let apart = pod
        .affinity
        .iter()
        .flat_map(|affinity| &affinity.pod_anti_affinity);
    let terms = apart.flat_map(|apart| {
        apart
            .required_during_scheduling_ignored_during_execution
            .iter()
            .flatten()
    });
    terms
        .filter(|term| term.topology_key == HOSTNAME_LABEL)
        .filter_map(|term| term.label_selector.as_ref()?.match_labels.as_ref())
        .any(|labels| labels.contains_key(CLUSTER_LABEL))
}

/// Returns whether a pod has the constraint that requires an even spread over zones.
pub fn needs_even_zones(pod: &PodSpec) -> bool {
    let mut constraints = pod.topology_spread_constraints.iter().flatten();
    constraints.any(|spread| {
        let is_required = spread.when_unsatisfiable == "DoNotSchedule";
        is_required
            && spread.topology_key == ZONE_LABEL
            && spread.max_skew == 1
            && spread.min_domains.is_some()
    })
}

/// A label that only one node has. It ties a local volume to its node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeLabel {
    key: String,
    pub value: String,
}

impl NodeLabel {
    /// Returns the label of the only node that can mount a volume. A volume that is bound to a zone
    /// has no such label, even if the zone has only one node.
    pub fn of_volume(volume: PersistentVolume) -> Option<Self> {
        let terms = volume.spec?.node_affinity?.required?.node_selector_terms;
        let [term] = <[_; 1]>::try_from(terms).ok()?;
        let requirements = term.match_expressions.into_iter().chain(term.match_fields);
        requirements.flatten().find_map(|requirement| {
            let [value] = <[_; 1]>::try_from(requirement.values?).ok()?;
            let key = requirement.key;
            let names_node =
                key == "metadata.name" || NODE_LABEL_NAMES.contains(&key.rsplit('/').next()?);
            if !names_node || requirement.operator != "In" {
                return None;
            }
            Some(Self { key, value })
        })
    }

    pub fn selector(&self) -> String {
        format!("{}={}", self.key, self.value)
    }
}
