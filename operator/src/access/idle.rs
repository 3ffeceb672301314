//! Recognizes cheaply that the users and roles of a cluster are still as requested, so that the
//! controller for users and roles can skip a periodic pass.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use metastore_plan::ClusterObject;

use super::objects::AccessObjects;
use super::store::AccessClient;
use crate::members::MemberClient;
use crate::observe::{ObjectVersions, Reader};

/// A cluster whose users and roles were as requested when they were last compared.
pub(super) struct IdleAccess {
    members: MemberClient,
    /// Whether authentication is enabled, and the members' auth revision, which grows with every
    /// change of a user or role.
    auth: (bool, u64),
    /// The Secrets that determine how users authenticate, and those with their certificates.
    secrets: ObjectVersions,
    /// Time when the next certificate must be renewed.
    renew_at: Option<SystemTime>,
}

impl IdleAccess {
    /// Remembers the state at the end of a pass that had nothing to change. `logins` are the
    /// versions of the Secrets that determine how users authenticate.
    pub(super) fn new(
        members: MemberClient,
        store: &AccessClient,
        cluster: &ClusterObject,
        objects: &AccessObjects,
        logins: BTreeMap<String, Option<String>>,
    ) -> Arc<Self> {
        let certificates = &objects.certificates;
        let mut secrets = ObjectVersions::of_secrets(&cluster.namespace, logins);
        for ((namespace, name), version) in &certificates.versions {
            secrets.add_secret(namespace, name, version.clone());
        }
        Arc::new(Self {
            members,
            auth: (store.enabled, store.revision),
            secrets,
            renew_at: certificates.renew_at,
        })
    }

    /// Returns whether neither the members nor the Secrets have changed, and no certificate must be
    /// renewed. The MetaStoreUsers and MetaStoreRoles need no check, because a change of one
    /// triggers a full pass.
    pub(super) async fn is_unchanged(&self, reader: &Reader) -> bool {
        if self.renew_at.is_some_and(|time| time <= SystemTime::now()) {
            return false;
        }
        let store = AccessClient::open(&self.members).await;
        let is_same = store.is_ok_and(|store| (store.enabled, store.revision) == self.auth);
        is_same && self.secrets.are_current(reader).await
    }
}
