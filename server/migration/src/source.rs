//! A client of the source: the cluster whose data is copied, which may be etcd or MetaStore. A
//! migration uses it, and so do the archiver and the backups of another cluster. It only reads.

use std::time::Duration;

use anyhow::{Context, ensure};
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use metastore_proto::etcdserverpb::{
    AuthStatusRequest, HashKvRequest, HashKvResponse, LeaseLeasesRequest, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse, RangeRequest, SnapshotRequest, SnapshotResponse, StatusRequest,
    StatusResponse, WatchCreateRequest, WatchResponse,
};
use metastore_proto::requests::{get, watch};
use metastore_state_machine::Lease;
use metastore_transport::remote::{
    ClusterAccess, ClusterClient, MAX_MESSAGE_BYTES, Token, stream_request,
};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::{Code, Status, Streaming};

/// The timeout for one request. It is long because a hash reads the whole store.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);
/// Maximum number of concurrent requests for leases. There may be thousands of leases.
const MAX_CONCURRENT_LEASE_REQUESTS: usize = 64;
/// The smallest key. As the end of a range, it means in etcd's encoding that the range has no end.
const ALL_KEYS: &[u8] = b"\0";

/// What the source reports about its users and roles.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AuthStatus {
    pub is_enabled: bool,
    /// It grows with every change of users and roles, but not when authentication is enabled.
    pub revision: u64,
}

/// A client of one member of the source, which can switch to the next one.
pub struct SourceCluster {
    remote: ClusterClient,
    /// The token of the last login, which frequent requests use again.
    token: Mutex<Token>,
}

impl SourceCluster {
    /// Creates a client, which connects on first use. The caller must be within a tokio runtime.
    ///
    /// # Errors
    /// There is no endpoint, or a TLS file is invalid.
    pub fn new(mut access: ClusterAccess) -> anyhow::Result<Self> {
        access.timeouts.request = REQUEST_TIMEOUT;
        let remote = ClusterClient::new(access)?;
        let token = Mutex::default();
        Ok(Self { remote, token })
    }

    /// Returns the number of endpoints.
    pub(super) fn members(&self) -> usize {
        self.remote.members()
    }

    /// Returns the URL of the current endpoint, with `https` once it has turned out to speak TLS.
    pub fn url(&self) -> String {
        self.remote.url()
    }

    /// Switches to the next endpoint. The caller must be within a tokio runtime.
    pub fn use_next_endpoint(&mut self) {
        self.remote.use_next_endpoint();
    }

    /// Sends a request with the last token. If that fails, it logs in and sends the request again.
    /// The token is reused because each login makes a member hash a password.
    async fn with_token<T, F>(&self, send: impl Fn(Token) -> F) -> anyhow::Result<T>
    where
        F: Future<Output = anyhow::Result<T>>,
    {
        let last = self.token.lock().await.clone();
        if last.is_some()
            && let Ok(response) = send(last).await
        {
            return Ok(response);
        }

        let token = self.remote.authenticate().await?;
        *self.token.lock().await = token.clone();
        send(token).await
    }

    /// Returns the newest revision with a linearizable read.
    pub async fn revision(&self) -> anyhow::Result<i64> {
        self.read_at(0).await
    }

    /// Makes a linearizable read at `revision`, and returns the newest revision from its header.
    async fn read_at(&self, revision: i64) -> anyhow::Result<i64> {
        self.with_token(|token| async move {
            let request = RangeRequest {
                limit: 1,
                keys_only: true,
                revision,
                ..get(ALL_KEYS)
            };
            let response = KvClient::new(self.remote.channel())
                .range(self.remote.unary_request(&token, request))
                .await?;
            let header = response.into_inner().header;
            Ok(header.context("a response without a header")?.revision)
        })
        .await
    }

