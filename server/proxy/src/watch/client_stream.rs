//! Executes the requests on one Watch stream of a client of the proxy.
//!
//! The Watch service spawns a [`ClientStream`] for each stream. It checks each request to create a
//! watch, confirms it to the client, and spawns a task that sends the events. A request to cancel
//! the watch stops that task.

use std::collections::HashMap;

use bytes::Bytes;
use futures::TryStreamExt;
use futures::stream::BoxStream;
use metastore_proto::KeyRange;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{
    ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse,
};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use super::client_watch::ClientWatch;
use super::queue::{Closed, ResponseQueue};
use super::watches::Watches;
use crate::call_metrics::code_name;
use crate::caller::Caller;
use crate::status::is_permanent;

/// The id in the response to a watch that was not created (`InvalidWatchID`).
const NO_ID: i64 = -1;

type Requests = BoxStream<'static, Result<WatchRequest, Status>>;

/// Why a watch is not created.
enum Rejection {
    /// Only this watch is rejected, with this reason. The client's stream continues.
    Watch(String),
    /// The whole stream ends with this error.
    Stream(Status),
}

/// A stream with all its watches, which end with it.
pub(super) struct ClientStream {
    watches: Watches,
    caller: Caller,
    responses: ResponseQueue,
    created: HashMap<i64, CreatedWatch>,
    next_id: i64,
}

struct CreatedWatch {
    /// The header with which the watch was confirmed. The response to its cancellation repeats it.
    header: ResponseHeader,
    /// The task that sends the events.
    task: AbortOnDropHandle<()>,
}

impl CreatedWatch {
    /// Returns whether the task of the watch has ended, for example because a member has cancelled
    /// the watch.
    fn has_ended(&self) -> bool {
        self.task.is_finished()
    }
}

impl ClientStream {
    pub(super) fn new(watches: Watches, caller: Caller, responses: ResponseQueue) -> Self {
        Self {
            watches,
            caller,
            responses,
            created: HashMap::new(),
            next_id: 0,
        }
    }

    /// Executes the requests of the client until it disconnects.
    pub(super) async fn run(mut self, mut requests: Requests, stopping: CancellationToken) {
        let responses = self.responses.clone();
        tokio::select! {
            () = responses.closed() => {}
            () = stopping.cancelled() => {
                // This fails if the client does not read its responses. Such a client is
                // disconnected later.
                responses.try_fail(Status::unavailable("etcdserver: server stopped"));
            }
            Closed = self.execute_all(&mut requests) => {}
        }
    }

    /// Executes requests until the client has disconnected or its stream has failed.
    async fn execute_all(&mut self, requests: &mut Requests) -> Closed {
        loop {
            let request = match requests.try_next().await {
                Ok(Some(request)) => request,
                Ok(None) => break,
                Err(status) => return self.responses.fail(status).await,
            };

            let executed = match request.request_union {
                Some(RequestUnion::CreateRequest(create)) => self.create(create).await,
                Some(RequestUnion::CancelRequest(cancel)) => self.cancel(cancel.watch_id).await,
                Some(RequestUnion::ProgressRequest(_)) | None => {
                    tracing::debug!("ignored a request that the gRPC proxy does not support");
                    Ok(())
                }
            };
            if let Err(closed) = executed {
                return closed;
            }
        }

        // The client sends no more requests, but still receives events.
        self.responses.closed().await;
        Closed
    }

