//! Applies and deletes Kubernetes objects for all controllers. An apply is a server-side apply, and
//! never changes an object that has the requested name but another owner.

use k8s_openapi::api::core::v1::Secret;
use kube::api::{DeleteParams, ObjectMeta, Patch, PatchParams, Preconditions};
use kube::core::Status;
use kube::{Api, Client};
use metastore_plan::ClusterObject;
use metastore_plan::build::is_same_object;
use serde_json::{Value, json};

use crate::observe::{Reader, api_and_name};
use crate::runtime::FIELD_MANAGER;

/// Applies an object, and returns the metadata of the result. Returns `None` if Kubernetes does not
/// know the kind of the object: for example, the objects for the Prometheus operator are not needed
/// where it is not installed.
pub(super) async fn apply_if_known(
    client: Client,
    object: &Value,
) -> kube::Result<Option<ObjectMeta>> {
    match apply_object(client, object).await {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        applied => applied.map(Some),
    }
}

/// Deletes an object that an earlier spec requested. An object with the same name that the cluster
/// does not own remains.
pub(super) async fn remove(
    client: Client,
    cluster: &ClusterObject,
    object: &Value,
) -> kube::Result<()> {
    let (api, name) = api_and_name(client, object);
    // The result is also `None` if Kubernetes does not know the kind.
    let Some(existing) = api.get_metadata_opt(name).await? else {
        return Ok(());
    };

    let mut owners = existing.metadata.owner_references.iter().flatten();
    if owners.any(|owner| owner.uid == cluster.uid) {
        let uid = existing.metadata.uid.unwrap_or_default();
        ignore_not_found(api.delete(name, &precondition_uid(&uid)).await)?;
    }
    Ok(())
}

/// Returns the metadata of the existing object with the kind and name of `object`; `None` if there
/// is none. If it has neither the same owner nor the label of the same cluster, the result is an
/// error like the API server's `AlreadyExists`, which callers report as a conflict.
async fn owned_object(client: Client, object: &Value) -> kube::Result<Option<ObjectMeta>> {
    let existing = Reader::new(client).metadata(object).await?;
    if existing
        .as_ref()
        .is_none_or(|existing| is_same_object(object, existing))
    {
        return Ok(existing);
    }

    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    let kind = object["kind"].as_str().unwrap_or_default();
    let message = format!("the {kind} {name} exists already and does not belong to the cluster");
    let status = Status::failure(&message, "AlreadyExists").with_code(409);
    Err(kube::Error::Api(status.boxed()))
}

/// Applies an object with server-side apply. An existing object of another owner remains unchanged
/// and is an error.
pub(crate) async fn apply(client: Client, object: &Value) -> kube::Result<()> {
    apply_object(client, object).await.map(drop)
}

/// Applies an object like [`apply`], and returns the metadata of the result.
pub(super) async fn apply_object(client: Client, object: &Value) -> kube::Result<ObjectMeta> {
    let existing = owned_object(client.clone(), object).await?;
    let (api, name) = api_and_name(client, object);

    let mut desired = object.clone();
    let mut parameters = PatchParams::apply(FIELD_MANAGER);
    // A forced apply takes over fields that other clients have set. It is used only for the object
    // that was just found to have the right owner, which the UID ensures. So an object that another
    // client creates meanwhile is not overwritten. Creating the object with a POST would also
    // prevent that, but later applies could not remove the fields that the POST has set.
    if let Some(existing) = existing {
        desired["metadata"]["uid"] = json!(existing.uid);
        parameters = parameters.force();
    }

    let stored = api.patch(name, &parameters, &Patch::Apply(desired)).await?;
    Ok(stored.metadata)
}

pub(crate) async fn patch_secret(
    client: Client,
    namespace: &str,
    name: &str,
    patch: &Value,
) -> kube::Result<()> {
    let secrets: Api<Secret> = Api::namespaced(client, namespace);
    let parameters = PatchParams::default();
    let patch = Patch::Merge(patch);
    secrets.patch(name, &parameters, &patch).await.map(drop)
}

/// Returns a precondition: delete only the object with this UID, not a later one of the same name.
pub(crate) fn precondition_uid(uid: &str) -> DeleteParams {
    DeleteParams {
        preconditions: Some(Preconditions {
            uid: Some(uid.to_owned()),
            resource_version: None,
        }),
        ..DeleteParams::default()
    }
}

pub(crate) fn ignore_not_found<T>(result: kube::Result<T>) -> kube::Result<()> {
    match result {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use axum::http::{Method, StatusCode};
    use metastore_plan::build::monitoring_objects;
    use parking_lot::Mutex;

    use super::*;
    use crate::testing::{cluster_with, fake_api, not_found, ok};

    /// Returns what is created when monitoring is enabled, depending on whether the API server
    /// knows the kinds of the Prometheus operator.
    async fn created_kinds(knows_prometheus: bool) -> Vec<String> {
        let log = Arc::new(Mutex::new(Vec::new()));
        let written = log.clone();
        let client = fake_api(move |method, uri, _| {
            let path = uri.path();
            // The API server reports an unknown kind in plain text, and a missing object as a
            // Status.
            if !knows_prometheus && path.contains("monitoring.coreos.com") {
                return (StatusCode::NOT_FOUND, "404 page not found".into());
            }
            if method != Method::PATCH {
                return not_found();
            }
            written
                .lock()
                .extend(path.rsplit('/').nth(1).map(str::to_owned));
            ok(&json!({ "metadata": {} }))
        });
        let cluster = cluster_with(json!({ "monitoring": { "enabled": true } }));
        for object in monitoring_objects(&cluster, "") {
            apply_if_known(client.clone(), &object).await.unwrap();
        }
        log.lock().clone()
    }

    #[tokio::test]
    async fn skips_kinds_of_the_prometheus_operator_if_it_is_missing() {
        let all = ["configmaps", "podmonitors", "prometheusrules"];
        assert_eq!(created_kinds(true).await, all);
        assert_eq!(created_kinds(false).await, ["configmaps"]);
    }
}
