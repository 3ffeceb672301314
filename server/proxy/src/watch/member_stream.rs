//! The proxy's Watch streams to the members. There is one stream for each token, which carries all
//! watches with that token.
//!
//! [`MemberStreams::watch`] creates a watch on such a stream. A task for each stream, the
//! `Dispatcher`, reads the member's responses, and puts each into the queue of its watch.
//!
//! Guarantees: a stream is always read, so a watch whose responses are not taken delays no other
//! watch. When the queue of such a watch is full, the watch ends after the responses in that queue.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, once};
use futures::{Stream, StreamExt, TryStreamExt};
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{
    WatchCancelRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Response, Status};

use super::recent::ENTRY_BYTES;
use crate::caller::Caller;
use crate::member_channel::MemberChannel;

/// Maximum size of the waiting responses of one watch. An empty queue accepts any response.
const MAX_BYTES: usize = 4 << 20;
/// Maximum size of the waiting responses of all watches.
const MAX_TOTAL_BYTES: usize = 128 << 20;
/// Maximum number of watches of a stream that wait for the member to create them.
const MAX_CREATIONS: usize = 256;

/// The streams of all tokens. Clones share the same streams.
#[derive(Clone)]
pub(super) struct MemberStreams {
    members: MemberChannel,
    /// Maximum size of a response (`--max-recv-bytes`).
    max_response_bytes: usize,
    /// The stream of each token. A stream exists as long as it has a watch.
    streams: Arc<Mutex<HashMap<Caller, Weak<MemberStream>>>>,
    /// The size of the waiting responses of all watches.
    total_bytes: Arc<AtomicUsize>,
}

/// A handle of one stream. Dropping it stops the dispatcher.
struct MemberStream {
    /// Passes each new watch, with the queue for its responses, to the dispatcher.
    creations: mpsc::Sender<(WatchCreateRequest, Queue)>,
    _task: AbortOnDropHandle<()>,
}

/// A watch at a member, which is cancelled when this is dropped.
pub(super) struct MemberWatch {
    responses: mpsc::UnboundedReceiver<Box<Queued>>,
    _stream: Arc<MemberStream>,
}

/// The writing end of the responses of one watch.
struct Queue {
    responses: mpsc::UnboundedSender<Box<Queued>>,
    size: QueueSize,
}

/// The size of the waiting responses of one watch, and the total of all watches.
#[derive(Clone)]
struct QueueSize {
    bytes: Arc<AtomicUsize>,
    total_bytes: Arc<AtomicUsize>,
}

struct Queued {
    response: Result<WatchResponse, Status>,
    _memory: Option<Reservation>,
}

/// The bytes that a response counts towards the limits while it waits.
struct Reservation(QueueSize, usize);

/// Passes the responses of one stream to its watches.
struct Dispatcher {
    /// The requests to the member. The channel is unbounded, but holds at most [`MAX_CREATIONS`]
    /// creations, and one cancellation for each watch that the member has created.
    requests: mpsc::UnboundedSender<WatchRequest>,
    max_response_bytes: usize,
    /// The watches that the member has not confirmed yet, the oldest first. They are matched by
    /// their order, because the member responds in the order of the requests, and a rejection has
    /// no id.
    creating: VecDeque<Queue>,
    created: HashMap<i64, Queue>,
    /// One future for each created watch. It resolves with the id of the watch when the
    /// `MemberWatch` is dropped, so that the dispatcher cancels the watch at the member.
    dropped: FuturesUnordered<BoxFuture<'static, i64>>,
}

impl MemberStreams {
    pub(super) fn new(members: MemberChannel, max_response_bytes: usize) -> Self {
        Self {
            members,
            max_response_bytes,
            streams: Arc::default(),
            total_bytes: Arc::default(),
        }
    }

