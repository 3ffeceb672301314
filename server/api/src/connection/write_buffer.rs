//! A byte stream that buffers writes until its task has nothing more to write. Each client
//! connection gives the [`BufferedStream`] to hyper, and keeps the [`BufferFlusher`].
//!
//! h2 writes and flushes each frame with more than 256 bytes of data separately. That applies to
//! every response with a value, and to each 16 KiB of a long response. Each such frame would cost a
//! system call, a TCP segment and a wake-up of the client. This stream sends up to
//! [`MAX_BUFFERED_BYTES`] at once.
//!
//! Guarantees: buffered data is sent when the task calls [`BufferFlusher::poll_send`], which the
//! task must do before it becomes idle. The buffer uses memory only until its data is sent. If data
//! could not be sent, the next read or write returns the error.

use std::io::{Error, IoSlice, Result};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The maximum size of a frame with its header, unless the client requests larger ones.
const MAX_FRAME_BYTES: usize = 9 + (16 << 10);
/// Maximum size of buffered data, which is enough for a page of a list (the response to one range
/// with a limit) and some small responses. With a smaller buffer, each page would cause one more
/// wake-up of the client.
const MAX_BUFFERED_BYTES: usize = 32 * MAX_FRAME_BYTES + (2 << 10);
/// A write of at least this size gives the buffer its maximum capacity at once, because more writes
/// usually follow.
const LARGE_WRITE_BYTES: usize = 8 << 10;

struct BufferedState<S> {
    stream: S,
    /// The buffered data.
    waiting: Vec<u8>,
    /// The number of bytes at the start of `waiting` that were already sent.
    sent: usize,
    /// The error with which buffered data was lost, until a read or write has returned it.
    failed: Option<Error>,
    /// Whether the flusher is gone. Nothing is buffered then, because it would never be sent.
    flusher_dropped: bool,
}

pub(crate) struct BufferedStream<S>(Arc<Mutex<BufferedState<S>>>);

/// The handle with which the task of a connection sends the buffered data.
pub(crate) struct BufferFlusher<S>(Arc<Mutex<BufferedState<S>>>);

/// Wraps `stream`, and returns it with its flusher.
pub(crate) fn buffer_writes<S>(stream: S) -> (BufferedStream<S>, BufferFlusher<S>) {
    let buffered = Arc::new(Mutex::new(BufferedState {
        stream,
        waiting: Vec::new(),
        sent: 0,
        failed: None,
        flusher_dropped: false,
    }));
    (BufferedStream(buffered.clone()), BufferFlusher(buffered))
}

impl<S> Drop for BufferFlusher<S> {
    /// The flusher is dropped when a connection is upgraded to another protocol. The stream then
    /// continues without buffering.
    fn drop(&mut self) {
        self.0.lock().flusher_dropped = true;
    }
}

impl<S: AsyncWrite + Unpin> BufferFlusher<S> {
    /// Sends buffered data until the stream accepts no more. The task is woken when the stream
    /// accepts data again. It is also woken after an error, so that its next read or write returns
    /// that error.
    pub(crate) fn poll_send(&self, context: &mut Context<'_>) {
        let mut buffered = self.0.lock();
        if let Poll::Ready(Err(error)) = buffered.poll_send(context) {
            buffered.failed = Some(error);
            context.waker().wake_by_ref();
        }
    }
}

impl<S: AsyncWrite + Unpin> BufferedState<S> {
    /// Returns the error of an earlier attempt to send, once.
    fn check(&mut self) -> Result<()> {
        self.failed.take().map_or(Ok(()), Err)
    }

    /// Sends all buffered data, and flushes the stream. After an error the rest is dropped.
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<Result<()>> {
        while self.sent < self.waiting.len() {
            let stream = Pin::new(&mut self.stream);
            let sent = match ready!(stream.poll_write(context, &self.waiting[self.sent..])) {
                Ok(0) => Err(std::io::ErrorKind::WriteZero.into()),
                sent => sent,
            };
            match sent {
                Ok(sent) => self.sent += sent,
                Err(error) => {
                    self.clear();
                    return Poll::Ready(Err(error));
                }
            }
        }

        self.clear();
        Pin::new(&mut self.stream).poll_flush(context)
    }

    /// Frees the buffer.
    fn clear(&mut self) {
        self.waiting = Vec::new();
        self.sent = 0;
    }

