//! The recipes of `metastore-concurrency` with etcd and MetaStore, also together with etcdctl and the server's
//! services.

mod examples;
mod sessions;

use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{Client, GetOptions, Txn, TxnOp};
use futures::StreamExt;
use metastore_concurrency::{Election, Error, Isolation, Mutex, Session, transact};
use metastore_conformance::{Session as Member, check, expect};
use metastore_harness::eventually;
use metastore_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::locks::{delivered_events, metric_value};

const TTL: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(60);
/// How long the tests wait for something that must not happen.
const MOMENT: Duration = Duration::from_millis(300);

async fn client(t: &Member) -> Result<Client> {
    Ok(Client::connect([t.url()], None).await?)
}

async fn session(t: &Member) -> Result<Session> {
    Ok(Session::open(client(t).await?, TTL).await?)
}

async fn revoke(t: &Member, lease: i64) -> Result<()> {
    client(t).await?.lease_client().revoke(lease).await?;
    Ok(())
}

/// Starts etcdctl, and returns it with the lines of its output.
fn start_etcdctl(t: &Member, arguments: &[&str]) -> Result<(Child, Lines<BufReader<ChildStdout>>)> {
    let mut command = crate::etcdctl::command(t, arguments)?;
    let mut child = command.stdin(Stdio::null()).stderr(Stdio::null()).spawn()?;
    let output = child.stdout.take().context("its output")?;
    Ok((child, BufReader::new(output).lines()))
}

async fn keys_below(t: &Member, prefix: &str) -> Result<i64> {
    let options = GetOptions::new().with_prefix().with_count_only();
    Ok(client(t).await?.get(prefix, Some(options)).await?.count())
}

/// Waits until there are `count` keys with this prefix.
async fn wait_for_keys(t: &Member, prefix: &str, count: i64) -> Result<()> {
    let message = format!("there are never {count} keys below {prefix}");
    eventually(&message, async || Ok(keys_below(t, prefix).await? == count)).await
}

#[test]
fn a_mutex_excludes_other_sessions_and_tasks() -> Result<()> {
    check(async |t| {
        let holders = Arc::new(AtomicUsize::new(0));
        let acquisitions = Arc::new(AtomicUsize::new(0));
        let mut tasks = JoinSet::new();
        for _ in 0..3 {
            let session = session(t).await?;
            for _ in 0..3 {
                let mutex = Mutex::new(&session, "lock");
                let (holders, acquisitions) = (holders.clone(), acquisitions.clone());
                tasks.spawn(async move {
                    for _ in 0..3 {
                        let guard = mutex.lock().await?;
                        ensure!(
                            holders.fetch_add(1, Ordering::SeqCst) == 0,
                            "two are inside"
                        );
                        tokio::task::yield_now().await;
                        acquisitions.fetch_add(1, Ordering::SeqCst);
                        holders.fetch_sub(1, Ordering::SeqCst);
                        guard.unlock().await?;
                    }
                    Ok(())
                });
            }
        }
        while let Some(result) = tasks.join_next().await {
            result??;
        }
        expect("entered", acquisitions.load(Ordering::SeqCst), 27)?;
        expect("keys left", keys_below(t, "lock/").await?, 0)
    })
}

#[test]
fn a_mutex_is_acquired_in_the_order_of_requests() -> Result<()> {
    check(async |t| {
        let holder = Mutex::new(&session(t).await?, "lock").lock().await?;
        let (acquisitions, mut waiting) = (Arc::new(AtomicUsize::new(0)), JoinSet::new());
        for position in 0..4 {
            let (session, acquisitions) = (session(t).await?, acquisitions.clone());
            waiting.spawn(async move {
                let guard = Mutex::new(&session, "lock").lock().await?;
                let acquired_as = acquisitions.fetch_add(1, Ordering::SeqCst);
                ensure!(
                    acquired_as == position,
                    "place {position} came as {acquired_as}"
                );
                guard.unlock().await?;
                Ok(())
            });
            wait_for_keys(t, "lock/", position as i64 + 2).await?;
        }
        holder.unlock().await?;
        while let Some(result) = waiting.join_next().await {
            result??;
        }
        Ok(())
    })
}