    /// Requests a watch on the stream of the client's token.
    pub(super) async fn watch(&self, request: WatchCreateRequest, caller: &Caller) -> MemberWatch {
        let stream = self.stream(caller);
        let (queue, responses) = Queue::new(self.total_bytes.clone());
        // If the stream has just ended, the queue is dropped, and so the watch ends, too.
        let _ = stream.creations.send((request, queue)).await;
        MemberWatch {
            responses,
            _stream: stream,
        }
    }

    fn stream(&self, caller: &Caller) -> Arc<MemberStream> {
        let mut streams = self.streams.lock();
        let existing = streams.get(caller).and_then(Weak::upgrade);
        if let Some(stream) = existing.filter(|stream| !stream.creations.is_closed()) {
            return stream;
        }

        // The entries of ended streams are removed before the map has to grow.
        if streams.len() == streams.capacity() {
            streams.retain(|_, stream| stream.strong_count() > 0);
        }
        let stream = Arc::new(self.open(caller));
        streams.insert(caller.clone(), Arc::downgrade(&stream));
        stream
    }

    fn open(&self, caller: &Caller) -> MemberStream {
        let (dispatcher, requests) = Dispatcher::new(self.max_response_bytes);
        // The stream does not require a leader, so a member without one keeps it open.
        let request = caller.local_request(UnboundedReceiverStream::new(requests));

        // tonic gets no limit for the size of a response. The dispatcher checks the size itself, so
        // that a response that is too large ends only its own watch, and not the stream.
        let members = WatchClient::new(self.members.clone());
        let mut members = members.max_decoding_message_size(usize::MAX);
        // etcd sends the headers only with its first response, so the requests cannot wait for
        // them. The call is therefore awaited as a part of the responses.
        let opened = once(async move { members.watch(request).await });
        let responses = opened.map_ok(Response::into_inner).try_flatten().boxed();

        let (creations, receiver) = mpsc::channel(1);
        MemberStream {
            creations,
            _task: AbortOnDropHandle::new(tokio::spawn(dispatcher.run(receiver, responses))),
        }
    }
}

impl MemberWatch {
    /// Returns the next response, or `None` if the watch has to be created again.
    ///
    /// # Errors
    /// The stream has failed, or the response is too large.
    pub(super) async fn next(&mut self) -> Result<Option<WatchResponse>, Status> {
        let queued = self.responses.recv().await;
        queued.map(|queued| queued.response).transpose()
    }
}

impl Dispatcher {
    /// Creates a dispatcher, and returns it with the receiver of its requests to the member.
    fn new(max_response_bytes: usize) -> (Self, mpsc::UnboundedReceiver<WatchRequest>) {
        let (requests, receiver) = mpsc::unbounded_channel();
        let dispatcher = Self {
            requests,
            max_response_bytes,
            creating: VecDeque::new(),
            created: HashMap::new(),
            dropped: FuturesUnordered::new(),
        };
        (dispatcher, receiver)
    }

    /// Runs until the stream ends. If the stream fails, each of its watches gets the error.
    async fn run(
        mut self,
        mut creations: mpsc::Receiver<(WatchCreateRequest, Queue)>,
        mut responses: impl Stream<Item = Result<WatchResponse, Status>> + Unpin,
    ) {
        let status = loop {
            let has_space = self.creating.len() < MAX_CREATIONS;
            tokio::select! {
                response = responses.next() => match response {
                    Some(Ok(response)) => self.dispatch(response),
                    Some(Err(status)) => break status,
                    None => return,
                },
                Some((request, queue)) = creations.recv(), if has_space => self.create(request, queue),
                Some(id) = self.dropped.next() => self.cancel(id),
            }
        };

        creations.close();
        for queue in self.creating.iter().chain(self.created.values()) {
            queue.send(Err(status.clone()), None);
        }
    }

    fn create(&mut self, request: WatchCreateRequest, queue: Queue) {
        self.creating.push_back(queue);
        self.send(RequestUnion::CreateRequest(request));
    }

