//! Executes the writes of a reconcile pass: the objects and certificates that the pass maintains
//! for a cluster, before it selects its step. What the API server rejects is recorded as a conflict
//! and does not end the pass.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Secret;
use kube::api::{PatchParams, PostParams};
use kube::{Api, Client};
use metastore_crd::MetaStoreCluster;
use metastore_plan::build::{ca_secret, client_secret, trust_secret};
use metastore_plan::certificates::ca_rotation::is_paused;
use metastore_plan::certificates::condition::ca_rotation_condition;
use metastore_plan::writes::{Write, ca_rotations, needs_certificates};
use metastore_plan::{ClusterObject, ConflictCause, ObjectConflict};
use rand::distr::{Alphanumeric, SampleString as _};

use super::certificates::{
    copy_client_certificate, create_ca, issue_certificate, rotate_ca, store_trust,
};
use super::claims;
use super::conflicts::conflict_from_error;
use super::error::Error;
use super::objects::{apply_if_known, apply_object, patch_secret, remove};
use super::pass::Outcome;
use super::templates::restore_template;
use crate::observe::{Certificates, KnownObjects, Observation, TOKEN_KEY, identity};
use crate::secret::new_secret;

/// The length of the key with which members sign JWTs. This many letters and digits contain 571
/// random bits, more than the longest supported hash has.
const TOKEN_KEY_LENGTH: usize = 96;

/// Executes all writes, and returns their outcome. `tls` has the certificates that were read before
/// the observation. `known` remembers across passes what was applied.
pub(crate) async fn execute_writes(
    client: Client,
    object: &MetaStoreCluster,
    observation: &Observation,
    tls: Certificates,
    writes: &[Write],
    known: &KnownObjects,
) -> Result<Outcome, Error> {
    let observed = &observation.observed;
    let cluster = &observation.observed.cluster;
    let mut outcome = Outcome {
        tls,
        ..Outcome::default()
    };

    // `rotated` collects the phases that CAs enter in this pass, which the observation does not
    // show yet.
    let mut rotated = BTreeMap::new();
    for write in writes {
        let result = execute_write(
            client.clone(),
            object,
            observation,
            &mut outcome,
            write,
            known,
        );
        match (result.await, write) {
            (Ok(()), Write::RotateCa { kind, phase }) => drop(rotated.insert(*kind, *phase)),
            (Ok(()), _) => {}
            (Err(error), _) => record_failure(&mut outcome, cluster, write, error)?,
        }
    }

    // The condition of the certificates reports a running CA rotation, and otherwise their state. A
    // new cluster gets neither certificates nor this condition while other objects have its names
    // (`needs_certificates`).
    if needs_certificates(observed) {
        let rotations = ca_rotations(cluster, &observation.objects, &rotated);
        // A rotation does not count as running while the issuer is being changed, while the cluster
        // is paused, or if a certificate could not be stored.
        let is_rotating = !rotations.is_empty()
            && cluster.issuer_change.phase.is_none()
            && !is_paused(cluster, &outcome.tls.conflicts);
        outcome.tls_condition = if is_rotating {
            Some(ca_rotation_condition(observed, &rotations))
        } else {
            outcome.tls.condition(cluster)
        };
    }
    Ok(outcome)
}

async fn execute_write(
    client: Client,
    object: &MetaStoreCluster,
    observation: &Observation,
    outcome: &mut Outcome,
    write: &Write,
    known: &KnownObjects,
) -> Result<(), Error> {
    let cluster = &observation.observed.cluster;
    let tls = &mut outcome.tls;

    match write {
        Write::CreateCa { .. } | Write::IssueCertificate(_) | Write::RequestCertificate(_) => {
            write_certificate(client, object, cluster, tls, write, known).await
        }
        Write::ForOtherIssuer(write) => {
            // During a change of the issuer, the operator also maintains the certificates of the
            // second issuer: first the next one, and later the former one.
            let other = cluster.with_other_issuer().zip(tls.other.as_deref_mut());
            let (cluster, tls) = other.ok_or(Error::Outdated)?;
            write_certificate(client, object, &cluster, tls, write, known).await
        }
        Write::StoreTrust => store_trust(client, cluster, tls).await,
        Write::CopyClientCertificate => copy_client_certificate(client, cluster, tls).await,
        Write::RotateCa { kind, phase } => {
            rotate_ca(client, object, cluster, tls, *kind, *phase).await
        }
        Write::Delete(obsolete) => Ok(remove(client, cluster, obsolete).await?),
        Write::Apply(desired) => {
            let stored = apply_object(client, desired).await?;
            known.applied.record(desired, Some(&stored));
            Ok(())
        }
        Write::ApplyIfKnown(desired) => {
            // Kubernetes may not know the kind, such as one of the Prometheus operator. That is no
            // error.
            let stored = apply_if_known(client, desired).await?;
            known.applied.record(desired, stored.as_ref());
            Ok(())
        }
        Write::CreateTokenKey { secret } => Ok(create_token_key(client, cluster, secret).await?),
        Write::PatchClaim { ordinal, patch } => {
            Ok(claims::patch(client, cluster, *ordinal, patch).await?)
        }
        Write::PatchSecret { secret, patch } => {
            Ok(patch_secret(client, &cluster.namespace, secret, patch).await?)
        }
        Write::CheckExpansion { ordinal, claim } => {
            let dry_run = PatchParams::default().dry_run();
            Ok(claims::expand(client, cluster, *ordinal, claim, dry_run).await?)
        }
        Write::RestoreTemplate(source) => {
            outcome.restored_set = restore_template(client, observation, *source, known).await?;
            Ok(())
        }
    }
}

