//! The body of each response on the client port: an HTTP document, one gRPC message, or a stream of
//! messages. The functions in `reply` and the HTTP endpoints create a [`Body`], and hyper polls it
//! for the frames to send.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::stream::{BoxStream, Stream, StreamExt};
use http::HeaderMap;
use hyper::body::{Frame, SizeHint};

use crate::message::{EncodedMessage, MessageChunks};
use crate::response_sink::StreamBody;
use crate::status::{Status, trailers};

/// A response body. A gRPC response ends with its status as trailers.
pub struct Body(BodyState);

/// What remains to be sent.
enum BodyState {
    /// A whole HTTP document.
    Document(Bytes),
    /// The chunks of one gRPC message.
    Message(MessageChunks),
    /// The parts of one gRPC message that are produced while it is sent, and the length of the
    /// message.
    Parts(BoxStream<'static, Result<Bytes, Status>>, usize),
    /// Only the status OK, after a message.
    Trailers,
    /// The messages and the status of a streaming method.
    Stream(Box<StreamBody>),
    /// An HTTP document that is produced in several buffers while it is sent.
    Pieces(BoxStream<'static, Bytes>),
    Done,
}

impl Body {
    pub const fn empty() -> Self {
        Self(BodyState::Done)
    }

    /// Creates the body of an HTTP document that is complete.
    pub fn document(content: impl Into<Bytes>) -> Self {
        let content = content.into();
        Self(if content.is_empty() {
            BodyState::Done
        } else {
            BodyState::Document(content)
        })
    }

    /// Creates the body of an HTTP document that is sent in pieces.
    pub fn pieces(pieces: impl Stream<Item = Bytes> + Send + 'static) -> Self {
        Self(BodyState::Pieces(pieces.boxed()))
    }

    /// Creates a body with one message, followed by the status OK.
    #[inline]
    pub(crate) fn message(message: EncodedMessage) -> Self {
        Self(BodyState::Message(message.into_chunks()))
    }

    pub(crate) fn parts(parts: BoxStream<'static, Result<Bytes, Status>>, length: usize) -> Self {
        Self(BodyState::Parts(parts, length))
    }

    pub(crate) fn stream(stream: StreamBody) -> Self {
        Self(BodyState::Stream(Box::new(stream)))
    }

    /// Ends the body, and returns its last frame.
    #[inline]
    fn end(&mut self, trailers: HeaderMap) -> Frame<Bytes> {
        self.0 = BodyState::Done;
        Frame::trailers(trailers)
    }
}

impl From<Bytes> for Body {
    fn from(content: Bytes) -> Self {
        Self::document(content)
    }
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = std::convert::Infallible;

    #[inline]
    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let frame = match &mut self.0 {
            BodyState::Done => return Poll::Ready(None),
            BodyState::Document(content) => {
                let content = std::mem::take(content);
                self.0 = BodyState::Done;
                Frame::data(content)
            }
            BodyState::Message(chunks) => match chunks.next() {
                Some(chunk) => {
                    if chunks.is_empty() {
                        self.0 = BodyState::Trailers;
                    }
                    Frame::data(chunk)
                }
                None => self.end(trailers(Ok(()))),
            },
            BodyState::Pieces(pieces) => match ready!(pieces.poll_next_unpin(context)) {
                Some(piece) => Frame::data(piece),
                None => {
                    self.0 = BodyState::Done;
                    return Poll::Ready(None);
                }
            },
            BodyState::Parts(parts, _) => match ready!(parts.poll_next_unpin(context)) {
                Some(Ok(part)) => Frame::data(part),
                Some(Err(status)) => self.end(trailers(Err(status))),
                None => self.end(trailers(Ok(()))),
            },
            BodyState::Trailers => self.end(trailers(Ok(()))),
            BodyState::Stream(stream) => match stream.poll_chunk(context) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Ok(chunk)) => Frame::data(chunk),
                // Here `Err` means that the stream has ended. `result` can be a success.
                Poll::Ready(Err(result)) => self.end(trailers(result)),
            },
        };
        Poll::Ready(Some(Ok(frame)))
    }

    #[inline]
    fn is_end_stream(&self) -> bool {
        matches!(self.0, BodyState::Done)
    }

    #[inline]
    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            BodyState::Done => SizeHint::with_exact(0),
            BodyState::Document(content) => SizeHint::with_exact(content.len() as u64),
            BodyState::Message(chunks) => at_least(chunks.len()),
            BodyState::Parts(_, length) => at_least(*length),
            BodyState::Trailers | BodyState::Stream(_) | BodyState::Pieces(_) => {
                SizeHint::default()
            }
        }
    }
}

/// Returns a hint with only a lower bound. For an exact size, hyper would send a content length,
/// which etcd does not send.
#[inline]
fn at_least(length: usize) -> SizeHint {
    let mut hint = SizeHint::default();
    hint.set_lower(length as u64);
    hint
}
