//! Issues the client certificate of one MetaStoreUser, if its Secret has none that is valid for
//! long enough. The operator either signs the certificate with its own CA, or requests it from
//! cert-manager and copies the result. `certificates.rs` calls this for each user.

use std::time::SystemTime;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ObjectMeta, Patch, PatchParams};
use kube::{Client, Resource as _, ResourceExt as _};
use metastore_crd::MetaStoreUser;
use metastore_plan::access::{inactive_condition, not_ready_condition, secret_missing_condition};
use metastore_plan::build::{
    CaKind, Certificate, add_extra_metadata, ca_secret, certificate_issuer, user_certificate_object,
};
use metastore_plan::names::CLUSTER_LABEL;
use metastore_plan::{ClusterObject, ConditionUpdate, Reason};
use serde_json::{Value, json};

use super::application_secrets::{ApplicationSecrets, check_consent};
use crate::apply::{apply, patch_secret};
use crate::observe::{Reader, api_and_name, is_issued_by, missing_secret};
use crate::secret::{has_values, new_secret, text_value};
use crate::tls::{
    Ca, NAMES_ANNOTATION, TLS_SECRET_TYPE, common_name, is_still_valid, new_certificate,
};

/// Annotation with which cert-manager names the `Certificate` of a Secret.
const CERTIFICATE_NAME_ANNOTATION: &str = "cert-manager.io/certificate-name";

/// Why a user has no certificate.
pub(super) enum Error {
    /// The certificate cannot be issued now. The condition says why, and is shown on the
    /// MetaStoreUser.
    Unready(ConditionUpdate),
    Kubernetes(kube::Error),
}

impl From<kube::Error> for Error {
    fn from(error: kube::Error) -> Self {
        Self::Kubernetes(error)
    }
}

/// Everything that is needed to issue certificates and is the same for all users of a cluster.
pub(super) struct Issuer<'a> {
    pub(super) client: &'a Client,
    pub(super) reader: Reader,
    /// The cluster with the issuer that clients use.
    pub(super) cluster: &'a ClusterObject,
    /// The operator's CA, if it issues the certificates and exists.
    pub(super) ca: Option<&'a Ca>,
    /// The CAs that clients trust instead of those of the issuer, while the issuer is being
    /// changed.
    pub(super) trust: Option<&'a String>,
}

/// One certificate that is checked, and issued if necessary.
pub(super) struct Issuance<'a> {
    pub(super) issuer: &'a Issuer<'a>,
    pub(super) user: &'a MetaStoreUser,
    /// The certificate that the user should have. With cert-manager, its `secret` names the Secret
    /// that cert-manager fills.
    pub(super) desired: Certificate,
    /// The Secret that the user requests for the application; `None` if it does not exist.
    pub(super) existing: Option<Secret>,
    /// The Secret that cert-manager fills; `None` until it exists, and with the operator's own CA.
    pub(super) issued: Option<Secret>,
}

