//! Asks the peers in `--initial-cluster` which cluster they belong to, and answers the same
//! question for them. A process without an identity does this while it waits for offers, to find
//! out whether a cluster that calls it is its own.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::Request;
use axum::routing::post;
use futures::future::join_all;
use metastore_node::Connect;
use metastore_peer::client_without_identity;
use metastore_proto::peerpb::peer_server::SERVICE_NAME;
use metastore_proto::peerpb::{MembersRequest, MembersResponse};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use tonic::server::Grpc;
use tonic_prost::ProstCodec;

use crate::adoption::{SILENCE_TIMEOUT, Statements};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct InitialPeers {
    connect: Connect,
    asked_since: Mutex<Instant>,
    /// The last response from each URL. It is kept when its peer falls silent, as a peer does while
    /// it starts.
    responses: Mutex<BTreeMap<String, MembersResponse>>,
}

impl InitialPeers {
    pub(crate) fn new(connect: Connect) -> Self {
        Self {
            connect,
            asked_since: Mutex::new(Instant::now()),
            responses: Mutex::default(),
        }
    }

    pub(crate) fn statements(&self) -> Statements {
        Statements {
            by_url: self.responses.lock().clone(),
            waited: self.asked_since.lock().elapsed(),
        }
    }

    /// Asks the peers at `urls` again and again, until the future is dropped.
    pub(crate) async fn poll(&self, urls: &[String]) -> Infallible {
        *self.asked_since.lock() = Instant::now();
        join_all(urls.iter().map(|url| self.poll_peer(url))).await;
        // This is reached only if there are no URLs.
        std::future::pending().await
    }

    async fn poll_peer(&self, url: &str) -> Infallible {
        let connect = self.connect.clone();
        let mut client = client_without_identity(connect, url.to_owned(), SILENCE_TIMEOUT);
        loop {
            let call = client.members(MembersRequest {});
            if let Ok(Ok(response)) = timeout(SILENCE_TIMEOUT, call).await {
                self.responses
                    .lock()
                    .insert(url.to_owned(), response.into_inner());
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Returns the route with which an empty process answers that it is going to found this cluster.
/// The response is that of a founder without a quorum: it lists no members, so no joining member
/// uses it.
pub(crate) fn founder_route(cluster_id: u64) -> Router {
    let respond = tower::service_fn(move |_: tonic::Request<MembersRequest>| async move {
        Ok(tonic::Response::new(MembersResponse {
            cluster_id,
            ..MembersResponse::default()
        }))
    });
    let handler = move |request: Request| async move {
        let codec = ProstCodec::<MembersResponse, MembersRequest>::default();
        Grpc::new(codec).unary(respond, request).await
    };
    Router::new().route(&format!("/{SERVICE_NAME}/Members"), post(handler))
}
