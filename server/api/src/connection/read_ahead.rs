//! A byte stream that reads more than its caller asks for while a client sends much data. It wraps
//! the socket of each client connection, below TLS.
//!
//! rustls reads 4 KiB at a time, and h2 at most 8 KiB. A request of Kubernetes has roughly that
//! size, so without this stream nearly each one would cost a system call of its own.
//!
//! Guarantees: the buffer exists only while it has unread data.

use std::io::{IoSlice, Result};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::io::poll_read_buf;

/// The size of the buffer, which is the largest size that the allocator caches for each thread.
const BUFFER_BYTES: usize = 32 << 10;

pub(crate) struct ReadAhead<S> {
    stream: S,
    unread: BytesMut,
    /// Whether the last read has filled its buffer, so that more data is probably waiting.
    expects_more: bool,
}

impl<S> ReadAhead<S> {
    pub(crate) fn new(stream: S) -> Self {
        Self {
            stream,
            unread: BytesMut::new(),
            expects_more: false,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReadAhead<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        let Self {
            stream,
            unread,
            expects_more,
        } = self.get_mut();

        if unread.is_empty() {
            // As long as the client sends little, the data goes directly into the caller's buffer.
            if !std::mem::take(expects_more) {
                ready!(Pin::new(stream).poll_read(context, buffer))?;
                *expects_more = buffer.remaining() == 0;
                return Poll::Ready(Ok(()));
            }

            let mut received = BytesMut::with_capacity(BUFFER_BYTES);
            ready!(poll_read_buf(Pin::new(stream), context, &mut received))?;
            *expects_more = received.len() >= BUFFER_BYTES;
            *unread = received;
        }

        let count = unread.len().min(buffer.remaining());
        buffer.put_slice(&unread[..count]);
        unread.advance(count);
        if unread.is_empty() {
            // Replacing the empty buffer frees its memory.
            *unread = BytesMut::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ReadAhead<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio_util::io::InspectReader;

    use super::*;

    #[tokio::test]
    async fn small_reads_get_all_data_from_few_large_ones() {
        let sent: Vec<u8> = (0..3 * BUFFER_BYTES).map(|at| (at % 251) as u8).collect();
        let mut reads = Vec::new();
        let counted = InspectReader::new(&sent[..], |bytes: &[u8]| reads.push(bytes.len()));
        let mut stream = ReadAhead::new(counted);
        let (mut received, mut part) = (Vec::new(), [0; 1000]);
        while let count @ 1.. = stream.read(&mut part).await.unwrap() {
            received.extend_from_slice(&part[..count]);
        }
        assert_eq!(received, sent);
        assert_eq!(stream.unread.capacity(), 0);
        assert_eq!(
            reads,
            [1000, BUFFER_BYTES, BUFFER_BYTES, BUFFER_BYTES - 1000, 0]
        );
    }
}
