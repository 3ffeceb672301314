//! Predicts the spec of a member's next pod, so that the operator can tell on which nodes that pod
//! could run. The template alone does not show that: admission controllers add tolerations and
//! selectors to pods, for example for a RuntimeClass. So the prediction also uses a pod that
//! exists.

use k8s_openapi::api::core::v1::PodSpec;

/// What the scheduler will see of the next pod of a member.
#[derive(Clone, Debug, PartialEq)]
pub struct NextPod {
    pub spec: PodSpec,
    /// Whether `spec` has everything that admission is expected to add.
    pub is_known: bool,
}

impl NextPod {
    /// Returns a prediction from a pod that exists and has the current template.
    pub fn like(pod: PodSpec) -> Self {
        Self {
            spec: pod,
            is_known: true,
        }
    }

    /// Returns a prediction from the template alone. What admission adds is unknown.
    pub fn unknown(template: PodSpec) -> Self {
        Self {
            spec: template,
            is_known: false,
        }
    }

    /// Returns a prediction for a new `template`. `pod` was created from the `former` template, so
    /// the difference between these two is what admission adds.
    pub fn after_change(template: PodSpec, former: &PodSpec, pod: &PodSpec) -> Self {
        // What admission adds is unknown for another RuntimeClass, and for an affinity that both
        // admission and the new template change.
        let has_other_runtime = template.runtime_class_name != former.runtime_class_name;
        let has_admitted_affinity = pod.affinity != former.affinity;
        if has_other_runtime || (has_admitted_affinity && template.affinity != former.affinity) {
            return Self::unknown(template);
        }

        let mut spec = template;
        if has_admitted_affinity {
            spec.affinity.clone_from(&pod.affinity);
        }

        let former_tolerations = former.tolerations.as_deref().unwrap_or_default();
        for toleration in pod.tolerations.iter().flatten() {
            if !former_tolerations.contains(toleration) {
                spec.tolerations
                    .get_or_insert_default()
                    .push(toleration.clone());
            }
        }

        for (key, value) in pod.node_selector.iter().flatten() {
            let former_value = former
                .node_selector
                .as_ref()
                .and_then(|labels| labels.get(key));
            if former_value != Some(value) {
                spec.node_selector
                    .get_or_insert_default()
                    .insert(key.clone(), value.clone());
            }
        }

        Self::like(spec)
    }
}
