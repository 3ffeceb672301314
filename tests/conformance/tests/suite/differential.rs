//! Sends generated calls with the same seed to etcd and MetaStore, and compares all responses.

use std::env;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use metastore_conformance::coverage::Coverage;
use metastore_conformance::differential::{
    ERRORS, Outcome, REQUESTS, covered, require_equal, run, run_slow_readers,
};
use metastore_conformance::{Bug, runtime, targets};
use metastore_harness::{Target, seed};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;

const STEPS: usize = 1200;
const SLOW_READER_ROUNDS: usize = 2;
/// The number of seeds of a target, and the limit of further ones until all fields and errors have occurred.
const MIN_RUNS: u64 = 2;
const MAX_RUNS: u64 = 8;
/// A run mostly waits for its members, and the runs of all bugs in sequence would outlast the other cases.
const CONCURRENT_BUGS: usize = 3;

/// Returns the time for which further seeds are tried; none by default.
fn duration() -> Result<Duration> {
    let seconds = env::var("METASTORE_DIFFERENTIAL_SECONDS").map_or(Ok(0), |text| text.parse());
    let seconds = seconds.context("METASTORE_DIFFERENTIAL_SECONDS")?;
    Ok(Duration::from_secs(seconds))
}

fn differ(size: usize) -> Result<()> {
    let duration = duration()?;
    let coverage = Arc::new(Mutex::new(Coverage::of(&REQUESTS, &ERRORS)));
    runtime()?.block_on(async {
        for target in targets()? {
            let start = Instant::now();
            let mut runs = 0;
            while runs < MIN_RUNS
                || start.elapsed() < duration
                || runs < MAX_RUNS && !covered(&coverage).missing().is_empty()
            {
                let seed = seed().wrapping_add(runs);
                let outcome = run(target, size, seed, STEPS, &coverage, None).await?;
                require_equal(outcome, target, seed)?;
                runs += 1;
            }
            eprintln!(
                "{target}: {runs} runs of {STEPS} calls in {:?}",
                start.elapsed()
            );
        }
        Ok::<_, anyhow::Error>(())
    })?;
    let coverage = covered(&coverage);
    eprintln!("{coverage}");
    let missing = coverage.missing();
    ensure!(
        missing.is_empty(),
        "never met with METASTORE_SEED={}: {missing:?}",
        seed()
    );
    Ok(())
}

#[test]
fn generated_calls_have_equal_responses_from_one_member() -> Result<()> {
    differ(1)
}

#[test]
fn generated_calls_have_equal_responses_from_three_members() -> Result<()> {
    differ(3)
}

#[test]
fn slow_readers_get_equal_responses_while_compactions_pass() -> Result<()> {
    let duration = duration()?;
    runtime()?.block_on(async {
        let mut seed = seed();
        for target in targets()? {
            let start = Instant::now();
            loop {
                require_equal(
                    run_slow_readers(target, seed, SLOW_READER_ROUNDS).await?,
                    target,
                    seed,
                )?;
                if start.elapsed() >= duration {
                    break;
                }
                seed = seed.wrapping_add(1);
            }
        }
        Ok(())
    })
}

fn bugs_of_ranges() -> Vec<Bug> {
    let request =
        |name, change: fn(&mut pb::RangeRequest)| Bug::in_requests("KV/Range", name, change);
    let response =
        |name, change: fn(&mut pb::RangeResponse)| Bug::in_responses("KV/Range", name, change);
    vec![
        request("limit is off by one", |r| r.limit += i64::from(r.limit > 0)),
        request("keys_only is ignored", |r| r.keys_only = false),
        request("descending order is taken for ascending", |r| {
            r.sort_order = r.sort_order.min(1);
        }),
        request("min_mod_revision is exclusive", |r| {
            r.min_mod_revision += i64::from(r.min_mod_revision > 0);
        }),
        request("an old revision is read one too late", |r| {
            r.revision += i64::from(r.revision > 2);
        }),
        response("count is the number of keys on the page", |r| {
            r.count = r.count.min(r.kvs.len() as i64);
        }),
        response("more is never set", |r| r.more = false),
        response("the version of a key stops at 2", |r| {
            for kv in &mut r.kvs {
                kv.version = kv.version.min(2);
            }
        }),
        response("the lease of a key is omitted", |r| {
            r.kvs.iter_mut().for_each(|kv| kv.lease = 0);
        }),
    ]
}

