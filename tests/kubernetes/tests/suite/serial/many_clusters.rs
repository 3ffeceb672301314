//! Many small clusters on one node, as stores of hosted control planes.

use std::io::Write as _;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use metastore_kubernetes_tests::{Cluster, NAMESPACE, kubectl};
use serde_json::json;

use crate::TIMEOUT;

const CLUSTERS: u32 = 30;
const MEBIBYTE: f64 = 1_048_576.0;
/// How long the idle members are measured.
const MEASURED: Duration = Duration::from_secs(60);
/// Both are several times the usual values, also for a binary without optimizations.
const MAX_MEBIBYTES: f64 = 256.0;
const MAX_CPU_PERCENT: f64 = 3.0;

/// What the process of a member has used.
struct Usage {
    mebibytes: f64,
    cpu_seconds: f64,
    read_at: Instant,
}

impl Usage {
    /// Reads it from the metrics of the only member.
    fn read(cluster: &Cluster) -> Result<Self> {
        let pod = cluster.member(0);
        let path = format!("/api/v1/namespaces/{NAMESPACE}/pods/{pod}:2381/proxy/metrics");
        let metrics = kubectl(&["get", "--raw", &path])?;
        let value = |name: &str| -> Result<f64> {
            let mut lines = metrics.lines();
            let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            let value = value.with_context(|| format!("{pod} has no metric {name}"))?;
            Ok(value.trim().parse()?)
        };
        Ok(Self {
            mebibytes: value("process_resident_memory_bytes")? / MEBIBYTE,
            cpu_seconds: value("process_cpu_seconds_total")?,
            read_at: Instant::now(),
        })
    }
}

#[test]
#[ignore = "needs the lab's node: it has to be idle"]
fn thirty_clusters_share_a_node() -> Result<()> {
    let create =
        |number: u32| Cluster::create(&format!("tenant-{number}"), json!({ "replicas": 1 }));
    let clusters = (0..CLUSTERS).map(create).collect::<Result<Vec<_>>>()?;
    for cluster in &clusters {
        cluster.wait_until_settled(1, 3 * TIMEOUT)?;
        cluster.etcdctl(&["put", "tenant", cluster.name()])?;
    }
    for cluster in &clusters {
        let tenant = cluster.etcdctl(&["get", "tenant", "--print-value-only"])?;
        ensure!(tenant.trim() == cluster.name(), "{tenant:?}");
    }

    let read = || clusters.iter().map(Usage::read).collect::<Result<Vec<_>>>();
    let before = read()?;
    sleep(MEASURED);
    let after = read()?;
    let (mut mebibytes, mut cpu_percent) = (0.0, 0.0);
    for (before, after) in before.iter().zip(&after) {
        let seconds = (after.read_at - before.read_at).as_secs_f64();
        mebibytes += after.mebibytes / f64::from(CLUSTERS);
        cpu_percent +=
            100.0 * (after.cpu_seconds - before.cpu_seconds) / seconds / f64::from(CLUSTERS);
    }
    // `case.sh` shows this line. Standard output is shown only for failed cases.
    writeln!(
        std::io::stderr(),
        "cost: each of {CLUSTERS} idle members uses {mebibytes:.0} MiB and {cpu_percent:.2} % of a core"
    )?;
    ensure!(mebibytes < MAX_MEBIBYTES, "more than {MAX_MEBIBYTES} MiB");
    ensure!(
        cpu_percent < MAX_CPU_PERCENT,
        "more than {MAX_CPU_PERCENT} % of a core"
    );
    Ok(())
}
