//! [`Stream`], the one type for the byte stream of any connection: TCP or a Unix socket, with or
//! without TLS. The dialer and the listeners return it.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use rustls_pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::client::TlsStream;

use crate::tls;

/// The first byte of a TLS handshake. No HTTP version starts with it.
const TLS_HANDSHAKE_BYTE: u8 = 0x16;

/// Waits for the first byte of a connection and returns whether it starts a TLS handshake. The byte
/// stays in the stream.
///
/// # Errors
/// Fails if the connection is broken.
pub async fn starts_with_tls(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    let bytes = stream.peek(&mut first).await?;
    Ok(bytes == 1 && first == [TLS_HANDSHAKE_BYTE])
}

/// The stream of a connection. The variants with TLS are for outgoing connections; a listener
/// returns its connections before their handshake.
pub enum Stream {
    Tcp(TcpStream),
    Unix(UnixStream),
    TcpTls(Box<TlsStream<TcpStream>>),
    UnixTls(Box<TlsStream<UnixStream>>),
}

impl Stream {
    /// Returns the certificate that the server has presented, or none without TLS.
    pub fn server_certificate(&self) -> Option<&CertificateDer<'static>> {
        self.server_chain().first()
    }

    /// Returns the server's certificate, and then those of the CAs that it has sent with it.
    pub fn server_chain(&self) -> &[CertificateDer<'static>] {
        let connection = match self {
            Self::TcpTls(stream) => stream.get_ref().1,
            Self::UnixTls(stream) => stream.get_ref().1,
            Self::Tcp(_) | Self::Unix(_) => return &[],
        };
        connection.peer_certificates().unwrap_or_default()
    }
}

macro_rules! delegate {
    ($stream:expr, $inner:ident => $call:expr) => {
        match $stream {
            Stream::Tcp($inner) => $call,
            Stream::Unix($inner) => $call,
            Stream::TcpTls($inner) => $call,
            Stream::UnixTls($inner) => $call,
        }
    };
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // In TLS 1.3 a client learns only at its first read that the server has rejected its
        // certificate. So the error gets the text of a failed handshake.
        delegate!(self.get_mut(), inner => Pin::new(inner).poll_read(context, buffer))
            .map_err(tls::with_handshake_text)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        delegate!(self.get_mut(), inner => Pin::new(inner).poll_write(context, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        delegate!(self.get_mut(), inner => Pin::new(inner).poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        delegate!(self, inner => inner.is_write_vectored())
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self.get_mut(), inner => Pin::new(inner).poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self.get_mut(), inner => Pin::new(inner).poll_shutdown(context))
    }
}
