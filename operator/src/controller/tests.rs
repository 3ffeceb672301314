//! What idle clusters cost: the operator runs in a process of its own, against an API server and members in this one.

mod api;
mod members;

use std::collections::{BTreeMap, VecDeque};
use std::io::Write as _;
use std::process::Stdio;
use std::sync::atomic::{AtomicUsize, Ordering};

use clap::Parser as _;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader, stdin};
use tokio::process::{Child, Command};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::*;
use crate::members::TEST_PORTS;
use crate::reconcile_cache::RESYNC_INTERVAL;
use api::RecordedApi;

/// The test that a process of the operator starts with.
const TEST: &str = "controller::tests::idle_clusters_cost_no_requests";
/// Set in the operator's process: the address of the API server, and the ports of the members.
const API: &str = "METASTORE_TEST_API";
const PORTS: &str = "METASTORE_TEST_PORTS";
/// Other measurements can set the number of clusters, and the seconds for which the idle operator is measured.
const CLUSTERS: &str = "METASTORE_TEST_CLUSTERS";
const WINDOW: &str = "METASTORE_TEST_WINDOW";

/// Time after which an operator that is not idle counts as hanging, and the additional time for each cluster.
const START_TIMEOUT: Duration = Duration::from_secs(600);
const START_TIMEOUT_PER_CLUSTER: Duration = Duration::from_secs(1);
/// Time after which the operator must have noticed a change. The regular check of a whole cluster, which would notice it, too,
/// follows a pass after at least 150 seconds.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(90);
/// Namespace of the first cluster.
const FIRST: &str = "shop-0000";
const REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// Lines of the operator's log in a report.
const LOG_LINES: usize = 30;
/// Longer than the time between two passes, so that each cluster has one.
const IDLE_WINDOW: Duration = RESYNC_INTERVAL.saturating_add(Duration::from_secs(2));
const MAX_MEMORY_MIB: u64 = 256;
/// Upper limit of the processor time, as a share of a core. It is far above the documented figure, because this binary is
/// hardly optimised and the machine may be busy.
const MAX_PROCESSOR_SHARE: f64 = 0.5;

/// Runs only the controllers, until the process that started this one exits.
async fn run_as_operator(api: &str) {
    raise_file_limit();
    tracing_subscriber::fmt()
        .with_env_filter("metastore_operator=debug")
        .with_writer(std::io::stderr)
        .with_ansi(false)
        .init();
    let ports = std::env::var(PORTS).unwrap();
    let ports = ports.split(',').map(|port| port.parse().unwrap());
    TEST_PORTS.set(ports.collect()).unwrap();
    let arguments = Arguments::parse_from(["metastore-operator"]);
    let client = new_client(kube::Config::new(api.parse().unwrap())).unwrap();
    let mut input = stdin();
    tokio::select! {
        () = run_controllers(client, &arguments, Metrics::new().unwrap()) => {}
        _ = input.read_u8() => std::process::exit(0),
    }
}

/// The operator, the API server and the members.
struct Setup {
    operator: Child,
    /// The last lines of the operator's log.
    log: Arc<Mutex<VecDeque<String>>>,
    /// Notified when a pass of a cluster had nothing to do.
    idle_pass: Arc<Notify>,
    api: RecordedApi,
    /// Number of connections that the members have accepted.
    connections: Arc<AtomicUsize>,
    clusters: usize,
    /// Whether the operator may list Secrets. Otherwise it requests each of them regularly.
    allows_secrets: bool,
}

impl Setup {
    async fn start(clusters: u64, allows_secrets: bool) -> Self {
        raise_file_limit();
        let (api, address) = RecordedApi::start(allows_secrets).await;
        let (ports, connections) = members::start_members(&api).await;
        for number in 0..clusters {
            api.add_cluster(&format!("shop-{number:04}"));
        }
        let ports: Vec<_> = ports.iter().map(u16::to_string).collect();
        let mut operator = Command::new(std::env::current_exe().unwrap())
            .args([TEST, "--exact", "--nocapture"])
            .env(API, format!("http://{address}"))
            .env(PORTS, ports.join(","))
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let log = Arc::new(Mutex::new(VecDeque::new()));
        let mut lines = BufReader::new(operator.stderr.take().unwrap()).lines();
        let idle_pass = Arc::new(Notify::new());
        let (last_lines, notifier) = (log.clone(), idle_pass.clone());
        tokio::spawn(async move {
            while let Ok(Some(line)) = lines.next_line().await {
                if line.contains("is_idle=true") {
                    notifier.notify_one();
                }
                let mut last_lines = last_lines.lock();
                last_lines.push_back(line);
                if last_lines.len() > LOG_LINES {
                    last_lines.pop_front();
                }
            }
        });
        Self {
            operator,
            log,
            idle_pass,
            api,
            connections,
            clusters: usize::try_from(clusters).unwrap(),
            allows_secrets,
        }
    }

    /// Returns the resident memory of the operator in MiB.
    fn memory(&self) -> u64 {
        let status = self.process_file("status");
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let kibibytes = line.unwrap().trim().trim_end_matches(" kB");
        kibibytes.parse::<u64>().unwrap() / 1024
    }

