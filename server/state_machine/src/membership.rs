//! The members of the cluster according to the log (etcd: `server/etcdserver/api/membership`).
//! Commands of the log change this table, and the rest of the member reads it through the
//! `StateView`.
//!
//! Members are identified and ordered by id, and the ids of removed members are never reused. The
//! table defines the desired members and voters, and the `raft` crate changes raft's own membership
//! accordingly. Only the initial members go the other way: they come from raft's first entry,
//! through [`crate::StateMachine::apply_membership`].

mod change;
pub mod identity;

use std::collections::{BTreeMap, BTreeSet};

use metastore_proto::commandpb::MemberAttributes;
use metastore_proto::etcdserverpb::Member;

/// The members, the removed members, and the properties of the cluster on which all members agree.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Members {
    pub(crate) by_id: BTreeMap<u64, Member>,
    pub(crate) removed: BTreeSet<u64>,
    pub(crate) cluster_id: u64,
    pub(crate) origin: u64,
    pub(crate) origin_content: Option<u64>,
    pub(crate) cluster_version: Option<String>,
    pub(crate) downgrade_target: Option<String>,
}

impl Members {
    /// Returns all members including learners, by ascending id.
    pub fn iter(&self) -> impl Iterator<Item = &Member> {
        self.by_id.values()
    }

    /// Returns the number of members including learners.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Returns the checksum of the restored data with which the cluster began; 0 if it began
    /// otherwise.
    pub fn origin(&self) -> u64 {
        self.origin
    }

    /// Returns a second checksum of the restored data. It covers all of it, whereas
    /// [`Self::origin`] covers only the newest part. It is missing if the cluster was not restored,
    /// or if an earlier version has restored it.
    pub fn origin_content(&self) -> Option<u64> {
        self.origin_content
    }

    pub fn get(&self, id: u64) -> Option<&Member> {
        self.by_id.get(&id)
    }

    /// Returns the ids of removed members in ascending order.
    pub fn removed(&self) -> impl Iterator<Item = u64> {
        self.removed.iter().copied()
    }

    pub fn is_removed(&self, id: u64) -> bool {
        self.removed.contains(&id)
    }

    /// Returns whether a member has published its client URLs, which it does at its first start.
    pub fn has_published(&self, id: u64) -> bool {
        self.get(id)
            .is_some_and(|member| !member.client_urls.is_empty())
    }

    /// Returns whether this is a member without a vote.
    pub fn is_learner(&self, id: u64) -> bool {
        self.get(id).is_some_and(|member| member.is_learner)
    }

    /// Returns the cluster id; 0 if it is not known yet.
    pub fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    /// Returns the version that all members support as `major.minor.patch`, or None before the
    /// first leader has set it.
    pub fn cluster_version(&self) -> Option<&str> {
        self.cluster_version.as_deref()
    }

    /// Returns the target version of an enabled downgrade as `major.minor.patch`.
    pub fn downgrade_target(&self) -> Option<&str> {
        self.downgrade_target.as_deref()
    }

    pub(crate) fn has_never_had_members(&self) -> bool {
        self.by_id.is_empty() && self.removed.is_empty()
    }

    /// Returns the member with its new attributes, or None if they are unchanged or the member is
    /// unknown.
    pub(crate) fn with_attributes(&self, attributes: &MemberAttributes) -> Option<Member> {
        let member = self.by_id.get(&attributes.member_id)?;
        let updated = Member {
            name: attributes.name.clone(),
            client_urls: attributes.client_urls.clone(),
            ..member.clone()
        };
        (updated != *member).then_some(updated)
    }
}

impl FromIterator<Member> for Members {
    fn from_iter<T: IntoIterator<Item = Member>>(members: T) -> Self {
        Self {
            by_id: members.into_iter().map(|one| (one.id, one)).collect(),
            ..Self::default()
        }
    }
}

/// Returns whether `text` is a semantic version: three numbers, optionally followed by `-` and a
/// pre-release, and by `+` and build metadata.
pub(crate) fn is_version(text: &str) -> bool {
    let release = text.split('+').next().unwrap_or(text);
    let numbers = release.split('-').next().unwrap_or(release);
    let mut parts = numbers.split('.');
    // `number` takes the next part, and checks that it is a number without a sign.
    let mut number = || matches!(parts.next(), Some(part) if part.bytes().all(|b| b.is_ascii_digit()) && part.parse::<i64>().is_ok());
    number() && number() && number() && parts.next().is_none()
}

/// Logs the differences between two states of the members (etcd: `api/membership/cluster.go`).
pub(crate) fn log_member_changes(local_id: u64, previous: &Members, next: &Members) {
    let hex = |id: u64| format!("{id:x}");
    let cluster_id = hex(next.cluster_id());
    let local_member_id = hex(local_id);

    for member in previous.iter().filter(|old| next.get(old.id).is_none()) {
        tracing::info!(
            cluster_id,
            local_member_id,
            removed_remote_peer_id = hex(member.id),
            removed_remote_peer_urls = ?member.peer_urls,
            removed_remote_peer_is_learner = member.is_learner,
            "removed member"
        );
    }

    for member in next.iter() {
        match previous.get(member.id) {
            None => tracing::info!(
                cluster_id,
                local_member_id,
                added_peer_id = hex(member.id),
                added_peer_peer_urls = ?member.peer_urls,
                added_peer_is_learner = member.is_learner,
                "added member"
            ),
            Some(old) if old.peer_urls != member.peer_urls => tracing::info!(
                cluster_id,
                local_member_id,
                updated_remote_peer_id = hex(member.id),
                updated_remote_peer_urls = ?member.peer_urls,
                updated_remote_peer_is_learner = member.is_learner,
                "updated member"
            ),
            Some(old) if old.is_learner && !member.is_learner => tracing::info!(
                cluster_id,
                local_member_id,
                promoted_member_id = hex(member.id),
                "promote member"
            ),
            Some(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, name: &str, learner: bool) -> Member {
        Member {
            id,
            name: name.into(),
            peer_urls: vec![format!("http://peer{id}:2380")],
            client_urls: Vec::new(),
            is_learner: learner,
        }
    }

    #[test]
    fn unchanged_attributes_are_ignored() {
        let existing = member(1, "a", false);
        let members = Members {
            by_id: [(1, existing)].into(),
            removed: [2].into(),
            ..Members::default()
        };
        let attributes = |member_id, name: &str| MemberAttributes {
            member_id,
            name: name.into(),
            client_urls: Vec::new(),
        };
        assert_eq!(members.with_attributes(&attributes(2, "b")), None);
        assert_eq!(members.with_attributes(&attributes(1, "a")), None);
        let named = members.with_attributes(&attributes(1, "b"));
        assert_eq!(named.map(|member| member.name).as_deref(), Some("b"));
    }

    #[test]
    fn versions_have_three_numbers() {
        for valid in ["3.7.0", "3.7.0-rc.1", "3.7.0+git", "0.0.0"] {
            assert!(is_version(valid), "{valid}");
        }
        for invalid in [
            "",
            "3.7",
            "3.7.0.1",
            "3..0",
            "a.b.c",
            "3.7.-1",
            "3.7.99999999999999999999",
        ] {
            assert!(!is_version(invalid), "{invalid}");
        }
    }
}