    async fn create(&mut self, mut request: WatchCreateRequest) -> Result<(), Closed> {
        if request.key.is_empty() {
            // As at a member, an empty key stands for the first possible key.
            request.key = Bytes::from_static(b"\0");
        }

        let (id, header) = match self.check(&request).await {
            Ok(checked) => checked,
            Err(rejection) => {
                // The request is freed first, because the response can wait for a client that does
                // not read.
                drop(request);
                return self.reject(rejection).await;
            }
        };

        // The keys are copied, because a slice of the received message would keep all of it in
        // memory while the watch exists.
        request.key = Bytes::copy_from_slice(&request.key);
        request.range_end = Bytes::copy_from_slice(&request.range_end);
        let range = KeyRange::new(&request.key, &request.range_end);

        let response = WatchResponse {
            header: Some(header),
            watch_id: id,
            created: true,
            ..WatchResponse::default()
        };
        self.responses.send(response).await?;

        let next_revision = header.revision.saturating_add(1);
        let client_watch = ClientWatch {
            watches: self.watches.clone(),
            caller: self.caller.clone(),
            range,
            id,
            revision: match request.start_revision {
                // The start revision 0 asks for the events after the current revision.
                0 => next_revision,
                revision => revision,
            },
            request,
            next_revision,
            responses: self.responses.clone(),
        };
        let task = AbortOnDropHandle::new(tokio::spawn(client_watch.run()));

        // The entries of ended watches are removed before the map has to grow.
        if self.created.len() == self.created.capacity() {
            self.created.retain(|_, watch| !watch.has_ended());
        }
        self.created.insert(id, CreatedWatch { header, task });
        Ok(())
    }

    /// Checks a request to create a watch. Returns the id of the new watch, and the header of the
    /// response with which a member has confirmed the client's permission.
    async fn check(
        &mut self,
        request: &WatchCreateRequest,
    ) -> Result<(i64, ResponseHeader), Rejection> {
        let range = KeyRange::new(&request.key, &request.range_end);
        if request.start_revision < 0 {
            let reason = "etcdserver: mvcc: required revision has been compacted";
            return Err(Rejection::Watch(reason.to_owned()));
        }
        if !range.is_valid() {
            return Err(Rejection::Watch(String::new()));
        }
        let Some(id) = self.choose_id(request.watch_id) else {
            let reason = "mvcc: duplicate watch ID provided on the WatchStream";
            return Err(Rejection::Watch(reason.to_owned()));
        };

        match self.watches.check_permission(&range, &self.caller).await {
            Ok(header) => Ok((id, header)),
            // The error is permanent if every other member would respond in the same way.
            Err(status) if is_permanent(status.code()) => Err(Rejection::Watch(go_text(&status))),
            // Another member might accept the watch, so the whole stream fails with `Unavailable`.
            // After this code, etcd's client creates its watches again on a new stream.
            Err(status) => Err(Rejection::Stream(Status::unavailable(status.message()))),
        }
    }

    /// Returns the `requested` id, or the next free one if `requested` is 0. Returns `None` if the
    /// requested id is in use.
    fn choose_id(&mut self, requested: i64) -> Option<i64> {
        let is_in_use = |id: i64| {
            self.created
                .get(&id)
                .is_some_and(|watch| !watch.has_ended())
        };

        if requested != 0 {
            return (!is_in_use(requested)).then_some(requested);
        }
        while is_in_use(self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        Some(self.next_id - 1)
    }

    async fn cancel(&mut self, id: i64) -> Result<(), Closed> {
        let watch = self.created.remove(&id).filter(|watch| !watch.has_ended());
        let Some(CreatedWatch { header, task }) = watch else {
            return Ok(());
        };

        // The task must have ended before the response is sent, because no event may follow it.
        task.abort();
        let _ = task.await;
        let response = WatchResponse {
            header: Some(header),
            watch_id: id,
            canceled: true,
            ..WatchResponse::default()
        };
        self.responses.send(response).await
    }

    async fn reject(&self, rejection: Rejection) -> Result<(), Closed> {
        let cancel_reason = match rejection {
            Rejection::Watch(reason) => reason,
            Rejection::Stream(status) => return Err(self.responses.fail(status).await),
        };
        let response = WatchResponse {
            header: Some(ResponseHeader::default()),
            watch_id: NO_ID,
            created: true,
            canceled: true,
            cancel_reason,
            ..WatchResponse::default()
        };
        self.responses.send(response).await
    }
}

/// Returns a status as Go prints it. etcd's client compares this text to find out whether it has to
/// log in again.
fn go_text(status: &Status) -> String {
    let code = code_name(status.code() as usize);
    let text = status.message();
    format!("rpc error: code = {code} desc = {text}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_a_status_as_go() {
        let status = Status::unauthenticated("etcdserver: invalid auth token");
        let expected = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token";
        assert_eq!(go_text(&status), expected);
    }
}
