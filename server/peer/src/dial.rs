//! Opens byte streams to other members, for all kinds of connections of this crate. The caller of
//! the crate supplies the function [`Connect`], which decides about TLS, or simulates the network.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::transport::Uri;

/// How long an attempt to connect may take before the next URL of the member is tried in parallel.
/// Without this, a hanging lookup of one name would delay the other URLs far longer.
const NEXT_URL_DELAY: Duration = Duration::from_secs(2);

/// A byte stream to another member.
pub trait PeerStream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> PeerStream for T {}

pub type PeerStreamFuture = BoxFuture<'static, io::Result<Box<dyn PeerStream>>>;

/// A function that opens a byte stream to a peer URL (`http://host:port` or `https://host:port`).
/// It must have a timeout of its own.
pub type Connect = Arc<dyn Fn(String) -> PeerStreamFuture + Send + Sync>;

/// Returns a function that connects with TCP, without TLS.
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

/// Connects to the first of a member's URLs that accepts a connection. The next URL is tried when
/// an attempt fails or is slow; slow attempts continue meanwhile.
pub(crate) async fn first_reachable(
    connect: &Connect,
    urls: &[String],
) -> io::Result<Box<dyn PeerStream>> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "member has no peer url");
    let mut urls = urls.iter();
    let mut attempts = FuturesUnordered::new();
    loop {
        attempts.extend(urls.next().map(|url| connect(url.clone())));
        match tokio::time::timeout(NEXT_URL_DELAY, attempts.next()).await {
            Ok(Some(Ok(stream))) => return Ok(stream),
            Ok(Some(Err(error))) => last = error,
            Ok(None) => return Err(last),
            Err(_elapsed) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    /// Returns whether one of the URLs is reached, and after how many seconds that is known.
    async fn dial(urls: [&str; 2]) -> (bool, u64) {
        let connect: Connect = Arc::new(|url| {
            Box::pin(async move {
                match url.as_str() {
                    "closed" => return Err(io::ErrorKind::ConnectionRefused.into()),
                    "slow" => sleep(Duration::from_secs(5)).await,
                    _ => {}
                }
                Ok(Box::new(tokio::io::empty()) as Box<dyn PeerStream>)
            })
        });
        let start = Instant::now();
        let stream = first_reachable(&connect, &urls.map(String::from)).await;
        (stream.is_ok(), start.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_url_neither_holds_up_the_next_one_nor_is_given_up() {
        assert_eq!(dial(["closed", "open"]).await, (true, 0));
        assert_eq!(dial(["slow", "open"]).await, (true, 2));
        assert_eq!(dial(["slow", "closed"]).await, (true, 5));
        assert_eq!(dial(["closed", "closed"]).await, (false, 0));
    }
}
