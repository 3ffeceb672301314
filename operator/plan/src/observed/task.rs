//! The task that a user requests.

use metastore_crd::MetaStoreTaskSpec;

/// The [`priority`] of a task that replaces a member.
pub(crate) const REPLACE_MEMBER_PRIORITY: u8 = 1;

/// A requested task, with the target that was recorded when it started.
#[derive(Clone, Debug, PartialEq)]
pub struct Task {
    /// Its spec.
    pub spec: MetaStoreTaskSpec,
    /// Its creation time, in seconds since 1970.
    pub created: i64,
    /// Its start time, in seconds since 1970.
    pub started_at: Option<i64>,
    /// ID of the member that it changes.
    pub member: Option<u64>,
    /// UID of the pod whose node is shut down according to the task.
    pub fenced: Option<String>,
    /// Revision that it compacts to.
    pub revision: Option<i64>,
}

impl Task {
    /// Returns a task that has not started; `created` is its creation time in seconds since 1970.
    pub fn new(spec: MetaStoreTaskSpec, created: i64) -> Self {
        Self {
            spec,
            created,
            started_at: None,
            member: None,
            fenced: None,
            revision: None,
        }
    }
}

/// Returns the priority of a task, the lowest first: a task that waits for a quorum or a member must not block one that
/// restores it. Tasks with the same priority run in order of their age.
pub fn priority(task: &MetaStoreTaskSpec) -> u8 {
    if is_emergency(task) {
        0
    } else if task.replace_member.is_some() {
        REPLACE_MEMBER_PRIORITY
    } else {
        2
    }
}

pub(crate) fn is_emergency(task: &MetaStoreTaskSpec) -> bool {
    task.recover_quorum.is_some() || task.restore.is_some() || task.detach_copy.is_some()
}
