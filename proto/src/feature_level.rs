//! The feature levels, and their encoding in Hello messages. Members announce their levels to each
//! other in those messages, so that a cluster of mixed versions uses only the features that all
//! members have.

use crate::peerpb::{HelloRequest, HelloResponse};

/// What a member supports. Each level includes the lower ones, and a released level never changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// The level of a member that announces nothing.
    pub const NONE: Self = Self(0);
    /// The `raftIndex` in a `Status` response grows by at least one for each revision, as in etcd.
    pub const COUNTS_REVISIONS: Self = Self(1);
    /// Hello messages contain the level as a number, in addition to the flags for level 1.
    pub const ANNOUNCES_LEVEL: Self = Self(2);
    /// The level of this binary.
    pub const SUPPORTED: Self = Self::ANNOUNCES_LEVEL;

    /// Returns the level that two fields of a Hello message announce: the level's `number`, and the
    /// older flag `counts_revisions`. Members of level 1 send only the flag.
    fn decode(number: u32, counts_revisions: bool) -> Self {
        let level = Self(number);
        if counts_revisions {
            level.max(Self::COUNTS_REVISIONS)
        } else {
            level
        }
    }
}

impl HelloRequest {
    /// Returns a request that announces the level of this binary, and has no other field set.
    pub fn with_level() -> Self {
        Self {
            can_count_revisions: true,
            supported_level: FeatureLevel::SUPPORTED.0,
            ..Self::default()
        }
    }

    pub fn supported_level(&self) -> FeatureLevel {
        FeatureLevel::decode(self.supported_level, self.can_count_revisions)
    }
}

impl HelloResponse {
    /// Returns a response that announces the level of this binary and that of its `cluster`, and
    /// has no other field set.
    pub fn with_levels(cluster: FeatureLevel) -> Self {
        Self {
            can_count_revisions: true,
            counts_revisions: cluster >= FeatureLevel::COUNTS_REVISIONS,
            supported_level: FeatureLevel::SUPPORTED.0,
            cluster_level: cluster.0,
            ..Self::default()
        }
    }

    pub fn supported_level(&self) -> FeatureLevel {
        FeatureLevel::decode(self.supported_level, self.can_count_revisions)
    }

    pub fn cluster_level(&self) -> FeatureLevel {
        FeatureLevel::decode(self.cluster_level, self.counts_revisions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flags_alone_tell_the_first_two_levels() {
        assert_eq!(
            HelloRequest::default().supported_level(),
            FeatureLevel::NONE
        );
        for level in 0..3 {
            let mut response = HelloResponse::with_levels(FeatureLevel(level));
            assert_eq!(response.supported_level(), FeatureLevel::SUPPORTED);
            assert_eq!(response.cluster_level(), FeatureLevel(level));
            response.supported_level = 0;
            response.cluster_level = 0;
            assert_eq!(response.supported_level(), FeatureLevel::COUNTS_REVISIONS);
            assert_eq!(response.cluster_level(), FeatureLevel(level.min(1)));
        }
    }
}