    /// Returns the compact revision and the newest revision. `compacted` is the last known compact
    /// revision, or 0.
    pub async fn revision_range(&self, compacted: i64) -> anyhow::Result<(i64, i64)> {
        // A read at the known compact revision fails if the cluster has compacted further.
        let oldest = compacted.max(1);
        match self.read_at(oldest).await {
            Err(error) if error.downcast_ref().map(Status::code) == Some(Code::OutOfRange) => {}
            newest => return Ok((compacted, newest?)),
        }

        let newest = self.revision().await?;
        ensure!(newest >= oldest, "the revision has gone back to {newest}");

        // Only a hash and a cancelled watch report the compact revision, so a watch is started at a
        // revision that is compacted.
        let create = WatchCreateRequest {
            start_revision: oldest,
            ..watch(ALL_KEYS)
        };
        let mut responses = self.remote.watch(create).await?;
        loop {
            let response = timeout(REQUEST_TIMEOUT, responses.message()).await??;
            let response = response.context("the watch has ended")?;
            if response.canceled || response.compact_revision > 0 {
                return Ok((response.compact_revision.max(compacted), newest));
            }
        }
    }

    /// Returns the hash of everything up to a revision. With 0, that is the member's newest
    /// revision.
    pub async fn hash_kv(&self, revision: i64) -> anyhow::Result<HashKvResponse> {
        let token = self.remote.authenticate().await?;
        let request = self
            .remote
            .unary_request(&token, HashKvRequest { revision });
        let response = MaintenanceClient::new(self.remote.channel())
            .hash_kv(request)
            .await?;

        let mut hash = response.into_inner();
        // etcd before 3.6 leaves this field 0. It is then the requested revision, or for the
        // request 0, the revision in the header.
        hash.hash_revision = hash.hash_revision.max(revision);
        Ok(with_revision(hash))
    }

    /// Returns whether authentication is enabled, and the auth revision. Returns none for etcd
    /// 3.4, which does not have this request.
    pub async fn auth_status(&self) -> anyhow::Result<Option<AuthStatus>> {
        self.with_token(|token| async move {
            let response = AuthClient::new(self.remote.channel())
                .auth_status(self.remote.unary_request(&token, AuthStatusRequest {}))
                .await;
            let status = match response {
                Err(status) if status.code() == Code::Unimplemented => return Ok(None),
                response => response?.into_inner(),
            };
            Ok(Some(AuthStatus {
                is_enabled: status.enabled,
                revision: status.auth_revision,
            }))
        })
        .await
    }

    /// Returns the status of the member, which answers this even without a quorum.
    pub async fn status(&self) -> anyhow::Result<StatusResponse> {
        self.with_token(|token| async move {
            let response = MaintenanceClient::new(self.remote.channel())
                .status(self.remote.unary_request(&token, StatusRequest {}))
                .await?;
            Ok(response.into_inner())
        })
        .await
    }

    /// Opens a stream that lasts as long as the connection, so that its end shows the loss of that
    /// connection. It watches only the single key `\0`, which clients do not use.
    pub async fn open_idle_stream(&self) -> anyhow::Result<Streaming<WatchResponse>> {
        self.remote.watch(watch(ALL_KEYS)).await
    }

    /// Tries the requests that are needed at the end of a migration, so that a problem with them
    /// shows before the user stops the clients.
    pub(super) async fn try_final_requests(&self) -> anyhow::Result<()> {
        self.leases()
            .await
            .context("list the leases of the source")?;
        self.auth_status()
            .await
            .context("ask the source whether authentication is enabled")?;
        self.hash_kv(0)
            .await
            .context("ask the source for its hash")?;
        Ok(())
    }

    /// Requests a snapshot of everything that the member has applied.
    pub async fn snapshot(&self) -> anyhow::Result<Streaming<SnapshotResponse>> {
        let token = self.remote.authenticate().await?;
        let request = stream_request(&token, SnapshotRequest {});
        let response = MaintenanceClient::new(self.remote.channel())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .snapshot(request)
            .await?;
        Ok(response.into_inner())
    }

    /// Watches all changes from a revision on.
    pub async fn watch(&self, revision: i64) -> anyhow::Result<Streaming<WatchResponse>> {
        let create = WatchCreateRequest {
            key: ALL_KEYS.into(),
            range_end: ALL_KEYS.into(),
            start_revision: revision,
            fragment: true,
            ..WatchCreateRequest::default()
        };
        self.remote.watch(create).await
    }

