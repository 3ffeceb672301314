//! Exchanges the prefaces of HTTP/2 on a new connection to a member, before the gRPC library gets
//! the connection. This exchange is called the greeting.
//!
//! The library reports a wrong scheme or a rejected certificate only as a closed connection. During
//! the greeting, the cause is still visible. The library then continues on the same connection,
//! because behind a load balancer a second one could lead to another server.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};

use crate::stream::Stream;

/// The first bytes of a client, which a SETTINGS frame must follow (RFC 9113, section 3.4).
const MAGIC: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// A SETTINGS frame without content. Its header has three bytes of length, then the type, the flags
/// and the stream.
const EMPTY_SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];
const SETTINGS_ACK: [u8; 9] = [0, 0, 0, 4, 1, 0, 0, 0, 0];
/// The limit is far more than the settings and window updates that precede a server's
/// acknowledgement.
const MAX_GREETING_BYTES: usize = 64 << 10;

/// A connection whose server speaks HTTP/2. To the client library it looks like a new one.
pub(super) struct GreetedStream {
    stream: Stream,
    /// The server's first frames, which the library has yet to read.
    unread: Bytes,
    /// The number of bytes of [`MAGIC`] that the library has yet to write. They are discarded,
    /// because the server already has them.
    unwritten_magic_bytes: usize,
}

/// Sends empty settings, and reads until the server has acknowledged them.
pub(super) async fn greet(mut stream: Stream) -> io::Result<GreetedStream> {
    // Errors of the write are ignored. If the server has closed the connection, its TLS alert can
    // still be read, and says why.
    let _ = stream.write_all(&[MAGIC, &EMPTY_SETTINGS].concat()).await;
    let _ = stream.flush().await;

    let mut frames = Vec::new();
    loop {
        let mut header = [0; 9];
        stream.read_exact(&mut header).await?;
        // The first frame of a server must be its SETTINGS.
        if frames.is_empty() && header[3..] != EMPTY_SETTINGS[3..] {
            return Err(other_protocol());
        }
        // The library must not get this frame, because it acknowledges settings that the library
        // has not sent.
        if header == SETTINGS_ACK {
            break;
        }

        frames.extend(header);
        let start = frames.len();
        let end = start + u32::from_be_bytes([0, header[0], header[1], header[2]]) as usize;
        if end > MAX_GREETING_BYTES {
            return Err(other_protocol());
        }
        frames.resize(end, 0);
        stream.read_exact(&mut frames[start..]).await?;
    }

    Ok(GreetedStream {
        stream,
        unread: frames.into(),
        unwritten_magic_bytes: MAGIC.len(),
    })
}

fn other_protocol() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "it does not speak HTTP/2")
}

impl AsyncRead for GreetedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.unread.is_empty() {
            return Pin::new(&mut self.stream).poll_read(context, buffer);
        }

        let length = self.unread.len().min(buffer.remaining());
        buffer.put_slice(&self.unread[..length]);
        self.unread.advance(length);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for GreetedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.unwritten_magic_bytes == 0 {
            return Pin::new(&mut self.stream).poll_write(context, bytes);
        }

        let skipped = self.unwritten_magic_bytes.min(bytes.len());
        self.unwritten_magic_bytes -= skipped;
        Poll::Ready(Ok(skipped))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
