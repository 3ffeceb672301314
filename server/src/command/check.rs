//! `metastore check` checks whether a cluster serves requests. The command exists because the
//! container image of the members contains no other client.
//!
//! With `--data-dir`, it checks instead whether a member of etcd can switch to MetaStore. That
//! check is in `check/switch.rs`.

mod outcome;
mod switch;

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Parser;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, PutRequest};
use metastore_proto::requests::{get, put};
use metastore_transport::remote::{ClusterClient, explain};

use super::cluster::ClusterArgs;
use super::console::write_line;
use super::print::{self, OutputArgs, exit_code};
use outcome::Outcome;

/// The prefix of the key that the check writes. The lease ID follows it, so that several checks can
/// run at the same time.
const PREFIX: &str = "metastore-probe/";
/// The time after which the key expires if the check was interrupted.
const KEY_TTL_SECONDS: i64 = 60;

/// Check that a cluster serves requests, or that a member of etcd can switch to MetaStore.
///
/// With --endpoints, put a key, read it and delete it. Each URL must respond. The key has the
/// prefix `metastore-probe/`. If authentication is enabled, --user can be any user with permission
/// to read and write such keys.
#[derive(Parser)]
#[command(
    after_help = "Example:\n  metastore check --endpoints 127.0.0.1:2379\n  metastore check --data-dir /var/lib/etcd"
)]
pub(super) struct Arguments {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// The data directory of an etcd, which may be running. Checks its version, its flags and the
    /// disk space, tries to reach the other members as the switched one will, and changes nothing.
    #[arg(long, conflicts_with = "from")]
    data_dir: Option<PathBuf>,
    /// The flags of that etcd. By default, those of the process that runs on the directory.
    #[arg(last = true, requires = "data_dir")]
    flags: Vec<String>,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) fn run(arguments: &[String]) -> ExitCode {
    print::run("check", arguments, |arguments| exit_code(check(arguments)))
}

fn check(arguments: &Arguments) -> anyhow::Result<()> {
    if let Some(data_dir) = &arguments.data_dir {
        return switch::check(data_dir, &arguments.flags, &arguments.output);
    }

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let _runtime_context = runtime.enter();
    let mut remote = ClusterClient::new(arguments.cluster.access()?)?;

    // As text, each result is printed at once, and the first failure ends the check. As JSON, the
    // results of all endpoints are printed together.
    let mut outcomes = Vec::new();
    let mut first_error = None;
    // `members` is the number of endpoints that the user has given. Each is checked in turn.
    for _ in 0..remote.members() {
        let result = runtime.block_on(put_and_get(&remote));
        let url = remote.url();
        match result {
            Ok(revision) => {
                let message =
                    format!("{url} has stored and returned a key, at revision {revision}");
                if !arguments.output.is_json() {
                    write_line(io::stdout(), &format!("{message}\n"));
                }
                outcomes.push(Outcome {
                    revision: Some(revision),
                    ..Outcome::new(&url, Ok(message))
                });
            }
            Err(error) if !arguments.output.is_json() => return Err(error.context(url)),
            Err(error) => {
                let error = error.context(url.clone());
                outcomes.push(Outcome::new(&url, Err(explain(&error))));
                first_error.get_or_insert(error);
            }
        }
        remote.use_next_endpoint();
    }

    if arguments.output.is_json() {
        outcome::print_json(&outcomes);
    }
    first_error.map_or(Ok(()), Err)
}

/// Puts a key at the current endpoint, reads it and deletes it. Returns the revision at which the
/// key was read.
async fn put_and_get(remote: &ClusterClient) -> anyhow::Result<i64> {
    let token = remote.authenticate().await?;
    let mut leases = LeaseClient::new(remote.channel());
    let mut keys = KvClient::new(remote.channel());

    let grant = LeaseGrantRequest {
        ttl: KEY_TTL_SECONDS,
        id: 0,
    };
    let granted = leases
        .lease_grant(remote.unary_request(&token, grant))
        .await?;
    let lease = granted.into_inner().id;

    let key = format!("{PREFIX}{lease:x}");
    let put = PutRequest {
        lease,
        ..put(key.clone(), "1")
    };
    keys.put(remote.unary_request(&token, put)).await?;

    let read = keys.range(remote.unary_request(&token, get(key))).await?;
    let read = read.into_inner();
    ensure!(read.count == 1, "the key that was just written is missing");

    // The key is deleted with its lease.
    let revoke = LeaseRevokeRequest { id: lease };
    leases
        .lease_revoke(remote.unary_request(&token, revoke))
        .await?;

    let header = read.header.context("a response without a header")?;
    Ok(header.revision)
}