    /// Returns all leases with their granted TTL.
    pub(super) async fn leases(&self) -> anyhow::Result<Vec<Lease>> {
        // A member lists the leases that it has applied. After this linearizable read, it has
        // applied everything that was committed before.
        self.revision().await?;

        let token = self.remote.authenticate().await?;
        let mut client =
            LeaseClient::new(self.remote.channel()).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let response = client
            .lease_leases(self.remote.unary_request(&token, LeaseLeasesRequest {}))
            .await?;

        let ids = response
            .into_inner()
            .leases
            .into_iter()
            .map(|lease| lease.id);
        self.existing_leases(ids).await
    }

    /// Returns those of the given leases that exist, with their granted TTL, in any order.
    pub async fn existing_leases(
        &self,
        ids: impl Iterator<Item = i64> + Clone,
    ) -> anyhow::Result<Vec<Lease>> {
        self.with_token(|token| self.request_leases(token, ids.clone()))
            .await
    }

    async fn request_leases(
        &self,
        token: Token,
        ids: impl Iterator<Item = i64>,
    ) -> anyhow::Result<Vec<Lease>> {
        let client = LeaseClient::new(self.remote.channel());
        let mut requests = JoinSet::<anyhow::Result<Option<Lease>>>::new();
        let mut leases = Vec::new();

        for id in ids {
            if requests.len() >= MAX_CONCURRENT_LEASE_REQUESTS
                && let Some(lease) = requests.join_next().await
            {
                leases.extend(lease??);
            }
            let request = LeaseTimeToLiveRequest { id, keys: false };
            let request = self.remote.unary_request(&token, request);
            let mut client = client.clone();
            requests.spawn(async move {
                let time = client.lease_time_to_live(request).await?;
                anyhow::Ok(to_lease(id, &time.into_inner()))
            });
        }

        while let Some(lease) = requests.join_next().await {
            leases.extend(lease??);
        }
        Ok(leases)
    }
}

/// Fills in the hashed revision from the header, because etcd had no field for it before 3.6.
fn with_revision(mut hash: HashKvResponse) -> HashKvResponse {
    if hash.hash_revision == 0 {
        hash.hash_revision = hash.header.map_or(0, |header| header.revision);
    }
    hash
}

/// Returns the lease, unless it has been revoked. A lease that has expired but is not revoked yet
/// still has its keys. It is returned too, because those keys would otherwise never be deleted.
fn to_lease(id: i64, time: &LeaseTimeToLiveResponse) -> Option<Lease> {
    if time.granted_ttl <= 0 {
        return None;
    }
    Some(Lease {
        id,
        ttl: time.granted_ttl,
        remaining: 0,
    })
}

#[cfg(test)]
mod tests {
    use metastore_proto::etcdserverpb::ResponseHeader;

    use super::*;

    fn response(ttl: i64, granted_ttl: i64) -> LeaseTimeToLiveResponse {
        LeaseTimeToLiveResponse {
            ttl,
            granted_ttl,
            ..LeaseTimeToLiveResponse::default()
        }
    }

    #[test]
    fn expired_lease_exists_until_it_is_revoked() {
        let lease = Lease {
            id: 7,
            ttl: 60,
            remaining: 0,
        };
        for ttl in [59, 0, -3] {
            assert_eq!(to_lease(7, &response(ttl, 60)), Some(lease));
        }
        assert_eq!(to_lease(7, &response(-1, 0)), None);
    }

    #[test]
    fn hash_response_of_every_etcd_version_has_a_revision() {
        let header = ResponseHeader {
            revision: 9,
            ..ResponseHeader::default()
        };
        // Newer members may have advanced before they respond.
        for (hash_revision, revision) in [(0, 9), (7, 7)] {
            let response = HashKvResponse {
                header: Some(header),
                hash: 1,
                compact_revision: 3,
                hash_revision,
            };
            assert_eq!(with_revision(response).hash_revision, revision);
        }
    }
}
