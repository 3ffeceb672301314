//! Handles users and roles whose cluster does not exist, for the controller for users and roles.
//! Their conditions report the missing cluster, and the certificates of a deleted cluster are
//! removed from the Secrets of other namespaces. Kubernetes itself deletes what the cluster has
//! owned in its own namespace.
//!
//! A record is the ConfigMap that lists the Secrets of other namespaces with certificates of one
//! cluster.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt as _, stream};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::DynamicObject;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Api, Client, ResourceExt as _};
use metastore_crd::MetaStoreCluster;
use metastore_plan::Reason;
use metastore_plan::access::inactive_condition;
use metastore_plan::names::CLUSTER_LABEL;
use tokio::time::{interval, sleep};

use super::Context;
use super::application_secrets::{ApplicationSecrets, recorded_clusters};
use super::objects::AccessObjects;
use crate::observe::{Caches, Reader};
use crate::reconcile_cache::RESYNC_INTERVAL;
use crate::rejection::is_rejected;

/// Time between two lists of the records. Each list is a request to the API server, also while all
/// clusters are idle.
const RECORDS_INTERVAL: Duration = Duration::from_secs(3600);
/// Pauses before the next attempts if the API server does not respond.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(5)];

/// Yields, at regular intervals, the clusters that users, roles or `records` name, but that do not
/// exist. The controller tries to reconcile each, finds no object, and calls
/// [`report_missing_cluster`].
pub(super) fn missing_clusters(
    caches: Arc<Caches>,
    clusters: Store<MetaStoreCluster>,
    records: Api<ConfigMap>,
) -> impl Stream<Item = ObjectRef<MetaStoreCluster>> {
    let ticks = stream::unfold(interval(RESYNC_INTERVAL), |mut ticks| async {
        ticks.tick().await;
        Some(((), ticks))
    });
    let named = ticks.flat_map(move |()| stream::iter(caches.named_clusters()));
    let named_or_recorded = stream::select(named, all_recorded_clusters(records));
    named_or_recorded.filter(move |cluster| ready(clusters.get(cluster).is_none()))
}

/// Yields the clusters that have a record, at the start and then regularly. The record may be the
/// only trace of a cluster: if the cluster was deleted together with its users while no operator
/// ran, or if its certificates could not be removed.
fn all_recorded_clusters(
    records: Api<ConfigMap>,
) -> impl Stream<Item = ObjectRef<MetaStoreCluster>> {
    let start = (records, Duration::ZERO);
    let lists = stream::unfold(start, |(records, pause)| async move {
        sleep(pause).await;
        let (clusters, pause) = match recorded_clusters(&records).await {
            Ok(clusters) => (clusters, RECORDS_INTERVAL),
            Err(error) => {
                tracing::warn!(%error, "failed to list the records of certificates in other namespaces");
                (Vec::new(), RESYNC_INTERVAL)
            }
        };
        Some((stream::iter(clusters), (records, pause)))
    });
    lists.flatten()
}

/// Sets the conditions of the users and roles of a cluster that the controller has not found, and
/// removes their certificates from other namespaces. It does nothing if another installation of the
/// operator manages the namespace.
pub(super) async fn report_missing_cluster(context: &Context, cluster: &ObjectRef<DynamicObject>) {
    let namespace = cluster.namespace.as_deref().unwrap_or_default();
    let name = cluster.name.as_str();
    if !context.leases.is_managed(namespace).await {
        return;
    }

    let mut pauses = RETRY_PAUSES.into_iter();
    while let Err(error) = clean_up(context, namespace, name).await {
        tracing::warn!(namespace, cluster = name, %error, "failed to clean up after a missing cluster");
        // A rejected request is not repeated. It would be rejected again, and the pauses can hold
        // up the controller, which runs only a few cleanups at a time.
        if matches!(&error, kube::Error::Api(status) if is_rejected(status)) {
            return;
        }
        let Some(pause) = pauses.next() else {
            return;
        };
        sleep(pause).await;
    }
}

async fn clean_up(context: &Context, namespace: &str, name: &str) -> kube::Result<()> {
    let client = &context.client;
    // The cluster may be so new that it is not yet in the controller's cache.
    if exists(client, namespace, name).await? {
        return Ok(());
    }

    context.reconcile_cache.remove(namespace, name);
    let current = Reader::current(client.clone(), context.caches.clone());
    remove_certificates(client, &current, namespace, name).await?;

    let reader = Reader::cached(client.clone(), context.caches.clone());
    let objects = AccessObjects::read(&reader, namespace, name).await?;
    let missing = inactive_condition(Reason::ClusterMissing);
    objects
        .update_all_conditions(client.clone(), &missing)
        .await
}

