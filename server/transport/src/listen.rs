//! Opens the listening sockets for URLs such as those of `--listen-client-urls`, when a member or a
//! proxy starts.
//!
//! The sockets behave as Go's listeners do in etcd: 0.0.0.0 accepts IPv6 too, `localhost` stands
//! for its IPv4 address, the socket file of an exited process is replaced, and connections send
//! keepalives every 30 s.

use std::fs;
use std::io;
use std::net::{
    IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener as StdTcpListener, ToSocketAddrs,
};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixListener as StdUnixListener;
use std::path::{Path, PathBuf};
use std::task::{Context, Poll};
use std::time::Duration;

use rustix::net::{
    AddressFamily, SocketFlags, SocketType, bind as bind_socket, listen, socket_with, sockopt,
};
use tokio::net::{TcpListener, UnixListener};

use crate::go_errors;
use crate::stream::Stream;
use crate::url::Url;

/// Maximum number of connections that wait to be accepted; the kernel may allow fewer.
const BACKLOG: i32 = 4096;
const KEEPALIVE: Duration = Duration::from_secs(30);

/// An open listening socket. It has the options that accepted connections inherit: no delay, and
/// keepalive.
pub enum BoundSocket {
    Tcp(TcpListener),
    /// A Unix socket. Its file is deleted with the guard.
    Unix(UnixListener, SocketFileGuard),
}

/// An open listener with its URLs. A URL with TLS and one without may have the same address. Then
/// the port accepts both, as etcd's client port does.
pub struct BoundListener {
    pub bound: BoundSocket,
    /// The URLs of the listener, one for each scheme.
    pub urls: Vec<Url>,
}

impl BoundListener {
    pub fn accepts_tls(&self) -> bool {
        self.urls.iter().any(Url::is_secure)
    }

    /// Returns whether the listener accepts connections without TLS.
    pub fn accepts_plaintext(&self) -> bool {
        !self.urls.iter().all(Url::is_secure)
    }

    /// Accepts a connection. Returns it with the address of its client. A client on a Unix socket
    /// has none, so it gets `127.0.0.1:0`.
    pub fn poll_accept(&self, context: &mut Context<'_>) -> Poll<io::Result<(Stream, SocketAddr)>> {
        match &self.bound {
            BoundSocket::Tcp(listener) => listener
                .poll_accept(context)
                .map_ok(|(stream, remote)| (Stream::Tcp(stream), remote)),
            BoundSocket::Unix(listener, _) => listener
                .poll_accept(context)
                .map_ok(|(stream, _)| (Stream::Unix(stream), (Ipv4Addr::LOCALHOST, 0).into())),
        }
    }

    /// Returns whether `url` can share this listener, because it has the same TCP address and
    /// another scheme.
    fn is_at(&self, url: &Url) -> bool {
        self.urls.iter().all(|existing| {
            let is_tcp = !existing.is_unix() && !url.is_unix();
            is_tcp && existing.authority() == url.authority() && existing.scheme() != url.scheme()
        })
    }
}

/// Deletes a socket's file when dropped.
#[derive(Debug)]
pub struct SocketFileGuard(PathBuf);

impl Drop for SocketFileGuard {
    fn drop(&mut self) {
        // The file may already have been deleted.
        let _ = fs::remove_file(&self.0);
    }
}

/// Why a listener could not be opened, with Go's messages.
#[derive(Debug, thiserror::Error)]
#[error("listen {network} {address}: {reason}")]
pub struct Error {
    network: &'static str,
    address: String,
    reason: String,
}

/// Opens the listener of a URL; `reuse_port` is --socket-reuse-port. The caller must be inside a
/// tokio runtime.
///
/// # Errors
/// Fails if the address is in use, or does not belong to this host.
pub fn bind(url: &Url, reuse_port: bool) -> Result<BoundSocket, Error> {
    if let Some(path) = url.socket_path() {
        return bind_unix(&path)
            .map_err(|error| failure("unix", path.display().to_string(), &error));
    }
    let bound = addresses(url).and_then(|addresses| bind_first(&addresses, reuse_port));
    bound
        .map(BoundSocket::Tcp)
        .map_err(|error| failure("tcp", url.authority().to_owned(), &error))
}