    /// Returns the processor time that the operator has used.
    fn processor_time(&self) -> Duration {
        let status = self.process_file("stat");
        let fields = status.rsplit(") ").next().unwrap().split(' ');
        let ticks = fields.skip(11).take(2);
        let ticks: u64 = ticks.map(|time| time.parse::<u64>().unwrap()).sum();
        // Linux counts in hundredths of a second.
        Duration::from_millis(10 * ticks)
    }

    fn process_file(&self, name: &str) -> String {
        let id = self.operator.id().unwrap();
        std::fs::read_to_string(format!("/proc/{id}/{name}")).unwrap()
    }

    /// Waits until the operator has sent no request to the API server for this time, and has opened less than one connection for
    /// each cluster. Returns the processor time that it has used meanwhile.
    async fn wait_until_idle(&self, window: Duration, timeout: Duration) -> Duration {
        let started = Instant::now();
        let mut reported = started;
        let mut requests = BTreeMap::<String, usize>::new();
        let (mut idle_since, mut used, mut open) = (started, self.processor_time(), 0);
        loop {
            sleep(Duration::from_millis(250)).await;
            let mut new = self.api.take_requests();
            new.retain(|request| self.allows_secrets || !is_secret_read(request));
            let connections = self.connections.load(Ordering::Relaxed);
            if !new.is_empty() || connections - open > self.clusters {
                (idle_since, used, open) = (Instant::now(), self.processor_time(), connections);
            } else if idle_since.elapsed() >= window {
                return self.processor_time() - used;
            }
            for request in new {
                *requests.entry(request).or_default() += 1;
            }
            let has_timed_out = started.elapsed() > timeout;
            if has_timed_out || reported.elapsed() > REPORT_INTERVAL {
                reported = Instant::now();
                let report = self.report(&std::mem::take(&mut requests));
                print(&report);
                assert!(!has_timed_out, "the operator does not become idle");
            }
        }
    }

    /// Changes an object of the first cluster, and waits until the operator reads everything about this cluster, because it
    /// does not rely on its caches. Returns all requests until then.
    async fn change(&self, object: &str) -> Vec<String> {
        let path = format!("/api/v1/namespaces/{FIRST}");
        self.api.touch(&format!("{path}/{object}"));
        let (mut requests, changed) = (Vec::new(), Instant::now());
        while !requests.contains(&format!("GET {path}/pods")) {
            sleep(Duration::from_millis(100)).await;
            requests.extend(self.api.take_requests());
            assert!(changed.elapsed() < CHANGE_TIMEOUT, "{requests:#?}");
        }
        requests
    }

    /// Returns the last requests, and the last lines of the operator's log.
    fn report(&self, requests: &BTreeMap<String, usize>) -> String {
        let requests: Vec<_> = requests
            .iter()
            .take(2 * LOG_LINES)
            .map(|(request, count)| format!("{count} x {request}"))
            .collect();
        let log = Vec::from(self.log.lock().clone());
        format!("{}\n{}\n", requests.join("\n"), log.join("\n"))
    }
}

fn is_secret_read(request: &str) -> bool {
    request.starts_with("GET ") && request.contains("/secrets/")
}

/// Prints a text although the test may succeed.
fn print(text: &str) {
    std::io::stderr().write_all(text.as_bytes()).unwrap();
}

fn setting(name: &str, default: u64) -> u64 {
    let value = std::env::var(name);
    value.map_or(default, |value| value.parse().unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_clusters_cost_no_requests() {
    if let Ok(api) = std::env::var(API) {
        return run_as_operator(&api).await;
    }
    let clusters = setting(CLUSTERS, 50);
    let setup = Setup::start(clusters, true).await;
    let timeout = START_TIMEOUT + START_TIMEOUT_PER_CLUSTER * u32::try_from(clusters).unwrap();
    let window = Duration::from_secs(setting(WINDOW, IDLE_WINDOW.as_secs()));
    let used = setup.wait_until_idle(window, timeout).await;
    let (memory, share) = (setup.memory(), used.as_secs_f64() / window.as_secs_f64());
    let percent = 100.0 * share;
    let summary = format!("{clusters} idle clusters: {memory} MiB, {percent:.1} % of a core\n");
    print(&summary);
    assert!(memory < MAX_MEMORY_MIB, "{summary}");
    assert!(share < MAX_PROCESSOR_SHARE, "{summary}");

    let requests = setup.change("pods/orders-1").await;
    let is_read =
        |request: &String| request.starts_with("GET ") && request.contains(&format!("/{FIRST}/"));
    assert!(requests.iter().all(is_read), "{requests:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn detects_changed_secrets_without_permission_to_list_them() {
    let setup = Setup::start(1, false).await;
    // An operator that starts slowly also sends no requests.
    let idle_pass = timeout(START_TIMEOUT, setup.idle_pass.notified()).await;
    assert!(idle_pass.is_ok(), "{}", setup.report(&BTreeMap::new()));
    let pause = Duration::from_secs(5);
    setup.wait_until_idle(pause, START_TIMEOUT).await;
    let requests = setup.change("secrets/orders-server-tls").await;
    let is_read = |request: &String| request.starts_with("GET ");
    assert!(requests.iter().all(is_read), "{requests:#?}");
}
