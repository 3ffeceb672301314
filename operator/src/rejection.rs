//! Recognizes requests that the API server rejects, for example because of a policy or a quota, and
//! tests for such rejections with dry runs. The user has to know the error, so the controllers make
//! it part of a condition.

use std::fmt::Debug;

use k8s_openapi::serde::Serialize;
use k8s_openapi::serde::de::DeserializeOwned;
use kube::api::PostParams;
use kube::core::{NamespaceResourceScope, Status};
use kube::{Api, Client, Resource, ResourceExt as _};
use metastore_crd::MetaStoreCluster;

/// Returns whether the API server has rejected a request in such a way that it would reject it
/// again. That excludes errors that resolve by themselves: a missing object (404), a concurrent
/// write (409), and too many requests or an eviction that the disruption budget forbids (429).
pub(crate) fn is_rejected(status: &Status) -> bool {
    (400..500).contains(&status.code) && !matches!(status.code, 404 | 409 | 429)
}

/// Returns the message of the API server if it has rejected a request, and `None` if the request
/// has succeeded. Other errors remain errors.
pub(crate) fn rejection_message<T>(result: kube::Result<T>) -> kube::Result<Option<String>> {
    match result {
        Err(kube::Error::Api(status)) if is_rejected(&status) => Ok(Some(status.message)),
        result => result.map(|_| None),
    }
}

/// Returns why the API server would refuse to create an object, if it would. The dry run stores
/// nothing.
pub(crate) async fn creation_rejection<K>(
    client: &Client,
    object: &K,
) -> kube::Result<Option<String>>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
    K: Clone + Debug + Serialize + DeserializeOwned,
{
    let namespace = object.namespace().unwrap_or_default();
    let objects: Api<K> = Api::namespaced(client.clone(), &namespace);
    let parameters = PostParams {
        dry_run: true,
        ..PostParams::default()
    };
    match rejection_message(objects.create(&parameters, object).await) {
        // The object has been created meanwhile, or the error is one that resolves by itself.
        Err(kube::Error::Api(_)) => Ok(None),
        checked => checked,
    }
}

/// Sends the unchanged status of a cluster through admission, as this field manager. The dry run
/// stores nothing. The policies for `deletionProtection` deny it for certain managers, which shows
/// that they are in force.
pub(crate) async fn dry_run_status_update(
    client: &Client,
    object: &MetaStoreCluster,
    manager: String,
) -> kube::Result<()> {
    let namespace = object.namespace().unwrap_or_default();
    let name = object.name_any();
    let clusters: Api<MetaStoreCluster> = Api::namespaced(client.clone(), &namespace);
    let parameters = PostParams {
        dry_run: true,
        field_manager: Some(manager),
    };
    clusters.replace_status(&name, &parameters, object).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_that_resolve_by_themselves_are_no_rejections() {
        let rejected = |code| is_rejected(&Status::failure("no", "").with_code(code));
        assert!([400, 403, 422].into_iter().all(rejected));
        assert!(![404, 409, 429, 500, 503].into_iter().any(rejected));
    }

    #[test]
    fn only_a_rejection_becomes_a_message() {
        let result = |code: u16| -> kube::Result<()> {
            let status = Status::failure("exceeded quota", "").with_code(code);
            Err(kube::Error::Api(status.boxed()))
        };
        let message = rejection_message(result(403)).unwrap();
        assert_eq!(message.as_deref(), Some("exceeded quota"));
        assert_eq!(rejection_message(Ok(())).unwrap(), None);
        rejection_message(result(503)).unwrap_err();
    }
}
