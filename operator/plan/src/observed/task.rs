//! The part of the observation that describes the active task, and the kinds of tasks with their
//! priorities. The operator selects the task to run by these priorities, and `task.rs` decides its
//! steps.

use metastore_crd::{
    Compact, DefragmentMembers, DetachCopy, MetaStoreTaskSpec, MoveLeader, RecoverQuorum,
    ReplaceMember, RestoreInPlace,
};
use serde::Deserialize;

use crate::MemberId;

/// A requested task, with the target that was recorded when it started.
#[derive(Clone, Debug, PartialEq)]
pub struct Task {
    pub spec: MetaStoreTaskSpec,
    /// The Unix time of the task's creation.
    pub created: i64,
    /// The Unix time at which the task started; `None` until then.
    pub started_at: Option<i64>,
    /// ID of the member that the task replaces.
    pub member: Option<MemberId>,
    /// UID of the pod whose node is shut down according to the task.
    pub fenced: Option<String>,
    /// The revision to which the task compacts.
    pub revision: Option<i64>,
    /// The revision that the survivor of a recovery has reported before the recovery.
    pub survivor_revision: Option<i64>,
}

impl Task {
    /// Returns a task that has not started; `created` is its creation time in Unix time.
    pub fn new(spec: MetaStoreTaskSpec, created: i64) -> Self {
        Self {
            spec,
            created,
            started_at: None,
            member: None,
            fenced: None,
            revision: None,
            survivor_revision: None,
        }
    }

    pub fn kind(&self) -> TaskKind<'_> {
        TaskKind::of(&self.spec)
    }
}

/// The operation of a task. The spec has an optional field for each, of which the API server
/// accepts exactly one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum TaskKind<'a> {
    RecoverQuorum(&'a RecoverQuorum),
    Restore(&'a RestoreInPlace),
    DetachCopy(&'a DetachCopy),
    Defragment(&'a DefragmentMembers),
    Compact(&'a Compact),
    MoveLeader(&'a MoveLeader),
    ReplaceMember(&'a ReplaceMember),
    /// An operation that only a later version of the operator knows.
    Unsupported,
}

/// The order in which tasks run. A task that waits for a quorum or a member must not block a task
/// that brings them back. Tasks with the same priority run in order of their age.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TaskPriority {
    /// The task rescues the cluster. It neither waits for stable members nor times out.
    Emergency,
    Repair,
    Maintenance,
}

impl<'a> TaskKind<'a> {
    pub fn of(spec: &'a MetaStoreTaskSpec) -> Self {
        // The pattern has no `..`, so that a new field does not compile until it has a kind.
        let MetaStoreTaskSpec {
            cluster_name: _,
            ttl_seconds_after_finished: _,
            recover_quorum,
            restore,
            detach_copy,
            defragment,
            compact,
            move_leader,
            replace_member,
        } = spec;

        let kinds = [
            recover_quorum.as_ref().map(Self::RecoverQuorum),
            restore.as_ref().map(Self::Restore),
            detach_copy.as_ref().map(Self::DetachCopy),
            defragment.as_ref().map(Self::Defragment),
            compact.as_ref().map(Self::Compact),
            move_leader.as_ref().map(Self::MoveLeader),
            replace_member.as_ref().map(Self::ReplaceMember),
        ];
        let kind = kinds.into_iter().flatten().next();
        kind.unwrap_or(Self::Unsupported)
    }

    pub fn priority(self) -> TaskPriority {
        match self {
            Self::RecoverQuorum(_) | Self::Restore(_) | Self::DetachCopy(_) => {
                TaskPriority::Emergency
            }
            Self::ReplaceMember(_) => TaskPriority::Repair,
            Self::Defragment(_) | Self::Compact(_) | Self::MoveLeader(_) | Self::Unsupported => {
                TaskPriority::Maintenance
            }
        }
    }

    pub(crate) fn is_emergency(self) -> bool {
        self.priority() == TaskPriority::Emergency
    }

    /// Returns whether Jobs prepare the data that replaces that of the cluster.
    pub fn has_restore_jobs(self) -> bool {
        match self {
            Self::Restore(_) | Self::DetachCopy(_) => true,
            Self::RecoverQuorum(_)
            | Self::Defragment(_)
            | Self::Compact(_)
            | Self::MoveLeader(_)
            | Self::ReplaceMember(_)
            | Self::Unsupported => false,
        }
    }

    pub(crate) fn is_destructive(self) -> bool {
        self.destructive_kind().is_some()
    }

    fn destructive_kind(self) -> Option<DestructiveKind> {
        match self {
            Self::Restore(_) => Some(DestructiveKind::Restore),
            Self::RecoverQuorum(_) => Some(DestructiveKind::RecoverQuorum),
            Self::ReplaceMember(_) => Some(DestructiveKind::ReplaceMember),
            Self::DetachCopy(_)
            | Self::Defragment(_)
            | Self::Compact(_)
            | Self::MoveLeader(_)
            | Self::Unsupported => None,
        }
    }
}

/// The kinds of tasks that destroy data or members, so that their runs must stay recorded. The task
/// history names a kind by its field in the spec, and this type is deserialized from those names.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum DestructiveKind {
    RecoverQuorum,
    Restore,
    ReplaceMember,
}