/// Removes the certificates of the cluster's users from other namespaces. If the members still run
/// although their cluster was deleted, applications still need their certificates, so only those of
/// deleted users are removed.
async fn remove_certificates(
    client: &Client,
    reader: &Reader,
    namespace: &str,
    name: &str,
) -> kube::Result<()> {
    let mut stored = ApplicationSecrets::read(client, namespace, name).await?;
    if stored.is_empty() || !has_orphaned_members(client, namespace, name).await? {
        return stored.remove_all().await;
    }
    let objects = AccessObjects::read(reader, namespace, name).await?;
    stored.remove_former(&objects.user_object_names()).await
}

/// Returns whether the cluster was deleted without its members, with `--cascade=orphan`. Such
/// members still serve clients, and a new cluster of this name adopts them. After an ordinary
/// deletion, the StatefulSet has an owner until Kubernetes deletes it.
async fn has_orphaned_members(client: &Client, namespace: &str, name: &str) -> kube::Result<bool> {
    let sets: Api<StatefulSet> = Api::namespaced(client.clone(), namespace);
    let set = sets.get_metadata_opt(name).await?;
    Ok(set.is_some_and(|set| {
        let is_owned = set
            .labels()
            .get(CLUSTER_LABEL)
            .is_some_and(|label| label == name);
        is_owned && set.owner_references().is_empty() && set.metadata.deletion_timestamp.is_none()
    }))
}

async fn exists(client: &Client, namespace: &str, name: &str) -> kube::Result<bool> {
    let clusters: Api<MetaStoreCluster> = Api::namespaced(client.clone(), namespace);
    Ok(clusters.get_metadata_opt(name).await?.is_some())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::api_with;

    /// Otherwise applications would lose their certificates while the members still serve them.
    #[tokio::test]
    async fn members_without_an_owner_remain_when_their_cluster_is_deleted() {
        let owner = json!({
            "apiVersion": "metastore.io/v1alpha1", "kind": "MetaStoreCluster", "name": "orders", "uid": "6f1c",
        });
        for (owners, label, remain) in [
            (json!([]), "orders", true),
            (json!([owner]), "orders", false),
            (json!([]), "users", false),
        ] {
            let metadata = json!({
                "name": "orders", "namespace": "shop", "labels": { CLUSTER_LABEL: label }, "ownerReferences": &owners,
            });
            let set =
                json!({ "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata });
            let (client, _) = api_with(&[set]);
            let has_members = has_orphaned_members(&client, "shop", "orders").await;
            assert_eq!(has_members.unwrap(), remain, "{label}: {owners}");
        }
        let (client, _) = api_with(&[]);
        let has_members = has_orphaned_members(&client, "shop", "orders").await;
        assert!(!has_members.unwrap());
    }

    /// Returns the names of the Secrets from which certificates are removed.
    async fn changed_secrets(objects: &[Value]) -> Vec<String> {
        let (client, written) = api_with(objects);
        let reader = Reader::new(client.clone());
        let result = remove_certificates(&client, &reader, "shop", "orders").await;
        result.unwrap();
        let written = written.lock();
        let secrets = written.iter().filter(|object| object["kind"] == "Secret");
        let names = secrets.map(|secret| secret["metadata"]["name"].as_str().unwrap().to_owned());
        names.collect()
    }

    #[tokio::test]
    async fn members_without_a_cluster_retain_only_certificates_of_existing_users() {
        let object = |version: &str, kind: &str, namespace: &str, name: &str| {
            let labels = json!({ CLUSTER_LABEL: "orders" });
            let metadata =
                json!({ "name": name, "namespace": namespace, "uid": name, "labels": labels });
            json!({ "apiVersion": version, "kind": kind, "metadata": metadata })
        };
        let secret = |user: &str| {
            let mut secret = object("v1", "Secret", "billing", user);
            secret["metadata"]["annotations"] =
                json!({ "metastore.io/certificate-of": format!("shop/{user}") });
            secret
        };
        let mut record = object("v1", "ConfigMap", "shop", "orders-user-secrets");
        let secrets = json!({ "billing/ann": "ann", "billing/bob": "bob" });
        record["data"] = json!({ "secrets": secrets.to_string() });
        let mut ann = object("metastore.io/v1alpha1", "MetaStoreUser", "shop", "ann");
        ann["spec"] = json!({ "clusterName": "orders" });
        let members = object("apps/v1", "StatefulSet", "shop", "orders");
        let mut objects = vec![secret("ann"), secret("bob"), record, ann, members];
        assert_eq!(changed_secrets(&objects).await, ["bob"]);
        objects.pop();
        assert_eq!(changed_secrets(&objects).await, ["ann", "bob"]);
    }
}
