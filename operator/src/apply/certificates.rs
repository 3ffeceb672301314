//! Creates the CAs and certificates of a cluster, and rotates its CAs. A reconcile pass calls these
//! functions for the writes that its plan contains.
//!
//! Certificates are renewed long before they expire, and CAs are replaced in phases. Members reload
//! all files automatically. Certificates are also renewed while a cluster is paused or hibernated,
//! since its members would otherwise reject each other after the expiry.
//!
//! A function returns `Error::Outdated` if it does not find what the plan has counted on, such as
//! the CA. The next pass then observes the cluster again.

use std::time::SystemTime;

use k8s_openapi::api::core::v1::Secret;
use kube::api::{DeleteParams, PostParams};
use kube::{Api, Client, ResourceExt as _};
use metastore_crd::MetaStoreCluster;
use metastore_plan::ClusterObject;
use metastore_plan::build::{
    CaKind, Certificate, ca_secret, certificates, client_secret, is_owned_by, trust_secret,
};
use metastore_plan::certificates::ca_rotation::RotationPhase;
use metastore_plan::names::secrets;
use serde_json::json;

use super::error::Error;
use super::objects::{apply, ignore_not_found, patch_secret, precondition_uid};
use super::pass::Pass;
use crate::observe::{
    Certificates, ISSUER_ANNOTATIONS, api_and_name, combined_trust, copied_client_certificate,
    rotation_request,
};
use crate::secret::new_secret;
use crate::tls::{Ca, TLS_SECRET_TYPE, new_certificate};

/// The name of the issuer in the annotation of a certificate that the operator has issued or
/// copied.
const OPERATOR: &str = "metastore-operator";

/// Renews the operator's own client certificate if it has expired or is about to.
///
/// This is the only write that does not come from the plan. The certificate is valid for a day, so
/// after a longer downtime the operator could not reach the members, and without their state there
/// is no plan. The renewal changes nothing that a member uses. If it fails, the plan requests it
/// again.
pub(crate) async fn renew_operator_certificate(
    client: Client,
    cluster: &ClusterObject,
    tls: &mut Certificates,
) -> kube::Result<()> {
    let name = secrets(cluster).operator;
    let desired = certificates(cluster).into_iter();
    let mut outdated = desired
        .filter(|certificate| certificate.secret == name && !tls.is_current(cluster, certificate));
    let Some(desired) = outdated.next() else {
        return Ok(());
    };
    // There is no CA if it has not been created yet, or if the certificates have another issuer.
    if tls.ca(desired.ca_kind).is_none() {
        return Ok(());
    }

    match issue_certificate(client, cluster, tls, &desired).await {
        Ok(()) => Ok(()),
        // Only an API server that does not respond ends the pass.
        Err(Error::Kubernetes(error)) if !matches!(error, kube::Error::Api(_)) => Err(error),
        Err(error) => {
            tracing::debug!(%error, cluster = cluster.name, "the operator's certificate was not renewed");
            Ok(())
        }
    }
}

/// Creates the CA for one port in a new Secret, and adds it to `tls`. `object` is the cluster as
/// Kubernetes stores it, and `cluster` is the same in the form that the plan needs.
pub(super) async fn create_ca(
    client: Client,
    object: &MetaStoreCluster,
    cluster: &ClusterObject,
    tls: &mut Certificates,
    kind: CaKind,
) -> Result<(), Error> {
    let name = ca_secret(cluster, kind);
    // A user requests a rotation with an annotation of the cluster. The new CA records its current
    // value as fulfilled, so that it is not rotated at once.
    let requested = rotation_request(object);
    let first = Ca::create(&name, kind, requested, SystemTime::now())?;
    let data = [
        ("tls.crt", first.signer.certificate.clone()),
        ("tls.key", first.signer.key.clone()),
    ];
    let mut secret = new_secret(cluster, &name, TLS_SECRET_TYPE, data);
    secret.annotations_mut().extend(first.annotations());

    let api: Api<Secret> = Api::namespaced(client, &cluster.namespace);
    // This fails if the name is taken, or if another operator created the CA meanwhile, which the
    // next pass then finds.
    let secret = api.create(&PostParams::default(), &secret).await?;
    tls.cas.extend(Ca::read(&secret, kind));
    Ok(())
}

/// Issues a certificate, stores it in its Secret, and adds it to `tls`. It does nothing if the API
/// server has just rejected the Secret of the CA that would sign it.
pub(super) async fn issue_certificate(
    client: Client,
    cluster: &ClusterObject,
    tls: &mut Certificates,
    desired: &Certificate,
) -> Result<(), Error> {
    let Some(issuer) = tls.ca(desired.ca_kind) else {
        let name = ca_secret(cluster, desired.ca_kind);
        let is_rejected = tls.conflicts.iter().any(|conflict| conflict.name == name);
        return if is_rejected {
            Ok(())
        } else {
            Err(Error::Outdated)
        };
    };

    let mut secret = new_certificate(cluster, desired, issuer, SystemTime::now())?;
    name_issuer(&mut secret);
    apply(client, &json!(secret)).await?;
    tracing::info!(
        cluster = cluster.name,
        secret = desired.secret,
        "certificate issued"
    );
    tls.secrets.insert(secret.name_any(), secret);
    Ok(())
}

/// Starts the next phase of a CA's rotation.
pub(super) async fn rotate_ca(
    client: Client,
    object: &MetaStoreCluster,
    cluster: &ClusterObject,
    tls: &Certificates,
    kind: CaKind,
    phase: RotationPhase,
) -> Result<(), Error> {
    let ca = tls.ca(kind).cloned().ok_or(Error::Outdated)?;
    let name = ca.name.clone();
    let next = ca.with_phase(phase, rotation_request(object), SystemTime::now())?;
    patch_secret(client, &cluster.namespace, &name, &next.patch()).await?;
    tracing::info!(
        cluster = cluster.name,
        authority = name,
        phase = phase.name(),
        "a CA rotation has entered its next phase"
    );
    Ok(())
}

