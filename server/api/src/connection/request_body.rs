//! The body of a request for an HTTP endpoint or for the JSON gateway.
//!
//! Many clients send a whole request before they read. If the server responded early and closed the
//! connection, such a client would get a broken pipe instead of the response. So the connection
//! wraps each such body in a [`RequestBody`] before a handler gets it.
//!
//! Guarantees: the unread rest of a body is received and discarded, for a limited time.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http::header::EXPECT;
use hyper::body::{Body, Frame, SizeHint};
use metastore_grpc::MeteredBody;
use tokio::runtime::Handle;
use tokio::time::timeout;

/// Maximum time for discarding the rest of a body.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(60);
/// The discarding also ends if the client sends nothing for this time.
const DISCARD_IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// A body that, when it is dropped, spawns a task to discard its unread rest.
pub(crate) struct RequestBody {
    /// The wrapped body, or `None` after it has ended or failed. A `MeteredBody` is a body whose
    /// unread data counts towards the budget for requests.
    body: Option<MeteredBody>,
    /// Whether the client sends the body. This is false while the client waits for `100 Continue`,
    /// which hyper sends at the first read of the body.
    is_sending: bool,
}

impl RequestBody {
    /// Wraps the body of `request`.
    pub(crate) fn wrap(request: Request<MeteredBody>) -> Request<Self> {
        let is_sending = !request.headers().contains_key(EXPECT);
        request.map(|body| Self {
            body: Some(body),
            is_sending,
        })
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        self.is_sending = true;
        let Some(body) = &mut self.body else {
            return Poll::Ready(None);
        };

        let frame = ready!(Pin::new(body).poll_frame(context));
        if !matches!(frame, Some(Ok(_))) {
            self.body = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(MeteredBody::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        let hint = self.body.as_ref().map(MeteredBody::size_hint);
        hint.unwrap_or_else(|| SizeHint::with_exact(0))
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        if self.is_sending
            && !self.is_end_stream()
            && let Some(body) = self.body.take()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(timeout(DISCARD_TIMEOUT, discard(body)));
        }
    }
}

/// Reads and drops a body until it ends or fails, or until the client has sent nothing for
/// `DISCARD_IDLE_TIMEOUT`.
async fn discard(mut body: MeteredBody) {
    loop {
        let frame = poll_fn(|context| Pin::new(&mut body).poll_frame(context));
        if !matches!(timeout(DISCARD_IDLE_TIMEOUT, frame).await, Ok(Some(Ok(_)))) {
            return;
        }
    }
}
