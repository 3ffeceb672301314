//! Enables the downgrade of a cluster to an older version (`server/etcdserver/version/{version,downgrade}.go`).
//!
//! An administrator names the previous minor version. The leader then lowers the cluster version to it, so that members
//! with that version can join. When all members run it, the leader ends the downgrade.

use metastore_proto::commandpb::{Command, Downgrade, command::Request};

use crate::error::{DowngradeError, Error};
use crate::node::Node;
use crate::versions::Version;

impl Node {
    /// Returns the target version if the cluster can be downgraded to `target`, which is `major.minor` or longer.
    ///
    /// # Errors
    /// Fails with a [`DowngradeError`], or if a linearizable read fails.
    pub async fn check_downgrade(&self, target: &str) -> Result<Version, Error> {
        let target = Version::read(target)
            .or_else(|| Version::read(&format!("{target}.0")))
            .ok_or(DowngradeError::InvalidVersionFormat)?;
        if self.cluster_version().is_none() {
            return Err(DowngradeError::NoClusterVersion.into());
        }
        self.read_barrier().await?;
        if self.cluster_version().and_then(Version::previous_minor) != Some(target) {
            return Err(DowngradeError::InvalidTarget.into());
        }
        if self.view().members().downgrade_target().is_some() {
            return Err(DowngradeError::InProcess.into());
        }
        Ok(target)
    }

    /// Enables the downgrade to `target`.
    ///
    /// # Errors
    /// Fails like [`Node::check_downgrade`], or if the proposal fails.
    pub async fn enable_downgrade(&self, target: &str) -> Result<(), Error> {
        let target = self.check_downgrade(target).await?;
        self.propose(downgrade(Some(target))).await?;
        self.inner.version_due.notify_one();
        Ok(())
    }

    /// Cancels the downgrade. Does nothing if none is enabled.
    ///
    /// # Errors
    /// Fails if a linearizable read or the proposal fails.
    pub async fn cancel_downgrade(&self) -> Result<(), Error> {
        self.read_barrier().await?;
        if self.view().members().downgrade_target().is_none() {
            return Ok(());
        }
        self.propose(downgrade(None)).await?;
        self.inner.version_due.notify_one();
        Ok(())
    }

    /// Ends the downgrade after all members run the older version. Has no effect unless this member is the leader of
    /// `term`.
    pub(crate) async fn finish_downgrade(&self, term: u64) -> Result<(), Error> {
        self.propose_as_leader(term, downgrade(None)).await?;
        self.inner.version_due.notify_one();
        Ok(())
    }

    pub(crate) fn cluster_version(&self) -> Option<Version> {
        Version::read(self.view().members().cluster_version()?)
    }
}

fn downgrade(target: Option<Version>) -> Command {
    let downgrade = Downgrade {
        enabled: target.is_some(),
        target_version: target.map(|target| target.to_string()).unwrap_or_default(),
    };
    Command {
        caller: None,
        request: Some(Request::Downgrade(downgrade)),
    }
}
