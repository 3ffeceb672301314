//! Reads objects from the API server, or from the caches if the caller allows that. The functions
//! that observe a cluster get only a [`Reader`], and no client, so they cannot write.

use std::sync::Arc;

use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::serde::Serialize;
use kube::api::{DynamicObject, ListParams, LogParams, ObjectMeta};
use kube::core::{ApiResource, GroupVersionKind};
use kube::{Api, Client};
use metastore_crd::MetaStoreCluster;
use metastore_plan::Ordinal;
use metastore_plan::names::CLUSTER_LABEL;
use serde_json::Value;
use tokio::time::Instant;

use super::cache::Caches;
use super::cache::nodes::NodeWatch;
use super::readable::Readable;
use crate::members::{ClientIdentity, MemberClient};
use crate::rejection;

/// Reads objects of any kind.
#[derive(Clone)]
pub(crate) struct Reader {
    client: Client,
    caches: Option<Arc<Caches>>,
    /// Whether an object that is in the caches is taken from there, instead of being requested.
    uses_caches: bool,
}

impl Reader {
    /// Returns a reader that requests each object from the API server.
    pub(crate) fn new(client: Client) -> Self {
        Self {
            client,
            caches: None,
            uses_caches: false,
        }
    }

    /// Returns a reader that requests each object from the API server, and also updates the cached
    /// Secrets. Every decision about a change of a cluster is based on such a reader.
    pub(crate) fn current(client: Client, caches: Arc<Caches>) -> Self {
        Self {
            client,
            caches: Some(caches),
            uses_caches: false,
        }
    }

    /// Returns a reader that requests only objects which are not in the caches. What it returns may
    /// be outdated.
    pub(crate) fn cached(client: Client, caches: Arc<Caches>) -> Self {
        Self {
            client,
            caches: Some(caches),
            uses_caches: true,
        }
    }

    /// Returns a reader like this one that requests each object from the API server.
    pub(super) fn without_caches(&self) -> Self {
        Self {
            uses_caches: false,
            ..self.clone()
        }
    }

    pub(super) fn uses_caches(&self) -> bool {
        self.uses_caches
    }

    pub(super) fn node_watch(&self) -> Option<&NodeWatch> {
        self.caches.as_ref()?.nodes.as_ref()
    }

    /// Requests the node with this name, or else one with this label.
    pub(super) async fn find_node(
        &self,
        name: &str,
        label: Option<String>,
    ) -> kube::Result<Option<Node>> {
        let nodes: Api<Node> = Api::all(self.client.clone());
        match (nodes.get_opt(name).await?, label) {
            (None, Some(label)) => Ok(nodes
                .list(&ListParams::default().labels(&label))
                .await?
                .items
                .pop()),
            (node, _) => Ok(node),
        }
    }

    /// Returns the caches if this reader may use them, and they have the objects of the namespace.
    fn usable_caches(&self, namespace: &str) -> Option<&Caches> {
        if !self.uses_caches {
            return None;
        }
        let caches = self.caches.as_deref();
        caches.filter(|caches| caches.has_namespace(namespace))
    }

    /// Returns a client for members. It shares its connections with the other readers of these
    /// caches.
    pub(crate) fn member_client(
        &self,
        urls: Vec<String>,
        identity: Option<ClientIdentity>,
    ) -> MemberClient {
        let caches = self.caches.as_ref();
        let connections = caches.map(|caches| caches.connections.clone());
        MemberClient::new(urls, identity, connections.unwrap_or_default())
    }

    pub(crate) async fn get<K: Readable>(
        &self,
        namespace: &str,
        name: &str,
    ) -> kube::Result<Option<K>> {
        let caches = self.usable_caches(namespace);
        if let Some(object) = caches.and_then(|caches| K::find(caches, namespace, name)) {
            return Ok(object);
        }

        let objects: Api<K> = Api::namespaced(self.client.clone(), namespace);
        let object = objects.get_opt(name).await?;
        if let Some(caches) = &self.caches {
            K::cache_object(caches, namespace, name, object.as_ref());
        }
        Ok(object)
    }

    /// Returns the objects with a label such as `metastore.io/cluster=orders`; all if `label` is
    /// empty.
    pub(crate) async fn list<K: Readable>(
        &self,
        namespace: &str,
        label: &str,
    ) -> kube::Result<Vec<K>> {
        let selector = label.split_once('=');
        // The caches of pods and claims have only those of clusters, so they cannot answer for
        // another label.
        let is_cached = selector.is_none_or(|(key, _)| key == CLUSTER_LABEL);
        let caches = self.usable_caches(namespace).filter(|_| is_cached);
        if let Some(objects) = caches.and_then(|caches| K::list(caches, namespace, selector)) {
            return Ok(objects);
        }

        let objects: Api<K> = Api::namespaced(self.client.clone(), namespace);
        let parameters = match label {
            "" => ListParams::default(),
            label => ListParams::default().labels(label),
        };
        Ok(objects.list(&parameters).await?.items)
    }

    /// Returns the metadata of the existing object with the kind and name of `object`, whatever its
    /// owner.
    pub(crate) async fn metadata(&self, object: &Value) -> kube::Result<Option<ObjectMeta>> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let kind = text(&object["kind"]);
        let metadata = &object["metadata"];
        let namespace = text(&metadata["namespace"]);
        let name = text(&metadata["name"]);

