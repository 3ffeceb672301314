//! The gRPC client for the members' client port. `save` uses it to select a member, and to request
//! a snapshot and a hash from it. `verify` uses it for the temporary member that is restored from a
//! backup.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail};
use metastore_proto::etcdserverpb::cluster_client::ClusterClient;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use metastore_proto::etcdserverpb::{
    CompactionRequest, HashKvRequest, HashKvResponse, MemberListRequest, SnapshotRequest,
    StatusRequest, StatusResponse,
};
use tokio::fs::File;
use tokio::io::AsyncWriteExt as _;
use tokio::time::timeout;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Time without any packet after which a connection counts as broken, however long a response
/// takes.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for the next part of a snapshot. It is long, because the member reads all data before it
/// sends the first part.
const SNAPSHOT_IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// Maximum number of log entries that a preferred member may lag behind.
const MAX_FOLLOWER_LAG: u64 = 1_000;
/// Size of the SHA-256 that follows the 512-byte pages of a snapshot.
const CHECKSUM_BYTES: u64 = 32;

/// The cluster to connect to.
#[derive(clap::Args)]
pub(crate) struct ClusterArgs {
    /// URLs of the members.
    #[arg(long, value_delimiter = ',', required = true)]
    pub(crate) members: Vec<String>,
    /// Directory with `tls.crt`, `tls.key` and `ca.crt`; without it the connection uses plaintext.
    #[arg(long)]
    pub(crate) tls: Option<PathBuf>,
}

/// A connection to one member.
pub(crate) struct Member {
    channel: Channel,
    /// The member's newest revision at the time of the connection.
    pub(crate) revision: i64,
}

/// Returns the TLS configuration from `tls.crt`, `tls.key` and `ca.crt` in a directory.
pub(crate) fn tls_config(directory: &Path) -> anyhow::Result<ClientTlsConfig> {
    let read = |name: &str| {
        let path = directory.join(name);
        std::fs::read(&path).with_context(|| path.display().to_string())
    };
    Ok(ClientTlsConfig::new()
        .identity(Identity::from_pem(read("tls.crt")?, read("tls.key")?))
        .ca_certificate(Certificate::from_pem(read("ca.crt")?)))
}

/// Returns the member to request the snapshot from. A follower that keeps up with the leader is
/// preferred. The member that is returned has all writes that were acknowledged until now.
pub(crate) async fn choose_member(cluster: &ClusterArgs) -> anyhow::Result<Member> {
    let tls = cluster.tls.as_deref().map(tls_config).transpose()?;
    let mut candidates = Vec::new();
    let mut errors = Vec::new();
    for url in &cluster.members {
        match Member::connect(url, tls.as_ref()).await {
            Ok(candidate) => candidates.push(candidate),
            Err(error) => errors.push(format!("{url}: {error:#}")),
        }
    }

    let newest = candidates
        .iter()
        .map(|(_, status)| status.committed_position())
        .max();
    candidates.sort_by_key(|(_, status)| rank(status, newest.unwrap_or_default()));

    for (member, _) in candidates {
        match member.catch_up().await {
            Ok(()) => return Ok(member),
            Err(error) => errors.push(format!("{error:#}")),
        }
    }
    bail!("no member is known to be up to date: {}", errors.join("; "))
}

/// Returns a key that sorts the preferred member first. In order of importance, that member has no
/// damage, is no learner, is at most `MAX_FOLLOWER_LAG` entries behind the `newest` committed
/// entry, and is not the leader. Each field of the key is one of these drawbacks, and `false` sorts
/// first.
fn rank(status: &StatusResponse, newest: u64) -> (bool, bool, bool, bool) {
    let id = status.header.as_ref().map(|header| header.member_id);
    let is_behind = status.applied_position() + MAX_FOLLOWER_LAG < newest;
    (
        status.has_damaged_files(),
        status.is_learner,
        is_behind,
        id == Some(status.leader),
    )
}

