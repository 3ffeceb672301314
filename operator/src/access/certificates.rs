//! Issues the client certificates that MetaStoreUsers request, at the start of a pass of the
//! controller for users and roles.
//!
//! A certificate is usually in a Secret that belongs to its MetaStoreUser, so that Kubernetes
//! deletes both together. It can also be in a Secret of another namespace, which
//! [`ApplicationSecrets`] fills.
//!
//! Issuing needs no member. So certificates are renewed even if the cluster is paused, hibernated
//! or has no quorum.

use std::sync::Arc;
use std::time::SystemTime;

use k8s_openapi::api::core::v1::Secret;
use kube::{Client, ResourceExt as _};
use metastore_crd::{MetaStoreCluster, MetaStoreUser};
use metastore_plan::access::{not_ready_condition, user_certificate};
use metastore_plan::build::{CaKind, MAX_LIFETIME, ca_secret, is_owned_by, trust_secret};
use metastore_plan::certificates::condition::issues_certificates;
use metastore_plan::{ClusterObject, Reason};

use super::application_secrets::{ApplicationSecrets, permission_condition};
use super::issuance::{Error, Issuance, Issuer};
use super::objects::{AccessObjects, UserCertificates};
use crate::observe::{self, CLIENT_TRUST, Caches, Reader};
use crate::secret::text_value;
use crate::tls::{Ca, not_after};

impl UserCertificates {
    /// Issues the requested certificates that are missing, and renews those that expire soon or
    /// have another CA than the cluster. Removes the certificates of deleted users from the Secrets
    /// of other namespaces.
    pub(super) async fn issue(
        client: &Client,
        caches: &Arc<Caches>,
        object: &MetaStoreCluster,
    ) -> kube::Result<Self> {
        let mut certificates = Self::default();
        // `current` has the issuer whose certificates the members present. The default image is not
        // needed here.
        let current = &observe::cluster(object, "");
        let cached = Reader::cached(client.clone(), caches.clone());
        let namespace = current.namespace.as_str();
        let name = current.name.as_str();

        let objects = AccessObjects::read(&cached, namespace, name).await?;
        let mut stored = ApplicationSecrets::read(client, namespace, name).await?;
        let mut users = objects.users.iter();
        let is_requested = users.any(|user| user.spec.certificate_secret_name.is_some());
        if !is_requested && stored.is_empty() {
            return Ok(certificates);
        }

        // The objects are read again from the API server. Of several objects with the same user
        // name only the oldest counts, and the caches may lack it.
        let reader = Reader::current(client.clone(), caches.clone());
        let objects = AccessObjects::read(&reader, namespace, name).await?;
        stored.remove_former(&objects.user_object_names()).await?;

        // During a change of the issuer, clients get certificates of the new one before the members
        // do. The CA is read only if that issuer is the operator.
        let cluster = &current.with_issuer_for_clients();
        let ca = if issues_certificates(&cluster.spec) {
            certificates.read_ca(&reader, cluster).await?
        } else {
            None
        };
        // While the issuer is being changed, clients must trust the CAs of both issuers.
        let trust = match trust_secret(current) {
            Some(name) if current.issuer_change.trusts_both() => {
                certificates
                    .read_secret(&reader, &current.namespace, &name)
                    .await?
            }
            _ => None,
        };
        let trust = trust.and_then(|secret| text_value(&secret, CLIENT_TRUST));

        let issuer = Issuer {
            client,
            reader,
            cluster,
            ca: ca.as_ref(),
            trust: trust.as_ref(),
        };
        for user in &objects.users {
            match certificates.issue_one(&issuer, user, &mut stored).await {
                Ok(()) => {}
                Err(Error::Unready(condition)) => {
                    certificates.errors.insert(user.name_any(), condition);
                }
                Err(Error::Kubernetes(error)) => return Err(error),
            }
        }
        Ok(certificates)
    }

