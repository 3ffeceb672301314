//! Serves etcd's request `Downgrade`, which prepares a cluster for members of an older version
//! (etcd: `server/etcdserver/version/{version,downgrade}.go`).
//!
//! An administrator names the previous minor version as the target. The leader then lowers the
//! cluster version to the target, so that members with that version can join. When all members run
//! that version, the leader ends the downgrade. The leader's steps are in
//! `background/cluster_version.rs`.

use metastore_proto::commandpb::{Command, Downgrade, command::Request};
use metastore_proto::requests::command;
use metastore_raft::RaftHandle;
use metastore_state_machine::StateView;
use tokio::sync::Notify;

use crate::error::{DowngradeError, Error};
use crate::versions::Version;

/// The part of a member that validates, enables and cancels a downgrade.
pub struct ClusterDowngrade {
    pub(crate) raft: RaftHandle,
    pub(crate) view: StateView,
    /// Wakes the task that maintains the cluster version, after a downgrade was enabled or has
    /// ended. That version may then have to change.
    pub(crate) changed: Notify,
}

impl ClusterDowngrade {
    /// Checks that the cluster can be downgraded to `target`, and returns the parsed version.
    /// `target` is `major.minor` or a full version.
    pub async fn check(&self, target: &str) -> Result<Version, Error> {
        let target = Version::read(target)
            .or_else(|| Version::read(&format!("{target}.0")))
            .ok_or(DowngradeError::InvalidVersionFormat)?;
        if Version::of_cluster(&self.view).is_none() {
            return Err(DowngradeError::NoClusterVersion.into());
        }

        self.raft
            .read_barrier()
            .await
            .map_err(Error::of_read_barrier)?;
        if Version::of_cluster(&self.view).and_then(Version::previous_minor) != Some(target) {
            return Err(DowngradeError::InvalidTarget.into());
        }
        if self.view.members().downgrade_target().is_some() {
            return Err(DowngradeError::InProcess.into());
        }
        Ok(target)
    }

    /// Enables the downgrade to `target`, if [`Self::check`] allows it.
    pub async fn enable(&self, target: &str) -> Result<(), Error> {
        let target = self.check(target).await?;
        self.raft.propose(downgrade(Some(target))).await??;
        self.changed.notify_one();
        Ok(())
    }

    /// Cancels the downgrade. Does nothing if none is enabled.
    pub async fn cancel(&self) -> Result<(), Error> {
        self.raft
            .read_barrier()
            .await
            .map_err(Error::of_read_barrier)?;
        if self.view.members().downgrade_target().is_none() {
            return Ok(());
        }
        self.raft.propose(downgrade(None)).await??;
        self.changed.notify_one();
        Ok(())
    }

    /// Ends the downgrade after all members run the older version. Has no effect unless this member
    /// is the leader of `term`.
    pub(crate) async fn finish(&self, term: u64) -> Result<(), Error> {
        self.raft.propose_as_leader(term, downgrade(None)).await??;
        self.changed.notify_one();
        Ok(())
    }
}

/// Creates the command that enables the downgrade to `target`, or ends it if that is `None`.
fn downgrade(target: Option<Version>) -> Command {
    let downgrade = Downgrade {
        enabled: target.is_some(),
        target_version: target.map(|target| target.to_string()).unwrap_or_default(),
    };
    command(Request::Downgrade(downgrade))
}
