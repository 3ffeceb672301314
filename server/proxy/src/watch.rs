//! The Watch service of the proxy. Clients that watch the same keys with the same token share one
//! watch at a member.
//!
//! Each stream of a client is a `ClientStream`, which spawns a `ClientWatch` for each watch that
//! the client creates. That task reads from a `SharedWatch`, or from a watch of its own while it is
//! behind. Both kinds are a `ResumingWatch`, which continues at another member after a failure.
//!
//! Guarantees: each client receives each event once, in order and with its whole transaction,
//! however slow it or another client is, and only while its user may read the keys. The memory for
//! events that a client has not taken yet is limited.

mod client_stream;
mod client_watch;
mod member_stream;
mod queue;
mod recent;
mod resuming;
mod shared;
mod watches;

use metastore_proto::etcdserverpb::WatchRequest;
use metastore_proto::etcdserverpb::watch_server::Watch;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use crate::caller::Caller;
use crate::leader::LeaderState;
use crate::request_check::take_requests;
use client_stream::ClientStream;
use queue::{ResponseQueue, Responses};
pub(crate) use watches::Watches;

pub(crate) struct WatchProxy {
    pub(crate) watches: Watches,
    pub(crate) leader: LeaderState,
    pub(crate) stopping: CancellationToken,
}

#[tonic::async_trait]
impl Watch for WatchProxy {
    type WatchStream = Responses;

    async fn watch(
        &self,
        request: Request<Streaming<WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let (queue, responses) = ResponseQueue::new();
        let responses = self.leader.guard(request.metadata(), responses)?;

        let caller = Caller::new(request.metadata());
        let stream = ClientStream::new(self.watches.clone(), caller, queue);
        let requests = take_requests(request.extensions());
        tokio::spawn(stream.run(requests, self.stopping.clone()));
        Ok(Response::new(responses))
    }
}
