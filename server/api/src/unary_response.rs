//! The response of a unary method, and how a large one is sent.
//!
//! A handler returns a [`UnaryResponse`], and the interceptor or the JSON gateway turns it into an
//! HTTP body. A small response is just an encoded message. A large one also has a reservation in
//! the budget for responses, and can be a list (the result of a range) whose keys are still being
//! read from the store. In this file, "unread" refers to these keys, and not to the client.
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

/// A large response is sent in slices of this size. Each slice that the client reads counts as
/// progress.
const SLICE_BYTES: usize = 64 << 10;
/// The slices of a buffer above this size are copied. The connection can keep a slice after the
/// response was cut off, and a shared slice would keep the whole buffer.
const MAX_SHARED_BYTES: usize = 2 << 20;
/// Compressing a list needs this multiple of its size: for its parts, and for a buffer that grows.
const COMPRESSION_FACTOR: u64 = 3;

pub(crate) struct UnaryResponse {
    /// The message, or its start if keys are still unread. Its gRPC prefix always has the length of
    /// the whole message.
    pub(crate) message: EncodedMessage,
    large: Option<Box<LargeResponse>>,
}

struct LargeResponse {
    reservation: Reservation,
    unread: Option<UnreadKeys>,
}

/// The rest of a list, which is read while it is sent.
pub(crate) struct UnreadKeys {
    /// The encoded size of the unread key-values.
    pub(crate) bytes: usize,
    /// The number of the unread key-values.
    pub(crate) count: usize,
    /// The encoded key-values in parts, whose sizes add up to exactly `bytes`.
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
    /// Creates a complete response. If it has turned out to be small, the reservation is released.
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

    /// Creates a response that begins with `start`, and whose other keys are read while it is sent.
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

    /// Returns the length of the whole message, including the unread keys.
    pub(crate) fn len(&self) -> usize {
        self.message.len() + self.unread().map_or(0, |unread| unread.bytes)
    }

    pub(crate) fn unread(&self) -> Option<&UnreadKeys> {
        self.large.as_ref()?.unread.as_ref()
    }

    /// Returns whether the response can be sent without the budget for responses.
    pub(crate) fn is_small(&self) -> bool {
        self.large.is_none() && self.message.len() <= MAX_UNCOUNTED_BYTES
    }

    /// Returns the message or its start, the unread keys, and the reservation for both. A response
    /// that has no reservation gets one without waiting, because its memory is already in use.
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

        // The whole message needs a larger reservation. The old one is released first, so that this
        // request does not keep other large responses from being built while it waits.
        drop(reservation);
        let reservation = connection
            .responses
            .reserve_whole(COMPRESSION_FACTOR * length)
            .await?;

        let mut chunks = message.into_chunks();
        let head = chunks.next().unwrap_or_default();
        let rest = stream::iter(chunks.map(Ok)).chain(unread.parts);
        let whole = EncodedMessage::from_chunks(head, rest.try_collect().await?);
        Ok((whole, reservation))
    }

    /// Creates the gRPC response for a large message. This must be called within the future of the
    /// request itself, because it arranges that the calling future is cancelled if other requests
    /// wait for its slow client.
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

/// Bytes with a guard that counts them as written when the connection drops them.
struct Slice<G>(Bytes, G);

impl<G> AsRef<[u8]> for Slice<G> {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// Cuts `parts` into the slices of a body, and keeps `reservation` while they are sent.
///
/// The stream ends only after the connection has written all slices, so that the request can be
/// cancelled until then. This function must be called within the future of that request, because
/// `cancel_when` applies to the calling future.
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