impl Member {
    /// Connects to a member and requests its state.
    pub(crate) async fn connect(
        url: &str,
        tls: Option<&ClientTlsConfig>,
    ) -> anyhow::Result<(Self, StatusResponse)> {
        let mut endpoint = Endpoint::from_shared(url.to_owned())?
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEPALIVE_TIMEOUT)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT);
        if let Some(tls) = tls {
            endpoint = endpoint.tls_config(tls.clone())?;
        }

        // This needs its own timeout: the kernel accepts connections for a frozen member, which
        // would then never respond.
        let channel = timeout(REQUEST_TIMEOUT, endpoint.connect()).await??;
        let mut maintenance = MaintenanceClient::new(channel.clone());
        let status = timeout(REQUEST_TIMEOUT, maintenance.status(StatusRequest {})).await??;
        let status = status.into_inner();
        let revision = status.header.as_ref().map_or(0, |header| header.revision);
        Ok((Self { channel, revision }, status))
    }

    /// Waits until the member has all writes that a quorum has acknowledged by now.
    pub(crate) async fn catch_up(&self) -> anyhow::Result<()> {
        // The list itself is not needed. The member answers a linearizable request only after its
        // read barrier.
        let request = MemberListRequest { linearizable: true };
        let mut cluster = ClusterClient::new(self.channel.clone());
        timeout(REQUEST_TIMEOUT, cluster.member_list(request)).await??;
        Ok(())
    }

    /// Writes the member's snapshot into a file.
    pub(crate) async fn snapshot(&self, to: &Path) -> anyhow::Result<()> {
        let mut file = File::create(to).await?;
        let mut length = 0;
        let mut maintenance =
            MaintenanceClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX);
        let parts = maintenance.snapshot(SnapshotRequest {});
        let mut parts = timeout(SNAPSHOT_IDLE_TIMEOUT, parts).await??.into_inner();
        while let Some(part) = timeout(SNAPSHOT_IDLE_TIMEOUT, parts.message()).await?? {
            length += u64::try_from(part.blob.len())?;
            file.write_all(&part.blob).await?;
        }

        file.flush().await?;
        if length % 512 != CHECKSUM_BYTES {
            bail!("the snapshot is truncated after {length} bytes");
        }
        Ok(())
    }

    /// Returns the hash of all keys up to a revision.
    pub(crate) async fn hash(&self, revision: i64) -> anyhow::Result<HashKvResponse> {
        let mut maintenance = MaintenanceClient::new(self.channel.clone());
        let status = maintenance.status(StatusRequest {}).await?.into_inner();

        // A member may have compacted `revision` although that is still its newest revision. It
        // then returns the hash only to a request for the newest revision (`revision: 0`), and not
        // to one that names the number. So that form of the request is tried first. Its result is
        // used unless another write has come in between.
        if status
            .header
            .is_some_and(|header| header.revision == revision)
        {
            let newest = HashKvRequest { revision: 0 };
            let hash = maintenance.hash_kv(newest).await?.into_inner();
            if hash.hash_revision == revision {
                return Ok(hash);
            }
        }

        let hash = maintenance.hash_kv(HashKvRequest { revision }).await?;
        Ok(hash.into_inner())
    }

    pub(crate) async fn compact(&self, revision: i64) -> anyhow::Result<()> {
        let request = CompactionRequest {
            revision,
            physical: true,
        };
        KvClient::new(self.channel.clone()).compact(request).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use metastore_proto::etcdserverpb::ResponseHeader;

    use super::*;

    #[test]
    fn backups_prefer_followers_to_the_leader_and_to_learners() {
        let member = |member_id, raft_applied_index, is_learner| StatusResponse {
            header: Some(ResponseHeader {
                member_id,
                ..ResponseHeader::default()
            }),
            leader: 1,
            raft_applied_index,
            is_learner,
            ..StatusResponse::default()
        };
        let mut members = [
            member(1, 9_000, false),
            StatusResponse {
                committed_log_index: 100,
                applied_log_index: 100,
                ..member(2, 50_000, false)
            },
            member(3, 8_999, true),
            member(4, 8_999, false),
        ];
        members.sort_by_key(|status| rank(status, 9_000));
        let order = members.map(|status| status.header.unwrap().member_id);
        assert_eq!(order, [4, 1, 2, 3]);
    }
}
