//! Clients that write and read while a case disturbs the cluster, and that record the responses.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use metastore_linearizability::{Client, Recording, Registers, Shape, Writers, Writes, check};
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::{AuthenticateRequest, PutRequest, RangeRequest};
use metastore_proto::requests::prefix;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use tokio::sync::oneshot;
use tokio::time::{Interval, MissedTickBehavior};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

use crate::cluster::Cluster;
use crate::kubectl::node_address;
use crate::{SHORT_TIMEOUT, has_time_limits, seed};

const WRITE_INTERVAL: Duration = Duration::from_millis(50);
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// Timeout for requests whose duration is not tested.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum time without an acknowledged write on an idle machine, for any failure of a cluster that keeps its quorum.
const MAX_GAP: Duration = Duration::from_secs(10);
/// The goal for planned operations. A pause that misses its goal is marked, but does not fail the case.
const PLANNED_GOAL: Duration = Duration::from_secs(3);
/// The goal for cases that kill a member, which may be the leader.
const FAILOVER_GOAL: Duration = Duration::from_secs(5);
/// Number of consecutive failures after which the writer connects again: its member may be partitioned, and a new
/// connection may reach another one.
const MAX_FAILURES: u32 = 3;
/// Clients next to the writer, whose responses must be linearizable.
const REGISTERS: Shape = Shape {
    clients: 3,
    keys: 4,
    max_pause: Duration::from_millis(100),
    request_timeout: REQUEST_TIMEOUT,
    reads_stale_data: false,
};
/// Number of connections that these clients share. Kubernetes selects a member for each.
const CONNECTIONS: usize = 3;
const PREFIX: &str = "writes/";

/// Puts a new key every 50 ms from outside of Kubernetes, with a timeout of 500 ms. Other clients concurrently write
/// and read shared keys.
pub struct Writer {
    /// Name of the cluster.
    name: String,
    endpoint: Endpoint,
    /// The clients stop when this is dropped.
    stop: oneshot::Sender<()>,
    writing: JoinHandle<Result<Responses>>,
}

/// The responses to all clients.
struct Responses {
    writes: Writes,
    longest_gap: Duration,
    recording: Recording,
}

impl Cluster {
    /// Starts to write.
    pub fn write(&self) -> Result<Writer> {
        self.write_to(self.endpoint()?)
    }

    /// Starts to write without TLS.
    pub fn write_without_tls(&self) -> Result<Writer> {
        let url = self.external_url()?.replace("https://", "http://");
        self.write_to(with_short_timeouts(Endpoint::from_shared(url)?))
    }

    fn write_to(&self, endpoint: Endpoint) -> Result<Writer> {
        let (stop, stopped) = oneshot::channel();
        let to = endpoint.clone();
        let writing = thread::spawn(move || runtime()?.block_on(run_clients(to, stopped)));
        Ok(Writer {
            name: self.name.clone(),
            endpoint,
            stop,
            writing,
        })
    }

    fn endpoint(&self) -> Result<Endpoint> {
        let endpoint = Endpoint::from_shared(self.external_url()?)?;
        Ok(with_short_timeouts(endpoint.tls_config(self.tls()?)?))
    }

    /// Returns whether a member presents a certificate for this name to a client outside of Kubernetes.
    pub fn presents_certificate_for(&self, name: &str) -> Result<bool> {
        let endpoint = Endpoint::from_shared(self.external_url()?)?
            .tls_config(self.tls()?.domain_name(name))?
            .connect_timeout(REQUEST_TIMEOUT);
        Ok(runtime()?.block_on(endpoint.connect()).is_ok())
    }

    /// Returns a token for a user with a password.
    pub fn token(&self, user: &str, password: &str) -> Result<String> {
        let request = AuthenticateRequest {
            name: user.to_owned(),
            password: password.to_owned(),
        };
        let endpoint = self.endpoint()?.timeout(READ_TIMEOUT);
        runtime()?.block_on(async {
            let mut auth = AuthClient::new(endpoint.connect_lazy());
            let response = auth.authenticate(request).await;
            Ok(response.context("signing in")?.into_inner().token)
        })
    }

    pub(crate) fn tls(&self) -> Result<ClientTlsConfig> {
        let credentials = self.credentials()?;
        Ok(ClientTlsConfig::new()
            .domain_name(node_address()?)
            .ca_certificate(Certificate::from_pem(credentials.ca_bundle))
            .identity(Identity::from_pem(credentials.certificate, credentials.key)))
    }
}

fn with_short_timeouts(endpoint: Endpoint) -> Endpoint {
    endpoint
        .connect_timeout(REQUEST_TIMEOUT)
        .timeout(REQUEST_TIMEOUT)
        // The connection is not closed when the pod at the other end is deleted.
        .http2_keep_alive_interval(REQUEST_TIMEOUT)
        .keep_alive_timeout(REQUEST_TIMEOUT)
}

impl Writer {
    /// Stops the writers and returns the longest time without an acknowledged write. Fails if it was too long, if an
    /// acknowledged write is lost, or if responses were not linearizable.
    pub fn finish(self) -> Result<()> {
        let from = self.endpoint.clone();
        self.finish_with_goal(&from, Some(PLANNED_GOAL)).map(drop)
    }

    /// Like [`Self::finish`], with the goal for a leader that could not transfer leadership: for cases that kill or
    /// disconnect a member, which may be the leader.
    pub fn finish_after_a_kill(self) -> Result<()> {
        let from = self.endpoint.clone();
        self.finish_with_goal(&from, Some(FAILOVER_GOAL)).map(drop)
    }

