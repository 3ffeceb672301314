//! Stores the client certificates of users in Secrets in the namespaces of applications, and
//! removes them again. The controller for users and roles does this for each MetaStoreUser that
//! sets `certificateSecretNamespace`.
//!
//! Guarantees: the operator creates no Secret outside the namespace of the MetaStoreUser; the
//! application has to create it. The operator changes such a Secret only as long as an annotation
//! of the Secret names that MetaStoreUser, and removes only what it has stored there.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::api::{ListParams, ObjectMeta, Patch, PatchParams};
use kube::runtime::reflector::ObjectRef;
use kube::{Api, Client, ResourceExt as _};
use metastore_crd::{MetaStoreCluster, MetaStoreUser};
use metastore_plan::access::{not_ready_condition, secret_missing_condition};
use metastore_plan::names::CLUSTER_LABEL;
use metastore_plan::{ConditionUpdate, Reason};
use serde_json::json;

use crate::apply::{apply, ignore_not_found, precondition_uid};
use crate::rejection::is_rejected;
use crate::runtime::FIELD_MANAGER;

/// Annotation of a Secret that allows the operator to store the certificate of a MetaStoreUser in
/// it. Its value is the namespace and name of that object, such as `shop/orders-ann`.
const CONSENT_ANNOTATION: &str = "metastore.io/certificate-of";
/// The type that an application's Secret must have, because it is the only type without required
/// values. If the application's manifest had to contain such values, each `kubectl apply` of the
/// manifest would overwrite the certificate.
const SECRET_TYPE: &str = "Opaque";
/// Key of the record in its ConfigMap.
const RECORD_KEY: &str = "secrets";

/// The Secrets of other namespaces that contain certificates of a cluster's users.
///
/// A ConfigMap, the record, lists these Secrets; it is called `orders-user-secrets` for the cluster
/// `orders`. The record is needed because Kubernetes cannot clean up by itself: an object cannot
/// have an owner in another namespace. The ConfigMap has no owner either, because it is needed
/// after the cluster was deleted.
pub(super) struct ApplicationSecrets {
    client: Client,
    /// Metadata of the ConfigMap.
    metadata: ObjectMeta,
    /// UID of the ConfigMap, if it exists and belongs to the cluster.
    uid: Option<String>,
    /// Names of the MetaStoreUsers, by the namespace and name of the Secret, such as
    /// `billing/orders-ann`.
    users: BTreeMap<String, String>,
}

impl ApplicationSecrets {
    /// Reads the record of a cluster; it is empty if none was written.
    pub(super) async fn read(
        client: &Client,
        namespace: &str,
        cluster: &str,
    ) -> kube::Result<Self> {
        let name = record_name(cluster);
        let maps: Api<ConfigMap> = Api::namespaced(client.clone(), namespace);
        let existing = maps.get_opt(&name).await?;
        let is_owned = |existing: &&ConfigMap| {
            let label = existing.labels().get(CLUSTER_LABEL);
            label.is_some_and(|label| label == cluster)
        };
        let uid = existing.as_ref().filter(is_owned).and_then(|map| map.uid());

        let text = existing.and_then(|map| map.data?.remove(RECORD_KEY));
        let users = text.and_then(|text| serde_json::from_str(&text).ok());
        let mut users: BTreeMap<String, String> = users.unwrap_or_default();
        // Entries that are not a namespace and a name are dropped. The operator builds requests
        // from them, and a person who may edit the ConfigMap may have fewer permissions than the
        // operator.
        users.retain(|location, _| is_location(location));

        Ok(Self {
            client: client.clone(),
            metadata: ObjectMeta {
                name: Some(name),
                namespace: Some(namespace.to_owned()),
                labels: Some([(CLUSTER_LABEL.to_owned(), cluster.to_owned())].into()),
                ..ObjectMeta::default()
            },
            uid,
            users,
        })
    }

    /// Returns whether no Secret of another namespace contains a certificate.
    pub(super) fn is_empty(&self) -> bool {
        self.users.is_empty()
    }

