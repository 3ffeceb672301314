//! `metastore defrag`: reclaims the disk space of deleted data while no member runs
//! (`etcdutl/etcdutl/defrag_command.go`).

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use clap::Parser;
use metastore_raft::StateDirectory;

use super::print::{self, GlobalArgs};
use super::stopped_member;
use crate::duration::GoDuration;

/// Free the disk space of deleted data in the data directory of a stopped member.
#[derive(Parser)]
pub(super) struct Arguments {
    /// The data directory.
    #[arg(long)]
    data_dir: PathBuf,
    #[command(flatten)]
    global: GlobalArgs,
}

pub(super) fn run(arguments: &[String]) -> ExitCode {
    print::run("defrag", arguments, |arguments| execute(arguments, None))
}

/// Runs the command. `timeout` replaces a missing `--timeout`.
pub(super) fn execute(arguments: &Arguments, timeout: Option<GoDuration>) -> ExitCode {
    let data_dir = &arguments.data_dir;
    let result = defragment(data_dir, arguments.global.timeout.or(timeout));
    print::exit_code(result.with_context(|| format!("failed to defragment {}", data_dir.display())))
}

fn defragment(data_dir: &Path, timeout: Option<GoDuration>) -> anyhow::Result<()> {
    let (directory, engine) = stopped_member::open(data_dir, timeout)?;
    let (_state, engine) = StateDirectory::open(
        directory.state(),
        directory.log(),
        engine,
        Default::default(),
    )?;
    engine.reclaim_space(&|_| ControlFlow::Continue(()))?;
    Ok(engine.flush()?)
}
