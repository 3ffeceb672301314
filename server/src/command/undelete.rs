//! `metastore undelete` puts the missing keys of a past state into the live cluster. It restores
//! that state from backups into a private copy, and compares each of its keys with the cluster.
//!
//! Guarantees that no existing key is changed, and that nothing is written to a store of
//! Kubernetes.

mod live;

use std::io;
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use clap::Parser;
use futures::{StreamExt, stream};
use metastore_mvcc::{Query, Store};
use metastore_past::is_of_kubernetes;
use metastore_proto::etcdserverpb::RangeResponse;
use metastore_proto::mvccpb::KeyValue;
use metastore_proto::printable_key;
use metastore_proto::requests::prefix_end;
use metastore_transport::remote::explain;
use prost::Message;
use serde::Serialize;

use super::cluster::ClusterArgs;
use super::console::write_line;
use super::past_state::{ENGINE, PastArgs, open_files, reach_target};
use super::print::{self, OutputArgs};
use super::private_copy::PrivateCopy;
use super::progress::ProgressPrinter;
use super::values::Key;
use live::{LiveCluster, is_about_key};

/// The size of the keys and values of the past state that are in memory at once.
const PAGE_BYTES: usize = 1 << 20;
const MAX_CONCURRENT_REQUESTS: usize = 16;

/// Put the keys of a past state that are missing now into the live cluster.
///
/// Without --yes the command only prints its plan. It changes no key that exists, skips keys that
/// had a lease, and refuses a store of Kubernetes. If it is interrupted, run it again. With -w json
/// it prints one line for each key.
#[derive(Parser)]
#[command(after_help = "Example:
  metastore undelete /var/lib/metastore/backups --until-revision 81233 --prefix /app/ --endpoints 127.0.0.1:2379 --yes")]
pub(super) struct Arguments {
    /// The beginning of the keys. An empty one selects all keys. \xff stands for a byte.
    #[arg(long, value_parser = Key::parse)]
    prefix: Key,
    /// Create the keys.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    past: PastArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// What happens to a key of the past state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
enum Outcome {
    /// The key would be created, but `--yes` is absent.
    Missing,
    Created,
    /// The key was deleted, and has been created again since the past state.
    ExistsAgain,
    /// The key is missing, but is skipped because it had a lease.
    HadLease,
    /// The cluster does not accept the key, for example because of its size.
    Rejected,
    /// The key was not deleted.
    Exists,
}

impl Outcome {
    /// Compares a key of the past state with the live cluster. `created_now` is the revision that
    /// has created the key in the live cluster, or `None` if the key does not exist there.
    fn of(past: &KeyValue, created_now: Option<i64>) -> Self {
        match created_now {
            Some(revision) if revision == past.create_revision => Self::Exists,
            Some(_) => Self::ExistsAgain,
            // The key cannot get its lease back. Without one it would never expire, so a lock, for
            // example, would be held for ever.
            None if past.lease != 0 => Self::HadLease,
            None => Self::Missing,
        }
    }
}

/// A line of the output.
#[derive(Serialize)]
struct Line {
    key: String,
    outcome: Outcome,
}

/// The number of keys with each [`Outcome`].
#[derive(Default)]
struct Counts([u64; 6]);

impl Counts {
    fn of(&self, outcome: Outcome) -> u64 {
        self.0[outcome as usize]
    }

