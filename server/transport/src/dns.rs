//! A small DNS client for the two queries that the operating system's resolver does not answer
//! fully: SRV records, for the discovery of a cluster, and all names of an address, for the check
//! of a peer's certificate. It behaves as Go's resolver does for etcd (`net/dnsclient_unix.go`).
//!
//! It uses the same order as Go: it tries the name itself and the name with each search domain of
//! `/etc/resolv.conf`. Each query is sent to every name server in turn, and repeated over TCP if
//! the response does not fit in a datagram.

#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub(crate) mod hosts_file;
mod question;

use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

use crate::go_errors;
pub use question::Srv;
use question::{DATAGRAM_BYTES, Question, RecordType, Reply};

const CONFIGURATION: &str = "/etc/resolv.conf";
const PORT: u16 = 53;
/// Go and glibc use at most this many servers.
const MAX_SERVERS: usize = 3;
/// The upper limit for the option `ndots`.
const MAX_DOTS: u32 = 15;
const MAX_NAME_BYTES: usize = 254;

/// Why the lookup failed, with Go's messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    name: String,
    failure: Failure,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        let Failure { server, reason } = &self.failure;
        match server {
            Some(server) => write!(f, "lookup {name} on {server}: {reason}"),
            None => write!(f, "lookup {name}: {reason}"),
        }
    }
}

impl std::error::Error for Error {}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolver {
    servers: Vec<SocketAddr>,
    /// The search domains.
    search: Vec<String>,
    /// A name with at least this many dots is first looked up as it is.
    dots: usize,
    timeout: Duration,
    attempts: u32,
    only_tcp: bool,
}

impl Resolver {
    /// Creates the resolver of this host from `/etc/resolv.conf`. Without that file, uses a name
    /// server on loopback.
    pub fn from_system_config() -> Self {
        Self::read(&metastore_files::read(CONFIGURATION).unwrap_or_default())
    }

    /// Parses the content of `resolv.conf`. As in Go, invalid parts are ignored.
    fn read(text: &[u8]) -> Self {
        let (config, _) = resolv_conf::Config::parse_with_errors(text);
        let servers = config.get_nameservers_or_local();
        // Only the operating system can resolve the network interface in an address.
        let address = |server: &resolv_conf::ScopedIp| {
            let mut addresses = (server.to_string(), PORT).to_socket_addrs().ok()?;
            addresses.next()
        };

        let mut search: Vec<String> = config
            .get_last_search_or_domain()
            .map(|domain| domain.trim_end_matches('.').to_owned())
            .filter(|domain| !domain.is_empty())
            .collect();
        if search.is_empty() {
            search.extend(config.get_system_domain());
        }

        Self {
            servers: servers
                .iter()
                .take(MAX_SERVERS)
                .filter_map(address)
                .collect(),
            search,
            dots: config.ndots.min(MAX_DOTS) as usize,
            timeout: Duration::from_secs(config.timeout.max(1).into()),
            attempts: config.attempts.max(1),
            only_tcp: config.use_vc,
        }
    }

    /// Returns the records of `_<service>._tcp.<domain>`, ordered by priority.
    ///
    /// # Errors
    /// Fails if there are no records, or no name server responds. That can take the timeout of
    /// `/etc/resolv.conf` (5 s by default) for each server, attempt (2 by default) and search
    /// domain.
    pub async fn srv(&self, service: &str, domain: &str) -> Result<Vec<Srv>, Error> {
        let name = format!("_{service}._tcp.{domain}");
        let mut failure = Failure::no_such_host(None);
        for full_name in self.names(&name) {
            match self.query_servers::<Srv>(&full_name).await {
                Ok(mut records) => {
                    records.sort_by_key(|record| record.priority);
                    return Ok(records);
                }
                Err(error) => failure = error,
            }
        }
        Err(Error { name, failure })
    }

    /// Returns all names of an address, without their trailing dots. The list is empty if the
    /// address has no name, or the lookup fails.
    pub async fn names_of(&self, address: IpAddr) -> Vec<String> {
        let result = self.query_servers(&reverse(address)).await;
        result.unwrap_or_default()
    }

