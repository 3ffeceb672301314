//! The command line of `kubectl metastore`, which `main` parses. The module of each subcommand
//! defines its arguments. The doc comments of these types are the text of `--help`.

use crate::backup::BackupArgs;
use crate::common_arguments::{ClusterArgs, KubeArgs};
use crate::status::StatusArgs;
use crate::task::TaskCommand;
use crate::top::TopArgs;
use crate::undelete::UndeleteArgs;

const EXAMPLES: &str = "\
Examples:
  kubectl metastore status                          all clusters of the namespace
  kubectl metastore status orders --namespace shop
  kubectl metastore status -A -o json
  kubectl metastore top orders                      what fills and loads the store
  kubectl metastore move-leader orders orders-2
  kubectl metastore backup orders                   to the destination of its schedule
  kubectl metastore recover orders orders-2         shows what would be lost; --yes recovers the cluster
  kubectl metastore restore orders monday --yes
  kubectl metastore restore orders monday --until all --yes
  kubectl metastore restore orders monday --until 2026-12-18T09:59:00Z --yes
  kubectl metastore restore orders s3://backups/orders --secret backups --newest --yes
  kubectl metastore approve orders
  kubectl metastore undelete --from-context past --namespace shop

Exit codes: 0 on success, 1 on failure, 2 if the command line is invalid.";

/// Common operations on clusters of MetaStore on Kubernetes.
///
/// The operator performs them. This command prints the progress until they are finished.
/// Interrupting it does not stop the operation.
#[derive(clap::Parser)]
#[command(name = "kubectl-metastore", bin_name = "kubectl metastore", version, after_help = EXAMPLES)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub(crate) target: KubeArgs,
    #[command(subcommand)]
    pub(crate) command: PluginCommand,
}

#[derive(clap::Subcommand)]
pub(crate) enum PluginCommand {
    /// Show members, certificates, alarms and conditions.
    Status(StatusArgs),
    /// Show which keys and clients fill and load the store.
    ///
    /// It runs `metastore top` in the pod of a member, so you need the permission for
    /// `kubectl exec`.
    Top(TopArgs),
    /// Create a backup and verify it.
    Backup(BackupArgs),
    /// Approve a supervised rollout for the last member.
    #[command(name = "approve", alias = "proceed")]
    Approve(ClusterArgs),
    /// Restart all members, one after another and the leader last.
    Restart(ClusterArgs),
    #[command(flatten)]
    Task(TaskCommand),
    /// Create the deleted objects of a namespace again. Without --yes, only print the plan.
    ///
    /// It reads them from a second API server that serves a backup of this Kubernetes, and needs no
    /// operator. It never deletes or overwrites an object. If it is interrupted, run it again.
    Undelete(UndeleteArgs),
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory as _, Parser as _};

    use super::*;

    #[test]
    fn the_help_is_unchanged() {
        crate::help_snapshot::check(
            Arguments::command(),
            concat!(env!("CARGO_MANIFEST_DIR"), "/../help/kubectl-metastore.txt"),
        );
    }

    #[test]
    fn former_subcommands_still_work() {
        let parse = |line: &str| {
            Arguments::try_parse_from(line.split(' ')).map(|arguments| arguments.command)
        };
        for name in ["approve", "proceed"] {
            let arguments = parse(&format!("metastore {name} orders"));
            assert!(matches!(arguments, Ok(PluginCommand::Approve(_))), "{name}");
        }
        for name in ["replace-member", "replace"] {
            let arguments = parse(&format!("metastore {name} orders 1"));
            assert!(
                matches!(
                    arguments,
                    Ok(PluginCommand::Task(TaskCommand::Replace { .. }))
                ),
                "{name}"
            );
        }
    }

    #[test]
    fn the_arguments_are_consistent() {
        Arguments::command().debug_assert();
    }
}