    fn describe_others(&self) -> String {
        format!(
            "skipped {} that exist again and {} that had a lease; {} were not deleted",
            self.of(Outcome::ExistsAgain),
            self.of(Outcome::HadLease),
            self.of(Outcome::Exists)
        )
    }
}

pub(super) fn run(arguments: &[String]) -> ExitCode {
    print::run("undelete", arguments, |arguments: &Arguments| {
        print::exit_code(undelete(arguments))
    })
}

fn undelete(arguments: &Arguments) -> anyhow::Result<()> {
    let access = arguments.cluster.access()?;
    let progress = ProgressPrinter::install()?;
    // The runtime has a worker thread, which answers the member's pings while this thread restores
    // the past state.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;

    let mut live = runtime.block_on(LiveCluster::connect(access))?;
    if let Some(key) = runtime.block_on(live.find_key_of_kubernetes(&progress))? {
        bail!(refusal("the cluster", &key));
    }

    let copy = PrivateCopy::create(&arguments.past.copy)?;
    let recovery = arguments.past.select(&progress)?;
    let (snapshot, archive) = open_files(&recovery, &copy, &progress)?;
    let engine = metastore_engine::open(ENGINE, &copy.path().join("state"), Default::default())?;
    let restored = recovery.restore(&engine, &snapshot, archive, &progress)?;
    copy.check_reserve()?;
    let revision = reach_target(&recovery, &engine, restored, &progress)?;

    let (past, _writer) = Store::open(engine, metastore_mvcc::Options::default())?;
    check_past(&past, &arguments.prefix.0, &progress)?;
    progress.print(&live.describe(revision));

    let mut counts = Counts::default();
    let visiting = visit_keys(arguments, &past, &mut live, &mut counts, &progress);
    let result = runtime.block_on(visiting);
    let created = counts.of(Outcome::Created);
    if arguments.yes {
        result.with_context(|| {
            format!("created at least {created} keys; run the command again for the others")
        })?;
    } else {
        result?;
    }

    let others = counts.describe_others();
    progress.print(&match counts.of(Outcome::Missing) {
        _ if arguments.yes => format!("created {created} keys; {others}"),
        0 => format!("no key would be created; {others}"),
        missing => format!(
            "{missing} keys would be created; {others}\nnothing was written: add --yes for that"
        ),
    });

    let rejected = counts.of(Outcome::Rejected);
    ensure!(
        rejected == 0,
        "the cluster has rejected {rejected} keys; remove the causes above, and run the command again"
    );
    Ok(())
}

/// Returns the error for a store in which `key` shows that Kubernetes uses it.
fn refusal(store: &str, key: &[u8]) -> String {
    format!(
        "Kubernetes uses {store}, as the key \"{}\" shows, and old values can break its API server: \
         use `kubectl metastore undelete`, which creates the objects through the API",
        printable_key(key)
    )
}

/// Returns the query for the keys with a prefix.
fn query_of(prefix: &[u8]) -> Query {
    // No key is empty, so the range of all keys begins at the byte 0.
    let first = if prefix.is_empty() { b"\0" } else { prefix };
    Query::range(first.to_vec(), prefix_end(prefix))
}

/// Fails if the past state has no key with the prefix, or if Kubernetes has used it. The check of
/// the live cluster is not enough, because the keys that reveal Kubernetes can be among the deleted
/// ones.
fn check_past(past: &Store, prefix: &[u8], progress: &ProgressPrinter) -> anyhow::Result<()> {
    // The names of all keys are checked, and also the values of those with the prefix.
    let all_keys = Query {
        keys_only: true,
        ..query_of(b"")
    };
    for query in [all_keys, query_of(prefix)] {
        let mut cursor = past.range_cursor(query)?;
        while let Some(page) = cursor.next(PAGE_BYTES)? {
            let flow = progress.report(|| "checking the keys of the past".to_owned());
            ensure!(flow.is_continue(), "interrupted");
            let keys = RangeResponse::decode(&page.kvs[..])?.kvs;
            if let Some(found) = keys.iter().find(|it| is_of_kubernetes(&it.key, &it.value)) {
                bail!(refusal("the store of these backups", &found.key));
            }
        }
    }

    let Query { key, end, .. } = query_of(prefix);
    ensure!(
        past.count_keys(&key, &end) > 0,
        "that state has no key with the prefix \"{}\": name a state before the deletion, \
         whose revision `metastore history --deleted` prints",
        printable_key(prefix)
    );
    Ok(())
}

/// Prints what happens to each key, and creates the missing keys if the user has given `--yes`.
async fn visit_keys(
    arguments: &Arguments,
    past: &Store,
    live: &mut LiveCluster,
    counts: &mut Counts,
    progress: &ProgressPrinter,
) -> anyhow::Result<()> {
    let mut cursor = past.range_cursor(query_of(&arguments.prefix.0))?;
    while let Some(page) = cursor.next(PAGE_BYTES)? {
        live.renew_token().await?;
        let live = &*live;
        let keys = RangeResponse::decode(&page.kvs[..])?.kvs;
        let outcomes = stream::iter(&keys).map(|key| async move {
            let outcome = visit_key(arguments, key, live).await;
            (printable_key(&key.key), outcome)
        });

        let mut outcomes = outcomes.buffered(MAX_CONCURRENT_REQUESTS);
        while let Some((key, outcome)) = outcomes.next().await {
            let outcome = match outcome.with_context(|| format!("the key \"{key}\"")) {
                // An error that concerns only this key, such as its size, does not end the command.
                Err(error) if is_about_key(&error) => {
                    progress.print(&explain(&error));
                    Outcome::Rejected
                }
                result => result?,
            };
            counts.0[outcome as usize] += 1;
            print_line(&Line { key, outcome }, &arguments.output);

            let flow =
                progress.report(|| format!("compared {} keys", counts.0.iter().sum::<u64>()));
            ensure!(flow.is_continue(), "interrupted");
        }
    }
    Ok(())
}

async fn visit_key(
    arguments: &Arguments,
    past: &KeyValue,
    live: &LiveCluster,
) -> anyhow::Result<Outcome> {
    // A read comes first, so that keys which exist cost the cluster no write.
    let outcome = Outcome::of(past, live.create_revision(past).await?);
    if outcome != Outcome::Missing || !arguments.yes {
        return Ok(outcome);
    }

    if live.create_if_absent(past).await? {
        return Ok(Outcome::Created);
    }
    // Another client has created the key since the read.
    Ok(Outcome::ExistsAgain)
}

fn print_line(line: &Line, output: &OutputArgs) {
    let action = match line.outcome {
        Outcome::Exists => return,
        Outcome::Missing => "create",
        Outcome::Created => "created",
        Outcome::ExistsAgain => "skip, exists again",
        Outcome::HadLease => "skip, had a lease",
        Outcome::Rejected => "rejected",
    };
    let text = format!("{action:19} {}\n", line.key);
    write_line(io::stdout(), &output.select(text, line));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(prefix: &str) -> Result<Arguments, clap::Error> {
        Arguments::try_parse_from(["undelete", "backups", "--prefix", prefix])
    }

    #[test]
    fn an_escape_in_the_prefix_stands_for_a_byte() {
        let arguments = parse(r"/app/\xfe").expect("valid");
        let query = query_of(&arguments.prefix.0);
        assert_eq!(query.key, &b"/app/\xfe"[..]);
        assert_eq!(query.end, &b"/app/\xff"[..]);

        assert!(parse(r"/app/\xf").is_err());
    }

    #[test]
    fn an_empty_prefix_selects_all_keys() {
        let arguments = parse("").expect("valid");
        let query = query_of(&arguments.prefix.0);
        assert_eq!(query.key, "\0");
        assert_eq!(query.end, "\0");
    }
}