    /// Passes a response to its watch. A watch whose queue does not accept it is cancelled.
    fn dispatch(&mut self, response: WatchResponse) {
        let id = response.watch_id;
        if response.created {
            let Some(queue) = self.creating.pop_front() else {
                return;
            };
            let is_rejected = response.canceled;
            // This response does not count towards the limits, so that the queue is empty for the
            // first events.
            queue.send(Ok(response), None);
            if !is_rejected {
                let responses = queue.responses.clone();
                self.dropped.push(Box::pin(async move {
                    responses.closed().await;
                    id
                }));
                self.created.insert(id, queue);
            }
        } else if let Some(queue) = self.created.get(&id)
            && let Err(status) = queue.push(response, self.max_response_bytes)
        {
            queue.send(Err(status), None);
            self.cancel(id);
        }
    }

    fn cancel(&mut self, watch_id: i64) {
        if self.created.remove(&watch_id).is_some() {
            self.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id }));
        }
    }

    fn send(&self, request: RequestUnion) {
        let request_union = Some(request);
        // This fails if the stream has ended. Its responses then have the reason.
        let _ = self.requests.send(WatchRequest { request_union });
    }
}

impl Queue {
    fn new(total_bytes: Arc<AtomicUsize>) -> (Self, mpsc::UnboundedReceiver<Box<Queued>>) {
        let (responses, receiver) = mpsc::unbounded_channel();
        let size = QueueSize {
            bytes: Arc::default(),
            total_bytes,
        };
        (Self { responses, size }, receiver)
    }

    /// Adds a response.
    ///
    /// # Errors
    /// The response is larger than `max`, or the queue is full.
    fn push(&self, mut response: WatchResponse, max: usize) -> Result<(), Status> {
        let length = response.encoded_len();
        if length > max {
            let text = format!("grpc: received message larger than max ({length} vs. {max})");
            return Err(Status::out_of_range(text));
        }

        let memory = self.size.reserve(length + ENTRY_BYTES);
        let memory = memory.ok_or_else(|| Status::aborted("the queue of the watch is full"))?;

        // Keys and values are copied, because a slice of the stream's buffer would keep the
        // responses of other watches in memory, too.
        let events = response.events.iter_mut();
        for record in events.flat_map(|event| event.kv.iter_mut().chain(&mut event.prev_kv)) {
            record.key = Bytes::copy_from_slice(&record.key);
            record.value = Bytes::copy_from_slice(&record.value);
        }
        self.send(Ok(response), Some(memory));
        Ok(())
    }

    fn send(&self, response: Result<WatchResponse, Status>, memory: Option<Reservation>) {
        // This fails if the watch was dropped. The dispatcher then cancels it soon.
        let _ = self.responses.send(Box::new(Queued {
            response,
            _memory: memory,
        }));
    }
}

