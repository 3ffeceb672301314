//! Forwards TCP connections to one of several members, without looking at their content. The
//! command `metastore gateway` runs this proxy. It follows etcd's `server/proxy/tcpproxy`.
//!
//! An unreachable endpoint is not used until it is reachable again. Among the other endpoints,
//! those with the best priority are used, in turn or by weight (RFC 2782).

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use metastore_transport::connection_limit::{ConnectionLimit, Limited};
use metastore_transport::dial::connect_first;
use tokio::net::{TcpListener, TcpStream, lookup_host};

/// Timeout for connecting. A member that exceeds it counts as unreachable.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The address of a member, as in an SRV record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// A host name or an IP address.
    pub host: String,
    pub port: u16,
    /// Only the reachable endpoints with the lowest value are used.
    pub priority: u16,
    /// Share of the connections among endpoints of the same priority. If all are zero, they are
    /// used in turn.
    pub weight: u16,
}

pub struct TcpProxy {
    remotes: Vec<Remote>,
    retry: Duration,
    /// Counts the connections, so that endpoints without weights are used in turn.
    next_position: AtomicUsize,
}

struct Remote {
    endpoint: Endpoint,
    address: String,
    /// Whether the endpoint was reachable at the last attempt.
    active: AtomicBool,
}

impl Endpoint {
    /// Returns `host:port`, with brackets around an IPv6 address.
    pub fn address(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') {
            return format!("[{host}]:{port}");
        }
        format!("{host}:{port}")
    }
}

impl TcpProxy {
    /// Creates a proxy. `retry` is the interval at which it tries unreachable endpoints again.
    pub fn new(endpoints: Vec<Endpoint>, retry: Duration) -> Arc<Self> {
        let remote = |endpoint: Endpoint| Remote {
            address: endpoint.address(),
            active: AtomicBool::new(true),
            endpoint,
        };
        Arc::new(Self {
            remotes: endpoints.into_iter().map(remote).collect(),
            retry,
            next_position: AtomicUsize::new(0),
        })
    }

    /// Forwards all incoming connections, at most as many at a time as `limit` allows. Never
    /// returns.
    pub async fn run(self: Arc<Self>, listener: TcpListener, limit: Arc<ConnectionLimit>) {
        let addresses: Vec<_> = self.remotes.iter().map(|remote| &remote.address).collect();
        tracing::info!(endpoints = ?addresses, "ready to proxy client requests");
        tokio::spawn(self.clone().monitor_inactive_endpoints());

        loop {
            let client = limit
                .accept(|context| listener.poll_accept(context))
                .await
                .map(|(stream, _)| stream);
            tokio::spawn(self.clone().proxy_connection(client));
        }
    }

    /// Forwards one connection to a reachable endpoint. If there is none, the connection is closed.
    async fn proxy_connection(self: Arc<Self>, mut client: Limited<TcpStream>) {
        while let Some(remote) = self.pick(rand::random()) {
            match dial(&remote.address).await {
                Ok(mut member) => {
                    // Errors are ignored, because the connection may already be closed.
                    let _ = client.get_ref().set_nodelay(true);
                    let _ = tokio::io::copy_bidirectional(&mut client, &mut member).await;
                    return;
                }
                Err(error) => {
                    remote.active.store(false, Ordering::Relaxed);
                    let Remote { address, .. } = remote;
                    tracing::warn!(address, interval = ?self.retry, %error, "deactivated endpoint");
                }
            }
        }
    }

    /// Selects a reachable endpoint with the best priority, or none if all are unreachable.
    /// `random` decides between endpoints with weights.
    fn pick(&self, random: u32) -> Option<&Remote> {
        // The field `active` of each endpoint is read only once, because another connection can
        // deactivate an endpoint meanwhile.
        let is_active = |remote: &&Remote| remote.active.load(Ordering::Relaxed);
        let mut candidates = Vec::from_iter(self.remotes.iter().filter(is_active));
        let priorities = candidates.iter().map(|remote| remote.endpoint.priority);
        let best = priorities.min()?;
        candidates.retain(|remote| remote.endpoint.priority == best);

        let weight = |remote: &&Remote| u32::from(remote.endpoint.weight);
        let total_weight = candidates.iter().map(weight).sum::<u32>();
        if total_weight == 0 {
            let position = self.next_position.fetch_add(1, Ordering::Relaxed);
            return Some(candidates[position % candidates.len()]);
        }

        let mut remaining = random % total_weight;
        for remote in candidates {
            if remaining < weight(&remote) {
                return Some(remote);
            }
            remaining -= weight(&remote);
        }
        None
    }

