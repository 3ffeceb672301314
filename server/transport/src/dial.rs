//! Opens connections to the peer URLs of other members. Clients of other clusters, and a member
//! that forwards to etcd, open their connections with it too.
//!
//! It supports TCP and Unix sockets, uses TLS if the URL's scheme requires it, and can connect from
//! a configured local address.

mod fallback;
mod known_addresses;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use rustix::net::sockopt;
use tokio::net::{TcpSocket, TcpStream, UnixStream, lookup_host};

use crate::stream::Stream;
use crate::tls::PeerClientTls;
use crate::url::Url;
pub use fallback::connect_first;
use known_addresses::KnownAddresses;

/// Opens connections to other members. Its clones share the TLS files and the known addresses.
#[derive(Clone)]
pub struct Dialer {
    tls: Option<PeerClientTls>,
    local_address: Option<IpAddr>,
    timeouts: Timeouts,
    known_addresses: Option<Arc<KnownAddresses>>,
}

/// Timeouts of a connection to another member.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// Timeout for connecting (etcd: one second plus the election timeout, `PeerDialTimeout`).
    pub connect: Duration,
    /// How long written bytes may stay unacknowledged (--raft-write-timeout).
    pub write: Duration,
}

impl Dialer {
    /// Creates a dialer. Without `tls`, it cannot connect to `https` and `unixs` URLs.
    pub fn new(
        tls: Option<PeerClientTls>,
        local_address: Option<IpAddr>,
        timeouts: Timeouts,
    ) -> Self {
        Self {
            tls,
            local_address,
            timeouts,
            known_addresses: None,
        }
    }

    /// Makes the dialer remember the last addresses of each name, and dial them without waiting for
    /// a new lookup. The first lookup of a name gets a timeout of its own.
    ///
    /// A remembered address may be outdated, so the caller must check which server responds, and
    /// repeat a failed dial.
    #[must_use]
    pub fn with_known_addresses(mut self) -> Self {
        self.known_addresses = Some(Arc::new(KnownAddresses::new()));
        self
    }

    /// Connects to the member at `url`, including the TLS handshake.
    ///
    /// # Errors
    /// Fails if the member does not respond in time, or its certificate is rejected.
    pub async fn connect(&self, url: &str) -> io::Result<Stream> {
        let url =
            Url::parse(url).map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        match &self.known_addresses {
            Some(known) if !url.is_unix() => {
                let dial = |addresses| self.connect_in_time(&url, Some(addresses));
                known.dial(&url, dial).await
            }
            _ => self.connect_in_time(&url, None).await,
        }
    }

    /// Connects within the timeout. The host is looked up if no `addresses` are given.
    async fn connect_in_time(
        &self,
        url: &Url,
        addresses: Option<Vec<SocketAddr>>,
    ) -> io::Result<Stream> {
        tokio::time::timeout(self.timeouts.connect, self.connect_to(url, addresses))
            .await
            .unwrap_or_else(|_| {
                Err(io::Error::new(
                    io::ErrorKind::TimedOut,
                    format!("dial {url}: i/o timeout"),
                ))
            })
    }

    async fn connect_to(
        &self,
        url: &Url,
        addresses: Option<Vec<SocketAddr>>,
    ) -> io::Result<Stream> {
        let tls = match (&self.tls, url.is_secure()) {
            (tls, true) => Some(tls.as_ref().ok_or_else(|| {
                io::Error::new(
                    io::ErrorKind::InvalidInput,
                    format!("{url} needs TLS, which is not set up"),
                )
            })?),
            (_, false) => None,
        };

        if let Some(path) = url.socket_path() {
            let stream = UnixStream::connect(path).await?;
            let host = if url.host().is_empty() {
                "localhost"
            } else {
                url.host()
            };
            return Ok(match tls {
                Some(tls) => Stream::UnixTls(Box::new(tls.connect(host, stream).await?)),
                None => Stream::Unix(stream),
            });
        }

        let addresses = match addresses {
            Some(addresses) => addresses,
            None => lookup_host(url.host_and_port()?).await?.collect(),
        };
        let stream = connect_first(addresses, |address| self.connect_from(address)).await?;
        stream.set_nodelay(true)?;
        let write = u32::try_from(self.timeouts.write.as_millis()).unwrap_or(u32::MAX);
        sockopt::set_tcp_user_timeout(&stream, write)?;

        Ok(match tls {
            Some(tls) => Stream::TcpTls(Box::new(tls.connect(url.host(), stream).await?)),
            None => Stream::Tcp(stream),
        })
    }

    /// Connects to `address`, from the configured local address if there is one.
    async fn connect_from(&self, address: SocketAddr) -> io::Result<TcpStream> {
        let Some(local) = self.local_address else {
            return TcpStream::connect(address).await;
        };

        let socket = if local.is_ipv6() {
            TcpSocket::new_v6()?
        } else {
            TcpSocket::new_v4()?
        };
        socket.bind(SocketAddr::new(local, 0))?;
        socket.connect(address).await
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, UnixListener};

    use super::*;

    fn dialer() -> Dialer {
        Dialer::new(
            None,
            Some(IpAddr::from([127, 0, 0, 2])),
            Timeouts {
                connect: Duration::from_secs(60),
                write: Duration::from_secs(7),
            },
        )
    }

    #[tokio::test]
    async fn connects_from_the_local_address() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let (stream, accepted) =
            tokio::join!(async { dialer().connect(&url).await }, listener.accept());
        let (mut server, remote) = accepted.expect("accepted");
        assert_eq!(remote.ip(), IpAddr::from([127, 0, 0, 2]));
        let mut stream = stream.expect("connected");
        let Stream::Tcp(tcp) = &stream else {
            panic!("a connection without TLS")
        };
        assert_eq!(sockopt::tcp_user_timeout(tcp).expect("an option"), 7000);
        stream.write_all(b"x").await.expect("written");
        assert_eq!(server.read_u8().await.expect("read"), b'x');
    }

    #[tokio::test]
    async fn connects_to_unix_sockets() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("peer");
        let listener = UnixListener::bind(&path).expect("bound");
        let url = format!("unix://{}", path.display());
        let (stream, accepted) =
            tokio::join!(async { dialer().connect(&url).await }, listener.accept());
        let (mut server, _) = accepted.expect("accepted");
        server.write_all(b"x").await.expect("written");
        let mut stream = stream.expect("connected");
        assert_eq!(stream.read_u8().await.expect("read"), b'x');
    }

    #[tokio::test]
    async fn rejects_https_without_tls_and_unknown_schemes() {
        let error = async |url| dialer().connect(url).await.err().expect(url).to_string();
        let expected = "https://127.0.0.1:1 needs TLS, which is not set up";
        assert_eq!(error("https://127.0.0.1:1").await, expected);
        let error = error("ftp://127.0.0.1:1").await;
        assert!(error.starts_with("URL scheme must be"), "{error}");
    }
}