fn bugs_of_writes() -> Vec<Bug> {
    let put = |name, change: fn(&mut pb::PutRequest)| Bug::in_requests("KV/Put", name, change);
    let txn = |name, change: fn(&mut pb::TxnRequest)| Bug::in_requests("KV/Txn", name, change);
    vec![
        put("ignore_lease removes the lease", |r| r.ignore_lease = false),
        put("prev_kv of a put is ignored", |r| r.prev_kv = false),
        Bug::in_responses::<pb::PutResponse>("KV/Put", "a put has the previous revision", |r| {
            r.header.iter_mut().for_each(|header| header.revision -= 1);
        }),
        txn("NOT_EQUAL is taken for EQUAL", |r| {
            r.compare.iter_mut().for_each(|c| c.result %= 3);
        }),
        txn("a comparison over a range checks only the first key", |r| {
            r.compare.iter_mut().for_each(|c| c.range_end.clear());
        }),
        txn("reads in a transaction ignore their revision", |r| {
            for op in r.success.iter_mut().chain(&mut r.failure) {
                if let Some(Request::RequestRange(range)) = &mut op.request {
                    range.revision = 0;
                }
            }
        }),
        Bug::in_responses::<pb::TxnResponse>("KV/Txn", "a transaction always succeeds", |r| {
            r.succeeded = true;
        }),
        Bug::in_requests(
            "KV/DeleteRange",
            "a deletion of a range leaves its first key",
            |r: &mut pb::DeleteRangeRequest| {
                if !r.range_end.is_empty() && !r.key.is_empty() {
                    r.key = [r.key.as_ref(), b"\0"].concat().into();
                }
            },
        ),
        Bug::in_responses(
            "KV/DeleteRange",
            "a deletion reports one key too few",
            |r: &mut pb::DeleteRangeResponse| r.deleted -= i64::from(r.deleted > 1),
        ),
        Bug::in_requests(
            "KV/Compact",
            "a compaction stops one revision early",
            |r: &mut pb::CompactionRequest| r.revision -= 1,
        ),
        Bug::in_responses(
            "Maintenance/HashKV",
            "HashKV hashes something else",
            |r: &mut pb::HashKvResponse| r.hash ^= 1,
        ),
    ]
}

fn bugs_of_watches() -> Vec<Bug> {
    let creation = |name, change: fn(&mut pb::WatchCreateRequest)| {
        Bug::in_requests("Watch/Watch", name, move |r: &mut pb::WatchRequest| {
            if let Some(RequestUnion::CreateRequest(create)) = &mut r.request_union {
                change(create);
            }
        })
    };
    let response =
        |name, change: fn(&mut pb::WatchResponse)| Bug::in_responses("Watch/Watch", name, change);
    vec![
        creation("a watch misses its first revision", |r| {
            r.start_revision += i64::from(r.start_revision > 0);
        }),
        creation("filters of a watch are ignored", |r| r.filters.clear()),
        creation("prev_kv of a watch is ignored", |r| r.prev_kv = false),
        response("a watch loses the last event of a response", |r| {
            if r.events.len() > 1 {
                r.events.pop();
            }
        }),
        response("a watch sends an event twice", |r| {
            r.events.extend(r.events.last().cloned());
        }),
    ]
}

#[test]
#[ignore = "tests the comparison itself, with etcd on both sides; make soak runs it"]
fn injected_bugs_are_detected() -> Result<()> {
    let coverage = Arc::new(Mutex::new(Coverage::default()));
    let seed = seed();
    runtime()?.block_on(async {
        // Without a bug there must be no difference.
        let outcome_without_bug = run(Target::Etcd, 1, seed, 3 * STEPS, &coverage, None).await?;
        require_equal(outcome_without_bug, Target::Etcd, seed)?;
        let bugs = [bugs_of_ranges(), bugs_of_writes(), bugs_of_watches()].concat();
        let inject = async |bug: Bug| {
            let outcome = run(Target::Etcd, 1, seed, 3 * STEPS, &coverage, Some(&bug)).await?;
            anyhow::Ok((bug.name, outcome))
        };
        let mut outcomes = stream::iter(bugs).map(inject).buffered(CONCURRENT_BUGS);
        let mut undetected = Vec::new();
        while let Some((name, outcome)) = outcomes.try_next().await? {
            match outcome {
                Outcome::Equal => undetected.push(name),
                Outcome::Different(_) => eprintln!("caught: {name}"),
            }
        }
        ensure!(
            undetected.is_empty(),
            "not caught with METASTORE_SEED={seed}: {undetected:?}"
        );
        Ok(())
    })
}
