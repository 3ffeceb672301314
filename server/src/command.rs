//! The subcommands of the binary, which is everything that it does besides running a member.
//!
//! `main` looks up its first argument here. If that argument names a subcommand, the subcommand
//! runs; otherwise all arguments are the flags of a member. To add a subcommand, create a file in
//! `command/` and add a row to [`COMMANDS`].

mod archive_changes;
mod auth_override;
mod backup;
mod backups;
mod check;
mod client_discovery;
mod cluster;
mod completion;
mod console;
mod defrag;
mod etcdutl;
mod gateway;
mod grpc_proxy;
mod hash_kv;
mod help;
mod history;
mod import;
mod layout;
mod member_error;
mod membership;
mod migrate;
mod past_state;
mod port;
mod print;
mod private_copy;
mod progress;
mod recovery;
mod snapshot;
mod snapshot_file;
mod snapshot_serve;
mod status;
mod stopped_member;
mod top;
mod undelete;
mod values;
mod version;

use std::path::Path;
use std::process::ExitCode;

use clap::CommandFactory;

pub use console::write_line;
pub use help::suggest;

/// A subcommand of `metastore`.
pub struct Command {
    /// The first argument of the binary, which selects this subcommand.
    pub name: &'static str,
    /// The purpose of the subcommand in one line, for `--help`.
    pub about: &'static str,
    /// Runs the subcommand with the arguments after its name.
    pub run: fn(&[String]) -> ExitCode,
    /// Returns the definition of the subcommand's arguments, for shell completion, `metastore help`
    /// and the man pages.
    pub definition: fn() -> clap::Command,
}

/// All subcommands, in the order of `--help`.
pub const COMMANDS: &[Command] = &[
    Command {
        name: "snapshot",
        about: "Print information about a snapshot file, restore or serve it, or save a stopped member as one.",
        run: snapshot::run,
        definition: snapshot::Arguments::<snapshot::OwnCommand>::command,
    },
    Command {
        name: "history",
        about: "List the versions of a key, or the bursts of deletions, from backups.",
        run: history::run,
        definition: history::Arguments::command,
    },
    Command {
        name: "undelete",
        about: "Put the missing keys of a past state into the live cluster.",
        run: undelete::run,
        definition: undelete::Arguments::command,
    },
    Command {
        name: "hashkv",
        about: "Print the hash of the keys in a snapshot file.",
        run: hash_kv::run,
        definition: hash_kv::Arguments::command,
    },
    Command {
        name: "defrag",
        about: "Free disk space in the data directory of a stopped member.",
        run: defrag::run,
        definition: defrag::Arguments::command,
    },
    Command {
        name: "migrate",
        about: "Copy a running etcd, and replicate its changes until its clients are stopped.",
        run: migrate::run,
        definition: migrate::Arguments::command,
    },
    Command {
        name: "import",
        about: "Delete the files of etcd after a member has imported them, or return to them.",
        run: import::run,
        definition: import::Arguments::command,
    },
    Command {
        name: "backup",
        about: "Keep snapshots and all changes of a running etcd or MetaStore in a directory.",
        run: backup::run,
        definition: backup::Arguments::command,
    },
    Command {
        name: "archive-changes",
        about: "Archive every change of a cluster after a snapshot of it.",
        run: archive_changes::run,
        definition: archive_changes::Arguments::command,
    },
    Command {
        name: "check",
        about: "Check that a cluster serves requests, or that a member of etcd can switch to MetaStore.",
        run: check::run,
        definition: check::Arguments::command,
    },
    Command {
        name: "status",
        about: "Show whether a cluster is all right, and what to do if it is not.",
        run: status::run,
        definition: status::Arguments::command,
    },
    Command {
        name: "top",
        about: "Show what fills the store and which clients load it, from members or a snapshot file.",
        run: top::run,
        definition: top::Arguments::command,
    },
    Command {
        name: "gateway",
        about: "Forward TCP connections to any reachable member.",
        run: gateway::run,
        definition: gateway::Gateway::command,
    },
    Command {
        name: "completion",
        about: "Print the script with which bash, zsh or fish completes flags and commands.",
        run: completion::run,
        definition: completion::Arguments::command,
    },
    Command {
        name: "grpc-proxy",
        about: "Serve clients in front of the members, and combine their watches and lease renewals.",
        run: grpc_proxy::run,
        definition: grpc_proxy::GrpcProxy::command,
    },
    Command {
        name: "version",
        about: "Print the version, and the version of etcd that it implements.",
        run: version::run,
        definition: version::Arguments::command,
    },
    Command {
        name: "help",
        about: "Print the list of commands, or the help of one.",
        run: help::run,
        definition: help::Arguments::command,
    },
];

/// Pairs of a former name of a subcommand, which keeps working, and its current name.
const FORMER_NAMES: [(&str, &str); 2] = [("follow", "archive-changes"), ("probe", "check")];

/// Runs the binary as `etcdutl` if it was called by this name, for example through a link. Returns
/// `None` if it was called by another name. `arguments` are the arguments after the binary's name.
pub fn run_as_etcdutl(binary: &str, arguments: &[String]) -> Option<ExitCode> {
    let is_etcdutl = Path::new(binary).file_name()? == print::ETCDUTL_NAME;
    is_etcdutl.then(|| etcdutl::run(arguments))
}

/// Returns the subcommand that the first argument names.
pub fn find(arguments: &[String]) -> Option<&'static Command> {
    let argument = arguments.first()?.as_str();
    let renamed = FORMER_NAMES.iter().find(|(former, _)| *former == argument);
    let name = renamed.map_or(argument, |(_, current)| current);
    COMMANDS.iter().find(|command| command.name == name)
}

/// Returns the list of subcommands for `--help`.
pub fn list() -> String {
    let line = |command: &Command| format!("  {:17}{}\n", command.name, command.about);
    format!(
        "Commands:\n\n{}",
        COMMANDS.iter().map(line).collect::<String>()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn former_names_find_the_same_subcommand() {
        let name = |given: &str| find(&[given.to_owned()]).map(|command| command.name);
        for (former, current) in FORMER_NAMES {
            assert_eq!(name(former), Some(current));
            assert_eq!(name(current), Some(current));
        }
        assert_eq!(name("--follow"), None);
    }
}