/// Executes a write that creates a CA or a certificate. During a change of the issuer, `cluster`
/// and `tls` must both be the variants for the issuer that the write is about.
async fn write_certificate(
    client: Client,
    object: &MetaStoreCluster,
    cluster: &ClusterObject,
    tls: &mut Certificates,
    write: &Write,
    known: &KnownObjects,
) -> Result<(), Error> {
    match write {
        Write::CreateCa { kind } => create_ca(client, object, cluster, tls, *kind).await,
        Write::IssueCertificate(desired) => issue_certificate(client, cluster, tls, desired).await,
        Write::RequestCertificate(desired) => {
            // If Kubernetes does not know the kind `Certificate`, cert-manager is not installed.
            let stored = apply_if_known(client, desired).await?;
            tls.lacks_cert_manager |= stored.is_none();
            known.applied.record(desired, stored.as_ref());
            Ok(())
        }
        _ => unreachable!("{write:?} creates no certificate"),
    }
}

pub(super) fn random_token_key() -> String {
    Alphanumeric.sample_string(&mut rand::rng(), TOKEN_KEY_LENGTH)
}

async fn create_token_key(client: Client, cluster: &ClusterObject, name: &str) -> kube::Result<()> {
    let secret = new_secret(cluster, name, "Opaque", [(TOKEN_KEY, random_token_key())]);
    let secrets: Api<Secret> = Api::namespaced(client, &cluster.namespace);
    let created = secrets.create(&PostParams::default(), &secret).await;
    created.map(drop)
}

/// Records a write that the API server has rejected, or a certificate that could not be generated.
/// Other errors, such as an unreachable API server, are returned and end the pass.
fn record_failure(
    outcome: &mut Outcome,
    cluster: &ClusterObject,
    write: &Write,
    error: Error,
) -> Result<(), Error> {
    match (write, &error) {
        // The dry run of an expansion may be rejected, for example by a quota or a webhook without
        // support for dry runs. That is noted apart from the conflicts, and must not prevent the
        // steps that restore failed members.
        (Write::CheckExpansion { .. }, Error::Kubernetes(kube::Error::Api(status))) => {
            outcome.rejections.expansion = Some(status.message.clone());
            return Ok(());
        }
        // A concurrent change of the StatefulSet, or a missing permission, must not prevent those
        // steps either.
        (Write::RestoreTemplate(_), Error::Kubernetes(kube::Error::Api(status))) => {
            tracing::debug!(
                error = status.message,
                "the check of a StatefulSet will be repeated"
            );
            return Ok(());
        }
        _ => {}
    }

    let (kind, name) = subject(cluster, write);
    let conflict = match error {
        Error::Kubernetes(error) => conflict_from_error(&kind, &name, error)?,
        Error::Issue(error) => ObjectConflict {
            kind,
            name,
            cause: ConflictCause::Rejected(error.to_string()),
        },
        error @ (Error::Members(_) | Error::Outdated) => return Err(error),
    };

    // A CA or certificate that could not be created is also noted with the other certificates of
    // its issuer, from which their condition is derived.
    let (tls, write) = match write {
        Write::ForOtherIssuer(write) => (outcome.tls.other.as_deref_mut(), &**write),
        write => (Some(&mut outcome.tls), write),
    };
    let is_issued = matches!(write, Write::CreateCa { .. } | Write::IssueCertificate(_));
    if is_issued && let Some(tls) = tls {
        tls.conflicts.push(conflict.clone());
    }
    outcome.rejections.conflicts.push(conflict);
    Ok(())
}

/// Returns the kind and name of the object that a write changes.
fn subject(cluster: &ClusterObject, write: &Write) -> (String, String) {
    let secret = |name: String| ("Secret".to_owned(), name);
    match write {
        Write::CreateCa { kind } | Write::RotateCa { kind, .. } => {
            secret(ca_secret(cluster, *kind))
        }
        Write::IssueCertificate(certificate) => secret(certificate.secret.clone()),
        Write::ForOtherIssuer(write) => match cluster.with_other_issuer() {
            Some(other) => subject(&other, write),
            None => subject(cluster, write),
        },
        Write::PatchSecret { secret: name, .. } => secret(name.clone()),
        Write::StoreTrust => secret(trust_secret(cluster).unwrap_or_default()),
        Write::CopyClientCertificate => secret(client_secret(cluster)),
        Write::CreateTokenKey { secret: name } => secret(name.clone()),
        Write::RequestCertificate(object)
        | Write::Delete(object)
        | Write::Apply(object)
        | Write::ApplyIfKnown(object) => identity(object),
        Write::PatchClaim { ordinal, .. } | Write::CheckExpansion { ordinal, .. } => {
            let name = format!("data-{}", cluster.name_of(*ordinal));
            ("PersistentVolumeClaim".into(), name)
        }
        Write::RestoreTemplate(_) => ("StatefulSet".into(), cluster.name.clone()),
    }
}