/// Replaces the operator's CAs at once, without a rotation, so that the old and the new CAs never
/// trust each other. This is for a copy that is being detached; no member may run. The next pass
/// issues new certificates.
pub(super) async fn replace_cas(pass: &Pass<'_>) -> Result<(), Error> {
    let tls = &pass.outcome.tls;
    let namespace = &pass.cluster().namespace;
    // During a change of the issuer, `tls.other` has the CAs of the second issuer.
    let other = tls.other.iter().flat_map(|other| &other.cas);
    let former: Vec<_> = tls.cas.iter().chain(other).collect();
    for former in former {
        let name = &former.name;
        // As in `create_ca`, the new CA fulfils a requested rotation.
        let requested = rotation_request(pass.object);
        let next = Ca::create(name, former.kind, requested, SystemTime::now())?;
        patch_secret(pass.client(), namespace, name, &next.patch()).await?;
    }
    Ok(())
}

/// Stores the Secret that contains the CAs of both issuers, while the issuer is being changed.
pub(super) async fn store_trust(
    client: Client,
    cluster: &ClusterObject,
    tls: &Certificates,
) -> Result<(), Error> {
    let files = trust_secret(cluster).zip(combined_trust(cluster, tls));
    let (name, files) = files.ok_or(Error::Outdated)?;
    let secret = new_secret(cluster, &name, "Opaque", files);
    Ok(apply(client, &json!(secret)).await?)
}

/// Copies the client certificate for applications from the Secret of its issuer into the Secret
/// that the applications use. The first issuer of a cluster fills the applications' Secret
/// directly. If that issuer was cert-manager, this function first makes it stop doing so.
pub(super) async fn copy_client_certificate(
    client: Client,
    cluster: &ClusterObject,
    tls: &Certificates,
) -> Result<(), Error> {
    let name = client_secret(cluster);
    let files = copied_client_certificate(cluster, tls).ok_or(Error::Outdated)?;
    release_secret(client.clone(), cluster, &name).await?;
    let mut secret = new_secret(cluster, &name, TLS_SECRET_TYPE, files);
    name_issuer(&mut secret);
    Ok(apply(client, &json!(secret)).await?)
}

/// Adds cert-manager's annotation for the name of the issuer, with the operator as its value. It
/// matters if cert-manager has to fill the Secret later: without the annotation, cert-manager would
/// accept the current certificate, and replace it with one of its own CA only when it expires.
fn name_issuer(secret: &mut Secret) {
    let annotations = secret.metadata.annotations.get_or_insert_default();
    annotations.insert(ISSUER_ANNOTATIONS[0].to_owned(), OPERATOR.to_owned());
}

/// Makes cert-manager stop filling a Secret, by deleting the cluster's `Certificate` of the same
/// name. The Secret remains.
async fn release_secret(client: Client, cluster: &ClusterObject, name: &str) -> kube::Result<()> {
    let object = json!({
        "apiVersion": "cert-manager.io/v1",
        "kind": "Certificate",
        "metadata": { "name": name, "namespace": cluster.namespace },
    });

    let (api, name) = api_and_name(client, &object);
    let Some(certificate) = api.get_metadata_opt(name).await? else {
        return Ok(());
    };
    if !is_owned_by(cluster, &certificate.metadata) {
        return Ok(());
    }

    let uid = certificate.metadata.uid.unwrap_or_default();
    let parameters = DeleteParams {
        preconditions: precondition_uid(&uid).preconditions,
        ..DeleteParams::orphan()
    };
    ignore_not_found(api.delete(name, &parameters).await)
}

#[cfg(test)]
mod tests {
    use metastore_plan::{ConflictCause, ObjectConflict};

    use super::*;
    use crate::testing::{api_with, default_cluster};

    #[tokio::test]
    async fn a_certificate_without_a_ca_is_outdated_unless_the_ca_was_rejected() {
        let cluster = default_cluster();
        let desired = certificates(&cluster).remove(0);
        let (client, mut tls) = (api_with(&[]).0, Certificates::default());
        let result = issue_certificate(client.clone(), &cluster, &mut tls, &desired).await;
        assert!(matches!(result, Err(Error::Outdated)), "{result:?}");
        tls.conflicts.push(ObjectConflict {
            kind: "Secret".into(),
            name: ca_secret(&cluster, desired.ca_kind),
            cause: ConflictCause::Rejected("exceeded quota".into()),
        });
        let result = issue_certificate(client, &cluster, &mut tls, &desired).await;
        assert!(result.is_ok(), "{result:?}");
    }

    /// The annotation makes cert-manager replace this certificate. That is needed if the user
    /// requests cert-manager after the operator has filled the Secret: before the bootstrap, or
    /// before a change to the operator's CA has started.
    #[tokio::test]
    async fn cert_manager_replaces_certificates_of_the_operator() {
        let (client, cluster) = (api_with(&[]).0, default_cluster());
        let (desired, mut tls) = (certificates(&cluster).remove(0), Certificates::default());
        let name = ca_secret(&cluster, desired.ca_kind);
        let ca = Ca::create(&name, desired.ca_kind, None, SystemTime::now());
        tls.cas.push(ca.unwrap());
        let result = issue_certificate(client, &cluster, &mut tls, &desired).await;
        result.unwrap();
        let annotations = tls.secrets[&desired.secret].annotations();
        assert_eq!(annotations["cert-manager.io/issuer-name"], OPERATOR);
        // The operator still recognizes its certificate.
        assert!(tls.is_current(&cluster, &desired));
    }
}
