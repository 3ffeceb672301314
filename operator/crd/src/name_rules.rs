//! The validation rules for names that several fields of the custom resources share: DNS names,
//! names in certificates, and Kubernetes' labels and annotations. The rules are written in CEL, and
//! become part of the CRDs. So the API server rejects an invalid name immediately, and not only
//! when the operator uses it.
//!
//! Kubernetes 1.30 does not support `isIP` in CRDs yet, so IP addresses are recognized by their
//! form.

use kube::core::Rule;

/// Prefix of the operator's own labels and annotations.
pub const RESERVED_PREFIX: &str = "metastore.io/";
/// The recommended labels of Kubernetes that the operator sets.
pub const RESERVED_LABELS: [&str; 4] = [
    "app.kubernetes.io/instance",
    "app.kubernetes.io/managed-by",
    "app.kubernetes.io/name",
    "app.kubernetes.io/version",
];
/// The pattern of a DNS name. It matches an IPv4 address as well.
const DNS_NAME: &str = "[a-zA-Z0-9]+(([.]|-+)[a-zA-Z0-9]+)*";

/// Returns the rule for a string that is a domain.
pub(crate) fn domain_rule() -> Rule {
    Rule::new(format!("self.matches('^{DNS_NAME}$')")).message("not a domain such as cluster.local")
}

/// Returns the rule that an object keeps its `clusterName`. The name can be corrected while the
/// object's status says that no cluster has it.
pub(crate) fn cluster_name_rule() -> Rule {
    let rule = "self.spec.clusterName == oldSelf.spec.clusterName \
        || has(self.status) && has(self.status.conditions) \
        && self.status.conditions.exists(condition, condition.reason == 'ClusterMissing')";
    Rule::new(rule).field_path(".spec.clusterName")
}

/// Returns the rule for a string that is the name of a Secret.
pub(crate) fn secret_name() -> Rule {
    Rule::new("self.matches('^[a-z0-9]+(([.]|-+)[a-z0-9]+)*$')")
        .message("not a name for a Secret, such as orders-ann")
}

/// Returns the rule for a string that is the name of a namespace.
pub(crate) fn namespace() -> Rule {
    Rule::new("self.matches('^[a-z0-9]+(-+[a-z0-9]+)*$')")
        .message("not a name of a namespace, such as billing")
}

/// Returns the rule for a list of names in a certificate: DNS names, which may start with a
/// wildcard, and IP addresses.
pub(crate) fn certificate_names() -> Rule {
    let group = "[0-9a-fA-F]{1,4}";
    let groups = format!("({group}(:{group})*)?");
    let tests = [
        format!("name.matches('^([*][.])?{DNS_NAME}$')"),
        format!("name.matches('^({group}:){{7}}{group}$')"),
        // In a shortened IPv6 address, two colons replace at least one group.
        format!("name.matches('^{groups}::{groups}$') && !name.matches('({group}:+){{7}}{group}')"),
    ];
    Rule::new(format!("self.all(name, {})", tests.join(" || "))).message(
        "a certificate has names such as orders.example.com or *.example.com, and IP addresses, all without a port",
    )
}

/// Returns the rule for a map whose keys are names of labels or annotations.
pub(crate) fn label_keys() -> Rule {
    Rule::new(
        "self.all(key, key.matches(\
         '^([a-z0-9]+(([.]|-+)[a-z0-9]+)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))",
    )
    .message("a key is not a name such as team or example.com/team")
}

/// Returns the rule for a map of labels that a user adds to the operator's.
pub(crate) fn unreserved_labels() -> Rule {
    let labels = RESERVED_LABELS.join("', '");
    Rule::new(format!(
        "self.all(label, !label.startsWith('{RESERVED_PREFIX}') && !(label in ['{labels}']))"
    ))
    .message("labels under metastore.io/, and name, instance, version and managed-by under app.kubernetes.io/, are the operator's")
}

/// Returns the rule for a map of annotations that a user adds to the operator's.
pub(crate) fn unreserved_annotations() -> Rule {
    Rule::new(format!(
        "self.all(name, !name.startsWith('{RESERVED_PREFIX}'))"
    ))
    .message("annotations under metastore.io/ are the operator's")
}

/// Returns the rule for a map whose values are values of labels. The schema of the field must limit
/// their length.
pub(crate) fn label_values() -> Rule {
    Rule::new(
        "self.all(key, self[key].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'))",
    )
    .message("a value of a label has letters and digits, and only between them also '-', '_' and '.'")
}
