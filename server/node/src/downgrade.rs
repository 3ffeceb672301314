//! Enables the downgrade of a cluster to an older version
//! (`server/etcdserver/version/{version,downgrade}.go`).
//!
//! An administrator names the previous minor version. The leader then lowers the cluster version to
//! it, so that members with that version can join. When all members run it, the leader ends the
//! downgrade.

use metastore_proto::commandpb::{Command, Downgrade, command::Request};
use metastore_proto::requests::command;
use metastore_raft::RaftHandle;
use metastore_state_machine::StateView;
use tokio::sync::Notify;

use crate::error::{DowngradeError, Error};
use crate::versions::Version;

pub struct ClusterDowngrade {
    pub(crate) raft: RaftHandle,
    pub(crate) view: StateView,
    /// Notified when the cluster version may have to change.
    pub(crate) changed: Notify,
}

impl ClusterDowngrade {
    /// Returns the target version if the cluster can be downgraded to `target`, which is
    /// `major.minor` or longer.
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

fn downgrade(target: Option<Version>) -> Command {
    let downgrade = Downgrade {
        enabled: target.is_some(),
        target_version: target.map(|target| target.to_string()).unwrap_or_default(),
    };
    command(Request::Downgrade(downgrade))
}