    async fn monitor_inactive_endpoints(self: Arc<Self>) {
        loop {
            tokio::time::sleep(self.retry).await;
            for remote in &self.remotes {
                if remote.active.load(Ordering::Relaxed) {
                    continue;
                }
                match dial(&remote.address).await {
                    Ok(_) => {
                        remote.active.store(true, Ordering::Relaxed);
                        tracing::info!(address = remote.address, "activated");
                    }
                    Err(error) => {
                        tracing::warn!(
                            address = remote.address,
                            interval = ?self.retry,
                            %error,
                            "failed to activate endpoint (stay inactive for another interval)"
                        );
                    }
                }
            }
        }
    }
}

/// Connects to a member.
///
/// # Errors
/// The member cannot be reached within five seconds.
pub async fn dial(address: &str) -> io::Result<TcpStream> {
    let connecting = async { connect_first(lookup_host(address).await?, TcpStream::connect).await };
    let dialed = tokio::time::timeout(DIAL_TIMEOUT, connecting).await;
    let stream = dialed.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpSocket;

    use super::*;

    fn endpoint(port: u16, priority: u16, weight: u16) -> Endpoint {
        let host = "127.0.0.1".to_owned();
        Endpoint {
            host,
            port,
            priority,
            weight,
        }
    }

    fn selected_ports(proxy: &TcpProxy, randoms: &[u32]) -> Vec<u16> {
        let port = |random: &u32| proxy.pick(*random).expect("an endpoint").endpoint.port;
        randoms.iter().map(port).collect()
    }

    #[test]
    fn endpoints_of_equal_priority_share_connections_by_weight() {
        let unweighted = TcpProxy::new(
            vec![endpoint(1, 0, 0), endpoint(2, 0, 0), endpoint(3, 1, 9)],
            DIAL_TIMEOUT,
        );
        assert_eq!(selected_ports(&unweighted, &[0, 0, 0]), [1, 2, 1]);
        let weighted = TcpProxy::new(vec![endpoint(1, 0, 1), endpoint(2, 0, 3)], DIAL_TIMEOUT);
        assert_eq!(selected_ports(&weighted, &[0, 1, 2, 3, 4]), [1, 2, 2, 2, 1]);
    }

    #[test]
    fn the_next_priority_is_used_when_the_best_is_unreachable() {
        let proxy = TcpProxy::new(vec![endpoint(1, 0, 0), endpoint(2, 1, 0)], DIAL_TIMEOUT);
        proxy.remotes[0].active.store(false, Ordering::Relaxed);
        assert_eq!(selected_ports(&proxy, &[0, 0]), [2, 2]);
        proxy.remotes[1].active.store(false, Ordering::Relaxed);
        assert!(proxy.pick(0).is_none());
    }

    #[tokio::test]
    async fn connections_use_reachable_members_and_lost_members_are_retried() {
        let echo = |listener: TcpListener| async move {
            while let Ok((mut client, _)) = listener.accept().await {
                let (mut reader, mut writer) = client.split();
                let _ = tokio::io::copy(&mut reader, &mut writer).await;
            }
        };
        // The socket reserves its port, and refuses connections until it listens.
        let unreachable = TcpSocket::new_v4().expect("a socket");
        unreachable.bind(([127, 0, 0, 1], 0).into()).expect("bound");
        let reachable = listen().await;
        let endpoints = vec![
            endpoint(unreachable.local_addr().expect("bound").port(), 0, 0),
            endpoint(reachable.local_addr().expect("bound").port(), 1, 0),
        ];
        tokio::spawn(echo(reachable));
        let proxy = TcpProxy::new(endpoints, Duration::from_millis(20));
        let proxy_listener = listen().await;
        let proxy_address = proxy_listener.local_addr().expect("bound");
        let limit = ConnectionLimit::new("client", 10);
        tokio::spawn(proxy.clone().run(proxy_listener, limit));
        let mut client = TcpStream::connect(proxy_address).await.expect("connected");
        client.write_all(b"hello").await.expect("written");
        let mut response = [0; 5];
        client.read_exact(&mut response).await.expect("a response");
        assert_eq!(&response, b"hello");
        assert!(!proxy.remotes[0].active.load(Ordering::Relaxed));
        let _restored = unreachable.listen(1).expect("listening");
        while !proxy.remotes[0].active.load(Ordering::Relaxed) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    async fn listen() -> TcpListener {
        TcpListener::bind("127.0.0.1:0").await.expect("bound")
    }
}