impl QueueSize {
    /// Counts a response of `bytes`. Returns `None` if it exceeds a limit and the queue is not
    /// empty.
    fn reserve(&self, bytes: usize) -> Option<Reservation> {
        let own = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        let total = self.total_bytes.fetch_add(bytes, Ordering::Relaxed);
        let reservation = Reservation(self.clone(), bytes);
        let fits = own + bytes <= MAX_BYTES && total + bytes <= MAX_TOTAL_BYTES;
        (own == 0 || fits).then_some(reservation)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let Self(size, bytes) = self;
        size.bytes.fetch_sub(*bytes, Ordering::Relaxed);
        size.total_bytes.fetch_sub(*bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use metastore_proto::mvccpb::{Event, KeyValue};
    use tonic::Code;

    use super::*;

    type Responses = mpsc::UnboundedReceiver<Box<Queued>>;

    /// Requests a watch, and passes the member's response with an id; -1 is a rejection.
    fn create(dispatcher: &mut Dispatcher, watch_id: i64, total: &Arc<AtomicUsize>) -> Responses {
        let (queue, responses) = Queue::new(total.clone());
        dispatcher.create(WatchCreateRequest::default(), queue);
        dispatcher.dispatch(WatchResponse {
            watch_id,
            created: true,
            canceled: watch_id == -1,
            ..WatchResponse::default()
        });
        responses
    }

    fn event(watch_id: i64, bytes: usize) -> WatchResponse {
        let kv = KeyValue {
            value: vec![0; bytes].into(),
            ..KeyValue::default()
        };
        let event = Event {
            kv: Some(kv),
            ..Event::default()
        };
        WatchResponse {
            watch_id,
            events: vec![event],
            ..WatchResponse::default()
        }
    }

    /// Takes the waiting responses, and returns their ids.
    fn take(responses: &mut Responses) -> Vec<Result<i64, Code>> {
        let waiting = std::iter::from_fn(|| responses.try_recv().ok());
        let results = waiting.map(|queued| queued.response.map_err(|status| status.code()));
        results.map(|result| Ok(result?.watch_id)).collect()
    }

    fn cancelled(requests: &mut mpsc::UnboundedReceiver<WatchRequest>) -> Vec<i64> {
        let requests = std::iter::from_fn(|| requests.try_recv().ok()?.request_union);
        let id = |request| match request {
            RequestUnion::CancelRequest(cancel) => Some(cancel.watch_id),
            _ => None,
        };
        requests.filter_map(id).collect()
    }

    #[test]
    fn a_full_queue_or_a_large_response_ends_only_its_own_watch() {
        let (mut dispatcher, mut requests) = Dispatcher::new(MAX_BYTES);
        let total = Arc::default();
        let [mut slow, mut rejected, mut large, mut other] =
            [0, -1, 1, 2].map(|id| create(&mut dispatcher, id, &total));
        for bytes in [MAX_BYTES / 2, MAX_BYTES / 2, 1] {
            dispatcher.dispatch(event(0, bytes));
        }
        dispatcher.dispatch(event(1, MAX_BYTES));
        dispatcher.dispatch(event(2, 1));
        assert_eq!(take(&mut slow), [Ok(0), Ok(0), Err(Code::Aborted)]);
        assert_eq!(take(&mut rejected), [Ok(-1)]);
        assert_eq!(take(&mut large), [Ok(1), Err(Code::OutOfRange)]);
        assert_eq!(take(&mut other), [Ok(2), Ok(2)]);
        assert_eq!(cancelled(&mut requests), [0, 1]);
        assert_eq!(total.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn above_the_total_limit_only_an_empty_queue_accepts_a_response() {
        let (mut dispatcher, _requests) = Dispatcher::new(MAX_BYTES);
        let total = Arc::new(AtomicUsize::new(MAX_TOTAL_BYTES));
        let mut responses = create(&mut dispatcher, 0, &total);
        dispatcher.dispatch(event(0, 1));
        dispatcher.dispatch(event(0, 1));
        assert_eq!(take(&mut responses), [Ok(0), Ok(0), Err(Code::Aborted)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_dropped_watch_is_cancelled_at_the_member() {
        let (mut dispatcher, mut requests) = Dispatcher::new(MAX_BYTES);
        let [_kept, dropped] = [0, 1].map(|id| create(&mut dispatcher, id, &Arc::default()));
        drop(dropped);
        let (_creations, receiver) = mpsc::channel(1);
        let running = dispatcher.run(receiver, futures::stream::pending());
        let _ = tokio::time::timeout(std::time::Duration::from_secs(1), running).await;
        assert_eq!(cancelled(&mut requests), [1]);
    }

    #[tokio::test]
    async fn only_clients_with_the_same_token_share_a_stream() {
        let streams = MemberStreams::new(MemberChannel::unreachable(), MAX_BYTES);
        let stream = |token| streams.stream(&Caller::with_token(token));
        let (first, second, other) = (stream("t.1"), stream("t.1"), stream("t.2"));
        assert!(Arc::ptr_eq(&first, &second));
        assert!(!Arc::ptr_eq(&first, &other));
    }
}