    /// Stores the certificate of a user in a Secret for which [`check_consent`] has succeeded.
    pub(super) async fn store(
        &mut self,
        user: &MetaStoreUser,
        secret: &Secret,
        files: Option<BTreeMap<String, ByteString>>,
    ) -> kube::Result<()> {
        let location = location(secret);
        let name = user.name_any();
        // The record comes first, so that the operator can remove the certificate after a crash
        // between the two writes.
        if self.users.get(&location) != Some(&name) {
            self.users.insert(location, name);
            self.write_record().await?;
        }
        self.write_files(secret, files).await
    }

    /// Removes the certificates of users whose MetaStoreUser was deleted, and so is not among the
    /// `existing` ones. If the API server rejects a removal, the operator tries it again after the
    /// next change of the cluster or its users.
    pub(super) async fn remove_former(&mut self, existing: &BTreeSet<String>) -> kube::Result<()> {
        let users = self.users.clone().into_iter();
        let former: Vec<_> = users.filter(|(_, user)| !existing.contains(user)).collect();

        let mut has_changed = false;
        for (location, user) in former {
            match self.remove_files(&location, &user).await {
                Ok(()) => {
                    self.users.remove(&location);
                    has_changed = true;
                }
                Err(kube::Error::Api(status)) if is_rejected(&status) => {
                    let error = status.message;
                    tracing::warn!(
                        secret = location,
                        user,
                        error,
                        "failed to remove the certificate of a deleted user"
                    );
                }
                Err(error) => return Err(error),
            }
        }

        if has_changed {
            self.write_record().await
        } else {
            Ok(())
        }
    }

    /// Removes the certificates of all users, and the record, after the cluster was deleted.
    pub(super) async fn remove_all(mut self) -> kube::Result<()> {
        self.remove_former(&BTreeSet::new()).await?;

        // The record stays if the API server has rejected a removal, so that it can be tried again.
        if !self.users.is_empty() {
            return Ok(());
        }
        let Some(uid) = self.uid else {
            return Ok(());
        };
        let namespace = self.metadata.namespace.unwrap_or_default();
        let maps: Api<ConfigMap> = Api::namespaced(self.client, &namespace);
        let name = self.metadata.name.unwrap_or_default();
        ignore_not_found(maps.delete(&name, &precondition_uid(&uid)).await)
    }

    /// Removes the certificate of a user from a Secret, unless the Secret no longer allows the
    /// operator to change it.
    async fn remove_files(&self, location: &str, user: &str) -> kube::Result<()> {
        let Some((namespace, name)) = location.split_once('/') else {
            return Ok(());
        };
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), namespace);
        let secret = secrets.get_opt(name).await?;
        let user_namespace = self.metadata.namespace.as_deref().unwrap_or_default();
        match secret.filter(|secret| names_user(secret, user_namespace, user)) {
            Some(secret) => self.write_files(&secret, None).await,
            None => Ok(()),
        }
    }

    /// Replaces the files that the operator has stored in a Secret; `None` removes them. A file is
    /// one value of the Secret, such as `tls.crt`. Server-side apply retains the files of other
    /// clients. The resource version in the request ensures that the Secret still exists and still
    /// has its annotation.
    async fn write_files(
        &self,
        secret: &Secret,
        files: Option<BTreeMap<String, ByteString>>,
    ) -> kube::Result<()> {
        let namespace = secret.namespace().unwrap_or_default();
        let name = secret.name_any();
        let desired = Secret {
            metadata: ObjectMeta {
                name: Some(name.clone()),
                namespace: Some(namespace.clone()),
                uid: secret.uid(),
                resource_version: secret.resource_version(),
                ..ObjectMeta::default()
            },
            data: files,
            ..Secret::default()
        };

        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), &namespace);
        let parameters = PatchParams::apply(FIELD_MANAGER).force();
        secrets
            .patch(&name, &parameters, &Patch::Apply(json!(desired)))
            .await
            .map(drop)
    }

    async fn write_record(&self) -> kube::Result<()> {
        let record = json!(self.users).to_string();
        let map = ConfigMap {
            metadata: self.metadata.clone(),
            data: Some([(RECORD_KEY.to_owned(), record)].into()),
            ..ConfigMap::default()
        };
        apply(self.client.clone(), &json!(map)).await
    }
}