        let caches = self.usable_caches(&namespace);
        if let Some(existing) = caches.and_then(|caches| caches.metadata(&kind, &namespace, &name))
        {
            return Ok(existing);
        }

        let (api, name) = api_and_name(self.client.clone(), object);
        let existing = api.get_metadata_opt(name).await?;
        Ok(existing.map(|existing| existing.metadata))
    }

    /// Returns whether the operator watches the kind of an object, and so notices its changes.
    pub(super) fn is_watched(&self, object: &Value) -> bool {
        let kind = object["kind"].as_str().unwrap_or_default();
        let caches = self.caches.as_ref();
        // A loaded cache answers for any name, even an empty one.
        caches.is_some_and(|caches| caches.metadata(kind, "", "").is_some())
    }

    /// Records which pods of a cluster are `missing` now, and returns those that have been missing
    /// for a while. `cluster` is its UID. A reader without caches remembers nothing, and returns no
    /// pods.
    pub(super) fn overdue_pods(&self, cluster: &str, missing: &[Ordinal]) -> Vec<Ordinal> {
        let caches = self.caches.as_ref();
        let overdue = |caches: &Arc<Caches>| {
            let pods = &caches.missing_pods;
            pods.overdue(cluster, missing, Instant::now())
        };
        caches.map(overdue).unwrap_or_default()
    }

    /// Returns why the API server would refuse to create an object, if it would.
    pub(super) async fn rejection<K: Readable + Serialize>(
        &self,
        object: &K,
    ) -> kube::Result<Option<String>> {
        rejection::creation_rejection(&self.client, object).await
    }

    /// Sends the unchanged status of a cluster through admission as this field manager, without
    /// storing it.
    pub(super) async fn dry_run_status_update(
        &self,
        object: &MetaStoreCluster,
        manager: String,
    ) -> kube::Result<()> {
        rejection::dry_run_status_update(&self.client, object, manager).await
    }

    /// Returns the events about the object with this UID. Events only explain why something waits,
    /// so a failed request results in an empty list, not in an error.
    pub(super) async fn events(&self, namespace: &str, uid: &str) -> Vec<Event> {
        let events: Api<Event> = Api::namespaced(self.client.clone(), namespace);
        let parameters = ListParams::default().fields(&format!("regarding.uid={uid}"));
        let list = events.list(&parameters).await;
        let list = list.inspect_err(|error| tracing::debug!(%error, "failed to list events"));
        list.map(|list| list.items).unwrap_or_default()
    }

    pub(crate) async fn last_log_line(
        &self,
        namespace: &str,
        pod: &str,
        container: &str,
    ) -> kube::Result<String> {
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        let parameters = LogParams {
            container: Some(container.to_owned()),
            tail_lines: Some(1),
            ..LogParams::default()
        };
        pods.logs(pod, &parameters).await
    }
}

/// Returns the API for the kind and namespace of an object in JSON, and the object's name.
pub(crate) fn api_and_name(client: Client, object: &Value) -> (Api<DynamicObject>, &str) {
    let text = |pointer: &str| {
        object
            .pointer(pointer)
            .and_then(Value::as_str)
            .unwrap_or_default()
    };
    let (group, version) = text("/apiVersion")
        .rsplit_once('/')
        .unwrap_or(("", text("/apiVersion")));
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, text("/kind")));
    let api = Api::namespaced_with(client, text("/metadata/namespace"), &resource);
    (api, text("/metadata/name"))
}

/// Treats an object as missing if the operator may not read it, or if its kind is unknown. If its
/// name is taken after all, that is detected when the object is applied. Other errors remain.
pub(crate) fn ignore_inaccessible<T>(result: kube::Result<Option<T>>) -> kube::Result<Option<T>> {
    match result {
        Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404) => Ok(None),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use kube::core::Status;
    use serde_json::json;

    use super::*;
    use crate::testing::{fake_api, ok};

    /// Otherwise the Secret of an application in another namespace would seem to be missing.
    #[tokio::test]
    async fn caches_of_one_namespace_are_not_used_for_another() {
        let secret = |namespace: &str| {
            let metadata = json!({ "name": "app-tls", "namespace": namespace });
            json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata })
        };
        let client = fake_api(move |_, _, _| ok(&secret("billing")));
        let caches = Arc::new(Caches::without_secrets("shop"));
        let reader = Reader::cached(client, caches);
        for (namespace, exists) in [("shop", false), ("billing", true)] {
            let existing = reader.metadata(&secret(namespace)).await.unwrap();
            assert_eq!(existing.is_some(), exists, "{namespace}");
        }
    }

    #[test]
    fn treats_only_inaccessible_objects_as_missing() {
        let result = |code: u16| {
            let status = Status::failure("no", "").with_code(code);
            ignore_inaccessible::<u8>(Err(kube::Error::Api(status.boxed())))
        };
        for code in [403, 404] {
            assert_eq!(result(code).unwrap(), None, "{code}");
        }
        for code in [429, 500, 503] {
            result(code).unwrap_err();
        }
        assert_eq!(ignore_inaccessible(Ok(Some(7))).unwrap(), Some(7));
    }
}