impl Issuance<'_> {
    /// Issues and stores the certificate if that is necessary and allowed.
    pub(super) async fn run(&self, stored: &mut ApplicationSecrets) -> Result<(), Error> {
        let existing = self.existing.as_ref();
        // A Secret in another namespace needs an annotation that allows the change. One in the
        // user's namespace must belong to the user. If it is the user's, and has only lost its
        // owner in a restore of Kubernetes objects, it gets that owner back.
        if self.user.application_namespace().is_some() {
            check_consent(self.user, existing).map_err(Error::Unready)?;
        } else if let Some(restored) = existing.filter(|existing| self.is_restored(existing)) {
            self.adopt(restored).await?;
        } else if existing.is_some_and(|existing| !self.is_owner(&existing.metadata)) {
            return Err(name_taken(self.secret_name()));
        }

        let metadata = self.metadata(&self.desired.secret);
        // There is a `Certificate` object only if cert-manager is the issuer.
        let object = user_certificate_object(self.issuer.cluster, &self.desired, &metadata);
        let renewed = match object {
            Some(object) => self.request(&object).await?,
            None => self.sign()?,
        };
        match renewed {
            Some(secret) => self.store(secret, stored).await,
            None => Ok(()),
        }
    }

    /// Returns the Secret with a new certificate of the operator's CA; `None` if the current one
    /// can stay. `is_still_valid` decides that by its remaining lifetime and, unless the cluster is
    /// paused, by its names, key and CA.
    fn sign(&self) -> Result<Option<Secret>, Error> {
        let desired = &self.desired;
        let cluster = self.issuer.cluster;
        let now = SystemTime::now();
        let Some(ca) = self.issuer.ca else {
            let message = missing_secret(&ca_secret(cluster, CaKind::Client));
            return Err(Error::Unready(secret_missing_condition(&message)));
        };

        let trust = self.issuer.trust.cloned();
        let trust = trust.unwrap_or_else(|| ca.trust_bundle());
        // For a paused cluster, a certificate is not replaced only because its `ca.crt` differs.
        let is_paused = cluster.spec.paused;
        let is_current = |secret: &Secret| {
            let is_trusted = text_value(secret, "ca.crt").as_ref() == Some(&trust);
            // `is_still_valid` expects the `ca.crt` of this CA alone, while the Secret has the CAs
            // of both issuers during a change. So it gets a copy with the expected value.
            let with_issuing_ca = with_trust(secret.clone(), &ca.trust_bundle());
            (is_paused || is_trusted)
                && is_still_valid(&with_issuing_ca, desired, ca, now, is_paused)
        };
        if self.existing.as_ref().is_some_and(is_current) {
            return Ok(None);
        }

        let issued = new_certificate(cluster, desired, ca, now);
        let issued = issued.map_err(|error| {
            Error::Unready(not_ready_condition(Reason::Refused, error.to_string()))
        })?;
        Ok(Some(with_trust(issued, &trust)))
    }

    /// Requests the certificate from cert-manager with the `Certificate` in `object`. Returns a
    /// copy of the issued Secret, or `None` if the user's Secret has the same content already.
    ///
    /// cert-manager overwrites any Secret of the requested name, so the name must not be taken. It
    /// does not delete its Secret either, so the user becomes an owner of that Secret.
    async fn request(&self, object: &Value) -> Result<Option<Secret>, Error> {
        // `is_requested` says whether the `Certificate` of this name is this user's. Only then does
        // the Secret that cert-manager has filled for it count as the user's, too.
        let requested = self.issuer.reader.metadata(object).await?;
        let is_requested = match requested {
            Some(requested) if self.is_owner(&requested) => true,
            requested => self.adopt_restored_request(object, requested).await?,
        };

        let name = &self.desired.secret;
        let is_owned = |issued: &Secret| {
            let certificate_name = issued.annotations().get(CERTIFICATE_NAME_ANNOTATION);
            self.is_owner(&issued.metadata) || is_requested && certificate_name == Some(name)
        };
        let issued = self.issued.as_ref();
        if issued.is_some_and(|issued| !is_owned(issued)) {
            return Err(name_taken(name));
        }

        match apply(self.issuer.client.clone(), object).await {
            Err(kube::Error::Api(status)) if status.code == 404 => {
                let condition = inactive_condition(Reason::CertManagerMissing);
                return Err(Error::Unready(condition));
            }
            applied => applied?,
        }

        // While the issuer is being changed, the Secret may still have a certificate of the former
        // one.
        let issuer = certificate_issuer(self.issuer.cluster, &self.desired);
        let issued =
            issued.filter(|issued| issuer.is_some_and(|issuer| is_issued_by(issued, issuer)));
        let part = |file| issued.and_then(|issued| text_value(issued, file));
        let files = part("tls.crt").zip(part("tls.key")).zip(part("ca.crt"));
        let Some((issued, ((certificate, key), trust))) = issued.zip(files) else {
            let message = format!(
                "cert-manager has not issued the certificate yet; `kubectl describe certificate {name}` shows its progress"
            );
            return Err(Error::Unready(secret_missing_condition(&message)));
        };

        self.adopt(issued).await?;
        let trust = self.issuer.trust.cloned().unwrap_or(trust);
        let files = [
            ("tls.crt", certificate),
            ("tls.key", key),
            ("ca.crt", trust),
        ];

        let existing = self.existing.as_ref();
        if existing.is_some_and(|existing| has_values(existing, &files)) {
            return Ok(None);
        }
        let copy = new_secret(
            self.issuer.cluster,
            self.secret_name(),
            TLS_SECRET_TYPE,
            files,
        );
        Ok(Some(copy))
    }

    /// Returns whether a Secret has a certificate that was issued for this user, and has lost its
    /// owner: tools such as Velero restore objects without their owners. A Secret with the label of
    /// a cluster does not count, because it is one of the cluster's own Secrets.
    fn is_restored(&self, secret: &Secret) -> bool {
        let certificate = text_value(secret, "tls.crt");
        let is_from_cert_manager = self.issued.as_ref().is_some_and(|issued| {
            let name = issued.annotations().get(CERTIFICATE_NAME_ANNOTATION);
            name == Some(&self.desired.secret) && text_value(issued, "tls.crt") == certificate
        });
        let user = certificate.and_then(|certificate| common_name(&certificate));
        secret.owner_references().is_empty()
            && !secret.labels().contains_key(CLUSTER_LABEL)
            && user.as_ref() == Some(&self.desired.common_name)
            // Either cert-manager has issued the certificate, or the operator, whose Secrets have
            // `NAMES_ANNOTATION`.
            && (is_from_cert_manager || secret.annotations().contains_key(NAMES_ANNOTATION))
    }

    /// Returns whether cert-manager's Secret was restored without its owner, and belongs to this
    /// user. In that case it also makes the user the owner of the restored `Certificate`, if there
    /// is one. `requested` is the metadata of that `Certificate`.
    async fn adopt_restored_request(
        &self,
        object: &Value,
        requested: Option<ObjectMeta>,
    ) -> kube::Result<bool> {
        let mut owners = requested
            .iter()
            .flat_map(|requested| &requested.owner_references);
        let has_owner = owners.any(|owners| !owners.is_empty());
        let issued = self.issued.as_ref();
        if has_owner || !issued.is_some_and(|issued| self.is_restored(issued)) {
            return Ok(false);
        }

        if let Some(requested) = requested {
            let owners = &object["metadata"]["ownerReferences"];
            let patch = json!({ "metadata": { "uid": requested.uid, "ownerReferences": owners } });
            let (api, name) = api_and_name(self.issuer.client.clone(), object);
            api.patch(name, &PatchParams::default(), &Patch::Merge(patch))
                .await?;
        }
        Ok(true)
    }

    /// Makes the user an owner of a Secret that cert-manager has created, or that was restored.
    async fn adopt(&self, issued: &Secret) -> kube::Result<()> {
        if self.is_owner(&issued.metadata) {
            return Ok(());
        }
        let owners = issued.owner_references().iter().cloned();
        let owners: Vec<_> = owners.chain(self.user.owner_ref(&())).collect();
        let version = issued.resource_version();
        let metadata = json!({ "resourceVersion": version, "ownerReferences": owners });
        let patch = json!({ "metadata": metadata });
        let client = self.issuer.client.clone();
        let namespace = &self.issuer.cluster.namespace;
        patch_secret(client, namespace, &issued.name_any(), &patch).await
    }

    /// Stores the certificate in the Secret that the user requests.
    async fn store(
        &self,
        mut secret: Secret,
        stored: &mut ApplicationSecrets,
    ) -> Result<(), Error> {
        let existing = self.existing.as_ref();
        if let Some(existing) = existing
            && self.user.application_namespace().is_some()
        {
            stored.store(self.user, existing, secret.data).await?;
        } else {
            secret.metadata = ObjectMeta {
                annotations: secret.metadata.annotations.take(),
                ..self.metadata(self.secret_name())
            };
            let extra = &self.issuer.cluster.spec.extra_metadata.secrets;
            add_extra_metadata(&mut secret.metadata, extra);
            apply(self.issuer.client.clone(), &json!(secret)).await?;
        }

        tracing::info!(
            cluster = self.issuer.cluster.name,
            user = self.user.user_name(),
            namespace = self.user.application_namespace(),
            secret = self.secret_name(),
            "client certificate stored"
        );
        Ok(())
    }

    fn secret_name(&self) -> &str {
        let name = self.user.spec.certificate_secret_name.as_deref();
        name.unwrap_or_default()
    }

    /// Returns the metadata of an object that belongs to the user.
    fn metadata(&self, name: &str) -> ObjectMeta {
        ObjectMeta {
            name: Some(name.to_owned()),
            namespace: self.user.namespace(),
            owner_references: Some(self.user.owner_ref(&()).into_iter().collect()),
            ..ObjectMeta::default()
        }
    }

    /// Returns whether the user is an owner of the object with this metadata.
    fn is_owner(&self, metadata: &ObjectMeta) -> bool {
        let mut owners = metadata.owner_references.iter().flatten();
        owners.any(|owner| Some(&owner.uid) == self.user.metadata.uid.as_ref())
    }
}

