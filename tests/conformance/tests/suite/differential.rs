//! Sends generated calls with the same seed to etcd and MetaStore, and compares all responses.

use std::env;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use metastore_conformance::coverage::Coverage;
use metastore_conformance::differential::{
    Bug, ERRORS, Outcome, REQUESTS, Tamper::Requests, Tamper::Responses, covered, require_equal,
    run,
};
use metastore_conformance::{runtime, targets};
use metastore_harness::{Target, seed};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use prost::Message;

const STEPS: usize = 1200;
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

fn change_message<M: Message + Default>(body: &Bytes, change: impl FnOnce(&mut M)) -> Bytes {
    let Ok(mut message) = M::decode(body.clone()) else {
        return body.clone();
    };
    change(&mut message);
    message.encode_to_vec().into()
}

fn range(method: &str, body: Bytes, change: fn(&mut pb::RangeRequest)) -> Bytes {
    if method == "etcdserverpb.KV/Range" {
        change_message(&body, change)
    } else {
        body
    }
}

fn put(method: &str, body: Bytes, change: fn(&mut pb::PutRequest)) -> Bytes {
    if method == "etcdserverpb.KV/Put" {
        change_message(&body, change)
    } else {
        body
    }
}

fn txn(method: &str, body: Bytes, change: fn(&mut pb::TxnRequest)) -> Bytes {
    if method == "etcdserverpb.KV/Txn" {
        change_message(&body, change)
    } else {
        body
    }
}

fn watch(method: &str, body: Bytes, change: fn(&mut pb::WatchCreateRequest)) -> Bytes {
    if method != "etcdserverpb.Watch/Watch" {
        return body;
    }
    change_message(&body, |request: &mut pb::WatchRequest| {
        if let Some(RequestUnion::CreateRequest(create)) = &mut request.request_union {
            change(create);
        }
    })
}

/// Returns possible bugs of a server that changed requests imitate.
fn request_bugs_of_reads_and_writes() -> Vec<Bug> {
    vec![
        Bug {
            name: "limit is off by one",
            tamper: Requests(|m, b| range(m, b, |r| r.limit += i64::from(r.limit > 0))),
        },
        Bug {
            name: "keys_only is overlooked",
            tamper: Requests(|m, b| range(m, b, |r| r.keys_only = false)),
        },
        Bug {
            name: "descending order is taken for ascending",
            tamper: Requests(|m, b| range(m, b, |r| r.sort_order = r.sort_order.min(1))),
        },
        Bug {
            name: "min_mod_revision is exclusive",
            tamper: Requests(|m, b| {
                range(m, b, |r| {
                    r.min_mod_revision += i64::from(r.min_mod_revision > 0)
                })
            }),
        },
        Bug {
            name: "an old revision is read one too late",
            tamper: Requests(|m, b| range(m, b, |r| r.revision += i64::from(r.revision > 2))),
        },
        Bug {
            name: "ignore_lease takes the lease away",
            tamper: Requests(|m, b| put(m, b, |r| r.ignore_lease = false)),
        },
        Bug {
            name: "prev_kv of a put is overlooked",
            tamper: Requests(|m, b| put(m, b, |r| r.prev_kv = false)),
        },
        Bug {
            name: "NOT_EQUAL is taken for EQUAL",
            tamper: Requests(|m, b| {
                txn(m, b, |r| r.compare.iter_mut().for_each(|c| c.result %= 3))
            }),
        },
        Bug {
            name: "a comparison over a range looks at the first key only",
            tamper: Requests(|m, b| {
                txn(m, b, |r| {
                    r.compare
                        .iter_mut()
                        .for_each(|c| c.range_end = Bytes::new())
                })
            }),
        },
        Bug {
            name: "reads in a transaction ignore their revision",
            tamper: Requests(|m, b| {
                txn(m, b, |r| {
                    for op in r.success.iter_mut().chain(&mut r.failure) {
                        if let Some(Request::RequestRange(range)) = &mut op.request {
                            range.revision = 0;
                        }
                    }
                })
            }),
        },
    ]
}

