//! Discovers the members of a new cluster in a registry, which is a set of keys in another cluster.
//! Each member writes its own key, and then waits until all members have done so. This follows
//! etcd's `server/etcdserver/api/v3discovery/discovery.go`.
//!
//! The keys and values are etcd's, so that members of etcd and of MetaStore can share a registry.
//! If the registry does not respond, the member retries forever.

use std::time::Duration;

use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::{PutRequest, RangeRequest, RangeResponse, WatchCreateRequest};
use metastore_proto::requests::prefix_end;
use metastore_transport::remote::{ClusterAccess, ClusterClient};
use tonic::{Code, Status};

use super::registered_members::{DiscoveryError, RegisteredMembers, RegistryKeys};
use crate::config::Registry;

const NEXT_ENDPOINT_DELAY: Duration = Duration::from_millis(100);
const WATCH_RETRY_DELAY: Duration = Duration::from_secs(1);
/// The pause after a failure doubles this many times, up to 256 seconds.
const MAX_BACKOFF_DOUBLINGS: u32 = 8;

struct RegistryClient {
    remote: ClusterClient,
    request_timeout: Duration,
    keys: RegistryKeys,
    /// The number of failures since the last success. It determines the next pause.
    failures: u32,
}

/// Registers this member under its `id`, and waits for the others. `local` has `name=url` for each
/// peer URL of this member. Returns all members in the format of `--initial-cluster`.
///
/// # Errors
/// The token is unknown or was already used, or the user is rejected. A registry that does not
/// respond causes no error.
pub(super) async fn register_and_wait(
    registry: &Registry,
    id: u64,
    local: &str,
) -> Result<String, DiscoveryError> {
    let mut client = RegistryClient::open(registry, id).await?;

    // This read fails if the cluster is already full, so that the member does not register then.
    client.registered_members().await?;
    client.register(local).await;

    loop {
        let registered = client.registered_members().await?;
        if registered.is_complete() {
            tracing::info!(
                cluster_size = registered.size,
                "found all needed peers from discovery service"
            );
            return registered.initial_cluster();
        }

        tracing::info!(
            cluster_size = registered.size,
            found_peers = registered.members.len(),
            "waiting for peers from discovery service"
        );
        client.wait_for_change(registered.revision).await;
    }
}

impl RegistryClient {
    async fn open(registry: &Registry, id: u64) -> Result<Self, DiscoveryError> {
        let access = &registry.access;
        if access.user.is_some() {
            check_credentials(access.clone()).await?;
        }
        Ok(Self {
            remote: client(access.clone())?,
            request_timeout: access.timeouts.request,
            keys: RegistryKeys::new(&registry.token, id),
            failures: 0,
        })
    }

    /// Reads the members that have registered so far. It retries until the registry responds.
    async fn registered_members(&mut self) -> Result<RegisteredMembers, DiscoveryError> {
        loop {
            match self.fetch().await {
                Ok((size, members)) => {
                    self.failures = 0;
                    return RegisteredMembers::read(&self.keys, &size, &members);
                }
                Err(error) => self.pause("cluster status check", &error).await,
            }
        }
    }

    /// Returns the responses for the key with the size, and for the keys of the members.
    async fn fetch(&mut self) -> anyhow::Result<(RangeResponse, RangeResponse)> {
        let size = RangeRequest {
            key: self.keys.size.clone().into(),
            ..RangeRequest::default()
        };
        let members = RangeRequest {
            key: self.keys.members.clone().into(),
            range_end: prefix_end(self.keys.members.as_bytes()),
            ..RangeRequest::default()
        };

        let size = self.call_any_member(async |remote| range(remote, size.clone()).await);
        let size = size.await?;
        let members = self.call_any_member(async |remote| range(remote, members.clone()).await);
        Ok((size, members.await?))
    }

    async fn register(&mut self, local: &str) {
        let request = PutRequest {
            key: self.keys.local.clone().into(),
            value: local.to_owned().into(),
            ..PutRequest::default()
        };

        while let Err(error) = self
            .call_any_member(async |remote| put(remote, request.clone()).await)
            .await
        {
            self.pause("register member itself", &error).await;
        }

        self.failures = 0;
        tracing::info!(
            member_key = self.keys.local,
            member_info = local,
            "register member itself successfully"
        );
    }

