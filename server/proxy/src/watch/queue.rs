//! The queue of the responses on one Watch stream of a client of the proxy. The tasks of the stream
//! and of all its watches write to it, and the client's connection reads from it.
//!
//! Guarantees: the memory is limited. If the client does not read, the writers wait.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::BoxStream;
use metastore_proto::etcdserverpb::WatchResponse;
use prost::Message;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

const MAX_RESPONSES: usize = 16;
/// Maximum size of all waiting responses. A larger response is accepted only into an empty queue.
const MAX_BYTES: usize = 1 << 20;

/// The responses as the client receives them.
pub(crate) type Responses = BoxStream<'static, Result<WatchResponse, Status>>;

/// The writing end of the queue. Clones write to the same queue.
#[derive(Clone)]
pub(super) struct ResponseQueue {
    responses: mpsc::Sender<Waiting>,
    free_bytes: Arc<Semaphore>,
}

struct Waiting {
    response: Result<WatchResponse, Status>,
    /// The part of the limit that the response uses while it waits.
    _bytes: Option<OwnedSemaphorePermit>,
}

/// The client has disconnected, or its stream has ended with an error.
pub(super) struct Closed;

impl ResponseQueue {
    /// Returns the queue and the stream that empties it.
    pub(super) fn new() -> (Self, Responses) {
        let (responses, receiver) = mpsc::channel(MAX_RESPONSES);
        let queue = Self {
            responses,
            free_bytes: Arc::new(Semaphore::new(MAX_BYTES)),
        };
        let received = ReceiverStream::new(receiver).map(|waiting: Waiting| waiting.response);
        (queue, received.boxed())
    }

    /// Adds a response when there is space for it.
    pub(super) async fn send(&self, response: WatchResponse) -> Result<(), Closed> {
        let bytes = response.encoded_len().min(MAX_BYTES);
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let free_bytes = self.free_bytes.clone();
        let bytes = free_bytes.acquire_many_owned(bytes).await.ok();
        let waiting = Waiting {
            response: Ok(response),
            _bytes: bytes,
        };
        self.responses.send(waiting).await.map_err(|_| Closed)
    }

    /// Ends the client's stream with a status.
    pub(super) async fn fail(&self, status: Status) -> Closed {
        let _ = self.responses.send(Waiting::failure(status)).await;
        Closed
    }

    /// Ends the client's stream with a status if the queue has room for it. Never waits.
    pub(super) fn try_fail(&self, status: Status) {
        let _ = self.responses.try_send(Waiting::failure(status));
    }

    /// Waits until the client disconnects.
    pub(super) async fn closed(&self) {
        self.responses.closed().await;
    }
}

impl Waiting {
    fn failure(status: Status) -> Self {
        Self {
            response: Err(status),
            _bytes: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use metastore_proto::mvccpb::{Event, KeyValue};

    use super::*;

    fn response(bytes: usize) -> WatchResponse {
        let kv = KeyValue {
            value: vec![0; bytes].into(),
            ..KeyValue::default()
        };
        let event = Event {
            kv: Some(kv),
            ..Event::default()
        };
        WatchResponse {
            events: vec![event],
            ..WatchResponse::default()
        }
    }

    #[tokio::test]
    async fn senders_wait_while_the_client_does_not_read() {
        for (bytes, capacity) in [(1, MAX_RESPONSES), (MAX_BYTES / 4, 3), (2 * MAX_BYTES, 1)] {
            let (queue, mut received) = ResponseQueue::new();
            for _ in 0..capacity {
                assert!(queue.send(response(bytes)).now_or_never().is_some());
            }
            assert!(queue.send(response(bytes)).now_or_never().is_none());
            assert!(received.next().now_or_never().is_some(), "{bytes}");
            assert!(queue.send(response(bytes)).now_or_never().is_some());
        }
    }

    #[tokio::test]
    async fn waiting_senders_fail_when_the_client_disconnects() {
        let (queue, received) = ResponseQueue::new();
        assert!(queue.send(response(MAX_BYTES)).await.is_ok());
        let (result, ()) = tokio::join!(queue.send(response(MAX_BYTES)), async { drop(received) });
        assert!(result.is_err());
        queue.closed().await;
    }
}
