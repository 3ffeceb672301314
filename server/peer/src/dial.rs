//! Opens byte streams to other members.

use std::io;
use std::sync::Arc;

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::transport::Uri;

/// A byte stream to another member.
pub trait PeerStream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> PeerStream for T {}

pub type PeerStreamFuture = BoxFuture<'static, io::Result<Box<dyn PeerStream>>>;

/// Opens a byte stream to a peer URL (`http://host:port` or `https://host:port`), with a timeout of its own.
pub type Connect = Arc<dyn Fn(String) -> PeerStreamFuture + Send + Sync>;

/// Connects without TLS.
pub fn plain_tcp() -> Connect {
    Arc::new(|url: String| {
        Box::pin(async move {
            let uri: Uri = url.parse().map_err(io::Error::other)?;
            let host = uri
                .host()
                .unwrap_or_default()
                .trim_start_matches('[')
                .trim_end_matches(']')
                .to_owned();
            let stream =
                tokio::net::TcpStream::connect((host, uri.port_u16().unwrap_or(2380))).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as Box<dyn PeerStream>)
        })
    })
}

/// Connects to the first of a member's URLs that accepts a connection.
pub(crate) async fn first_reachable(
    connect: &Connect,
    urls: &[String],
) -> io::Result<Box<dyn PeerStream>> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "member has no peer url");
    for url in urls {
        match connect(url.clone()).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}