    /// Tries one endpoint of the registry after another, until the request timeout has passed.
    async fn call_any_member<T>(
        &mut self,
        call: impl AsyncFn(&ClusterClient) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let mut last_error = Status::deadline_exceeded(DEADLINE_MESSAGE).into();
        let remote = &mut self.remote;

        let calls = async {
            loop {
                match call(remote).await {
                    Err(error) if code_of(&error) == Some(Code::Unavailable) => last_error = error,
                    result => return result,
                }
                remote.use_next_endpoint();
                tokio::time::sleep(NEXT_ENDPOINT_DELAY).await;
            }
        };

        match tokio::time::timeout(self.request_timeout, calls).await {
            Ok(result) => result,
            Err(_) => Err(last_error),
        }
    }

    /// Logs that `step` has failed, switches to the next endpoint, and waits before the next
    /// attempt.
    async fn pause(&mut self, step: &str, error: &anyhow::Error) {
        self.failures += 1;
        let pause = Duration::from_secs(1 << self.failures.min(MAX_BACKOFF_DOUBLINGS));
        tracing::warn!(
            reason = step,
            backoff = ?pause,
            error = text_of(error),
            "retry connecting to discovery service"
        );
        self.remote.use_next_endpoint();
        tokio::time::sleep(pause).await;
    }

    /// Waits until the key of a member changes after `revision`. It also returns if the watch
    /// fails, because a change may then have been missed.
    async fn wait_for_change(&mut self, revision: i64) {
        let request = WatchCreateRequest {
            key: self.keys.members.clone().into(),
            range_end: prefix_end(self.keys.members.as_bytes()),
            start_revision: revision + 1,
            ..WatchCreateRequest::default()
        };

        let change = async {
            let mut stream = self.remote.watch(request).await?;
            loop {
                match stream.message().await? {
                    Some(response) if !response.events.is_empty() => return anyhow::Ok(()),
                    Some(response) if !response.canceled => {}
                    _ => anyhow::bail!("the watch has ended"),
                }
            }
        };

        if let Err(error) = change.await {
            let error = text_of(&error);
            tracing::warn!(error, "the watch on the discovery service has failed");
            self.remote.use_next_endpoint();
            tokio::time::sleep(WATCH_RETRY_DELAY).await;
        }
    }
}

const DEADLINE_MESSAGE: &str = "context deadline exceeded";

/// Logs in once, and fails without a retry, because a wrong password stays wrong. The connect
/// timeout limits the whole check.
async fn check_credentials(mut access: ClusterAccess) -> Result<(), DiscoveryError> {
    let limit = access.timeouts.connect;
    // The client's own timeouts are longer, so that `limit` expires first.
    access.timeouts.connect = limit * 2;
    access.timeouts.request = limit * 2;
    let remote = client(access)?;

    let Ok(result) = tokio::time::timeout(limit, remote.authenticate()).await else {
        return Err(DiscoveryError::Client(DEADLINE_MESSAGE.to_owned()));
    };
    let client_error = |error| DiscoveryError::Client(text_of(&error));
    result.map(drop).map_err(client_error)
}

fn client(access: ClusterAccess) -> Result<ClusterClient, DiscoveryError> {
    ClusterClient::new(access).map_err(|error| DiscoveryError::Client(format!("{error:#}")))
}

async fn range(remote: &ClusterClient, request: RangeRequest) -> anyhow::Result<RangeResponse> {
    let token = remote.authenticate().await?;
    let request = remote.unary_request(&token, request);
    Ok(KvClient::new(remote.channel())
        .range(request)
        .await?
        .into_inner())
}

async fn put(remote: &ClusterClient, request: PutRequest) -> anyhow::Result<()> {
    let token = remote.authenticate().await?;
    KvClient::new(remote.channel())
        .put(remote.unary_request(&token, request))
        .await?;
    Ok(())
}

fn code_of(error: &anyhow::Error) -> Option<Code> {
    error.downcast_ref::<Status>().map(Status::code)
}

fn text_of(error: &anyhow::Error) -> String {
    match error.downcast_ref::<Status>() {
        Some(status) => status.message().to_owned(),
        None => format!("{error:#}"),
    }
}
