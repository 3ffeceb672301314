//! `kubectl metastore`: a plugin of kubectl for common operations on clusters of MetaStore.
//!
//! The plugin requests each change from the operator, by writing an object or an annotation, and
//! then prints the progress. So it needs only the permissions of its user, and interrupting it does
//! not stop the operation. It does not connect to members: `top` runs in the pod of a member. Only
//! `undelete` works without the operator, on any Kubernetes.

mod approve;
mod arguments;
mod backup;
mod common_arguments;
mod destination;
mod exec;
mod follow;
mod kubernetes;
mod operator;
mod output;
mod restart;
mod status;
mod task;
mod top;
mod undelete;

#[cfg(test)]
#[path = "../../help/snapshot.rs"]
mod help_snapshot;
#[cfg(test)]
mod testing;

use std::process::ExitCode;

use clap::Parser as _;

use crate::arguments::{Arguments, PluginCommand};
use crate::kubernetes::KubeClient;

#[tokio::main(worker_threads = 2)]
async fn main() -> ExitCode {
    match run(&Arguments::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let kubernetes = KubeClient::connect(&arguments.target).await?;
    if !matches!(arguments.command, PluginCommand::Undelete(_)) {
        operator::warn_if_not_running(&kubernetes).await;
    }

    match &arguments.command {
        PluginCommand::Status(args) => status::print_status(&kubernetes, args).await,
        PluginCommand::Top(args) => top::run_top(&kubernetes, &arguments.target, args).await,
        PluginCommand::Backup(args) => backup::create_backup(&kubernetes, args).await,
        PluginCommand::Approve(cluster_args) => approve::approve(&kubernetes, cluster_args).await,
        PluginCommand::Restart(cluster_args) => restart::restart(&kubernetes, cluster_args).await,
        PluginCommand::Task(task) => task::run_task(&kubernetes, task).await,
        PluginCommand::Undelete(args) => {
            undelete::undelete(&kubernetes, &arguments.target, args).await
        }
    }
}