fn record_name(cluster: &str) -> String {
    format!("{cluster}-user-secrets")
}

/// Returns the clusters that have a record among these ConfigMaps, whether or not the clusters
/// exist.
pub(super) async fn recorded_clusters(
    maps: &Api<ConfigMap>,
) -> kube::Result<Vec<ObjectRef<MetaStoreCluster>>> {
    let labelled = ListParams::default().labels(CLUSTER_LABEL);
    let maps = match maps.list_metadata(&labelled).await {
        // The Role that an earlier version of the operator has installed does not allow this list.
        Err(kube::Error::Api(status)) if status.code == 403 => {
            let error = status.message;
            tracing::warn!(
                error,
                "not allowed to list ConfigMaps; some certificates of deleted clusters may remain in other namespaces"
            );
            return Ok(Vec::new());
        }
        maps => maps?,
    };

    let recorded = maps.items.into_iter().filter_map(|map| {
        let cluster = map.labels().get(CLUSTER_LABEL)?;
        let namespace = map.namespace().unwrap_or_default();
        let is_record = map.name_any() == record_name(cluster);
        is_record.then(|| ObjectRef::<MetaStoreCluster>::new(cluster).within(&namespace))
    });
    Ok(recorded.collect())
}

/// Returns the namespace and name of a Secret, as the record contains them.
fn location(secret: &Secret) -> String {
    let namespace = secret.namespace().unwrap_or_default();
    format!("{namespace}/{}", secret.name_any())
}

/// Returns whether a text has the form of a namespace and the name of a Secret.
fn is_location(text: &str) -> bool {
    let is_name = |name: &str| {
        let is_allowed =
            |character: char| character.is_ascii_alphanumeric() || matches!(character, '-' | '.');
        name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && name.chars().all(is_allowed)
    };
    let parts = text.split_once('/');
    parts.is_some_and(|(namespace, name)| is_name(namespace) && is_name(name))
}

/// Returns whether a Secret allows the operator to store the certificate of this MetaStoreUser in
/// it.
fn names_user(secret: &Secret, namespace: &str, user: &str) -> bool {
    let consent = secret.annotations().get(CONSENT_ANNOTATION);
    consent.and_then(|consent| consent.split_once('/')) == Some((namespace, user))
}

/// Checks whether the operator may store the certificate of a user in the Secret of another
/// namespace that the user requests. Otherwise returns the condition of the user.
pub(super) fn check_consent(
    user: &MetaStoreUser,
    existing: Option<&Secret>,
) -> Result<(), ConditionUpdate> {
    let spec = &user.spec;
    let namespace = user.namespace().unwrap_or_default();
    let name = user.name_any();
    let secret = format!(
        "{}/{}",
        spec.certificate_secret_namespace
            .as_deref()
            .unwrap_or_default(),
        spec.certificate_secret_name.as_deref().unwrap_or_default(),
    );

    let Some(existing) = existing.filter(|existing| names_user(existing, &namespace, &name)) else {
        // The message is the same for a missing Secret and for a missing annotation, because the
        // author of the MetaStoreUser may not be allowed to know which Secrets exist in that
        // namespace.
        let message = format!(
            "there is no Secret {secret} with the annotation `{CONSENT_ANNOTATION}: {namespace}/{name}`, which allows the operator to \
             store the certificate there"
        );
        return Err(secret_missing_condition(&message));
    };

    match existing.type_.as_deref() {
        None | Some(SECRET_TYPE) => Ok(()),
        Some(other) => {
            let message = format!(
                "the Secret {secret} has the type {other}: create it again with the type {SECRET_TYPE} and without data"
            );
            Err(not_ready_condition(Reason::ObjectInTheWay, message))
        }
    }
}