    /// Issues the certificate of one user, if it requests one.
    async fn issue_one(
        &mut self,
        issuer: &Issuer<'_>,
        user: &MetaStoreUser,
        stored: &mut ApplicationSecrets,
    ) -> Result<(), Error> {
        let Some(secret) = &user.spec.certificate_secret_name else {
            return Ok(());
        };
        let reader = &issuer.reader;
        let cluster = issuer.cluster;
        let other_namespace = user.application_namespace();

        // A certificate for another namespace is named after the user's object. The name of the
        // Secret would not be unique: Secrets of several namespaces can have the same name, and
        // cert-manager creates its Secret in the user's namespace.
        let name = match other_namespace {
            Some(_) => user.name_any(),
            None => secret.clone(),
        };
        // This fails if the cluster cannot issue the certificate, for example because all its
        // certificates come from `tls.secrets`, or because the user name is reserved.
        let desired = user_certificate(cluster, user.user_name(), &name).map_err(Error::Unready)?;

        let namespace = other_namespace.unwrap_or(&cluster.namespace);
        let existing = match self.read_secret(reader, namespace, secret).await {
            Err(kube::Error::Api(status)) if other_namespace.is_some() && status.code == 403 => {
                let condition = permission_condition(namespace, &status.message);
                return Err(Error::Unready(condition));
            }
            existing => existing?,
        };
        // `existing` is the Secret that the application mounts. cert-manager fills a separate one,
        // `desired.secret`, from which the operator copies the certificate. With the operator's own
        // CA there is no second Secret.
        let issued = if desired.secret == name {
            None
        } else {
            let namespace = &cluster.namespace;
            self.read_secret(reader, namespace, &desired.secret).await?
        };

        let issuance = Issuance {
            issuer,
            user,
            desired,
            existing,
            issued,
        };
        match issuance.run(stored).await {
            Err(Error::Kubernetes(kube::Error::Api(status))) => {
                let condition = not_ready_condition(Reason::ObjectRefused, status.message);
                Err(Error::Unready(condition))
            }
            result => result,
        }
    }

    /// Returns the operator's CA for the client port, and notes the version of its Secret. Returns
    /// `None` until the CA exists.
    async fn read_ca(
        &mut self,
        reader: &Reader,
        cluster: &ClusterObject,
    ) -> kube::Result<Option<Ca>> {
        let namespace = &cluster.namespace;
        let name = ca_secret(cluster, CaKind::Client);
        let secret = reader.get::<Secret>(namespace, &name).await?;
        let version = secret.as_ref().and_then(|secret| secret.resource_version());
        self.versions.insert((namespace.clone(), name), version);
        let owned = secret.filter(|secret| is_owned_by(cluster, &secret.metadata));
        Ok(owned.and_then(|secret| Ca::read(&secret, CaKind::Client)))
    }

    /// Returns a Secret, if it exists, and notes its version for the check of an idle cluster. If
    /// it has a certificate, it also notes when that must be renewed.
    async fn read_secret(
        &mut self,
        reader: &Reader,
        namespace: &str,
        name: &str,
    ) -> kube::Result<Option<Secret>> {
        let secret = reader.get::<Secret>(namespace, name).await?;
        let version = secret.as_ref().and_then(|secret| secret.resource_version());
        let key = (namespace.to_owned(), name.to_owned());
        self.versions.insert(key, version);
        let renewal = secret.as_ref().and_then(renewal_time);
        self.renew_at = self.renew_at.into_iter().chain(renewal).min();
        Ok(secret)
    }
}

/// Returns when a certificate must be renewed: 30 days, a third of the longest lifetime, before it
/// expires. Returns `None` if the Secret has none.
pub(super) fn renewal_time(secret: &Secret) -> Option<SystemTime> {
    not_after(&text_value(secret, "tls.crt")?)?.checked_sub(MAX_LIFETIME / 3)
}
