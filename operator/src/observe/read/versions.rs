//! Notices changes of objects that the operator does not watch, and that therefore trigger no pass.
//! A controller notes their resource versions at the end of a pass that had nothing to do, and
//! compares them in its next periodic pass.

use kube::api::ObjectMeta;
use metastore_plan::ObservedCluster;
use metastore_plan::build::token_secret;
use metastore_plan::writes::maintained_objects;
use serde_json::{Value, json};

use super::reader::{Reader, ignore_inaccessible};
use crate::observe::interpret::certificates::Certificates;

/// Objects with the versions that they had; `None` for one that did not exist.
pub(crate) struct ObjectVersions(Vec<(ObjectId, Option<String>)>);

/// Identifies an object. It is a struct, because JSON would need much more memory.
struct ObjectId {
    api_version: String,
    kind: String,
    namespace: String,
    name: String,
}

impl ObjectId {
    fn new(object: &Value) -> Self {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let metadata = &object["metadata"];
        Self {
            api_version: text(&object["apiVersion"]),
            kind: text(&object["kind"]),
            namespace: text(&metadata["namespace"]),
            name: text(&metadata["name"]),
        }
    }

    fn secret(namespace: &str, name: &str) -> Self {
        Self {
            api_version: "v1".into(),
            kind: "Secret".into(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        }
    }

    /// Returns an object with only these fields.
    fn to_object(&self) -> Value {
        json!({
            "apiVersion": self.api_version,
            "kind": self.kind,
            "metadata": { "name": self.name, "namespace": self.namespace },
        })
    }
}

impl ObjectVersions {
    /// Returns the versions of the objects of a cluster that the operator does not watch, but still
    /// has to correct soon after a change. If the operator may watch Secrets, a cluster has such
    /// objects only if it uses `monitoring` or cert-manager.
    pub(crate) async fn of_unwatched(
        reader: &Reader,
        observed: &ObservedCluster,
        tls: &Certificates,
        runbooks: &str,
    ) -> kube::Result<Self> {
        let cluster = &observed.cluster;
        // The Secrets with certificates were read at the start of the pass, so their versions are
        // known. The other objects are read below.
        let Self(mut versions) = Self::of_secrets(&cluster.namespace, tls.versions.clone());
        let token_key = token_secret(cluster);
        let token_key = token_key.map(|name| ObjectId::secret(&cluster.namespace, &name));
        let objects = maintained_objects(observed, runbooks);
        let objects: Vec<_> = objects.iter().map(ObjectId::new).chain(token_key).collect();

        versions.retain(|(id, _)| !reader.is_watched(&id.to_object()));
        for id in objects {
            let object = id.to_object();
            if !reader.is_watched(&object) {
                let metadata = ignore_inaccessible(reader.metadata(&object).await)?;
                versions.push((id, version(metadata)));
            }
        }
        Ok(Self(versions))
    }

    /// Returns a set with the `versions` of Secrets in one namespace, which are given by name.
    pub(crate) fn of_secrets(
        namespace: &str,
        versions: impl IntoIterator<Item = (String, Option<String>)>,
    ) -> Self {
        let versions = versions.into_iter();
        Self(
            versions
                .map(|(name, version)| (ObjectId::secret(namespace, &name), version))
                .collect(),
        )
    }

    pub(crate) fn add_secret(&mut self, namespace: &str, name: &str, version: Option<String>) {
        self.0.push((ObjectId::secret(namespace, name), version));
    }

    /// Returns whether all objects still have these versions. A failed request counts as a change.
    pub(crate) async fn are_current(&self, reader: &Reader) -> bool {
        for (id, recorded) in &self.0 {
            let current = ignore_inaccessible(reader.metadata(&id.to_object()).await);
            if current.map(version).ok().as_ref() != Some(recorded) {
                return false;
            }
        }
        true
    }
}

fn version(metadata: Option<ObjectMeta>) -> Option<String> {
    metadata.and_then(|metadata| metadata.resource_version)
}
