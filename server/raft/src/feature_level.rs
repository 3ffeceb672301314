//! Tracks the feature level that all members support. The prober, which is the task that regularly
//! calls the other members, passes each of their Hello requests and responses to the tracker.
//! `decision` computes the level from these messages, and `file` keeps it for the next start.

mod decision;
pub(crate) mod file;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use metastore_member_id::MemberId;
use metastore_proto::FeatureLevel;
use metastore_proto::peerpb::{HelloRequest, HelloResponse};
use parking_lot::Mutex;

use crate::replica::Replica;
use decision::{ClusterLevel, Member};

pub(crate) struct LevelTracker {
    replica: Arc<Replica>,
    state_directory: PathBuf,
    cluster: Mutex<ClusterLevel>,
}

impl LevelTracker {
    pub(crate) fn load(replica: Arc<Replica>, state_directory: &Path) -> Self {
        let cluster = ClusterLevel::new(file::load(state_directory));
        Self {
            replica,
            state_directory: state_directory.to_owned(),
            cluster: Mutex::new(cluster),
        }
    }

    /// Records the level that the sender of a Hello request supports.
    pub(crate) fn record_request(&self, request: &HelloRequest) {
        let level = request.supported_level();
        let id = MemberId::new(request.member_id);
        self.cluster.lock().record(id, level);
        self.refresh();
    }

    /// Records the level that member `id` supports, and the level that it reports for the cluster.
    pub(crate) fn record_response(&self, id: MemberId, response: &HelloResponse) {
        self.cluster.lock().record(id, response.supported_level());
        self.update(response.cluster_level());
    }

    /// Recomputes and returns the level of the current members.
    pub(crate) fn refresh(&self) -> FeatureLevel {
        // No other member has reported a level here. `NONE` is the lowest one, and so has no
        // effect.
        self.update(FeatureLevel::NONE)
    }

    /// Recomputes the level, and saves it if it has changed. `reported` is the level that another
    /// member has computed for the cluster.
    fn update(&self, reported: FeatureLevel) -> FeatureLevel {
        // The lock is taken before the members are read, so that an older list of members cannot
        // replace a newer one.
        let mut cluster = self.cluster.lock();
        // A member has caught up when it has applied everything that was committed at its start.
        // Only then is its list of members complete.
        if self.replica.visible.has_caught_up() {
            cluster.set_caught_up();
        }

        let previous = cluster.level();
        let level = cluster.update(&self.other_members(), reported);
        if level != previous {
            tracing::info!(from = previous.0, to = level.0, "updated feature level");
            if let Err(error) = file::save(&self.state_directory, level) {
                tracing::warn!(%error, "failed to save the feature level; after a restart the other members are asked again");
            }
        }
        level
    }

    fn other_members(&self) -> Vec<Member> {
        let table = self.replica.shared.members();
        let ids = self.replica.other_members();
        let member = |id| Member {
            id,
            has_started: table.has_published(id.get()),
        };
        ids.into_iter().map(member).collect()
    }
}