/// Returns the Secret with `trust` as its `ca.crt`.
fn with_trust(mut secret: Secret, trust: &str) -> Secret {
    let trust = ByteString(trust.as_bytes().to_vec());
    let data = secret.data.get_or_insert_default();
    data.insert("ca.crt".to_owned(), trust);
    secret
}

/// Returns the error for a Secret that exists and does not belong to the user. The operator does
/// not overwrite it, because the author of a MetaStoreUser could then replace any Secret of the
/// namespace, such as the CA of a cluster.
fn name_taken(secret: &str) -> Error {
    let message = format!(
        "the Secret {secret} exists already and does not belong to this user: delete it, or use another name"
    );
    Error::Unready(not_ready_condition(Reason::ObjectInTheWay, message))
}

#[cfg(test)]
mod tests {
    use metastore_plan::access::user_certificate;

    use super::*;
    use crate::access::certificates::renewal_time;
    use crate::testing::{
        api_with, cert_manager_cluster, client_ca, default_cluster, issued_secret, resource,
    };

    fn user() -> MetaStoreUser {
        let spec = json!({ "clusterName": "orders", "userName": "ann", "certificateSecretName": "app-tls" });
        resource(
            "orders-ann",
            json!({ "metadata": { "uid": "7a2d" }, "spec": spec }),
        )
    }