/// Opens the listeners of all URLs. The caller must be inside a tokio runtime.
///
/// # Errors
/// Fails like [`bind`], for the first listener that cannot be opened.
pub fn bind_all(urls: &[Url], reuse_port: bool) -> Result<Vec<BoundListener>, Error> {
    let mut listeners: Vec<BoundListener> = Vec::new();
    for url in urls {
        if let Some(listener) = listeners.iter_mut().find(|listener| listener.is_at(url)) {
            listener.urls.push(url.clone());
            continue;
        }
        listeners.push(BoundListener {
            bound: bind(url, reuse_port)?,
            urls: vec![url.clone()],
        });
    }
    Ok(listeners)
}

fn failure(network: &'static str, address: String, error: &io::Error) -> Error {
    Error {
        network,
        address,
        reason: format!("bind: {}", go_errors::os_error(error)),
    }
}

fn bind_unix(path: &Path) -> io::Result<BoundSocket> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }

    let listener = StdUnixListener::bind(path)?;
    listener.set_nonblocking(true)?;
    Ok(BoundSocket::Unix(
        UnixListener::from_std(listener)?,
        SocketFileGuard(path.to_owned()),
    ))
}

/// Returns the addresses to try for a URL, in order. An unspecified address stands for IPv6 and
/// then IPv4. A name stands for one of its addresses, which is an IPv4 address if it has one.
fn addresses(url: &Url) -> io::Result<Vec<SocketAddr>> {
    let port = match url.port() {
        "" => 0,
        port => port
            .parse()
            .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, "invalid port"))?,
    };

    match url.host().parse::<IpAddr>() {
        Ok(address) if address.is_unspecified() => Ok(vec![
            (Ipv6Addr::UNSPECIFIED, port).into(),
            (Ipv4Addr::UNSPECIFIED, port).into(),
        ]),
        Ok(address) => Ok(vec![(address, port).into()]),
        Err(_) => {
            let mut addresses: Vec<_> = (url.host(), port).to_socket_addrs()?.collect();
            addresses.sort_by_key(SocketAddr::is_ipv6);
            addresses.truncate(1);
            Ok(addresses)
        }
    }
}

fn bind_first(addresses: &[SocketAddr], reuse_port: bool) -> io::Result<TcpListener> {
    let mut result = Err(io::Error::new(
        io::ErrorKind::AddrNotAvailable,
        "no such host",
    ));
    for address in addresses {
        result = bind_tcp(*address, reuse_port);
        match &result {
            // The kernel may not support IPv6, so the IPv4 address is tried next. An address that
            // is in use is final.
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => {}
            _ => break,
        }
    }
    result
}