fn request_bugs_of_other_calls() -> Vec<Bug> {
    vec![
        Bug {
            name: "a watch misses its first revision",
            tamper: Requests(|m, b| {
                watch(m, b, |r| {
                    r.start_revision += i64::from(r.start_revision > 0)
                })
            }),
        },
        Bug {
            name: "filters of a watch are overlooked",
            tamper: Requests(|m, b| watch(m, b, |r| r.filters.clear())),
        },
        Bug {
            name: "prev_kv of a watch is overlooked",
            tamper: Requests(|m, b| watch(m, b, |r| r.prev_kv = false)),
        },
        Bug {
            name: "a delete of a range leaves its first key",
            tamper: Requests(|m, b| match m {
                "etcdserverpb.KV/DeleteRange" => {
                    change_message(&b, |r: &mut pb::DeleteRangeRequest| {
                        if !r.range_end.is_empty() && !r.key.is_empty() {
                            r.key = [r.key.as_ref(), b"\0"].concat().into();
                        }
                    })
                }
                _ => b,
            }),
        },
        Bug {
            name: "a compaction stops one revision early",
            tamper: Requests(|m, b| match m {
                "etcdserverpb.KV/Compact" => {
                    change_message(&b, |r: &mut pb::CompactionRequest| r.revision -= 1)
                }
                _ => b,
            }),
        },
    ]
}

fn change_range_response(method: &str, body: Bytes, change: fn(&mut pb::RangeResponse)) -> Bytes {
    if method == "etcdserverpb.KV/Range" {
        change_message(&body, change)
    } else {
        body
    }
}

fn change_watch_response(method: &str, body: Bytes, change: fn(&mut pb::WatchResponse)) -> Bytes {
    if method == "etcdserverpb.Watch/Watch" {
        change_message(&body, change)
    } else {
        body
    }
}

/// Returns possible bugs of a server that changed responses imitate.
fn response_bugs_of_reads_and_writes() -> Vec<Bug> {
    vec![
        Bug {
            name: "count counts what is on the page",
            tamper: Responses(|m, b| {
                change_range_response(m, b, |r| r.count = r.count.min(r.kvs.len() as i64))
            }),
        },
        Bug {
            name: "more is never told",
            tamper: Responses(|m, b| change_range_response(m, b, |r| r.more = false)),
        },
        Bug {
            name: "a key's version does not count on",
            tamper: Responses(|m, b| {
                change_range_response(m, b, |r| {
                    r.kvs
                        .iter_mut()
                        .for_each(|kv| kv.version = kv.version.min(2));
                })
            }),
        },
        Bug {
            name: "the lease of a key is not told",
            tamper: Responses(|m, b| {
                change_range_response(m, b, |r| r.kvs.iter_mut().for_each(|kv| kv.lease = 0))
            }),
        },
        Bug {
            name: "the header of a put tells the revision before",
            tamper: Responses(|m, b| match m {
                "etcdserverpb.KV/Put" => change_message(&b, |r: &mut pb::PutResponse| {
                    if let Some(header) = &mut r.header {
                        header.revision -= 1;
                    }
                }),
                _ => b,
            }),
        },
        Bug {
            name: "a deletion tells one key less than it deleted",
            tamper: Responses(|m, b| match m {
                "etcdserverpb.KV/DeleteRange" => {
                    change_message(&b, |r: &mut pb::DeleteRangeResponse| {
                        r.deleted -= i64::from(r.deleted > 1);
                    })
                }
                _ => b,
            }),
        },
    ]
}

/// Like [`response_bugs_of_reads_and_writes`], for the other calls.
fn response_bugs_of_other_calls() -> Vec<Bug> {
    vec![
        Bug {
            name: "a transaction says that it succeeded when it did not",
            tamper: Responses(|m, b| match m {
                "etcdserverpb.KV/Txn" => {
                    change_message(&b, |r: &mut pb::TxnResponse| r.succeeded = true)
                }
                _ => b,
            }),
        },
        Bug {
            name: "a watch loses the last event of an answer",
            tamper: Responses(|m, b| {
                change_watch_response(m, b, |r| {
                    if r.events.len() > 1 {
                        r.events.pop();
                    }
                })
            }),
        },
        Bug {
            name: "a watch tells an event twice",
            tamper: Responses(|m, b| {
                change_watch_response(m, b, |r| r.events.extend(r.events.last().cloned()))
            }),
        },
        Bug {
            name: "HashKV hashes something else",
            tamper: Responses(|m, b| match m {
                "etcdserverpb.Maintenance/HashKV" => {
                    change_message(&b, |r: &mut pb::HashKvResponse| r.hash ^= 1)
                }
                _ => b,
            }),
        },
    ]
}

#[test]
fn injected_bugs_are_detected() -> Result<()> {
    let coverage = Arc::new(Mutex::new(Coverage::default()));
    let seed = seed();
    runtime()?.block_on(async {
        // Without a bug there must be no difference.
        let outcome_without_bug = run(Target::Etcd, 1, seed, 3 * STEPS, &coverage, None).await?;
        require_equal(outcome_without_bug, Target::Etcd, seed)?;
        let bugs = request_bugs_of_reads_and_writes()
            .into_iter()
            .chain(request_bugs_of_other_calls())
            .chain(response_bugs_of_reads_and_writes())
            .chain(response_bugs_of_other_calls());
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
