//! One connection to one member of a cluster whose backups `metastore backup` writes.
//!
//! All responses come from one process of that member, and so from one history. A gRPC channel
//! alone does not guarantee this: it reconnects silently, and could reach a restored cluster with
//! the same revisions. So an idle stream is opened first, and a response counts only if that stream
//! is still open afterwards.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{anyhow, bail, ensure};
use futures::FutureExt;
use metastore_migration::SourceCluster;
use metastore_proto::etcdserverpb::cluster_client::ClusterClient as MembersClient;
use metastore_proto::etcdserverpb::{MemberListRequest, WatchResponse};
use metastore_transport::remote::{ClusterAccess, ClusterClient, Listed, connect_error};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::OnceCell;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status, Streaming};

/// The timeout for a small request. It is longer than an election, so that an election fails no
/// probe of the archiver, and leaves no gap in the confirmed times of an archive.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// What all connections to a cluster share.
struct Endpoints {
    access: ClusterAccess,
    /// The `https` URL of each endpoint that has used TLS. It is used from then on, so that the
    /// endpoint never returns to plain text.
    secure_urls: Vec<OnceLock<String>>,
    /// The runtime that drives the sockets. The threads of the backups cannot do that, because they
    /// block.
    runtime: Handle,
}

/// A connection that is opened on its first use. Once it has ended, all its requests fail.
pub(super) struct Connection {
    endpoints: Arc<Endpoints>,
    /// The position of this connection's member in the list of endpoints.
    position: usize,
    opened: OnceCell<Opened>,
}

struct Opened {
    client: SourceCluster,
    /// A watch of a key that clients do not use. It ends when the underlying connection does.
    idle_stream: Mutex<Streaming<WatchResponse>>,
}

impl Connection {
    /// Returns one connection for each endpoint.
    pub(super) fn to_all(access: ClusterAccess, runtime: Handle) -> Vec<Arc<Self>> {
        let count = access.endpoints.len();
        let endpoints = Arc::new(Endpoints {
            access,
            secure_urls: vec![OnceLock::new(); count],
            runtime,
        });
        (0..count)
            .map(|position| Self::new(&endpoints, position))
            .collect()
    }

    fn new(endpoints: &Arc<Endpoints>, position: usize) -> Arc<Self> {
        Arc::new(Self {
            endpoints: endpoints.clone(),
            position,
            opened: OnceCell::new(),
        })
    }

    /// Returns a new connection to the next endpoint.
    pub(super) fn next(&self) -> Arc<Self> {
        let count = self.endpoints.access.endpoints.len();
        Self::new(&self.endpoints, (self.position + 1) % count)
    }

    pub(super) fn endpoint(&self) -> &str {
        let secure_url = self.endpoints.secure_urls[self.position].get();
        secure_url.unwrap_or(&self.endpoints.access.endpoints[self.position])
    }

    /// Sends a request, and repeats it within `limit` while the member reports an election.
    pub(super) async fn call<T>(
        &self,
        limit: Duration,
        send: impl AsyncFn(&SourceCluster) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let call = async {
            loop {
                match self.call_once(&send).await {
                    Err(error) if is_election(&error) => sleep(RETRY_INTERVAL).await,
                    result => return result,
                }
            }
        };

        let result = timeout(limit, call).await.unwrap_or_else(|_| {
            Err(anyhow!(
                "no response within {limit:?}; the member may hang, lag or lack a quorum"
            ))
        });

        result.map_err(|error| match connect_error(&error) {
            // An error of connecting already names the endpoint.
            Some(_) => error,
            None => error.context(self.endpoint().to_owned()),
        })
    }

    async fn call_once<T>(
        &self,
        send: &impl AsyncFn(&SourceCluster) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let opened = self.opened.get_or_try_init(|| self.open()).await?;
        opened.check_uninterrupted()?;
        let result = send(&opened.client).await;
        opened.check_uninterrupted()?;
        result
    }

    /// Connects to the member. The files for TLS are read again each time, so that a renewed
    /// certificate needs no restart.
    async fn open(&self) -> anyhow::Result<Opened> {
        let access = || ClusterAccess {
            endpoints: vec![self.endpoint().to_owned()],
            ..self.endpoints.access.clone()
        };
        let client = {
            let _runtime = self.endpoints.runtime.enter();
            SourceCluster::new(access())?
        };
        let idle_stream = client.open_idle_stream().await;

        // Remember the use of TLS even if the stream could not be opened.
        let url = client.url();
        if url.starts_with("https://") {
            self.endpoints.secure_urls[self.position].get_or_init(|| url);
        }
        let idle_stream = idle_stream?;

        let members_client = {
            let _runtime = self.endpoints.runtime.enter();
            ClusterClient::new(access())?
        };
        reject_proxy(&members_client).await?;
        Ok(Opened {
            client,
            idle_stream: Mutex::new(idle_stream),
        })
    }
}

impl Opened {
    /// Fails if the idle stream has ended, because the channel may then have reconnected.
    fn check_uninterrupted(&self) -> anyhow::Result<()> {
        let mut stream = self.idle_stream.lock();
        while let Some(message) = stream.message().now_or_never() {
            ensure!(matches!(message, Ok(Some(_))), "the connection has ended");
        }
        Ok(())
    }
}

/// Fails if the endpoint is a gRPC proxy. A proxy with `--namespace` shows other keys and changes
/// than the snapshots that it passes on.
pub async fn reject_proxy(client: &ClusterClient) -> anyhow::Result<()> {
    let token = client.authenticate().await?;
    let request = client.unary_request(&token, MemberListRequest::default());
    let response = MembersClient::new(client.channel())
        .member_list(request)
        .await?;

    match Listed::of(&response.get_ref().members) {
        Listed::Members | Listed::Nothing => Ok(()),
        Listed::Proxies | Listed::MembersAndProxies => {
            bail!(
                "this is a gRPC proxy, which can hide and rename keys: name the members themselves"
            )
        }
    }
}

/// Returns whether a request has failed because its revision is compacted, or is in the future.
pub(super) fn is_out_of_range(error: &anyhow::Error) -> bool {
    status_of(error).is_some_and(|status| status.code() == Code::OutOfRange)
}

fn status_of(error: &anyhow::Error) -> Option<&Status> {
    error.chain().find_map(|cause| cause.downcast_ref())
}

/// Returns whether the member itself has responded that it cannot serve the request right now, as
/// it does during an election. The prefix tells this from a failed connection, which has the same
/// code.
fn is_election(error: &anyhow::Error) -> bool {
    status_of(error).is_some_and(|status| {
        status.code() == Code::Unavailable && status.message().starts_with("etcdserver:")
    })
}
