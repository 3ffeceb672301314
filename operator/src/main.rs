//! The operator's binary. It keeps clusters of MetaStore on Kubernetes as their objects specify. A
//! reconcile pass for a cluster has these parts:
//!
//! ```text
//! watch ─► observe ─► plan ─► apply ─► report
//!  I/O      reads     pure    writes    I/O
//! ```
//!
//! The crate `plan` decides what is written, and which steps are never allowed. In this crate
//! `observe` only reads, and `apply` only writes.

mod access;
mod apply;
mod arguments;
mod backups;
mod change_archive;
mod check;
mod clusters;
mod conditions;
mod contact;
mod controller;
mod events;
mod failpoint;
mod lease;
mod members;
mod metrics;
mod namespace_lease;
mod observe;
mod reconcile_cache;
mod rejection;
mod runtime;
mod schedules;
mod secret;
mod status;
mod tasks;
mod tls;

#[cfg(test)]
mod layout;
#[cfg(test)]
mod stopped_clock;
#[cfg(test)]
mod testing;

#[cfg(test)]
#[path = "../help/snapshot.rs"]
mod help_snapshot;

use clap::Parser as _;

use arguments::Arguments;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Makes the allocator return free memory to the system immediately. The operator needs the most
/// memory at its start, while it reads all objects and connects to all members, and much less
/// afterwards. Also, the buffers of idle connections are mostly unused.
#[allow(unsafe_code, reason = "the allocator reads a symbol of this name")]
#[unsafe(export_name = "malloc_conf")]
static ALLOCATOR_OPTIONS: &u8 = &b"narenas:1,dirty_decay_ms:0,muzzy_decay_ms:0\0"[0];

/// Maximum number of worker threads. Few are enough, because the operator mostly waits for the API
/// server and the members.
const MAX_WORKERS: usize = 4;

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    tracing_subscriber::fmt()
        .json()
        .with_env_filter(tracing_subscriber::EnvFilter::new(&arguments.log))
        .with_writer(std::io::stderr)
        .init();
    let runtime = metastore_machine::runtime_builder(MAX_WORKERS)?.build()?;
    runtime.block_on(controller::run_operator(arguments))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    /// The name of the symbol depends on the features of jemalloc, which ignores a symbol of
    /// another name.
    #[test]
    fn the_allocator_reads_its_options() -> anyhow::Result<()> {
        let output = Command::new(std::env::current_exe()?)
            .arg("--list")
            .env("MALLOC_CONF", "confirm_conf:true")
            .output()?;
        let report = String::from_utf8_lossy(&output.stderr);
        assert!(report.contains("Set conf value: narenas:1"), "{report}");
        Ok(())
    }
}