/// Returns the condition of a user if the operator is not allowed to read Secrets in the namespace
/// of the application.
pub(super) fn permission_condition(namespace: &str, error: &str) -> ConditionUpdate {
    let message = format!(
        "{error}; to store a certificate there, the operator needs a Role in {namespace} that allows it to get and patch this Secret"
    );
    not_ready_condition(Reason::ObjectRefused, message)
}

#[cfg(test)]
mod tests {
    use axum::http::StatusCode;
    use serde_json::Value;

    use super::*;
    use crate::testing::{api_with, failure, fake_api, resource};

    /// Returns the MetaStoreUser `shop/orders-ann`, whose application is in the namespace
    /// `billing`.
    fn user() -> MetaStoreUser {
        let spec = json!({
            "clusterName": "orders",
            "certificateSecretName": "app-tls",
            "certificateSecretNamespace": "billing",
        });
        resource("orders-ann", json!({ "spec": spec }))
    }

    /// Returns the Secret `billing/app-tls`. `consent` is the value of its annotation.
    fn secret(consent: &str) -> Value {
        let metadata = json!({
            "name": "app-tls",
            "namespace": "billing",
            "uid": "5c0e",
            "resourceVersion": "7",
            "annotations": { CONSENT_ANNOTATION: consent },
        });
        json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": "Opaque" })
    }

    /// Returns the reason and message of the user's condition; `None` if the operator may store the
    /// certificate.
    fn refusal(secret: Option<Value>) -> Option<(Reason, String)> {
        let secret = secret.map(|secret| serde_json::from_value(secret).unwrap());
        let condition = check_consent(&user(), secret.as_ref()).err()?;
        Some((condition.reason, condition.message))
    }

    #[test]
    fn a_secret_of_another_namespace_is_changed_only_if_it_names_the_user() {
        assert_eq!(refusal(Some(secret("shop/orders-ann"))), None);
        let missing = refusal(None);
        let (reason, message) = missing.clone().unwrap();
        assert_eq!(reason, Reason::SecretMissing);
        let annotation = "metastore.io/certificate-of: shop/orders-ann";
        assert!(message.contains(annotation), "{message}");
        for other in ["", "orders-ann", "shop/orders-bob", "web/orders-ann"] {
            assert_eq!(refusal(Some(secret(other))), missing, "{other}");
        }
        let mut unannotated = secret("");
        unannotated["metadata"]["annotations"] = Value::Null;
        assert_eq!(refusal(Some(unannotated)), missing);

        let mut of_tls_type = secret("shop/orders-ann");
        of_tls_type["type"] = json!("kubernetes.io/tls");
        let (reason, message) = refusal(Some(of_tls_type)).unwrap();
        assert_eq!(reason, Reason::ObjectInTheWay);
        assert!(message.contains("type Opaque"), "{message}");
    }

