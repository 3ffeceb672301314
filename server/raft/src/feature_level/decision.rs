//! Decides the feature level of the cluster from the levels that the members have announced. This
//! module does no I/O.
//!
//! Guarantees: the level is never above that of this binary, nor above the last level that any
//! member has announced. A member that has never started does not count. A member that is down does
//! not change the level, even after a restart of this member. That matters for level 1, from which
//! on the `raftIndex` of the members grows with each revision: these indexes are compared above all
//! when a quorum is lost.

use std::collections::BTreeMap;

use metastore_member_id::MemberId;
use metastore_proto::FeatureLevel;

/// Another member of raft, with or without a vote.
#[derive(Debug, Clone, Copy)]
pub(super) struct Member {
    pub(super) id: MemberId,
    /// Whether the applied entries show that the member has ever run.
    pub(super) has_started: bool,
}

pub(super) struct ClusterLevel {
    has_caught_up: bool,
    level: FeatureLevel,
    /// The supported level of each member that has been in contact since this member's start.
    announced: BTreeMap<MemberId, FeatureLevel>,
}

impl ClusterLevel {
    /// Starts with the level that the previous run has saved. That run may have had a later
    /// version, so the level is limited to what this binary supports.
    pub(super) fn new(saved: FeatureLevel) -> Self {
        Self {
            has_caught_up: false,
            level: saved.min(FeatureLevel::SUPPORTED),
            announced: BTreeMap::new(),
        }
    }

    pub(super) fn level(&self) -> FeatureLevel {
        self.level
    }

    pub(super) fn record(&mut self, id: MemberId, supported: FeatureLevel) {
        self.announced.insert(id, supported);
    }

    /// Records that this member has applied everything that was committed at its start. Until then
    /// its list of members can lack members and their starts, so only the report of another member
    /// raises the level.
    pub(super) fn set_caught_up(&mut self) {
        self.has_caught_up = true;
    }

    /// Recomputes and returns the level. `reported` is the result of another member, which may know
    /// the levels of members that are down.
    pub(super) fn update(&mut self, others: &[Member], reported: FeatureLevel) -> FeatureLevel {
        self.announced
            .retain(|id, _| others.iter().any(|member| member.id == *id));

        // This level is assumed for a member that has started, but has not been in contact.
        let assumed = reported.clamp(self.level, FeatureLevel::SUPPORTED);
        let limit = if self.has_caught_up {
            FeatureLevel::SUPPORTED
        } else {
            assumed
        };

        let level_of = |member: &Member| match self.announced.get(&member.id) {
            Some(announced) => Some(*announced),
            None if member.has_started => Some(assumed),
            None => None,
        };
        self.level = others.iter().filter_map(level_of).fold(limit, Ord::min);
        self.level
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: FeatureLevel = FeatureLevel::NONE;
    const OLD: FeatureLevel = FeatureLevel::COUNTS_REVISIONS;
    const NEW: FeatureLevel = FeatureLevel::SUPPORTED;
    const M2: MemberId = MemberId::new(2);
    const M3: MemberId = MemberId::new(3);

    fn caught_up(saved: FeatureLevel) -> ClusterLevel {
        let mut cluster = ClusterLevel::new(saved);
        cluster.set_caught_up();
        cluster
    }

    /// Returns the members 2 and 3, of which these have started.
    fn members(started: &[MemberId]) -> [Member; 2] {
        [M2, M3].map(|id| Member {
            id,
            has_started: started.contains(&id),
        })
    }

    #[test]
    fn an_old_member_lowers_the_level_until_it_is_upgraded_or_removed() {
        let all = members(&[M2, M3]);
        let mut cluster = caught_up(NONE);
        cluster.record(M2, NEW);
        for level in [OLD, NEW, OLD, NONE] {
            cluster.record(M3, level);
            assert_eq!(cluster.update(&all, NEW), level);
        }
        assert_eq!(cluster.update(&all[..1], NONE), NEW);
    }

    #[test]
    fn a_member_that_is_down_has_the_saved_or_the_reported_level() {
        for (saved, reported, expected) in [
            (NONE, NONE, NONE),
            (OLD, OLD, OLD),
            (NEW, NONE, NEW),
            (NONE, NEW, NEW),
        ] {
            let mut cluster = caught_up(saved);
            cluster.record(M2, NEW);
            assert_eq!(cluster.update(&members(&[M2, M3]), reported), expected);
        }
    }

    #[test]
    fn a_member_that_has_never_started_counts_from_its_first_contact() {
        let mut cluster = caught_up(NONE);
        cluster.record(M2, NEW);
        assert_eq!(cluster.update(&members(&[M2]), NONE), NEW);
        cluster.record(M3, OLD);
        assert_eq!(cluster.update(&members(&[M2]), NONE), OLD);
    }

    #[test]
    fn an_outdated_list_of_members_does_not_raise_the_level() {
        let mut cluster = ClusterLevel::new(NONE);
        assert_eq!(cluster.update(&[], NONE), NONE);
        cluster.record(M2, NEW);
        assert_eq!(cluster.update(&members(&[M2])[..1], OLD), OLD);
        assert_eq!(cluster.update(&members(&[M2]), OLD), OLD);
        cluster.set_caught_up();
        assert_eq!(cluster.update(&members(&[M2, M3]), OLD), OLD);
    }

    #[test]
    fn later_versions_do_not_raise_the_level_above_that_of_this_binary() {
        let later = FeatureLevel(NEW.0 + 1);
        let mut cluster = caught_up(later);
        assert_eq!(cluster.update(&[], later), NEW);
        cluster.record(M2, later);
        assert_eq!(cluster.update(&members(&[M2, M3]), later), NEW);
    }
}
