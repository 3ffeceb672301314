//! Remembers the last addresses of the other members' names, so that the dialer can reach these
//! members while the name server is slow or down.
//!
//! Guarantees: a dial waits for a name server only if the name has never been resolved. Each dial
//! also looks the name up. So a new address is used by that same dial, or by the next one if the
//! old address has refused the connection before the lookup was finished.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::{sleep, timeout};

use crate::lookup_cache::{Lookup, LookupCache, LookupState};
use crate::url::Url;

/// The timeout for the first lookup of a name. It allows for several silent name servers, each of
/// which takes 5 s by default.
const FIRST_LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for a name whose lookups have all failed so far. It is short, so that the name
/// hardly delays the member's other URLs.
const REPEATED_LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause between two lookups, which are repeated for as long as the dial to the last known
/// addresses has not finished.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A lookup that takes this long is logged.
const SLOW_LOOKUP_TIME: Duration = Duration::from_secs(1);

/// A function that returns the addresses of a URL. It blocks.
type Resolve = Arc<dyn Fn(&Url) -> io::Result<Vec<SocketAddr>> + Send + Sync>;

pub(super) struct KnownAddresses {
    resolve: Resolve,
    cache: LookupCache<String, Answer>,
}

#[derive(Clone)]
struct Answer {
    addresses: Vec<SocketAddr>,
    was_slow: bool,
}

impl KnownAddresses {
    pub(super) fn new() -> Self {
        Self {
            resolve: Arc::new(|url| Ok(url.host_and_port()?.to_socket_addrs()?.collect())),
            cache: LookupCache::default(),
        }
    }

    /// Calls `dial` with the last known addresses of a URL, and looks the name up meanwhile. If the
    /// lookup finds other addresses before that call has finished, the call is cancelled, and
    /// `dial` is called with the new ones.
    pub(super) async fn dial<T, F: Future<Output = io::Result<T>>>(
        &self,
        url: &Url,
        dial: impl Fn(Vec<SocketAddr>) -> F,
    ) -> io::Result<T> {
        let (host, port) = url.host_and_port()?;
        if let Ok(address) = host.parse::<IpAddr>() {
            return dial(vec![(address, port).into()]).await;
        }

        let lookup = self.refresh(url);
        let addresses = match lookup.previous.answer.clone() {
            None => wait_first_addresses(url.authority(), lookup).await?,
            Some(known) => tokio::select! {
                biased;
                addresses = self.wait_new_addresses(url, &known.addresses, lookup) => addresses,
                result = dial(known.addresses.clone()) => return result,
            },
        };
        dial(addresses).await
    }

    /// Repeats the lookup until it returns an address that is not among the `known` ones.
    async fn wait_new_addresses(
        &self,
        url: &Url,
        known: &[SocketAddr],
        mut lookup: Lookup<Answer>,
    ) -> Vec<SocketAddr> {
        loop {
            if let Ok(Answer { addresses, .. }) = lookup.wait_answer().await
                && addresses.iter().any(|address| !known.contains(address))
            {
                return addresses;
            }
            sleep(POLL_INTERVAL).await;
            lookup = self.refresh(url);
        }
    }

    /// Starts a lookup of the URL's host, or joins the one that is running.
    fn refresh(&self, url: &Url) -> Lookup<Answer> {
        let resolve = self.resolve.clone();
        let url = url.clone();
        self.cache
            .refresh(url.authority().to_owned(), move |previous| {
                look_up(&resolve, &url, &previous)
            })
    }
}

/// Waits for the lookup of a name that has never been resolved.
async fn wait_first_addresses(
    authority: &str,
    lookup: Lookup<Answer>,
) -> io::Result<Vec<SocketAddr>> {
    let (limit, error) = match lookup.previous.error.clone() {
        Some(error) => (REPEATED_LOOKUP_TIMEOUT, error),
        None => (FIRST_LOOKUP_TIMEOUT, "i/o timeout".to_owned()),
    };
    match timeout(limit, lookup.wait_answer())
        .await
        .unwrap_or(Err(error))
    {
        Ok(answer) => Ok(answer.addresses),
        Err(error) => Err(io::Error::other(format!("lookup {authority}: {error}"))),
    }
}

