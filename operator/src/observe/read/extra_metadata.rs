//! Reads the metadata of the Secrets that the operator has created for a cluster, as part of its
//! observation. The plan compares it in order to add the labels and annotations of `extraMetadata`,
//! and to give the Secrets their owner again after they were restored from a backup of Kubernetes
//! objects.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::api::ObjectMeta;
use metastore_crd::MetaStoreUser;
use metastore_plan::ClusterObject;
use metastore_plan::build::{
    client_secret, client_secret_source, expected_objects, is_owned_by, trust_secret,
};

use super::reader::{Reader, ignore_inaccessible};
use crate::observe::interpret::conflicts::identity;

/// Returns the metadata of the Secrets that the operator has created for a cluster and its users.
pub(crate) async fn secret_metadata(
    reader: &Reader,
    cluster: &ClusterObject,
) -> kube::Result<Vec<ObjectMeta>> {
    let mut users = reader.list::<MetaStoreUser>(&cluster.namespace, "").await?;
    // The Secrets of users in other namespaces belong to the applications, and are left out.
    users.retain(|user| {
        user.spec.cluster_name == cluster.name && user.application_namespace().is_none()
    });

    // The names are those of both issuers during a change, of the Secret with both their CAs, of
    // the applications' Secret if the operator fills it with a copy, and of the users' Secrets.
    let other = cluster.with_other_issuer();
    let objects = [cluster].into_iter().chain(&other);
    let objects = objects.flat_map(expected_objects);
    let objects = objects.map(|object| identity(&object));
    let mut names: BTreeSet<_> = objects
        .filter_map(|(kind, name)| (kind == "Secret").then_some(name))
        .collect();
    names.extend(trust_secret(cluster));
    names.extend(client_secret_source(cluster).map(|_| client_secret(cluster)));
    let requested = users.iter().map(|user| &user.spec.certificate_secret_name);
    names.extend(requested.flatten().cloned());

    let read = async |name: String| {
        ignore_inaccessible(reader.get::<Secret>(&cluster.namespace, &name).await)
    };
    let secrets = try_join_all(names.into_iter().map(read)).await?;

    let is_owned = |secret: &Secret| {
        let mut owners = secret.owner_references().iter();
        let is_user = |uid: &String| users.iter().any(|user| user.uid().as_ref() == Some(uid));
        is_owned_by(cluster, &secret.metadata) || owners.any(|owner| is_user(&owner.uid))
    };
    let owned = secrets.into_iter().flatten().filter(is_owned);
    Ok(owned.map(|secret| secret.metadata).collect())
}
