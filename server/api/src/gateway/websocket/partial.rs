//! Counts incomplete WebSocket messages like incomplete requests, although they are buffered by the WebSocket library.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use metastore_grpc::{ConnectionBudget, PartialRequest, Status};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::super::messages::UNMETERED_BYTES;

/// The bytes since the last complete message. Clones belong to the same socket.
#[derive(Clone)]
pub(super) struct PartialMessage {
    pub(super) connection_budget: ConnectionBudget,
    received: Arc<Mutex<ReceivedPart>>,
}

#[derive(Default)]
struct ReceivedPart {
    bytes: usize,
    partial_request: Option<PartialRequest>,
}

impl PartialMessage {
    pub(super) fn of(connection_budget: ConnectionBudget) -> Self {
        Self {
            connection_budget,
            received: Arc::default(),
        }
    }

    pub(super) fn message_complete(&self) {
        *self.received.lock() = ReceivedPart::default();
    }

    fn add(&self, bytes: usize) -> Result<(), Status> {
        let mut received = self.received.lock();
        received.bytes += bytes;
        let bytes = received.bytes;
        match &mut received.partial_request {
            Some(partial_request) => partial_request.grow(bytes)?,
            None if bytes > UNMETERED_BYTES => {
                received.partial_request =
                    Some(PartialRequest::start(&self.connection_budget, 2 * bytes)?);
            }
            None => {}
        }
        Ok(())
    }

    fn poll_timeout(&self, context: &mut Context<'_>) -> Poll<Status> {
        match &mut self.received.lock().partial_request {
            Some(partial_request) => partial_request.poll_timeout(context),
            None => Poll::Pending,
        }
    }
}

/// A stream that fails if an incomplete message is too large or takes too long.
pub(super) struct MeteredStream<S> {
    stream: S,
    partial: PartialMessage,
}

impl<S> MeteredStream<S> {
    pub(super) fn new(stream: S, partial: PartialMessage) -> Self {
        Self { stream, partial }
    }
}

fn failure(status: Status) -> io::Error {
    io::Error::other(status.text().to_owned())
}

impl<S: AsyncRead + Unpin> AsyncRead for MeteredStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let previous_length = buffer.filled().len();
        match Pin::new(&mut self.stream).poll_read(context, buffer) {
            Poll::Pending => self.partial.poll_timeout(context).map(failure).map(Err),
            Poll::Ready(read) => {
                let added = self.partial.add(buffer.filled().len() - previous_length);
                Poll::Ready(read.and(added.map_err(failure)))
            }
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for MeteredStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_incomplete_long_message_times_out() {
        crate::gateway::messages::make_budget_scarce();
        let (mut client, server) = duplex(2 * UNMETERED_BYTES);
        let partial = PartialMessage::of(ConnectionBudget::default());
        let mut server = MeteredStream::new(server, partial.clone());
        let mut bytes = vec![7; UNMETERED_BYTES];
        client.write_all(&bytes).await.expect("written");
        server.read_exact(&mut bytes).await.expect("still small");
        partial.message_complete();
        client.write_all(&bytes).await.expect("written");
        client.write_all(b"more").await.expect("written");
        server.read_exact(&mut bytes).await.expect("read");
        server.read_exact(&mut bytes[..4]).await.expect("read");
        let since = Instant::now();
        server.read_u8().await.expect_err("timed out");
        assert_eq!(since.elapsed().as_secs(), 30);
        partial.message_complete();
        let idle = tokio::time::timeout(Duration::from_secs(300), server.read_u8());
        idle.await.expect_err("an idle connection has no timeout");
    }
}
