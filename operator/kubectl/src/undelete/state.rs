//! What `undelete` has read from its two API servers: the namespace in the [`Past`], and what the
//! [`Live`] cluster has of it. The plan is computed from these two states.
//!
//! The checks here end the command before it writes anything, for example if the user has named the
//! wrong context.

use std::collections::BTreeMap;

use anyhow::{bail, ensure};
use kube::ResourceExt as _;
use kube::core::DynamicObject;

use super::kind::{Kind, ObjectId, Selector};

/// A namespace in the past.
#[derive(Default)]
pub(super) struct Past {
    /// The namespace itself and its objects.
    pub(super) objects: BTreeMap<ObjectId, PastObject>,
    /// The kinds that could not be listed, each with the message of the API server.
    pub(super) unreadable: Vec<(Kind, String)>,
    /// The aggregated API groups. Another server serves them from its own data, so the backup does
    /// not have their objects.
    pub(super) aggregated_groups: Vec<String>,
}

pub(super) struct PastObject {
    pub(super) kind: Kind,
    pub(super) object: DynamicObject,
}

impl Past {
    /// Fails if a selector of `--only` or `--skip` matches nothing, so that a typing error does not
    /// go unnoticed.
    pub(super) fn check_selector(&self, selector: &Selector) -> anyhow::Result<()> {
        let mut objects = self.objects.iter();
        let mut unreadable = self.unreadable.iter();
        if objects.any(|(id, past)| selector.matches(&past.kind, &id.name))
            || unreadable.any(|(kind, _)| selector.matches_kind(kind))
        {
            return Ok(());
        }
        let kind = &selector.kind;
        match &selector.name {
            Some(name) => bail!("the namespace had no {kind}/{name}"),
            None => bail!("the namespace had no object of the kind {kind}"),
        }
    }
}

/// What the live cluster has of a [`Past`].
#[derive(Default)]
pub(super) struct Live {
    /// The live objects that have the names of past ones, the owners of past objects, and the
    /// volumes of past claims.
    pub(super) objects: BTreeMap<ObjectId, DynamicObject>,
    /// The objects that the API server does not accept, each with its message.
    pub(super) refusals: BTreeMap<ObjectId, String>,
}

/// What identifies the store behind an API server.
pub(super) struct Identity {
    /// The UID of the namespace `kube-system`, which cannot be deleted.
    pub(super) cluster: String,
    pub(super) revision: u64,
}

/// Fails unless `past` is an earlier state of `live`.
///
/// `past` must have been read after `live`. The revision of a store never decreases, so a lower
/// revision then proves that `past` comes from another store, whatever the addresses of the API
/// servers are.
pub(super) fn check_identities(past: &Identity, live: &Identity) -> anyhow::Result<()> {
    ensure!(
        past.cluster == live.cluster,
        "the contexts belong to different clusters: kube-system has the UID {} in the past, and {} \
         in the live cluster",
        past.cluster,
        live.cluster
    );
    ensure!(
        past.revision < live.revision,
        "--from-context is not earlier than the live cluster (revisions {} and {}): both contexts \
         lead to the same store, or they are swapped",
        past.revision,
        live.revision
    );
    Ok(())
}

/// Fails if the namespace cannot be restored, because it is being deleted in this past or in the
/// live cluster.
pub(super) fn check_namespace(
    past: &DynamicObject,
    live: Option<&DynamicObject>,
) -> anyhow::Result<()> {
    let name = past.name_any();
    ensure!(
        !is_being_deleted(past),
        "the namespace {name} was already being deleted in this past; serve the revision that \
         `metastore history --deleted` prints for it"
    );
    ensure!(
        !live.is_some_and(is_being_deleted),
        "the namespace {name} is still Terminating, and accepts no objects; `kubectl describe \
         namespace {name}` shows what it waits for"
    );
    Ok(())
}

pub(super) fn is_being_deleted(object: &DynamicObject) -> bool {
    object.metadata.deletion_timestamp.is_some()
}
