//! Runs one member from its start to its exit. `main` calls [`run`] with the validated
//! configuration.
//!
//! This module starts the runtime and catches the signals. When the member has stopped, it reports
//! a failure and ends the process. The steps in between are in the module `member`.

mod client_ports;
mod corruption;
mod error;
mod etcd_import;
mod exit_reason;
mod identity;
mod joining;
mod lost_data;
mod member;
mod memory;
mod node_options;
mod peer_port;
mod read_only;
mod remedy;
mod repair;
mod switch;
mod wrong_directory;

use std::path::Path;

use metastore_blocking::{reserve_threads, start_runtime};
use metastore_proto::exit::ERROR_CODE;

use crate::config::Config;
use crate::file_budget::FileBudget;
use crate::logging::{self, DeferredEvent};
use crate::process;
use crate::signal::{self, Signals};
use error::Error;
use exit_reason::ExitReason;
use member::run_member;
pub(crate) use read_only::serve_read_only;
pub(crate) use switch::{check_owner, try_forwarding};

/// The number of threads that are started in advance, for the case that the operating system later
/// refuses a new one. They are needed when the member receives a snapshot from the leader, because
/// the new store starts its persister and its compactor before those of the old store end.
const SPARE_THREADS: usize = 2;

/// Runs the member and exits the process. The exit code is 1 if the member could not start or has
/// failed, or 65 if its data is the cause. After a signal, the process exits by that signal.
pub fn run(config: Config, files: FileBudget) -> ! {
    let data_dir = config.data.location.directory.clone();
    let can_repair = config.cluster.auto_repair;

    let runtime = reserve_threads(SPARE_THREADS).and_then(|()| {
        start_runtime(&mut metastore_machine::runtime_builder(
            process::MAX_WORKERS,
        )?)
    });
    let result = match runtime {
        Ok(runtime) => {
            let result = runtime.block_on(run_until_exit(config, files));
            runtime.shutdown_background();
            result
        }
        Err(error) => Err(Error::other(error)),
    };

    match result {
        Ok(ExitReason::Signal(signal)) => signal::exit_by_signal(signal),
        Ok(ExitReason::Removed) => process::exit(0),
        Ok(ExitReason::Restart) => process::restart(),
        Err(error) => process::exit(report_failure(error, &data_dir, can_repair).into()),
    }
}

/// Logs why the member has failed and what to do, and returns the exit code.
fn report_failure(error: Error, data_dir: &Path, can_repair: bool) -> u8 {
    // etcd logs this message for every failed start, whatever the cause.
    let event = DeferredEvent::fatal("discovery failed").error(&error);
    if let Some(remedy) = remedy::find(&error) {
        event.with("hint", remedy.as_str()).log();
        logging::tell_terminal(&format!("Error: {error}; {remedy}"));
        return ERROR_CODE;
    }

    let code = corruption::log_advice(&error, data_dir);
    let text = format!("Error: {error}");
    match error {
        Error::Discovery(error) => error.log_fatal(),
        error if !can_repair && corruption::is_repairable(&error) => {
            event.with("hint", corruption::REPAIR_HINT).log();
        }
        _ => event.log(),
    }
    logging::tell_terminal(&text);
    code
}

/// Runs the member, with or without automatic repair.
async fn run_until_exit(config: Config, files: FileBudget) -> Result<ExitReason, Error> {
    let signals = Signals::catch().map_err(Error::other)?;
    if config.cluster.auto_repair {
        repair::run(config, files, &signals).await
    } else {
        // An earlier run with `--auto-repair` may have prepared the files of a new member, which a
        // later start with that flag would put in place. They are discarded, because they must
        // never replace the files that this run is about to use.
        metastore_data_dir::replacement::discard(&config.data.location)
            .map_err(Error::Conversion)?;
        run_member(config, files, &signals, None).await
    }
}