/// Resolves a name, and logs when its lookups begin to fail or to be slow, and when they succeed
/// again. The call blocks.
fn look_up(resolve: &Resolve, url: &Url, previous: &LookupState<Answer>) -> Result<Answer, String> {
    let host = url.authority();
    let started = Instant::now();
    let result = resolve(url);
    let took = started.elapsed();
    let was_slow = took >= SLOW_LOOKUP_TIME;

    match (&result, &previous.error, &previous.answer) {
        (Err(error), None, Some(known)) => {
            let addresses = &known.addresses;
            tracing::warn!(host, ?addresses, %error, "failed to resolve the name of a peer; using its last addresses");
        }
        (Err(error), None, None) => {
            tracing::warn!(host, %error, "failed to resolve the name of a peer")
        }
        (Ok(_), _, known) if was_slow && !known.as_ref().is_some_and(|known| known.was_slow) => {
            tracing::warn!(
                host,
                ?took,
                "resolving the name of a peer took too long; a name server may not respond"
            );
        }
        (Ok(addresses), Some(_), _) => {
            tracing::info!(host, ?addresses, "resolved the name of a peer")
        }
        _ => {}
    }

    let addresses = result.map_err(|error| error.to_string())?;
    Ok(Answer {
        addresses,
        was_slow,
    })
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::mpsc;

    use parking_lot::Mutex;

    use super::*;

    const NAME: &str = "member:2380";
    /// The port of an address that never responds.
    const SILENT: u16 = 9;

    /// Each lookup hangs until the test sends the port of its address, or none for a failure.
    fn known_addresses() -> (KnownAddresses, impl Fn(Option<u16>)) {
        let (sender, receiver) = mpsc::channel::<Option<u16>>();
        let receiver = Mutex::new(receiver);
        let resolve: Resolve = Arc::new(move |_| match receiver.lock().recv() {
            Ok(Some(port)) => Ok(vec![([127, 0, 0, 1], port).into()]),
            _ => Err(io::Error::other("no such host")),
        });
        let known = KnownAddresses {
            resolve,
            cache: LookupCache::default(),
        };
        (known, move |port| sender.send(port).expect("a resolver"))
    }

    fn url(authority: &str) -> Url {
        Url::parse(&format!("http://{authority}")).expect("a URL")
    }

    async fn dial(known: &KnownAddresses, authority: &str) -> Result<u16, String> {
        let dial = |addresses: Vec<SocketAddr>| async move {
            match addresses[0].port() {
                SILENT => pending().await,
                port => Ok(port),
            }
        };
        known
            .dial(&url(authority), dial)
            .await
            .map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn uses_the_last_address_while_lookups_hang_or_fail() {
        let (known, answer) = known_addresses();
        answer(Some(1));
        assert_eq!(dial(&known, NAME).await, Ok(1));
        assert_eq!(dial(&known, NAME).await, Ok(1), "the lookup hangs");
        for (result, expected) in [(None, 1), (Some(2), 2)] {
            let lookup = known.refresh(&url(NAME));
            answer(result);
            lookup.wait_answer().await.expect("an address");
            assert_eq!(dial(&known, NAME).await, Ok(expected));
        }
    }

    #[tokio::test]
    async fn leaves_a_silent_address_when_the_name_gets_another() {
        let (known, answer) = known_addresses();
        for result in [Some(SILENT), Some(SILENT), None, Some(2)] {
            answer(result);
        }
        known
            .refresh(&url(NAME))
            .wait_answer()
            .await
            .expect("an address");
        assert_eq!(dial(&known, NAME).await, Ok(2));
    }

    #[tokio::test]
    async fn names_the_failed_lookup_and_needs_none_for_an_address() {
        let (known, answer) = known_addresses();
        assert_eq!(dial(&known, "[::1]:7").await, Ok(7));
        answer(None);
        let expected = Err("lookup member:2380: no such host".to_owned());
        assert_eq!(dial(&known, NAME).await, expected);
        tokio::time::pause();
        assert_eq!(dial(&known, NAME).await, expected, "the lookup hangs");
    }

    #[tokio::test]
    async fn the_zone_of_an_address_selects_the_interface() {
        // The loopback interface has the index 1.
        let expected: SocketAddr = "[fe80::1%1]:7".parse().expect("an address");
        for authority in ["[fe80::1%25lo]:7", "[fe80::1%251]:7", "[fe80::1%1]:7"] {
            let known = KnownAddresses::new();
            let addresses = known.dial(&url(authority), async |found| Ok(found)).await;
            assert_eq!(addresses.expect(authority), [expected]);
        }
    }
}
