//! `metastore defrag` reclaims the disk space of deleted data in the data directory of a stopped
//! member. It follows etcd's `etcdutl/etcdutl/defrag_command.go`.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use clap::Parser;
use metastore_raft::StateDirectory;
use serde_json::{Value, json};

use super::print::{self, GlobalArgs};
use super::stopped_member;
use crate::duration::GoDuration;

/// Free the disk space of deleted data in the data directory of a stopped member.
#[derive(Parser)]
#[command(after_help = "Example:\n  metastore defrag --data-dir /var/lib/etcd")]
pub(super) struct Arguments {
    /// The data directory.
    #[arg(long)]
    data_dir: PathBuf,
    #[command(flatten)]
    global: GlobalArgs,
}

pub(super) fn run(arguments: &[String]) -> ExitCode {
    print::run("defrag", arguments, |Arguments { data_dir, global }| {
        print::report(global.write_out, defragment(data_dir, global.timeout))
    })
}

/// Runs the command without output, as etcdutl does. `timeout` is used if `--timeout` is absent.
pub(super) fn execute_as_etcdutl(arguments: &Arguments, timeout: GoDuration) -> ExitCode {
    let timeout = arguments.global.timeout.or(Some(timeout));
    print::exit_code(defragment(&arguments.data_dir, timeout).map(drop))
}

fn defragment(data_dir: &Path, timeout: Option<GoDuration>) -> anyhow::Result<Value> {
    reclaim_space(data_dir, timeout)
        .with_context(|| format!("failed to defragment {}", data_dir.display()))
}

/// Returns the report for `--write-out json`.
fn reclaim_space(data_dir: &Path, timeout: Option<GoDuration>) -> anyhow::Result<Value> {
    let (directory, engine) = stopped_member::open(data_dir, timeout)?;
    // This opens the engine that is in use in the directory. The first `engine` is only its kind.
    let (_state, engine) = StateDirectory::open(
        directory.state(),
        directory.log(),
        engine,
        Default::default(),
    )?;

    let bytes_before = engine.disk_bytes();
    engine.reclaim_space(&|_| ControlFlow::Continue(()))?;
    engine.flush()?;
    Ok(json!({
        "dataDir": data_dir.to_string_lossy(),
        "bytesBefore": bytes_before,
        "bytesAfter": engine.disk_bytes(),
    }))
}
