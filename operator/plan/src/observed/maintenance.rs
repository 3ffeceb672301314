//! The part of the observation that maintenance needs: the time, the alarms, the sizes of the
//! databases, and when the cluster was last compacted and defragmented. This module also defines
//! when members count as stable, which most maintenance waits for.

use std::collections::BTreeMap;
use std::fmt;

use crate::{Health, Member, MemberId, ObservedCluster, Ordinal};

/// The members' default for the maximum size of a request.
const MAX_REQUEST_BYTES: i64 = 1536 << 10;

/// Input of the maintenance decisions. Times are Unix times.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MaintenanceState {
    /// The current time. This crate reads no clock.
    pub now: i64,
    /// Time since which an operator has been in contact with the API server without interruption.
    pub observed_since: i64,
    /// The highest revision that a member reported; 0 if none did.
    pub revision: i64,
    /// Database sizes of the reachable members.
    pub database_sizes: BTreeMap<Ordinal, DatabaseSize>,
    /// The disk usage of each member. The operator requests it only if the spec has
    /// `defragment.reclaimablePercent`. Members of earlier versions do not report it.
    pub disk_usage: BTreeMap<Ordinal, DiskUsage>,
    /// Memory in bytes that each reachable member needs for its current data and clients. Members
    /// of earlier versions do not report it.
    pub required_memory: BTreeMap<Ordinal, u64>,
    pub alarms: Vec<Alarm>,
    /// Prefix of the largest group of keys, as printable text. It is requested only while the store
    /// is full or has the alarm NOSPACE. Members of earlier versions do not report it.
    pub largest_group: Option<String>,
    /// Hashes of the members' data by member ID. They are requested only while an alarm reports
    /// inconsistent data.
    pub hashes: BTreeMap<MemberId, DataHash>,
    /// Time of each member's last defragmentation.
    pub defragmented: BTreeMap<Ordinal, i64>,
    /// The operator's last compaction.
    pub compacted: Option<RevisionAt>,
    /// Samples of the cluster's revision, the oldest first. See
    /// `members::revision_retention::revisions_to_record`.
    pub revisions: Vec<RevisionAt>,
}

/// A revision with a time. For a sample, that is the time at which the revision was the newest. For
/// a compaction, it is the time at which the cluster was compacted to the revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RevisionAt {
    pub revision: i64,
    /// Unix time.
    pub at: i64,
}

/// Size of the files of a member's storage engine, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskUsage {
    pub total: u64,
    /// The part that a defragmentation frees, as the member estimates it.
    pub reclaimable: u64,
}

/// Database size of a member, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DatabaseSize {
    /// Allocated size. The quota applies to it.
    pub total: i64,
    /// Size without the old revisions that a compaction removes.
    pub in_use: i64,
    /// Size at which the member rejects writes; `None` without a quota.
    pub quota: Option<i64>,
}

impl DatabaseSize {
    /// Returns whether at least a tenth of the quota is free, so that it is not exceeded again
    /// immediately.
    pub fn has_headroom(&self) -> bool {
        self.quota.is_none_or(|quota| self.total <= quota / 10 * 9)
    }

    /// Returns whether the current data leaves no room for a large write, even after a compaction.
    /// A store that recovers (it compacts old revisions instead of raising NOSPACE) rejects such a
    /// write without an alarm, so its size may never reach the quota.
    ///
    /// An empty store is never full, because the CRD requires a quota of at least 16 MiB, which is
    /// much more than one request.
    pub fn is_full(&self) -> bool {
        self.quota
            .is_some_and(|quota| self.in_use > quota - MAX_REQUEST_BYTES)
    }
}

impl ObservedCluster {
    /// Returns how many seconds of a deadline have passed that started at `time`. As long as the
    /// API server is unreachable, Kubernetes can neither act nor report, so each deadline starts
    /// from the beginning when the API server returns.
    pub(crate) fn seconds_since(&self, time: i64) -> i64 {
        self.maintenance.now - time.max(self.maintenance.observed_since)
    }

    /// Returns whether every member is a voter, is up to date, is recorded in the status, and has a
    /// stable pod; false if no quorum responds. Steps that can wait are taken only then. The
    /// results of such steps are recorded in the status as well.
    pub(crate) fn is_stable(&self) -> bool {
        let members = self.members.as_ref();
        members.is_some_and(|members| members.iter().all(|member| self.is_member_stable(member)))
    }

    /// Returns whether all members except the one with this ordinal are stable in the sense of
    /// [`Self::is_stable`]. A step for that member can then only help.
    pub(crate) fn is_stable_except(&self, ordinal: Ordinal) -> bool {
        let are_others_stable = |members: &Vec<Member>| {
            let mut peers = members.iter().filter(|member| member.ordinal != ordinal);
            peers.all(|member| self.is_member_stable(member))
        };
        self.members.as_ref().is_some_and(are_others_stable)
    }

    pub(crate) fn has_alarm(&self, kind: AlarmKind) -> bool {
        let mut alarms = self.maintenance.alarms.iter();
        alarms.any(|alarm| alarm.kind == kind)
    }

    fn is_member_stable(&self, member: &Member) -> bool {
        let is_recorded = self.record.members.contains(&member.ordinal);
        !member.is_learner && is_stable_member(self, member) && is_recorded
    }
}

/// An alarm. It applies to the whole cluster until it is disarmed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Alarm {
    pub kind: AlarmKind,
    /// The member that the alarm names, if it names one.
    pub member: Option<MemberId>,
}

/// Shows the member as etcd's list of alarms does: as a number, which is 0 for none.
impl fmt::Debug for Alarm {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Alarm")
            .field("kind", &self.kind)
            .field("member", &MemberId::to_optional(self.member))
            .finish()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlarmKind {
    /// The quota is exceeded. The cluster rejects writes that need space.
    NoSpace,
    /// A member's data differs from that of the others. The cluster rejects all writes.
    Corrupt,
}

/// Hash of a member's data up to a revision that all members have. Hashes are comparable only if
/// the compacted revision is the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DataHash {
    /// Revision of the last compaction.
    pub compacted: i64,
    pub hash: u32,
}

/// Returns whether a member is up to date and its pod is neither terminating nor recently started.
pub(crate) fn is_stable_member(observed: &ObservedCluster, member: &Member) -> bool {
    let pod = observed.pods.get(&member.ordinal);
    member.health == Health::Healthy
        && pod.is_some_and(|pod| !pod.is_terminating && pod.is_available)
}
