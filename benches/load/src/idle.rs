//! What members and connections cost while there is nothing to do.

use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;

use crate::bench::Bench;
use crate::client;
use crate::sample::Sample;

/// Time after the start or the last request. By then, buffers and threads that are no longer needed are released.
const SETTLE_TIME: Duration = Duration::from_secs(15);
const IDLE_TIME: Duration = Duration::from_secs(30);
/// Connections that are open before the measured ones, so that memory that all of them share does not count.
const FIRST_CONNECTIONS: usize = 100;
/// The client's limit of open files may be 1,024.
const CONNECTIONS: usize = 500;

/// New members without clients: the CPU time in [`IDLE_TIME`] of each, and the memory of the largest.
pub(crate) fn members(bench: &mut Bench<'_>) -> Result<Sample> {
    sleep(SETTLE_TIME);
    let before = bench.cluster.thread_cpu_seconds()?;
    sleep(IDLE_TIME);
    let spent = bench.cluster.thread_cpu_seconds()? - before;
    let mut sample = Sample::default();
    sample.set("idle_cpu_ms", spent * 1e3 / bench.cluster.size() as f64);
    let mib = f64::from(1 << 20);
    for (name, field) in [("anonymous_mib", "RssAnon"), ("resident_mib", "VmRSS")] {
        sample.set(name, bench.cluster.memory_bytes(field)? as f64 / mib);
    }
    Ok(sample)
}

/// The memory that a member needs for each connection with one watch.
pub(crate) fn connections(bench: &mut Bench<'_>) -> Result<Sample> {
    let url = bench.cluster.url();
    let mut open = Vec::new();
    let mut memory = Vec::new();
    for count in [FIRST_CONNECTIONS, CONNECTIONS] {
        for _ in 0..count {
            open.push(bench.runtime.block_on(client::open_watches(&url, &[0]))?);
        }
        sleep(SETTLE_TIME);
        memory.push(bench.cluster.memory_bytes("RssAnon")? as f64);
    }
    let mut sample = Sample::default();
    sample.set(
        "connection_kb",
        (memory[1] - memory[0]) / 1e3 / CONNECTIONS as f64,
    );
    Ok(sample)
}