#[test]
fn a_waiter_watches_only_its_predecessor() -> Result<()> {
    check(async |t| {
        let holder = Mutex::new(&session(t).await?, "lock").lock().await?;
        let mut waiting = JoinSet::new();
        for keys in 2..12 {
            let session = session(t).await?;
            waiting.spawn(async move { Mutex::new(&session, "lock").lock().await });
            wait_for_keys(t, "lock/", keys).await?;
        }
        let before = delivered_events(t).await?;
        holder.unlock().await?;
        let acquired = timeout(TIMEOUT, waiting.join_next()).await;
        let acquired = acquired.context("freed")?.context("a waiter")???;
        // The holder can still have watched its own key.
        let events = delivered_events(t).await? - before;
        ensure!((1..=2).contains(&events), "{events} events for one unlock");
        drop(acquired);
        Ok(())
    })
}

#[test]
fn a_cancelled_wait_leaves_the_queue_and_a_dropped_guard_unlocks() -> Result<()> {
    check(async |t| {
        let (first_session, second_session) = (session(t).await?, session(t).await?);
        let holder = Mutex::new(&first_session, "lock").lock().await?;
        let mutex = Mutex::new(&second_session, "lock");
        ensure!(mutex.try_lock().await?.is_none(), "it is held");
        wait_for_keys(t, "lock/", 1).await?;
        let attempt = timeout(MOMENT, mutex.lock()).await;
        ensure!(attempt.is_err(), "it is held");
        wait_for_keys(t, "lock/", 1).await?;
        drop(holder);
        let guard = timeout(TIMEOUT, mutex.lock()).await.context("freed")??;
        let attempt_of_first = Mutex::new(&first_session, "lock").try_lock().await?;
        ensure!(attempt_of_first.is_none(), "it is held");
        guard.unlock().await?;
        let attempt_of_first = Mutex::new(&first_session, "lock").try_lock().await?;
        attempt_of_first.context("it is free")?.unlock().await?;
        Ok(())
    })
}

#[test]
fn a_lost_lease_releases_the_lock_and_is_reported() -> Result<()> {
    check(async |t| {
        let (first_session, second_session) = (session(t).await?, session(t).await?);
        let guard = Mutex::new(&first_session, "lock").lock().await?;
        let owner_write = Txn::new()
            .when([guard.is_owner()])
            .and_then([TxnOp::put("owned", "1", None)]);
        let mut kv = client(t).await?.kv_client();
        ensure!(
            kv.txn(owner_write.clone()).await?.succeeded(),
            "the owner may write"
        );
        let mutex = Mutex::new(&second_session, "lock");
        let waiting = tokio::spawn(async move { mutex.lock().await });
        wait_for_keys(t, "lock/", 2).await?;
        revoke(t, first_session.lease()).await?;
        let acquired = timeout(TIMEOUT, waiting).await.context("freed")??;
        ensure!(
            !kv.txn(owner_write).await?.succeeded(),
            "it owns nothing any more"
        );
        timeout(TIMEOUT, first_session.lost())
            .await
            .context("the loss is reported")?;
        ensure!(first_session.is_lost() && !second_session.is_lost());
        let rejection = Mutex::new(&first_session, "other").lock().await;
        ensure!(rejection.is_err(), "a lost lease cannot hold a lock");
        acquired?.unlock().await?;
        second_session.close().await?;
        Ok(())
    })
}

#[test]
fn an_observer_does_not_poll_if_the_leaders_value_was_compacted() -> Result<()> {
    check(async |t| {
        let (session, mut client) = (session(t).await?, client(t).await?);
        let election = Election::new(&session, "election");
        let leadership = election.campaign("one").await?;
        let response = client.put("other", "", None).await?;
        let revision = response.header().context("a header")?.revision();
        client.compact(revision, None).await?;
        let mut leaders = election.observe();
        let mut next_value = async || {
            let leader = timeout(TIMEOUT, leaders.next()).await?;
            Ok::<_, anyhow::Error>(leader.context("a leader")??.value_str()?.to_owned())
        };
        expect("the leader", next_value().await?, "one".to_owned())?;
        let before = metric_value(t, "etcd_mvcc_range_total").await?;
        tokio::time::sleep(MOMENT).await;
        let reads = metric_value(t, "etcd_mvcc_range_total").await? - before;
        ensure!(reads < 5, "it has asked {reads} times");
        leadership.proclaim("two").await?;
        expect("the next value", next_value().await?, "two".to_owned())?;
        leadership.resign().await?;
        Ok(())
    })
}

