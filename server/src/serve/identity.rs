//! Determines the identity of a member, before its node starts. A founder derives it from the
//! flags, as in etcd, and a member that joins gets it from its cluster. The identity is then stored
//! with the data, and every later start reads it from there.

use metastore_data_dir::{Identity, IdentityError};
use metastore_node::Connect;

use super::joining;
use crate::config::{ClusterState, Config, ConfigError};

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Flags(#[from] ConfigError),
    #[error(transparent)]
    Joining(#[from] joining::JoinError),
    #[error(transparent)]
    File(#[from] IdentityError),
}

/// Reads the stored identity, or determines it and stores it.
pub(super) async fn load_or_create_identity(
    config: &Config,
    connect: &Connect,
) -> Result<Identity, Error> {
    let data_dir = &config.data.location.directory;
    if let Some(stored) = Identity::load(data_dir)? {
        return Ok(stored);
    }

    let identity = match config.cluster.state {
        ClusterState::New => config.identity_in_new_cluster()?,
        ClusterState::Existing => {
            let members = config.members_of_new_cluster()?;
            joining::join_existing_cluster(config, &members, connect).await?
        }
    };
    identity.save(data_dir)?;
    Ok(identity)
}
