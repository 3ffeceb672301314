//! Opens the TCP listener on which the operator serves `/metrics` and `/healthz`.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use rustix::net::sockopt;
use tokio::net::{TcpListener, TcpSocket};

/// Maximum number of connections that wait to be accepted.
const BACKLOG: u32 = 1024;

/// Opens a listener. `0.0.0.0` includes all IPv6 addresses, as it does for members, because a pod
/// may have only IPv6 addresses.
pub(super) fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let mut result = Err(io::ErrorKind::AddrNotAvailable.into());
    for address in candidates(address) {
        result = open_socket(address).and_then(|socket| {
            socket.bind(address)?;
            socket.listen(BACKLOG)
        });
        match &result {
            // The next address is tried, because the kernel may not support IPv6.
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => {}
            _ => break,
        }
    }
    result
}

/// Returns the addresses to try, in order.
fn candidates(address: SocketAddr) -> Vec<SocketAddr> {
    if !address.ip().is_unspecified() {
        return vec![address];
    }
    let port = address.port();
    vec![
        (Ipv6Addr::UNSPECIFIED, port).into(),
        (Ipv4Addr::UNSPECIFIED, port).into(),
    ]
}

fn open_socket(address: SocketAddr) -> io::Result<TcpSocket> {
    if address.is_ipv4() {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        return Ok(socket);
    }
    let socket = TcpSocket::new_v6()?;
    socket.set_reuseaddr(true)?;
    // The system's default may exclude IPv4.
    sockopt::set_ipv6_v6only(&socket, false)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(address: &str) -> Vec<String> {
        let candidates = candidates(address.parse().unwrap());
        candidates.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn all_addresses_include_those_of_both_families() {
        for unspecified in ["0.0.0.0:8080", "[::]:8080"] {
            assert_eq!(addresses(unspecified), ["[::]:8080", "0.0.0.0:8080"]);
        }
        assert_eq!(addresses("127.0.0.1:8080"), ["127.0.0.1:8080"]);
        let socket = open_socket((Ipv6Addr::UNSPECIFIED, 0).into()).unwrap();
        assert!(!sockopt::ipv6_v6only(&socket).unwrap());
    }

    #[tokio::test]
    async fn a_port_in_use_is_an_error() {
        let first = listen((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let error = listen(first.local_addr().unwrap()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }
}