    /// Issues the certificate of [`user`], and returns what was written, or the reason of the
    /// user's condition.
    async fn issue(
        cluster: &ClusterObject,
        ca: Option<&Ca>,
        existing: Option<Secret>,
        trust: Option<&String>,
    ) -> (Vec<Value>, Option<Reason>) {
        issue_for(&user(), cluster, ca, (existing, None), trust).await
    }

    async fn issue_for(
        user: &MetaStoreUser,
        cluster: &ClusterObject,
        ca: Option<&Ca>,
        (existing, issued): (Option<Secret>, Option<Secret>),
        trust: Option<&String>,
    ) -> (Vec<Value>, Option<Reason>) {
        let (client, written) = api_with(&[]);
        let issuer = Issuer {
            client: &client,
            reader: Reader::new(client.clone()),
            cluster,
            ca,
            trust,
        };
        let issuance = Issuance {
            issuer: &issuer,
            user,
            desired: user_certificate(cluster, user.user_name(), "app-tls").unwrap(),
            existing,
            issued,
        };
        let stored = ApplicationSecrets::read(&client, "shop", "orders").await;
        let mut stored = stored.unwrap();
        let result = issuance.run(&mut stored).await;
        let reason = match result {
            Ok(()) => None,
            Err(Error::Unready(condition)) => Some(condition.reason),
            Err(Error::Kubernetes(error)) => panic!("{error}"),
        };
        let written = std::mem::take(&mut *written.lock());
        (written, reason)
    }

    #[tokio::test]
    async fn a_certificate_belongs_to_its_user_and_is_issued_once() {
        let (cluster, now) = (default_cluster(), SystemTime::now());
        let ca = client_ca(now);
        let (written, reason) = issue(&cluster, None, None, None).await;
        assert_eq!((written.len(), reason), (0, Some(Reason::SecretMissing)));

        let (written, reason) = issue(&cluster, Some(&ca), None, None).await;
        assert_eq!((written.len(), reason), (1, None));
        let secret: Secret = serde_json::from_value(written[0].clone()).unwrap();
        let certificate = text_value(&secret, "tls.crt").unwrap();
        assert_eq!(common_name(&certificate), Some("ann".into()));
        let owner = &secret.owner_references()[0];
        assert_eq!(
            (owner.kind.as_str(), owner.uid.as_str()),
            ("MetaStoreUser", "7a2d")
        );

        let renewal = renewal_time(&secret).unwrap();
        let remaining = renewal.duration_since(now).unwrap();
        // A certificate expires at a whole second.
        assert_eq!((remaining.as_secs() + 60) / (24 * 3600), 60);
        let unchanged = issue(&cluster, Some(&ca), Some(secret.clone()), None).await;
        assert_eq!(unchanged, (Vec::new(), None));

        // While the issuer is being changed, clients trust both.
        let both = format!("{}other", ca.trust_bundle());
        let existing = Some(secret);
        let (written, _) = issue(&cluster, Some(&ca), existing, Some(&both)).await;
        let secret: Secret = serde_json::from_value(written[0].clone()).unwrap();
        assert_eq!(text_value(&secret, "ca.crt").as_ref(), Some(&both));
        let unchanged = issue(&cluster, Some(&ca), Some(secret), Some(&both)).await;
        assert_eq!(unchanged, (Vec::new(), None));
    }

