//! Connects to a name with several addresses, and uses the first address that responds (RFC 8305,
//! and `FallbackDelay` in Go).
//!
//! Guarantees: a silent address delays the next one only briefly, and the attempt for a slow
//! address continues meanwhile.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::timeout;

/// How long an attempt may take before the next address is tried in parallel.
const FALLBACK_DELAY: Duration = Duration::from_millis(300);

/// Calls `connect` for one address after the other, and returns the first connection. The caller
/// must set a timeout.
///
/// # Errors
/// Fails if all addresses have failed, or there is none.
pub async fn connect_first<T, F: Future<Output = io::Result<T>>>(
    addresses: impl IntoIterator<Item = SocketAddr>,
    connect: impl Fn(SocketAddr) -> F,
) -> io::Result<T> {
    let mut addresses = alternate_families(addresses.into_iter().collect()).into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    loop {
        attempts.extend(addresses.next().map(&connect));
        match timeout(FALLBACK_DELAY, attempts.next()).await {
            Ok(Some(Ok(stream))) => return Ok(stream),
            Ok(Some(Err(error))) => failure = error,
            Ok(None) => return Err(failure),
            Err(_elapsed) => {}
        }
    }
}

/// Orders the addresses so that IPv6 and IPv4 take turns. The resolver's first choice stays first.
fn alternate_families(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let prefers_ipv6 = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let (preferred, others): (Vec<_>, Vec<_>) = addresses
        .into_iter()
        .partition(|address| address.is_ipv6() == prefers_ipv6);

    let mut others = others.into_iter();
    let mut ordered = Vec::new();
    for address in preferred {
        ordered.push(address);
        ordered.extend(others.next());
    }
    ordered.extend(others);
    ordered
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::{Instant, sleep};

    use super::*;

    const OPEN: &str = "127.0.0.1:1";
    const CLOSED: &str = "127.0.0.1:2";
    const SLOW: &str = "[::1]:3";
    const SILENT: &str = "[::1]:4";

    /// Returns whether an address is reached, and after how many milliseconds that is known.
    async fn dial(addresses: &[&str]) -> (bool, u128) {
        let connect = |address: SocketAddr| async move {
            match address.to_string().as_str() {
                CLOSED => return Err(io::ErrorKind::ConnectionRefused.into()),
                SLOW => sleep(Duration::from_secs(1)).await,
                SILENT => pending().await,
                _ => {}
            }
            Ok(())
        };
        let start = Instant::now();
        let addresses = addresses.iter().map(|address| address.parse().unwrap());
        let result = timeout(Duration::from_secs(9), connect_first(addresses, connect)).await;
        (matches!(result, Ok(Ok(()))), start.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn silent_addresses_delay_the_other_family_only_once() {
        assert_eq!(dial(&[OPEN, SILENT]).await, (true, 0));
        assert_eq!(dial(&[SILENT, SILENT, SILENT, OPEN]).await, (true, 300));
        assert_eq!(dial(&[SILENT, CLOSED, OPEN]).await, (true, 300));
    }

    #[tokio::test(start_paused = true)]
    async fn a_dial_fails_only_when_all_addresses_have() {
        assert_eq!(dial(&[SLOW, CLOSED]).await, (true, 1000));
        assert_eq!(dial(&[CLOSED, CLOSED]).await, (false, 0));
        assert_eq!(dial(&[]).await, (false, 0));
    }
}
