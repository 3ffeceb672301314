//! What is measured in each round, and which growth counts as a trend.

use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use metastore_apiserver_tests::ApiServer;
use metastore_apiserver_tests::objects::{CONFIG_MAPS, config_map};
use metastore_cluster_tests::soak;
use metastore_harness::{Member, Metrics};

const MIB: f64 = (1 << 20) as f64;
/// Objects that each sample creates and deletes.
const PROBES: u32 = 10;

pub(crate) struct Sample {
    memory_mib: f64,
    /// The log, the state and the backups.
    files_mib: f64,
    descriptors: f64,
    /// The mean time of a write through kube-apiserver.
    write_ms: f64,
}

impl Sample {
    pub(crate) async fn take(member: &Member, apiserver: &ApiServer) -> Result<Self> {
        let api = apiserver.client().await?;
        let started = Instant::now();
        for _ in 0..PROBES {
            api.create(CONFIG_MAPS, &config_map("probe", "x")).await?;
            api.delete(&format!("{CONFIG_MAPS}/probe")).await?;
        }
        let write_time = started.elapsed() / (2 * PROBES);
        let metrics = Metrics::scrape(member.client_url()).await?;
        Ok(Self {
            memory_mib: metrics.value("process_resident_memory_bytes")? / MIB,
            files_mib: file_bytes(member)? / MIB,
            descriptors: metrics.value("process_open_fds")?,
            write_ms: write_time.as_secs_f64() * 1000.0,
        })
    }
}

fn file_bytes(member: &Member) -> Result<f64> {
    // `du` also prints the sum when it fails because the member has just deleted a file.
    let mut command = Command::new("du");
    let du = command.args(["--summarize", "--block-size=1"]);
    let output = String::from_utf8(du.arg(member.data_dir()).output()?.stdout)?;
    let sum = output.split_whitespace().next().context("du has no sum")?;
    Ok(sum.parse()?)
}

struct Figure {
    name: &'static str,
    value: fn(&Sample) -> f64,
    /// The percentile that stands for a quarter of the run. Flushes and purges let memory and files rise and fall, so their peaks count.
    percentile: usize,
    /// The factor by which the last quarter may exceed the second. In the first one, the caches fill.
    max_growth: f64,
}

const FIGURES: [Figure; 4] = [
    Figure {
        name: "memory in MiB",
        value: |sample| sample.memory_mib,
        percentile: 95,
        max_growth: 1.1,
    },
    Figure {
        name: "files in MiB",
        value: |sample| sample.files_mib,
        percentile: 95,
        max_growth: 1.2,
    },
    Figure {
        name: "descriptors",
        value: |sample| sample.descriptors,
        percentile: 50,
        max_growth: 1.1,
    },
    Figure {
        name: "write latency in ms",
        value: |sample| sample.write_ms,
        percentile: 50,
        max_growth: 1.3,
    },
];

impl Figure {
    fn of_quarter(&self, samples: &[Sample], quarter: usize) -> f64 {
        let samples = &samples[samples.len() * quarter / 4..samples.len() * (quarter + 1) / 4];
        let mut values: Vec<_> = samples.iter().map(self.value).collect();
        values.sort_by(f64::total_cmp);
        values[values.len() * self.percentile / 100]
    }
}

/// Reports each figure by quarters, and fails if one has grown.
pub(crate) fn check_trends(samples: &[Sample]) -> Result<()> {
    ensure!(samples.len() >= 4, "too few samples for four quarters");
    let mut grown = Vec::new();
    for figure in FIGURES {
        let quarters = [0, 1, 2, 3].map(|quarter| figure.of_quarter(samples, quarter));
        soak::report(&format!("{} by quarters: {quarters:.1?}", figure.name));
        if quarters[3] > quarters[1] * figure.max_growth {
            grown.push(figure.name);
        }
    }
    ensure!(grown.is_empty(), "a trend in {grown:?}");
    Ok(())
}
