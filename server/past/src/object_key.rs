//! Recognises and parses the keys of kube-apiserver, so that `metastore history` can group
//! deletions by namespace and resource.
//!
//! A key has the form `<root>/<resource>/[<namespace>/]<name>`. The *root* is the `--etcd-prefix`
//! of the API server, usually `/registry`. For a custom resource and some others, the API group
//! precedes the resource.

use std::collections::BTreeSet;

use crate::metadata::{self, Unreadable};

/// kube-apiserver creates this key below its root at its first start.
const SYSTEM_NAMESPACE: &[u8] = b"/namespaces/kube-system";
/// kube-apiserver coordinates its compactions with this key, outside of its root.
const COMPACTION_KEY: &[u8] = b"compact_rev_key";
const MAX_ROOTS: usize = 4096;
const MAX_ROOT_BYTES: usize = 1024;

/// Returns whether a key or its value shows that Kubernetes uses the store.
pub fn is_of_kubernetes(key: &[u8], value: &[u8]) -> bool {
    key.ends_with(SYSTEM_NAMESPACE) || key == COMPACTION_KEY || metadata::has_own_prefix(value)
}

/// The values of `--etcd-prefix` with which API servers have used a store.
#[derive(Debug, Clone, Default)]
pub struct Roots(BTreeSet<Vec<u8>>);

impl Roots {
    /// Adds a root if the key and the value are those of the namespace `kube-system` below that
    /// root.
    pub fn learn(&mut self, key: &[u8], value: &[u8]) {
        let Some(root) = key.strip_suffix(SYSTEM_NAMESPACE) else {
            return;
        };
        // An encrypted value cannot be checked, but its prefix shows that Kubernetes has written
        // it.
        let is_namespace = match metadata::decode(value) {
            Ok(metadata) => metadata.kind == "Namespace",
            Err(Unreadable::Encrypted) => true,
            Err(Unreadable::UnknownFormat) => false,
        };
        if is_namespace && self.0.len() < MAX_ROOTS && root.len() <= MAX_ROOT_BYTES {
            self.0.insert(root.to_vec());
        }
    }

    /// Splits a key below the longest known root. Returns `None` for a key that is not an object of
    /// Kubernetes.
    pub(crate) fn parse<'k>(&self, key: &'k [u8]) -> Option<ObjectKey<'k>> {
        if self.0.is_empty() {
            return None;
        }
        let text = str::from_utf8(key).ok()?;
        let mut ends = text.rmatch_indices('/').map(|(end, _)| end);
        let end = ends.find(|end| self.0.contains(&key[..*end]))?;

        let (first, rest) = text[end + 1..].split_once('/')?;
        // An API group has a dot. Services are stored below `services/specs`, as if they had a
        // group.
        let (group, plural, rest) = if first.contains('.') || first == "services" {
            let (second, rest) = rest.split_once('/')?;
            (Some(first), second, rest)
        } else {
            (None, first, rest)
        };

        let (namespace, name) = match rest.split_once('/') {
            Some((namespace, name)) => (Some(namespace), name),
            None => (None, rest),
        };
        Some(ObjectKey {
            root: &text[..end],
            group,
            plural,
            namespace,
            name,
        })
    }
}

/// The parts of the key of an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ObjectKey<'k> {
    pub(crate) root: &'k str,
    group: Option<&'k str>,
    plural: &'k str,
    pub(crate) namespace: Option<&'k str>,
    pub(crate) name: &'k str,
}

impl ObjectKey<'_> {
    /// Returns the name that kubectl uses for the resource, which differs from the key for a few
    /// old resources. For a custom resource, it is the name of its definition.
    pub(crate) fn resource(&self) -> String {
        match (self.group, self.plural) {
            (Some("services"), "specs") => "services".to_owned(),
            (None, "minions") => "nodes".to_owned(),
            (None, "controllers") => "replicationcontrollers".to_owned(),
            (None, "ingress") => "ingresses".to_owned(),
            (None | Some("services"), plural) => plural.to_owned(),
            (Some(group), plural) => format!("{plural}.{group}"),
        }
    }

    pub(crate) fn is_namespace(&self) -> bool {
        self.group.is_none() && self.plural == "namespaces" && self.namespace.is_none()
    }

    pub(crate) fn is_resource_definition(&self) -> bool {
        self.group == Some("apiextensions.k8s.io") && self.plural == "customresourcedefinitions"
    }

    /// Returns whether the objects of this resource have a lease. They are deleted all the time, so
    /// their deletions are not reported.
    pub(crate) fn is_expiring(&self) -> bool {
        self.group.is_none()
            && matches!(self.plural, "events" | "masterleases" | "peerserverleases")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_parsed_below_the_roots_that_have_the_system_namespace() {
        let mut roots = Roots::default();
        roots.learn(
            b"/a/b/namespaces/kube-system",
            br#"{"kind":"Namespace","metadata":{}}"#,
        );
        roots.learn(b"/c/namespaces/kube-system", b"k8s:enc:aescbc:v1:key:");
        roots.learn(b"/d/namespaces/kube-system", b"a note");
        roots.learn(
            b"/c/secrets/namespaces/kube-system",
            br#"{"kind":"Secret","metadata":{}}"#,
        );

        let parse = |key: &str| {
            let key = roots.parse(key.as_bytes())?;
            let namespace = key.namespace.unwrap_or("-");
            Some(format!(
                "{} {} {namespace} {}",
                key.root,
                key.resource(),
                key.name
            ))
        };
        for (key, parts) in [
            ("/a/b/pods/shop/web", "/a/b pods shop web"),
            ("/c/minions/n1", "/c nodes - n1"),
            ("/c/services/specs/shop/db", "/c services shop db"),
            ("/c/services/endpoints/shop/db", "/c endpoints shop db"),
            ("/c/example.com/widgets/w", "/c widgets.example.com - w"),
            ("/c/secrets/namespaces/s", "/c secrets namespaces s"),
        ] {
            assert_eq!(parse(key).as_deref(), Some(parts));
        }
        for key in [
            "/a/pods/shop/web",
            "/d/pods/shop/web",
            "/c/health",
            "/cc/pods/a",
        ] {
            assert_eq!(parse(key), None, "{key}");
        }
    }
}