    #[tokio::test]
    async fn a_certificate_in_another_namespace_is_stored_in_the_existing_secret() {
        let (cluster, mut user) = (default_cluster(), user());
        user.spec.certificate_secret_namespace = Some("billing".into());
        let ca = &client_ca(SystemTime::now());
        let missing = issue_for(&user, &cluster, Some(ca), (None, None), None).await;
        assert_eq!(missing, (Vec::new(), Some(Reason::SecretMissing)));

        let consent = json!({ "metastore.io/certificate-of": "shop/orders-ann" });
        let metadata = json!({ "name": "app-tls", "namespace": "billing", "annotations": consent });
        let mut existing: Secret = serde_json::from_value(json!({ "metadata": metadata })).unwrap();
        let secrets = (Some(existing.clone()), None);
        let result = issue_for(&user, &cluster, Some(ca), secrets, None).await;
        let (written, reason) = result;
        assert_eq!((written.len(), reason), (2, None));
        let secret: Secret = serde_json::from_value(written[1].clone()).unwrap();
        assert_eq!(secret.namespace().as_deref(), Some("billing"));
        // Kubernetes would delete an object whose owner is in another namespace.
        assert_eq!(secret.metadata.owner_references, None);
        let certificate = text_value(&secret, "tls.crt").unwrap();
        assert_eq!(common_name(&certificate), Some("ann".into()));

        existing.data = secret.data;
        let secrets = (Some(existing), None);
        let result = issue_for(&user, &cluster, Some(ca), secrets, None).await;
        assert_eq!(result, (Vec::new(), None));
    }

    #[tokio::test]
    async fn a_secret_of_another_owner_is_not_replaced() {
        let ca = client_ca(SystemTime::now());
        let metadata = json!({ "name": "app-tls", "labels": { "metastore.io/cluster": "orders" } });
        let existing: Secret = serde_json::from_value(json!({ "metadata": metadata })).unwrap();
        for cluster in [default_cluster(), cert_manager_cluster()] {
            let result = issue(&cluster, Some(&ca), Some(existing.clone()), None).await;
            assert_eq!(result, (Vec::new(), Some(Reason::ObjectInTheWay)));
        }
    }

    #[tokio::test]
    async fn a_restored_secret_gets_its_owner_back_only_with_the_certificate_of_the_user() {
        let (ca, cluster) = (client_ca(SystemTime::now()), default_cluster());
        let (mut written, _) = issue(&cluster, Some(&ca), None, None).await;
        let mut restored: Secret = serde_json::from_value(written.remove(0)).unwrap();
        restored.metadata.owner_references = None;
        let (written, reason) = issue(&cluster, Some(&ca), Some(restored.clone()), None).await;
        assert_eq!((written.len(), reason), (1, None));
        assert_eq!(written[0]["metadata"]["ownerReferences"][0]["uid"], "7a2d");

        let mut other = user();
        other.spec.user_name = Some("bob".into());
        let secrets = (Some(restored.clone()), None);
        let result = issue_for(&other, &cluster, Some(&ca), secrets, None).await;
        assert_eq!(result, (Vec::new(), Some(Reason::ObjectInTheWay)));
        // A certificate with the same name that the operator has not issued.
        restored.metadata.annotations = None;
        let result = issue(&cluster, Some(&ca), Some(restored), None).await;
        assert_eq!(result, (Vec::new(), Some(Reason::ObjectInTheWay)));
    }

    #[tokio::test]
    async fn a_certificate_that_cert_manager_has_not_issued_yet_is_missing() {
        let cluster = cert_manager_cluster();
        let (written, reason) = issue(&cluster, None, None, None).await;
        assert_eq!(reason, Some(Reason::SecretMissing));
        assert_eq!(written[0]["kind"], "Certificate");
        assert_eq!(written[0]["metadata"]["ownerReferences"][0]["uid"], "7a2d");
    }

    /// Otherwise the user would seem to have its certificate, which members reject after the change
    /// of the issuer.
    #[tokio::test]
    async fn a_certificate_of_a_former_issuer_of_cert_manager_is_not_copied() {
        let (cluster, user) = (cert_manager_cluster(), user());
        let issue = async |issuer: &str| {
            let mut issued = issued_secret(issuer, "any");
            issued.metadata.name = Some("app-tls-issued".into());
            issued.owner_references_mut().extend(user.owner_ref(&()));
            let (written, reason) =
                issue_for(&user, &cluster, None, (None, Some(issued)), None).await;
            let kinds = written.iter().map(|object| object["kind"].to_string());
            (kinds.collect::<Vec<_>>().join(" "), reason)
        };
        let copied = (r#""Certificate" "Secret""#.to_owned(), None);
        assert_eq!(issue("web").await, copied);
        let missing = (r#""Certificate""#.to_owned(), Some(Reason::SecretMissing));
        assert_eq!(issue("former").await, missing);
    }
}