#[test]
fn candidates_become_leader_in_order_and_observers_are_notified() -> Result<()> {
    check(async |t| {
        let (first_session, second_session) = (session(t).await?, session(t).await?);
        let election = Election::new(&first_session, "election");
        ensure!(election.leader().await?.is_none(), "no candidate");
        let mut leaders = Election::new(&second_session, "election").observe();
        let first = election.campaign("first").await?;
        let mut expect_next = async |expected: &str| {
            let observed = timeout(TIMEOUT, leaders.next()).await;
            let observed = observed.with_context(|| format!("never notified of {expected}"))?;
            let value = observed
                .context("the stream ended")??
                .value_str()?
                .to_owned();
            expect("the leader", value, expected.to_owned())
        };
        expect_next("first").await?;
        first.proclaim("first again").await?;
        expect_next("first again").await?;
        let candidate = Election::new(&second_session, "election");
        let campaign = tokio::spawn(async move { candidate.campaign("second").await });
        wait_for_keys(t, "election/", 2).await?;
        let leader = election.leader().await?.context("a leader")?;
        ensure!(leader.key() == first.key() && leader.create_revision() == first.revision());
        first.resign().await?;
        let second = timeout(TIMEOUT, campaign).await.context("elected")???;
        expect_next("second").await?;
        revoke(t, second_session.lease()).await?;
        let rejection = second.proclaim("too late").await;
        ensure!(
            matches!(rejection, Err(Error::NotLeader | Error::Client(_))),
            "{rejection:?}"
        );
        ensure!(election.leader().await?.is_none(), "no leader");
        Ok(())
    })
}

const ACCOUNTS: usize = 5;

async fn transfer(client: &Client, number: usize) -> Result<()> {
    let (from, to) = (number % ACCOUNTS, (number * 3 + 1) % ACCOUNTS);
    let key = |account: usize| format!("account/{account}");
    let balance = |value: Option<Vec<u8>>| -> i64 {
        let text = String::from_utf8(value.unwrap_or_default()).unwrap_or_default();
        text.parse().unwrap_or(0)
    };
    transact(client, Isolation::SerializableSnapshot, |stm| {
        Box::pin(async move {
            let reduced = balance(stm.get(key(from)).await?) - 1;
            stm.put(key(from), reduced.to_string());
            let increased = balance(stm.get(key(to)).await?) + 1;
            stm.put(key(to), increased.to_string());
            Ok(())
        })
    })
    .await?;
    Ok(())
}

#[test]
fn concurrent_transfers_preserve_the_sum() -> Result<()> {
    check(async |t| {
        let mut tasks = JoinSet::new();
        for worker in 0..6 {
            let client = client(t).await?;
            tasks.spawn(async move {
                for number in 0..10 {
                    transfer(&client, worker * 7 + number).await?;
                }
                anyhow::Ok(())
            });
        }
        while let Some(result) = tasks.join_next().await {
            result??;
        }
        let options = GetOptions::new().with_prefix();
        let accounts = client(t).await?.get("account/", Some(options)).await?;
        let balances = accounts
            .kvs()
            .iter()
            .map(|kv| Ok(kv.value_str()?.parse::<i64>()?));
        let sum: i64 = balances.collect::<Result<Vec<_>>>()?.iter().sum();
        expect("the sum", sum, 0)
    })
}

/// Returns the number of attempts of a transaction that reads `a` and `b` and writes `c`, if another client writes
/// `changed` after its first read.
async fn count_attempts(
    client: &Client,
    isolation: Isolation,
    changed: &'static str,
) -> Result<usize> {
    let mut attempts = 0;
    let transaction = transact(client, isolation, |stm| {
        attempts += 1;
        let (is_first, mut kv) = (attempts == 1, client.kv_client());
        Box::pin(async move {
            stm.get("a").await?;
            if is_first {
                kv.put(changed, "another's", None).await?;
            }
            stm.get("b").await?;
            stm.put("c", "own");
            Ok(())
        })
    });
    transaction.await?;
    Ok(attempts)
}