    #[tokio::test]
    async fn a_secret_is_recorded_before_it_gets_a_certificate() {
        let (client, written) = api_with(&[]);
        let mut stored = record(&client).await;
        assert!(stored.is_empty());
        let existing = serde_json::from_value(secret("shop/orders-ann")).unwrap();
        for key in ["first", "second"] {
            let files = BTreeMap::from([("tls.key".to_owned(), ByteString(key.into()))]);
            let result = stored.store(&user(), &existing, Some(files)).await;
            result.unwrap();
        }
        let written = written.lock();
        let kinds: Vec<_> = written.iter().map(|object| &object["kind"]).collect();
        assert_eq!(kinds, ["ConfigMap", "Secret", "Secret"]);
        let record = &written[0]["data"][RECORD_KEY];
        assert_eq!(record, r#"{"billing/app-tls":"orders-ann"}"#);
        // Otherwise Kubernetes would delete the record together with the cluster.
        assert_eq!(written[0]["metadata"]["ownerReferences"], Value::Null);
        // The API server rejects the change if the Secret was changed or deleted meanwhile.
        let metadata = json!({ "name": "app-tls", "namespace": "billing", "uid": "5c0e", "resourceVersion": "7" });
        assert_eq!(written[1]["metadata"], metadata);
    }

    async fn record(client: &Client) -> ApplicationSecrets {
        let record = ApplicationSecrets::read(client, "shop", "orders").await;
        record.unwrap()
    }

    /// Returns the ConfigMap with the record of the Secret `billing/app-tls`.
    fn record_map() -> Value {
        let record = json!({ "billing/app-tls": "orders-ann", "billing/../x": "orders-ann" });
        let metadata = json!({
            "name": "orders-user-secrets",
            "namespace": "shop",
            "uid": "9b3d",
            "labels": { CLUSTER_LABEL: "orders" },
        });
        let data = json!({ RECORD_KEY: record.to_string() });
        json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data })
    }

    /// Otherwise nothing would name a cluster that was deleted together with its users while no
    /// operator ran.
    #[tokio::test]
    async fn a_cluster_is_found_by_its_record() {
        let mut other = record_map();
        other["metadata"]["name"] = json!("orders-access");
        let mut unlabelled = record_map();
        unlabelled["metadata"]["name"] = json!("users-user-secrets");
        unlabelled["metadata"]["labels"] = json!({});
        let (client, _) = api_with(&[record_map(), other, unlabelled]);
        let clusters = recorded_clusters(&Api::namespaced(client, "shop")).await;
        let orders = ObjectRef::<MetaStoreCluster>::new("orders").within("shop");
        assert_eq!(clusters.unwrap(), [orders]);
    }

    #[tokio::test]
    async fn an_earlier_role_does_not_allow_to_list_records() {
        let clusters = async |status: StatusCode| {
            recorded_clusters(&Api::all(fake_api(move |_, _, _| failure(status, "")))).await
        };
        let without_permission = clusters(StatusCode::FORBIDDEN).await;
        assert!(without_permission.unwrap().is_empty());
        // The list is requested again soon.
        assert!(clusters(StatusCode::SERVICE_UNAVAILABLE).await.is_err());
    }

    /// Deletes the MetaStoreUser whose certificate is in a Secret with this annotation. Returns
    /// what the operator writes.
    async fn after_deletion(consent: &str) -> Vec<Value> {
        let (client, written) = api_with(&[secret(consent), record_map()]);
        let mut stored = record(&client).await;
        let existing = ["orders-ann".to_owned()].into();
        stored.remove_former(&existing).await.unwrap();
        assert_eq!(written.lock().len(), 0);
        stored.remove_former(&BTreeSet::new()).await.unwrap();
        assert!(stored.is_empty());
        std::mem::take(&mut *written.lock())
    }

    #[tokio::test]
    async fn the_certificate_of_a_deleted_user_is_removed_from_a_secret_that_still_names_it() {
        let written = after_deletion("shop/orders-ann").await;
        let kinds: Vec<_> = written.iter().map(|object| &object["kind"]).collect();
        assert_eq!(kinds, ["Secret", "ConfigMap"]);
        // Server-side apply then removes the files that the operator has stored.
        assert_eq!(written[0]["data"], Value::Null);
        assert_eq!(written[1]["data"][RECORD_KEY], "{}");

        let written = after_deletion("shop/orders-bob").await;
        let kinds: Vec<_> = written.iter().map(|object| &object["kind"]).collect();
        assert_eq!(kinds, ["ConfigMap"]);
    }

    #[tokio::test]
    async fn the_certificates_of_a_deleted_cluster_are_removed_together_with_their_record() {
        let (client, written) = api_with(&[secret("shop/orders-ann"), record_map()]);
        record(&client).await.remove_all().await.unwrap();
        let written = std::mem::take(&mut *written.lock());
        assert_eq!(written[0]["metadata"]["name"], "app-tls");
        assert_eq!(written[0]["data"], Value::Null);
        let deletion = written.last().unwrap();
        assert_eq!(deletion["preconditions"]["uid"], "9b3d");

        // Without a record, or with one of another owner, nothing is changed.
        let mut foreign = record_map();
        foreign["metadata"]["labels"] = Value::Null;
        foreign["data"] = Value::Null;
        for objects in [vec![], vec![foreign]] {
            let (client, written) = api_with(&objects);
            record(&client).await.remove_all().await.unwrap();
            assert_eq!(written.lock().len(), 0);
        }
    }
}
