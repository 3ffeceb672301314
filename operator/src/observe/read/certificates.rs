//! Reads the Secrets with the CAs and certificates of a cluster. A reconcile pass for the cluster
//! reads all of them at its start. The controller for users and roles reads only the operator's own
//! client certificate. `interpret/certificates.rs` judges their content.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use metastore_plan::ClusterObject;
use metastore_plan::build::{
    CaKind, ca_secret, certificates, client_secret, client_secret_source, is_owned_by, trust_secret,
};
use metastore_plan::certificates::condition::issues_certificates;
use metastore_plan::names::{OPERATOR_USER, secrets};

use super::reader::Reader;
use crate::members::ClientIdentity;
use crate::observe::interpret::certificates::{Certificates, combined_trust_secret, identity};
use crate::observe::interpret::operator_user::name_in;
use crate::tls::Ca;

/// Reads the Secrets of a cluster's CAs and certificates. While the issuer is being changed, it
/// reads those of both issuers.
pub(crate) async fn read_certificates(
    reader: &Reader,
    cluster: &ClusterObject,
) -> kube::Result<Certificates> {
    let mut certificates = read_issuer(reader, cluster).await?;
    if let Some(other) = cluster.with_other_issuer() {
        let other = read_issuer(reader, &other).await?;
        certificates.versions.extend(other.versions.clone());
        certificates.other = Some(Box::new(other));
    }
    Ok(certificates)
}

/// Reads the Secrets of one issuer: the one that `cluster` names.
async fn read_issuer(reader: &Reader, cluster: &ClusterObject) -> kube::Result<Certificates> {
    let mut result = Certificates::default();
    if !cluster.spec.tls.enabled {
        return Ok(result);
    }

    let namespace = cluster.namespace.as_str();
    let read = async |name: String| {
        let secret = reader.get::<Secret>(namespace, &name).await?;
        Ok::<_, kube::Error>((name, secret))
    };

    let names = secrets(cluster);
    let mut names_to_read = BTreeSet::from([names.server, names.peer, names.operator]);
    // The CAs are read only if the operator itself is the issuer. A CA that the cluster does not
    // own is ignored.
    if issues_certificates(&cluster.spec) {
        names_to_read.extend(
            certificates(cluster)
                .into_iter()
                .map(|certificate| certificate.secret),
        );
        for kind in CaKind::ALL {
            let (name, secret) = read(ca_secret(cluster, kind)).await?;
            result.versions.insert(name, version(secret.as_ref()));
            let owned = secret.filter(|secret| is_owned_by(cluster, &secret.metadata));
            let ca = owned.and_then(|secret| Ca::read(&secret, kind));
            result.cas.extend(ca);
        }
    }

    // A change of the issuer adds the Secret with the CAs of both issuers. From the second issuer
    // on, the operator also copies the applications' certificate from `source` into their Secret.
    names_to_read.extend(trust_secret(cluster));
    if let Some(source) = client_secret_source(cluster) {
        names_to_read.extend([source, client_secret(cluster)]);
    }

    for (name, secret) in try_join_all(names_to_read.into_iter().map(read)).await? {
        let version = version(secret.as_ref());
        result.versions.insert(name.clone(), version);
        result.secrets.extend(secret.map(|secret| (name, secret)));
    }
    Ok(result)
}

fn version(secret: Option<&Secret>) -> Option<String> {
    secret.and_then(|secret| secret.resource_version())
}

/// Returns the client certificate of the operator, for controllers that need no other certificate.
pub(crate) async fn operator_identity(
    reader: &Reader,
    cluster: &ClusterObject,
) -> kube::Result<Option<ClientIdentity>> {
    if !cluster.spec.tls.enabled {
        return Ok(None);
    }
    let name = secrets(cluster).operator;
    let secret = reader.get::<Secret>(&cluster.namespace, &name).await?;
    let trust = match combined_trust_secret(cluster) {
        Some(name) => reader.get::<Secret>(&cluster.namespace, &name).await?,
        None => None,
    };
    Ok(secret.map(|secret| identity(&secret, trust.as_ref())))
}

/// Returns the user name under which members authenticate the operator: the common name of its
/// certificate, which an administrator may have provided. The inner error says why there is no such
/// name. Authentication must then not be enabled, because the operator would lock itself out.
pub(crate) async fn operator_user(
    reader: &Reader,
    cluster: &ClusterObject,
) -> kube::Result<Result<String, String>> {
    let Some(names) = &cluster.spec.tls.secrets else {
        return Ok(Ok(OPERATOR_USER.to_owned()));
    };
    let secret = reader
        .get::<Secret>(&cluster.namespace, &names.operator)
        .await?;
    Ok(name_in(&names.operator, secret.as_ref()))
}