    fn poll_write(
        &mut self,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<Result<usize>> {
        self.check()?;

        let bytes = slices.iter().map(|slice| slice.len()).sum();
        if self.flusher_dropped || self.waiting.len() + bytes > MAX_BUFFERED_BYTES {
            ready!(self.poll_send(context))?;
        }
        if self.flusher_dropped || bytes > MAX_BUFFERED_BYTES {
            return Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        }

        let length = self.waiting.len();
        let capacity = match bytes {
            ..LARGE_WRITE_BYTES => (length + bytes).next_power_of_two(),
            _ => MAX_BUFFERED_BYTES,
        };
        self.waiting
            .reserve_exact(capacity.min(MAX_BUFFERED_BYTES) - length);

        for slice in slices {
            self.waiting.extend_from_slice(slice);
        }
        Poll::Ready(Ok(bytes))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for BufferedStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        let mut buffered = self.0.lock();
        buffered.check()?;
        // The response that has upgraded the connection can still be in the buffer, and the client
        // may wait for it before it sends anything.
        if buffered.flusher_dropped && !buffered.waiting.is_empty() {
            ready!(buffered.poll_send(context))?;
        }
        Pin::new(&mut buffered.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for BufferedStream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<Result<usize>> {
        self.0.lock().poll_write(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<Result<usize>> {
        self.0.lock().poll_write(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// Does not send buffered data while the flusher exists, because that is the flusher's job.
    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        let mut buffered = self.0.lock();
        buffered.check()?;
        if buffered.flusher_dropped || buffered.waiting.is_empty() {
            return buffered.poll_send(context);
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        let mut buffered = self.0.lock();
        buffered.check()?;
        ready!(buffered.poll_send(context))?;
        Pin::new(&mut buffered.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    async fn write(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) {
        stream.write_all(bytes).await.expect("written");
    }

    async fn send<S: AsyncWrite + Unpin>(sender: &BufferFlusher<S>) {
        poll_fn(|context| {
            sender.poll_send(context);
            Poll::Ready(())
        })
        .await;
    }

    /// Returns the data that can be read without waiting.
    async fn read_available(client: &mut DuplexStream) -> Vec<u8> {
        let mut bytes = Vec::new();
        while client.read_buf(&mut bytes).now_or_never().is_some() {}
        bytes
    }

    #[tokio::test]
    async fn sends_buffered_writes_together() {
        let (server, mut client) = duplex(1 << 20);
        let (mut stream, sender) = buffer_writes(server);
        write(&mut stream, b"small").await;
        for frame in [1_u8, 2, 3, 4] {
            write(&mut stream, &[frame; MAX_FRAME_BYTES]).await;
            stream.flush().await.expect("flushed");
        }
        write(&mut stream, b"end").await;
        assert!(read_available(&mut client).await.is_empty());
        send(&sender).await;
        let frames = [1, 2, 3, 4].map(|frame| [frame; MAX_FRAME_BYTES]);
        let expected = [b"small", &frames.concat()[..], b"end"].concat();
        assert_eq!(read_available(&mut client).await, expected);
    }

    #[tokio::test]
    async fn writes_directly_without_a_sender() {
        let (server, mut client) = duplex(1 << 20);
        let (mut stream, sender) = buffer_writes(server);
        write(&mut stream, &[1; LARGE_WRITE_BYTES]).await;
        drop(sender);
        write(&mut stream, &[2; LARGE_WRITE_BYTES]).await;
        assert_eq!(
            read_available(&mut client).await,
            [[1; LARGE_WRITE_BYTES], [2; LARGE_WRITE_BYTES]].concat()
        );
    }

    #[tokio::test]
    async fn a_read_without_a_sender_sends_the_rest() {
        let (server, mut client) = duplex(1 << 20);
        let (mut stream, sender) = buffer_writes(server);
        write(&mut stream, b"upgraded").await;
        drop(sender);
        assert!(stream.read(&mut [0; 10]).now_or_never().is_none());
        assert_eq!(read_available(&mut client).await, b"upgraded");
    }

    #[tokio::test]
    async fn writers_wait_for_clients_that_do_not_read() {
        let (server, mut client) = duplex(1000);
        let (mut stream, sender) = buffer_writes(server);
        let all = vec![7; 3 * MAX_BUFFERED_BYTES];
        let mut written = 0;
        while let Some(more) = stream
            .write(&all[written..][..LARGE_WRITE_BYTES])
            .now_or_never()
        {
            written += more.expect("written");
            send(&sender).await;
        }
        assert!(
            (LARGE_WRITE_BYTES..=MAX_BUFFERED_BYTES).contains(&written),
            "{written} bytes are buffered"
        );
        let reading = tokio::spawn(async move {
            let mut bytes = Vec::new();
            client.read_to_end(&mut bytes).await.map(|_| bytes)
        });
        write(&mut stream, &all[written..]).await;
        stream
            .shutdown()
            .await
            .expect("buffered data is sent first");
        drop((stream, sender));
        assert_eq!(reading.await.expect("read").expect("read"), all);
    }

    /// A stream that fails once and then accepts everything.
    #[derive(Default)]
    struct Faulty {
        has_failed: bool,
    }

    impl AsyncRead for Faulty {
        fn poll_read(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
            _: &mut ReadBuf<'_>,
        ) -> Poll<Result<()>> {
            Poll::Pending
        }
    }

    impl AsyncWrite for Faulty {
        fn poll_write(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<Result<usize>> {
            if std::mem::replace(&mut self.has_failed, true) {
                return Poll::Ready(Ok(bytes.len()));
            }
            Poll::Ready(Err(std::io::ErrorKind::OutOfMemory.into()))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    #[tokio::test]
    async fn send_errors_fail_the_next_read_or_write() {
        for reads in [true, false] {
            let (mut stream, sender) = buffer_writes(Faulty::default());
            write(&mut stream, &[7; LARGE_WRITE_BYTES]).await;
            send(&sender).await;
            let result = if reads {
                stream.read(&mut [0; 10]).await
            } else {
                stream.write(b"more").await
            };
            let kind = result.expect_err("bytes are missing").kind();
            assert_eq!(kind, std::io::ErrorKind::OutOfMemory);
        }
    }
}