#[test]
fn each_isolation_level_repeats_the_transaction_after_its_conflicts() -> Result<()> {
    check(async |t| {
        let client = client(t).await?;
        for (isolation, expected) in [
            (Isolation::SerializableSnapshot, [2, 2, 2]),
            (Isolation::Serializable, [2, 2, 1]),
            (Isolation::RepeatableReads, [2, 1, 1]),
            (Isolation::ReadCommitted, [1, 1, 1]),
        ] {
            for (changed, expected) in ["a", "b", "c"].into_iter().zip(expected) {
                let attempts = count_attempts(&client, isolation, changed).await?;
                let description = format!("runs under {isolation:?} when {changed} is changed");
                expect(&description, attempts, expected)?;
            }
        }
        Ok(())
    })
}

#[test]
fn etcdctl_and_the_crate_exclude_each_other() -> Result<()> {
    check(async |t| {
        let session = session(t).await?;
        let guard = Mutex::new(&session, "shared").lock().await?;
        let (mut etcdctl, mut lines) = start_etcdctl(t, &["lock", "shared"])?;
        wait_for_keys(t, "shared/", 2).await?;
        let early = timeout(MOMENT, lines.next_line()).await;
        ensure!(early.is_err(), "etcdctl has the lock too: {early:?}");
        guard.unlock().await?;
        let key = timeout(TIMEOUT, lines.next_line())
            .await
            .context("etcdctl locks")??;
        ensure!(key.context("a key")?.starts_with("shared/"));
        let mutex = Mutex::new(&session, "shared");
        ensure!(mutex.try_lock().await?.is_none(), "etcdctl holds it");
        etcdctl.kill().await?;
        // The key is deleted with its lease after a minute at the latest, which the waiting client tolerates.
        let lease = client(t).await?.lease_client().leases().await?;
        for lease in lease
            .leases()
            .iter()
            .filter(|lease| lease.id() != session.lease())
        {
            revoke(t, lease.id()).await?;
        }
        let guard = timeout(TIMEOUT, mutex.lock()).await.context("freed")??;
        guard.unlock().await?;
        Ok(())
    })
}

#[test]
fn the_lock_service_and_the_crate_exclude_each_other() -> Result<()> {
    check(async |t| {
        let (first_session, second_session) = (session(t).await?, session(t).await?);
        let lock = |lease| LockRequest {
            name: "shared".into(),
            lease,
        };
        let guard = Mutex::new(&first_session, "shared").lock().await?;
        let (unrecorded, request) = (t.unrecorded(), lock(second_session.lease()));
        let service_lock = tokio::spawn(async move {
            let response: Result<LockResponse, _> =
                unrecorded.call("v3lockpb.Lock/Lock", &request).await;
            response
        });
        wait_for_keys(t, "shared/", 2).await?;
        ensure!(!service_lock.is_finished(), "the service gives it twice");
        guard.unlock().await?;
        let locked = timeout(TIMEOUT, service_lock).await.context("freed")???;
        let mutex = Mutex::new(&first_session, "shared");
        ensure!(mutex.try_lock().await?.is_none(), "the service holds it");
        let waiting = tokio::spawn(async move { mutex.lock().await });
        wait_for_keys(t, "shared/", 2).await?;
        let unlock = UnlockRequest { key: locked.key };
        let unrecorded = t.unrecorded();
        let _: UnlockResponse = unrecorded.call("v3lockpb.Lock/Unlock", &unlock).await?;
        let guard = timeout(TIMEOUT, waiting).await.context("freed")???;
        guard.unlock().await?;
        Ok(())
    })
}

#[test]
fn etcdctl_and_the_crate_share_an_election() -> Result<()> {
    check(async |t| {
        let session = session(t).await?;
        let election = Election::new(&session, "shared");
        let leadership = election.campaign("crate").await?;
        let (_etcdctl, mut lines) = start_etcdctl(t, &["elect", "shared", "etcdctl"])?;
        wait_for_keys(t, "shared/", 2).await?;
        let early = timeout(MOMENT, lines.next_line()).await;
        ensure!(early.is_err(), "etcdctl leads too: {early:?}");
        leadership.resign().await?;
        let key = timeout(TIMEOUT, lines.next_line()).await;
        let key = key.context("etcdctl leads")??.context("a key")?;
        let leader = election.leader().await?.context("a leader")?;
        expect("the leader's key", leader.key_str()?, key.as_str())?;
        expect("its value", leader.value_str()?, "etcdctl")
    })
}
