//! `metastore check --data-dir` tells an administrator whether a member of etcd can switch to
//! MetaStore. It checks etcd's flags, its version and the disk space, and whether the member could
//! serve or forward its clients. It changes nothing, so etcd may be running.

use std::path::Path;
use std::{env, fs, io};

use anyhow::{Context, anyhow, ensure};
use metastore_data_dir::etcd::EtcdInspection;
use metastore_switch::TrialOutcome;
use metastore_transport::tls::ServerTls;

use super::outcome::{self, Outcome};
use crate::command::console::write_line;
use crate::command::print::{OutputArgs, size};
use crate::config::{self, Config};
use crate::flag::command_line;
use crate::serve::{check_owner, try_forwarding};

/// The flags and variables with which etcd is started.
struct Invocation {
    /// Says where the flags come from, for the output.
    source: String,
    flags: Vec<String>,
    environment: Vec<(String, String)>,
}

/// Prints a line for each check, and fails if one has failed.
pub(super) fn check(data_dir: &Path, flags: &[String], output: &OutputArgs) -> anyhow::Result<()> {
    let data_dir = std::path::absolute(data_dir)?;

    let config = find_invocation(&data_dir, flags)
        .and_then(|invocation| Ok((load_config(&invocation)?, invocation.source)));
    let (config, flags) = match config {
        Ok((config, source)) => (Some(config), Ok(format!("MetaStore accepts {source}"))),
        Err(error) => (None, Err(error)),
    };

    // The data is inspected even if the flags are rejected, though then without `--wal-dir`.
    let location = config.as_ref().map(|config| &config.data.location);
    let wal_dir = location.and_then(|location| location.log_directory.as_deref());
    let mut results = vec![("flags", flags)];

    // The inspection reads etcd's files. If it fails, the failure is reported under "version", and
    // the checks that need those files are left out.
    match EtcdInspection::of(&data_dir, wal_dir) {
        Ok(etcd) => {
            results.extend([
                ("version", Ok(describe_version(&etcd))),
                ("disk space", check_disk_space(&etcd)),
                ("members", Ok(describe_voters(etcd.record.voters.len()))),
            ]);
            results.extend(config.map(|config| ("clients", check_clients(&config, etcd))));
        }
        Err(error) if config.is_some() => results.push(("version", Err(error))),
        Err(error) => results.push(("version", Err(error.context("checked without the flags")))),
    }

    let outcome = |(name, result): (&str, anyhow::Result<String>)| {
        Outcome::new(name, result.map_err(|error| format!("{error:#}")))
    };
    let outcomes = Vec::from_iter(results.into_iter().map(outcome));
    if output.is_json() {
        outcome::print_json(&outcomes);
    } else {
        outcomes.iter().for_each(print_line);
    }

    let has_passed = outcomes.iter().all(|outcome| outcome.has_passed);
    ensure!(has_passed, "{} cannot be switched", data_dir.display());
    Ok(())
}

fn print_line(outcome: &Outcome) {
    let Outcome { name, message, .. } = outcome;
    let verdict = if outcome.has_passed { "ok" } else { "FAILED" };
    write_line(io::stdout(), &format!("{name}: {verdict}: {message}\n"));
}

/// Finds the flags and variables of etcd. If the user has given no flags and an etcd runs on the
/// directory, they are those of that process, and the command enters its working directory.
/// Otherwise they are the given flags and the command's own variables.
fn find_invocation(data_dir: &Path, flags: &[String]) -> anyhow::Result<Invocation> {
    let process = EtcdInspection::find_process(data_dir);
    match process {
        Some(process) if flags.is_empty() => invocation_of_process(process),
        _ => given_invocation(flags),
    }
}

fn given_invocation(flags: &[String]) -> anyhow::Result<Invocation> {
    let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
    let environment = Vec::from_iter(env::vars_os().map(|(k, v)| (text(k), text(v))));
    let has_variables = environment
        .iter()
        .any(|(name, _)| name.starts_with("ETCD_"));
    ensure!(
        !flags.is_empty() || has_variables,
        "no process of etcd is visible on this directory: pass its flags after `--`, or set its variables"
    );

    Ok(Invocation {
        source: "the given flags and variables".to_owned(),
        flags: flags.to_vec(),
        environment,
    })
}

/// Reads the flags and variables of the process with this ID from `/proc`.
fn invocation_of_process(process: u32) -> anyhow::Result<Invocation> {
    let read = |name: &str| -> anyhow::Result<Vec<String>> {
        let path = format!("/proc/{process}/{name}");
        let content = fs::read(&path).with_context(|| format!("read {path}"))?;
        let content = String::from_utf8_lossy(&content);
        Ok(content.split_terminator('\0').map(str::to_owned).collect())
    };

    // Relative paths in the flags refer to the working directory of etcd.
    env::set_current_dir(format!("/proc/{process}/cwd")).context("enter the directory of etcd")?;

    let variable = |text: &String| text.split_once('=').map(|(k, v)| (k.into(), v.into()));
    Ok(Invocation {
        source: format!("the flags and variables of process {process}"),
        flags: read("cmdline")?.into_iter().skip(1).collect(),
        environment: read("environ")?.iter().filter_map(variable).collect(),
    })
}

