//! What `metastore undelete` may do, and what it must do.

use std::collections::BTreeSet;

use bytes::Bytes;
use metastore_proto::mvccpb::KeyValue;

use super::{History, Keys, has_prefix};
use crate::mistakes::step::Node;
use crate::mistakes::verdict::{CheckResult, Violation, require};

/// What the flags and the exit of the command promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// It has succeeded without `--yes`.
    Planned,
    Finished,
    Refused,
    /// It was killed, or has lost its cluster.
    Interrupted,
}

/// A run of the command, or several at once, while no other client has written.
pub(crate) struct Undelete<'u> {
    pub(crate) node: Node,
    pub(crate) effect: Effect,
    /// The keys that it has named, each with its outcome.
    pub(crate) lines: Vec<(Bytes, String)>,
    /// The revision of the cluster before the command.
    pub(crate) began: i64,
    /// The history of the cluster after it.
    pub(crate) live: &'u History,
}

impl Undelete<'_> {
    /// Judges it on the assumption that it has read this past state.
    pub(crate) fn check(&self, past: &Keys) -> CheckResult {
        let node = self.node;
        let before = self.live.keys_at(self.began).unwrap_or_default();
        let is_kubernetes = [past, &before]
            .iter()
            .any(|keys| keys.contains_key(&b"compact_rev_key"[..]));
        let has_keys = past.values().any(has_prefix);

        let mut created = BTreeSet::new();
        for change in self.live.changes_in(self.began + 1..=i64::MAX) {
            let revision = change.mod_revision;
            let old = past.get(&change.key);
            let is_allowed = !is_kubernetes
                && matches!(self.effect, Effect::Finished | Effect::Interrupted)
                && old.is_some_and(|old| is_return_of(old, change));
            require(is_allowed, Violation::WrongUndelete(node, revision))?;
            created.insert(&change.key);
        }

        let reported = self.keys_with("created");
        let is_true = reported.iter().all(|key| created.contains(key));
        require(is_true, Violation::WrongReport(node))?;
        let named = match self.effect {
            Effect::Interrupted => return Ok(()),
            Effect::Refused => {
                return require(is_kubernetes || !has_keys, Violation::FalseAlarm(node));
            }
            Effect::Planned => self.keys_with("missing"),
            Effect::Finished => reported,
        };

        let selected = past.values().filter(|old| has_prefix(old));
        let absent = selected.filter(|old| !before.contains_key(&old.key));
        let (leased, missing): (Vec<_>, Vec<_>) = absent.partition(|old| old.lease != 0);
        let missing = BTreeSet::from_iter(missing.iter().map(|old| &old.key));
        let leased = BTreeSet::from_iter(leased.iter().map(|old| &old.key));
        let is_complete = self.effect == Effect::Planned || created == missing;
        require(is_complete, Violation::IncompleteUndelete(node))?;
        require(
            !is_kubernetes && named == missing && self.keys_with("hadLease") == leased,
            Violation::WrongReport(node),
        )
    }

    fn keys_with(&self, outcome: &str) -> BTreeSet<&Bytes> {
        let lines = self.lines.iter().filter(|(_, other)| other == outcome);
        lines.map(|(key, _)| key).collect()
    }
}

/// Returns whether a change creates a key with its old bytes, and neither has a lease.
fn is_return_of(old: &KeyValue, change: &KeyValue) -> bool {
    let is_creation = change.version == 1;
    is_creation
        && has_prefix(change)
        && change.value == old.value
        && change.lease == 0
        && old.lease == 0
}
