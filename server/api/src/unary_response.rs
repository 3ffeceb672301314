//! The response of a unary method, and how a large one is sent.
//!
//! Guarantees: a large response keeps its reservation until the connection has written its last
//! byte, or until it is cut off because others wait for its slow client.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, BoxStream, Stream, StreamExt, TryStreamExt};
use http::Response;
use metastore_grpc::{self as grpc, Body, EncodedMessage, Encoding};

use crate::connection::{ConnectionState, cancel_when};
use crate::error::RpcError;
use crate::response_budget::{MAX_UNCOUNTED_BYTES, Progress, Reservation};

/// A client makes progress whenever it has read this number of bytes.
const SLICE_BYTES: usize = 64 << 10;
/// The slices of a larger buffer are copied, because the connection can keep a slice after the
/// response was cut off.
const MAX_SHARED_BYTES: usize = 2 << 20;
/// A list that is compressed needs this multiple of its size: its parts, and a buffer that grows.
const COMPRESSION_FACTOR: u64 = 3;

pub(crate) struct UnaryResponse {
    /// The message, or its start. Its prefix has the length of the whole.
    pub(crate) message: EncodedMessage,
    large: Option<Box<LargeResponse>>,
}

struct LargeResponse {
    reservation: Reservation,
    unread: Option<UnreadKeys>,
}

/// The rest of a list, which is read while it is sent.
pub(crate) struct UnreadKeys {
    pub(crate) bytes: usize,
    pub(crate) count: usize,
    /// Have exactly `bytes` together.
    pub(crate) parts: BoxStream<'static, Result<Bytes, RpcError>>,
}

impl From<EncodedMessage> for UnaryResponse {
    fn from(message: EncodedMessage) -> Self {
        Self {
            message,
            large: None,
        }
    }
}

impl UnaryResponse {
    pub(crate) fn reserved(message: EncodedMessage, reservation: Option<Reservation>) -> Self {
        let reservation = reservation.filter(|_| message.len() > MAX_UNCOUNTED_BYTES);
        let large = reservation.map(|reservation| {
            Box::new(LargeResponse {
                reservation,
                unread: None,
            })
        });
        Self { message, large }
    }

    pub(crate) fn incomplete(
        start: EncodedMessage,
        unread: UnreadKeys,
        reservation: Reservation,
    ) -> Self {
        let large = Some(Box::new(LargeResponse {
            reservation,
            unread: Some(unread),
        }));
        Self {
            message: start,
            large,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.message.len() + self.unread().map_or(0, |unread| unread.bytes)
    }

    pub(crate) fn unread(&self) -> Option<&UnreadKeys> {
        self.large.as_ref()?.unread.as_ref()
    }

    pub(crate) fn is_small(&self) -> bool {
        self.large.is_none() && self.message.len() <= MAX_UNCOUNTED_BYTES
    }

    /// Returns the message or its start, the rest, and their memory.
    pub(crate) fn into_parts(
        self,
        connection: &ConnectionState,
    ) -> (EncodedMessage, Option<UnreadKeys>, Reservation) {
        match self.large {
            Some(large) => (self.message, large.unread, large.reservation),
            None => {
                let reservation = connection.responses.count_existing(self.message.len());
                (self.message, None, reservation)
            }
        }
    }

    /// Reads the rest of the message, for a caller that compresses or decodes it.
    pub(crate) async fn into_whole(
        self,
        connection: &ConnectionState,
    ) -> Result<(EncodedMessage, Reservation), RpcError> {
        let length = self.len() as u64;
        let (message, unread, reservation) = self.into_parts(connection);
        let Some(unread) = unread else {
            return Ok((message, reservation));
        };
        // A request that waits must not block the pages of others.
        drop(reservation);
        let reservation = connection
            .responses
            .reserve_whole(COMPRESSION_FACTOR * length)
            .await?;
        let mut chunks = message.into_chunks();
        let head = chunks.next().unwrap_or_default();
        let rest = stream::iter(chunks.map(Ok)).chain(unread.parts);
        Ok((
            EncodedMessage::from_chunks(head, rest.try_collect().await?),
            reservation,
        ))
    }

    /// Creates the gRPC response. Must be called by the request, which is cancelled if others wait
    /// for its slow client.
    pub(crate) async fn into_large_grpc(
        self,
        encoding: Encoding,
        connection: &ConnectionState,
    ) -> Result<Response<Body>, RpcError> {
        let length = self.len();
        let (message, unread, reservation) = if encoding == Encoding::Identity {
            self.into_parts(connection)
        } else {
            let (message, reservation) = self.into_whole(connection).await?;
            (encoding.encode(message).await, None, reservation)
        };
        if unread.is_none() {
            reservation.set_size(message.len());
        }
        let unread = stream::iter(unread).flat_map(|unread| unread.parts);
        let parts = stream::iter(message.into_chunks().map(Ok)).chain(unread);
        let parts = send_reserved(parts, reservation).err_into();
        Ok(grpc::unary_in_parts(parts.boxed(), length, encoding))
    }
}

/// Bytes that count as written when the connection drops them.
struct Slice<G>(Bytes, G);

impl<G> AsRef<[u8]> for Slice<G> {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// Returns the slices of a body. It ends only after the connection has written them, so that the
/// request can be cancelled until then. Must be called by that request.
pub(crate) fn send_reserved(
    parts: impl Stream<Item = Result<Bytes, RpcError>> + Send + 'static,
    reservation: Reservation,
) -> impl Stream<Item = Result<Bytes, RpcError>> + Send + 'static {
    let progress = Arc::<Progress>::default();
    cancel_when(reservation.wait_stalled(&progress));
    let sliced = parts.map_ok(|part| {
        let starts = (0..part.len()).step_by(SLICE_BYTES);
        stream::iter(starts.map(move |start| {
            let slice = part.slice(start..part.len().min(start + SLICE_BYTES));
            Ok(if part.len() > MAX_SHARED_BYTES {
                Bytes::copy_from_slice(&slice)
            } else {
                slice
            })
        }))
    });
    let counted = progress.clone();
    let slices = sliced.try_flatten().map_ok(move |slice| {
        let unwritten = counted.start_part(slice.len());
        Bytes::from_owner(Slice(slice, unwritten))
    });
    let end = stream::once(async move {
        progress.wait_all_written().await;
        drop(reservation);
    });
    slices.chain(end.filter_map(|()| async { None }))
}
