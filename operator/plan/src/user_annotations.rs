//! The annotations that users set on a MetaStoreCluster in order to approve or to request
//! something. Most of them were renamed once, and their former names keep working.

use std::collections::BTreeMap;

/// Approves the update of the last member in a supervised rollout. Its value is what
/// `rollout::approval::approval` returns for the change.
pub const APPROVE_ROLLOUT: UserAnnotation = UserAnnotation {
    name: "metastore.io/approve-rollout",
    former_name: "metastore.io/proceed",
};
/// Declares, with the value `true`, that the clients of a migration's source are stopped.
pub const FINISH_MIGRATION: UserAnnotation = UserAnnotation {
    name: "metastore.io/finish-migration",
    former_name: "metastore.io/switch-over",
};
/// Requests new CAs whenever its value changes.
pub const ROTATE_CA: UserAnnotation = UserAnnotation {
    name: "metastore.io/rotate-ca",
    former_name: "metastore.io/rotate-authority",
};

/// Approves that members present certificates of another issuer; its value is
/// [`ClusterObject::issuer_approval`](crate::ClusterObject::issuer_approval).
pub const APPROVE_ISSUER: &str = "metastore.io/approve-issuer";

/// An annotation with two names.
#[derive(Clone, Copy, Debug)]
pub struct UserAnnotation {
    /// The documented name.
    pub name: &'static str,
    /// The name that earlier versions read.
    pub former_name: &'static str,
}

impl UserAnnotation {
    /// Returns the annotation's value. If both names are set, the documented one takes precedence.
    pub fn value(self, annotations: &BTreeMap<String, String>) -> Option<&String> {
        let documented = annotations.get(self.name);
        documented.or_else(|| annotations.get(self.former_name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_names_are_read_and_the_documented_one_takes_precedence() {
        for annotation in [APPROVE_ROLLOUT, FINISH_MIGRATION, ROTATE_CA] {
            let value = |names: &[&str]| {
                let pairs = names
                    .iter()
                    .map(|name| (name.to_string(), name.to_string()));
                annotation.value(&pairs.collect()).cloned()
            };
            let UserAnnotation { name, former_name } = annotation;
            assert_eq!(value(&[]), None);
            assert_eq!(value(&[name]).as_deref(), Some(name));
            assert_eq!(value(&[former_name]).as_deref(), Some(former_name));
            assert_eq!(value(&[name, former_name]).as_deref(), Some(name));
        }
    }
}
