//! Builds the `Certificate` objects with which the operator requests a cluster's certificates from
//! cert-manager, if the spec has `tls.certManager`. cert-manager writes the certificates into the
//! same Secrets that the operator would use for its own.

use std::net::IpAddr;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use metastore_crd::IssuerReference;
use serde_json::{Value, json};

use super::{CaKind, Certificate, certificates, cluster_object};
use crate::ClusterObject;
use crate::names::CLUSTER_LABEL;

const API_VERSION: &str = "cert-manager.io/v1";
const KIND: &str = "Certificate";

/// Returns a `Certificate` object for each certificate that the cluster needs. The list is empty
/// unless the spec requests cert-manager.
pub fn certificate_objects(cluster: &ClusterObject) -> Vec<Value> {
    let object = |certificate: Certificate| {
        let mut spec = certificate_spec(certificate_issuer(cluster, &certificate)?, &certificate);
        let extra = &cluster.spec.extra_metadata.secrets;
        spec["secretTemplate"] = json!(extra);
        spec["secretTemplate"]["labels"][CLUSTER_LABEL] = json!(cluster.name);
        let body = json!({ "spec": spec });
        let object = cluster_object(cluster, API_VERSION, KIND, &certificate.secret, body);
        Some(object)
    };
    let certificates = certificates(cluster).into_iter();
    certificates.filter_map(object).collect()
}

/// Returns the issuer of cert-manager that signs a certificate; `None` unless the spec requests
/// cert-manager.
pub fn certificate_issuer<'a>(
    cluster: &'a ClusterObject,
    certificate: &Certificate,
) -> Option<&'a IssuerReference> {
    let issuers = cluster.spec.tls.cert_manager.as_ref()?;
    Some(match certificate.ca_kind {
        CaKind::Client => &issuers.client_issuer,
        CaKind::Peer => &issuers.peer_issuer,
    })
}

/// Returns the `Certificate` objects that would make cert-manager overwrite the Secrets that the
/// operator fills itself. The objects have no spec, because they are only used to delete them.
pub(crate) fn competing_certificate_objects(cluster: &ClusterObject) -> Vec<Value> {
    let object = |certificate: Certificate| {
        cluster_object(cluster, API_VERSION, KIND, &certificate.secret, json!({}))
    };
    certificates(cluster).into_iter().map(object).collect()
}

/// Returns the `Certificate` for the client certificate of a user; `None` unless the spec requests
/// cert-manager. `metadata` contains its name and owner.
pub fn user_certificate_object(
    cluster: &ClusterObject,
    certificate: &Certificate,
    metadata: &ObjectMeta,
) -> Option<Value> {
    let issuer = certificate_issuer(cluster, certificate)?;
    Some(json!({
        "apiVersion": API_VERSION,
        "kind": KIND,
        "metadata": metadata,
        "spec": certificate_spec(issuer, certificate),
    }))
}

fn certificate_spec(issuer: &IssuerReference, certificate: &Certificate) -> Value {
    let names = certificate.names.iter();
    let (addresses, names): (Vec<_>, Vec<_>) =
        names.partition(|name| name.parse::<IpAddr>().is_ok());

    let hours = certificate.lifetime.as_secs() / 3600;
    let mut spec = json!({
        "secretName": certificate.secret,
        "commonName": certificate.common_name,
        "duration": format!("{hours}h0m0s"),
        "renewBefore": format!("{}h0m0s", hours / 3),
        "privateKey": { "algorithm": "ECDSA", "size": 256, "rotationPolicy": "Always" },
        "usages": ["digital signature", "server auth", "client auth"],
        "issuerRef": { "group": issuer.group, "kind": issuer.kind, "name": issuer.name },
    });

    for (field, values) in [("dnsNames", names), ("ipAddresses", addresses)] {
        if !values.is_empty() {
            spec[field] = json!(values);
        }
    }
    spec
}