    /// Like [`Self::finish`], without a maximum time: for cases without a quorum or without a connection to it, or with
    /// an alarm that forbids writes.
    pub fn finish_after_an_outage(self) -> Result<()> {
        let from = self.endpoint.clone();
        self.finish_with_goal(&from, None).map(drop)
    }

    /// Like [`Self::finish`], and fails if a single put has failed. Reads the written keys with the current client
    /// certificate.
    pub fn finish_without_failure(self, cluster: &Cluster) -> Result<()> {
        let responses = self.finish_with_goal(&cluster.endpoint()?, Some(PLANNED_GOAL))?;
        let errors = responses.writes.errors;
        ensure!(errors.is_empty(), "writes have failed: {errors:?}");
        Ok(())
    }

    /// Stops the writers, and fails if a single put was acknowledged.
    pub fn finish_without_success(self) -> Result<()> {
        let acknowledged = self.join()?.writes.acknowledged;
        ensure!(acknowledged.is_empty(), "acknowledged: {acknowledged:?}");
        Ok(())
    }

    fn join(self) -> Result<Responses> {
        drop(self.stop);
        self.writing
            .join()
            .map_err(|_| anyhow!("the writer panicked"))?
    }

    /// Without a goal, the time without an acknowledged write is not limited.
    fn finish_with_goal(self, from: &Endpoint, goal: Option<Duration>) -> Result<Responses> {
        let name = self.name.clone();
        let responses = self.join()?;
        let acknowledged = &responses.writes.acknowledged;
        let (gap, writes) = (responses.longest_gap, acknowledged.len());
        // `case.sh` shows this line. Standard output is shown only for failed cases.
        writeln!(
            std::io::stderr(),
            "{name}: at most {:.1} s without a write{}; {writes} writes",
            gap.as_secs_f32(),
            goal.map_or_else(String::new, |goal| compare_with_goal(gap, goal))
        )?;
        ensure!(writes > 0, "no write was acknowledged");
        let max_gap = if has_time_limits() {
            MAX_GAP
        } else {
            SHORT_TIMEOUT
        };
        let is_allowed = goal.is_none() || gap < max_gap;
        ensure!(is_allowed, "no write for {gap:?}");
        let stored = runtime()?.block_on(read_with_retries(from))?;
        let lost: Vec<_> = acknowledged
            .keys()
            .filter(|key| !stored.contains(*key))
            .collect();
        ensure!(lost.is_empty(), "acknowledged, and lost: {lost:?}");
        check(&responses.recording)?;
        Ok(responses)
    }
}

/// Returns the text that `case.sh` shows after the time without a write.
fn compare_with_goal(gap: Duration, goal: Duration) -> String {
    let verdict = if gap < goal { "goal" } else { "ABOVE THE GOAL" };
    format!(" ({verdict}: {} s)", goal.as_secs())
}

pub(crate) fn runtime() -> Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("a runtime")
}

async fn run_clients(to: Endpoint, stopped: oneshot::Receiver<()>) -> Result<Responses> {
    let members = (0..CONNECTIONS).map(|_| KvClient::new(to.connect_lazy()));
    let members: Vec<_> = members.collect();
    let mut random = StdRng::seed_from_u64(seed()?);
    let registers = Registers::start_with("registers/", &members, REGISTERS, &mut random);
    let mut ticks = tokio::time::interval(WRITE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // The first tick would be immediate.
    ticks.reset();
    let client = ReconnectingClient {
        kv: KvClient::new(to.connect_lazy()),
        endpoint: to,
        failures: 0,
        ticks,
    };
    let start = Instant::now();
    let writers = Writers::start(PREFIX, 1, [client]);
    let _ = stopped.await;
    let writes = writers.finish().await?;
    Ok(Responses {
        longest_gap: writes.longest_pause(start, Instant::now()),
        writes,
        recording: registers.finish().await?,
    })
}

struct ReconnectingClient {
    endpoint: Endpoint,
    kv: KvClient<Channel>,
    /// Consecutive failures on the current connection.
    failures: u32,
    ticks: Interval,
}

impl Client for ReconnectingClient {
    async fn put(&mut self, request: PutRequest) -> Result<i64, String> {
        let result = self.kv.put(request).await;
        self.failures = if result.is_ok() { 0 } else { self.failures + 1 };
        if self.failures == MAX_FAILURES {
            (self.kv, self.failures) = (KvClient::new(self.endpoint.connect_lazy()), 0);
        }
        let response = result.map_err(|status| status.to_string())?;
        Ok(response.into_inner().header.unwrap_or_default().revision)
    }

    async fn pause(&mut self) {
        self.ticks.tick().await;
    }
}

/// Like [`read`], with retries: the connected member may be terminating.
async fn read_with_retries(from: &Endpoint) -> Result<BTreeSet<String>> {
    let started = Instant::now();
    loop {
        match read(from).await {
            Err(_) if started.elapsed() < READ_TIMEOUT => tokio::time::sleep(REQUEST_TIMEOUT).await,
            result => return result,
        }
    }
}

/// Returns the existing keys, read with a quorum.
async fn read(from: &Endpoint) -> Result<BTreeSet<String>> {
    // On a busy machine, a response with all keys can delay the keepalive packets.
    let channel: Channel = from
        .clone()
        .connect_timeout(READ_TIMEOUT)
        .timeout(READ_TIMEOUT)
        .keep_alive_timeout(READ_TIMEOUT)
        .connect_lazy();
    let range = RangeRequest {
        keys_only: true,
        ..prefix(PREFIX)
    };
    let response = KvClient::new(channel)
        .range(range)
        .await
        .context("reading what was written")?
        .into_inner();
    let keys = response.kvs.iter();
    Ok(keys
        .map(|kv| String::from_utf8_lossy(&kv.key).into_owned())
        .collect())
}