    /// Returns the full names to try for `name`, with and without each search domain, in order and
    /// without their trailing dots (Go: `nameList`).
    fn names(&self, name: &str) -> Vec<String> {
        if let Some(absolute) = name.strip_suffix('.') {
            return vec![absolute.to_owned()];
        }
        let plain = std::iter::once(name.to_owned());
        let with_domains = self.search.iter().map(|domain| format!("{name}.{domain}"));
        let mut names: Vec<String> = if name.matches('.').count() >= self.dots {
            plain.chain(with_domains).collect()
        } else {
            with_domains.chain(plain).collect()
        };
        names.retain(|name| name.len() < MAX_NAME_BYTES);
        names
    }

    /// Queries one server after another until one returns a result (Go: `tryOneName`).
    async fn query_servers<R: RecordType>(&self, name: &str) -> Result<Vec<R>, Failure> {
        let mut failure = Failure::no_such_host(None);
        for _ in 0..self.attempts {
            for server in &self.servers {
                let reason = match self.query_server(*server, name).await {
                    Ok(Reply::Records(records)) if !records.is_empty() => return Ok(records),
                    // The name has no such records, and no other server would return a better
                    // result.
                    Ok(Reply::Records(_)) => return Err(Failure::no_such_host(Some(*server))),
                    Ok(Reply::Refused(reason)) => reason.to_owned(),
                    Ok(Reply::Truncated) => "cannot unmarshal DNS message".to_owned(),
                    Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                        "i/o timeout".to_owned()
                    }
                    Err(error) => go_errors::os_error(&error),
                };
                failure = Failure {
                    server: Some(*server),
                    reason,
                };
            }
        }
        Err(failure)
    }

    async fn query_server<R: RecordType>(
        &self,
        server: SocketAddr,
        name: &str,
    ) -> io::Result<Reply<R>> {
        let question = Question::new(name)?;

        if !self.only_tcp {
            let query = tokio::time::timeout(self.timeout, query_over_udp(server, &question));
            let reply = query.await??;
            if !matches!(reply, Reply::Truncated) {
                return Ok(reply);
            }
        }
        tokio::time::timeout(self.timeout, query_over_tcp(server, &question)).await?
    }
}

/// Returns the name under which the names of an address are stored (RFC 1035, RFC 3596).
fn reverse(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => {
            let [a, b, c, d] = address.octets();
            format!("{d}.{c}.{b}.{a}.in-addr.arpa")
        }
        IpAddr::V6(address) => {
            let octets = address.octets().into_iter().rev();
            let digits = octets.map(|octet| format!("{:x}.{:x}.", octet & 0xf, octet >> 4));
            digits.collect::<String>() + "ip6.arpa"
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Failure {
    server: Option<SocketAddr>,
    reason: String,
}

impl Failure {
    fn no_such_host(server: Option<SocketAddr>) -> Self {
        Self {
            server,
            reason: "no such host".to_owned(),
        }
    }
}

async fn query_over_udp<R: RecordType>(
    server: SocketAddr,
    question: &Question<R>,
) -> io::Result<Reply<R>> {
    let local: SocketAddr = match server {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = UdpSocket::bind(local).await?;
    socket.connect(server).await?;
    socket.send(question.bytes()).await?;

    let mut buffer = [0; DATAGRAM_BYTES as usize];
    loop {
        let length = socket.recv(&mut buffer).await?;
        // A datagram that is no response to this query is ignored. It may be forged, and the real
        // response may still arrive.
        if let Some(reply) = question.read(&buffer[..length]) {
            return Ok(reply);
        }
    }
}

async fn query_over_tcp<R: RecordType>(
    server: SocketAddr,
    question: &Question<R>,
) -> io::Result<Reply<R>> {
    let mut stream = TcpStream::connect(server).await?;
    let length = u16::try_from(question.bytes().len()).map_err(io::Error::other)?;
    let message = [&length.to_be_bytes(), question.bytes()].concat();
    stream.write_all(&message).await?;

    let mut buffer = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut buffer).await?;
    let reply = question.read(&buffer);
    reply.ok_or_else(|| io::Error::other("invalid DNS response"))
}

#[cfg(test)]
mod tests;