/// Loads the configuration and the certificates as a member does.
fn load_config(invocation: &Invocation) -> anyhow::Result<Config> {
    let line = command_line::parse(&invocation.flags)?;
    let loaded = config::load(line, &invocation.environment, &mut Vec::new());
    let (config, _) = loaded.map_err(|error| anyhow!("{}", error.invalid))?;

    for (port, options) in [("client", &config.client_tls), ("peer", &config.peer_tls)] {
        // A port without certificate files is skipped, because opening it would generate a
        // certificate, and this command must change nothing.
        if options.has_files() {
            ServerTls::open(port, options, &[], Path::new(""))?;
        }
    }
    Ok(config)
}

fn describe_version(etcd: &EtcdInspection) -> String {
    let version = etcd.cluster_version.as_deref().unwrap_or("3.5 or later");
    format!("the data of etcd {version} can be imported")
}

fn check_disk_space(etcd: &EtcdInspection) -> anyhow::Result<String> {
    let text = format!(
        "{} are free, and a database of {} needs {}",
        size(etcd.free_bytes),
        size(etcd.database_bytes),
        size(etcd.needed_bytes())
    );
    ensure!(etcd.free_bytes >= etcd.needed_bytes(), text);
    Ok(text)
}

/// Tries what the member would do with its clients after the import, and describes the result.
/// Fails if the clients would not be served.
fn check_clients(config: &Config, etcd: EtcdInspection) -> anyhow::Result<String> {
    // The record has the members of etcd's cluster, as a waiting member would store them.
    let record = etcd.record;
    ensure!(
        !config.cluster.force_new || record.members.len() == 1,
        "with --force-new-cluster the member would leave the others, and serve its own copy of the data. Remove the flag"
    );
    // The flags must not be those of another member than the one that owns the data.
    check_owner(config, &record)?;

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let outcome = runtime.block_on(try_forwarding(config, record));
    let advise =
        |error| anyhow!("{error:#}. Correct that, or stop all members and switch them together");
    let outcome = outcome.map_err(advise)?;

    // In these two cases the member would become a waiting member, instead of starting raft.
    let waits = matches!(
        outcome,
        TrialOutcome::Forwards | TrialOutcome::PassesTls { .. }
    );
    // These are the flags of this member that would not apply to connections in passthrough.
    let mut unenforced = Vec::new();
    let text = match outcome {
        // The member would not start, because some members have returned to etcd and others have
        // not.
        TrialOutcome::Refuses(found) => return Err(found.into()),
        TrialOutcome::OtherEngine(found) => anyhow::bail!(
            "{found}. Use it for this member, too, and check again with all flags after `--`; or return that member to etcd if it \
             still waits"
        ),
        TrialOutcome::Starts => "the member will serve them itself, as part of a majority",
        TrialOutcome::Forwards => "the member can forward them to etcd",
        TrialOutcome::PassesTls { unenforced_flags } => {
            unenforced = unenforced_flags;
            "the member can forward them to etcd; with TLS they will see the certificate of another member"
        }
        TrialOutcome::ClusterStopped => {
            "all members are stopped; a majority that is switched will serve them"
        }
    };

    // The files count as restored if etcdutl has restored them, and etcd has not used them since.
    ensure!(
        !(waits && etcd.is_restored),
        "a restored member does not work with members that run etcd: start etcd on this one first, or stop and restore them, too"
    );

    let mut text = text.to_owned();
    if waits && !config.listen.client_http.is_empty() {
        text += "; --listen-client-http-urls will serve only probes until a majority is switched";
    }
    if !unenforced.is_empty() {
        text += &format!(
            "\nclients: WARNING: until a majority is switched, the flags of the other members apply to clients with TLS \
             instead of {}. Make sure that those are as strict",
            unenforced.join(", ")
        );
    }
    Ok(text)
}

/// Describes how the switch interrupts a cluster with this number of voters.
fn describe_voters(voters: usize) -> String {
    let majority = voters / 2 + 1;
    match voters {
        1 => "the only voter is unavailable during its import".to_owned(),
        _ if voters.is_multiple_of(2) => format!(
            "with {} of {voters} voters switched neither side has a quorum; add a voter first, or switch the next one at once",
            majority - 1
        ),
        _ => format!("writes pause once, when {majority} of {voters} voters are switched"),
    }
}

#[cfg(test)]
mod tests {
    use metastore_switch::WaitRecord;

    use super::*;

    #[test]
    fn a_member_that_may_receive_a_snapshot_needs_space_for_two_copies() {
        let has_space = |voters, free_gib: u64| {
            let etcd = EtcdInspection {
                cluster_version: None,
                is_restored: false,
                record: WaitRecord {
                    voters: (0..voters).collect(),
                    ..WaitRecord::default()
                },
                database_bytes: 2 << 30,
                free_bytes: free_gib << 30,
            };
            check_disk_space(&etcd).is_ok()
        };
        assert_eq!([2, 3].map(|gib| has_space(1, gib)), [false, true]);
        assert_eq!([4, 5].map(|gib| has_space(3, gib)), [false, true]);
    }
}