fn bind_tcp(address: SocketAddr, reuse_port: bool) -> io::Result<TcpListener> {
    let family = if address.is_ipv6() {
        AddressFamily::INET6
    } else {
        AddressFamily::INET
    };
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket: OwnedFd = socket_with(family, SocketType::STREAM, flags, None)?;

    if address.is_ipv6() && address.ip().is_unspecified() {
        sockopt::set_ipv6_v6only(&socket, false)?;
    }
    sockopt::set_socket_reuseaddr(&socket, true)?;
    if reuse_port {
        sockopt::set_socket_reuseport(&socket, true)?;
    }
    sockopt::set_tcp_nodelay(&socket, true)?;
    sockopt::set_socket_keepalive(&socket, true)?;
    sockopt::set_tcp_keepidle(&socket, KEEPALIVE)?;
    sockopt::set_tcp_keepintvl(&socket, KEEPALIVE)?;

    bind_socket(&socket, &address)?;
    listen(&socket, BACKLOG)?;
    TcpListener::from_std(StdTcpListener::from(socket))
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::net::{TcpStream, UnixStream};

    use super::*;

    fn url(text: &str) -> Url {
        Url::parse(text).expect("a URL")
    }

    async fn port_of(text: &str) -> (TcpListener, u16) {
        let Ok(BoundSocket::Tcp(listener)) = bind(&url(text), false) else {
            panic!("{text} is not bound")
        };
        let port = listener.local_addr().expect("an address").port();
        (listener, port)
    }

    #[tokio::test]
    async fn localhost_resolves_to_ipv4() {
        let (listener, _) = port_of("http://localhost:0").await;
        assert_eq!(
            listener.local_addr().expect("an address").ip(),
            IpAddr::from([127, 0, 0, 1])
        );
    }

    #[tokio::test]
    async fn reports_ports_in_use_as_go() {
        let Ok(BoundSocket::Tcp(first)) = bind(&url("http://127.0.0.1:0"), true) else {
            panic!()
        };
        let address = first.local_addr().expect("an address");
        let same_url = url(&format!("http://{address}"));
        let error = bind(&same_url, false)
            .err()
            .expect("a taken port")
            .to_string();
        assert_eq!(
            error,
            format!("listen tcp {address}: bind: address already in use")
        );
        assert!(bind(&same_url, true).is_ok());
    }

    #[tokio::test]
    async fn only_different_schemes_can_share_an_address() {
        let (listener, port) = port_of("http://127.0.0.1:0").await;
        drop(listener);
        let [plain, secure] =
            ["http", "https"].map(|scheme| url(&format!("{scheme}://127.0.0.1:{port}")));
        let listeners = bind_all(&[plain.clone(), secure.clone()], false).expect("bound");
        assert_eq!(listeners.len(), 1);
        assert!(listeners[0].accepts_tls() && listeners[0].accepts_plaintext());
        drop(listeners);
        let listeners = bind_all(&[secure], false).expect("bound");
        assert!(listeners[0].accepts_tls() && !listeners[0].accepts_plaintext());
        drop(listeners);
        assert!(bind_all(&[plain.clone(), plain], false).is_err());
    }

    #[tokio::test]
    async fn accepted_connections_inherit_the_options() {
        let (listener, port) = port_of("http://127.0.0.1:0").await;
        let _client = TcpStream::connect(("127.0.0.1", port))
            .await
            .expect("connected");
        let (stream, _) = listener.accept().await.expect("accepted");
        assert!(stream.nodelay().expect("an option"));
        assert_eq!(
            sockopt::tcp_keepidle(&stream).expect("an option"),
            KEEPALIVE
        );
        assert!(sockopt::socket_keepalive(&stream).expect("an option"));
    }

    #[tokio::test]
    async fn accepts_tcp_and_unix_connections() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("etcd.sock");
        let urls = [
            url("http://127.0.0.1:0"),
            url(&format!("unix://{}", path.display())),
        ];
        let listeners = bind_all(&urls, false).expect("bound");
        let [tcp, unix] = &listeners[..] else {
            panic!("there are two listeners")
        };
        let BoundSocket::Tcp(listener) = &tcp.bound else {
            panic!("the first listener is a TCP port")
        };
        let client = TcpStream::connect(listener.local_addr().expect("an address"));
        let client = client.await.expect("connected");
        let accepted = poll_fn(|context| tcp.poll_accept(context)).await;
        let (stream, remote) = accepted.expect("accepted");
        assert!(matches!(stream, Stream::Tcp(_)));
        assert_eq!(remote, client.local_addr().expect("an address"));
        let _client = UnixStream::connect(&path).await.expect("connected");
        let accepted = poll_fn(|context| unix.poll_accept(context)).await;
        let (stream, remote) = accepted.expect("accepted");
        assert!(matches!(stream, Stream::Unix(_)) && remote.ip().is_loopback());
    }

    #[tokio::test]
    async fn replaces_stale_unix_sockets_and_removes_its_own() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("etcd.sock");
        let text = format!("unix://{}", path.display());
        fs::write(&path, "left behind").expect("written");
        let Ok(BoundSocket::Unix(listener, guard)) = bind(&url(&text), false) else {
            panic!()
        };
        let (connected, accepted) = tokio::join!(UnixStream::connect(&path), listener.accept());
        assert!(connected.is_ok() && accepted.is_ok());
        drop((listener, guard));
        assert!(!path.exists());
    }
}
