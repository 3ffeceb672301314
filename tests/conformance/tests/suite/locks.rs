//! The services Lock and Election, which manage the queue of waiting clients on the server.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_conformance::build::{RangeExt, all, get, prefix, put};
use metastore_conformance::{Session, check, expect, fails};
use metastore_harness::{Metrics, eventually};
use metastore_proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use metastore_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::{Code, Status};

const TIMEOUT: Duration = Duration::from_secs(60);
/// How long the tests wait for something that must not happen.
const MOMENT: Duration = Duration::from_millis(300);

async fn lock(t: &Session, name: &'static str, lease: i64) -> Result<LockResponse, Status> {
    let request = LockRequest {
        name: name.into(),
        lease,
    };
    t.call("v3lockpb.Lock/Lock", &request).await
}

async fn unlock(t: &Session, key: &str) -> Result<UnlockResponse, Status> {
    let request = UnlockRequest {
        key: key.to_owned().into(),
    };
    t.call("v3lockpb.Lock/Unlock", &request).await
}

async fn campaign(
    t: &Session,
    lease: i64,
    value: &'static str,
) -> Result<CampaignResponse, Status> {
    let request = CampaignRequest {
        name: "election".into(),
        lease,
        value: value.into(),
    };
    t.call("v3electionpb.Election/Campaign", &request).await
}

async fn proclaim(
    t: &Session,
    leader: Option<LeaderKey>,
    value: &'static str,
) -> Result<ProclaimResponse, Status> {
    let request = ProclaimRequest {
        leader,
        value: value.into(),
    };
    t.call("v3electionpb.Election/Proclaim", &request).await
}

async fn leader(t: &Session) -> Result<LeaderResponse, Status> {
    let request = LeaderRequest {
        name: "election".into(),
    };
    t.call("v3electionpb.Election/Leader", &request).await
}

async fn resign(t: &Session, leader: Option<LeaderKey>) -> Result<ResignResponse, Status> {
    let request = ResignRequest { leader };
    t.call("v3electionpb.Election/Resign", &request).await
}

/// Grants leases with these ids.
async fn leases(t: &Session, ids: &[i64]) -> Result<()> {
    for &id in ids {
        t.lease_grant(600, id).await?;
    }
    Ok(())
}

/// Waits until there are `count` keys with a prefix.
async fn wait_for_keys(t: &Session, start: &str, count: i64) -> Result<()> {
    let unrecorded = t.unrecorded();
    let request = prefix(start).with_count_only();
    let message = format!("there are never {count} keys with {start}");
    eventually(&message, async || {
        Ok(unrecorded.range(request.clone()).await?.count == count)
    })
    .await
}

/// Requests the lock in the background. Only the requests of the case are recorded.
fn request_lock(t: &Session, lease: i64) -> JoinHandle<Result<LockResponse, Status>> {
    let unrecorded = t.unrecorded();
    tokio::spawn(async move { lock(&unrecorded, "lock", lease).await })
}

async fn join<T>(description: &str, task: JoinHandle<T>) -> Result<T> {
    let result = timeout(TIMEOUT, task).await;
    Ok(result.with_context(|| format!("{description} never ends"))??)
}

#[test]
fn a_lock_is_a_key_with_the_lease_in_its_name() -> Result<()> {
    check(async |t| {
        leases(t, &[0x7a1, 0x7a2]).await?;
        let locked = lock(t, "lock", 0x7a1).await?;
        expect("key", &locked.key[..], b"lock/7a1")?;
        t.range(prefix("lock/")).await?;
        // The holder of the lock gets it again immediately.
        lock(t, "lock", 0x7a1).await?;
        lock(t, "another", 0x7a2).await?;
        lock(t, "", 0x7a2).await?;
        leases(t, &[-0x7a3]).await?;
        let locked = lock(t, "negative", -0x7a3).await?;
        expect("key", &locked.key[..], b"negative/-7a3")?;
        unlock(t, "lock/7a1").await?;
        unlock(t, "lock/7a1").await?;
        lock(t, "lock", 0x7a2).await?;
        t.range(all()).await?;
        Ok(())
    })
}

#[test]
fn locks_without_a_lease_or_a_key_are_rejected() -> Result<()> {
    check(async |t| {
        let rejection = lock(t, "lock", 0x7ff).await;
        fails(
            rejection,
            (Code::Unknown, "etcdserver: requested lease not found"),
        )?;
        fails(
            unlock(t, "").await,
            (Code::Unknown, "etcdserver: key is not provided"),
        )
    })
}

#[test]
fn a_lock_request_without_a_lease_gets_a_lease_of_one_minute() -> Result<()> {
    check(async |t| {
        let unrecorded = t.unrecorded();
        let locked = lock(&unrecorded, "lock", 0).await?;
        let key = String::from_utf8(locked.key.to_vec())?;
        let id = key.strip_prefix("lock/").context("the name's prefix")?;
        let id = i64::from_str_radix(id, 16)?;
        let lease = unrecorded.lease_time_to_live(id, true).await?;
        expect("ttl", lease.granted_ttl, 60)?;
        expect("keys", lease.keys, vec![locked.key])
    })
}

#[test]
fn a_lock_is_acquired_in_the_order_of_requests() -> Result<()> {
    check(async |t| {
        leases(t, &[1, 2, 3]).await?;
        lock(t, "lock", 3).await?;
        let second = request_lock(t, 2);
        wait_for_keys(t, "lock/", 2).await?;
        let third = request_lock(t, 1);
        wait_for_keys(t, "lock/", 3).await?;
        unlock(t, "lock/3").await?;
        let response = join("the second", second).await??;
        let header = response.header.context("a header")?;
        t.record("the second gets it at", header.revision.to_string());
        ensure!(!third.is_finished(), "two have the lock");
        t.lease_revoke(2).await?;
        join("the third", third).await??;
        t.range(prefix("lock/")).await?;
        Ok(())
    })
}

/// Returns the number of events that the member has delivered to watchers, including clients that wait for a lock.
pub(crate) async fn delivered_events(t: &Session) -> Result<u64> {
    metric_value(t, "etcd_debugging_mvcc_events_total").await
}

/// Returns the value of a metric without labels.
pub(crate) async fn metric_value(t: &Session, metric: &str) -> Result<u64> {
    Ok(Metrics::scrape(t.url()).await?.value(metric)? as u64)
}

#[test]
fn an_unlock_notifies_only_the_next_waiter() -> Result<()> {
    check(async |t| {
        let ids: Vec<i64> = (1..=20).collect();
        leases(t, &ids).await?;
        lock(t, "lock", 1).await?;
        let mut waiters = Vec::new();
        for &id in &ids[1..] {
            waiters.push(request_lock(t, id));
            wait_for_keys(t, "lock/", id).await?;
        }
        let before = delivered_events(t).await?;
        unlock(t, "lock/1").await?;
        join("the second", waiters.remove(0)).await??;
        expect("events delivered", delivered_events(t).await? - before, 1)?;
        ensure!(waiters.iter().all(|waiter| !waiter.is_finished()));
        Ok(())
    })
}

#[test]
fn a_cancelled_waiter_leaves_no_key_and_a_lost_lease_is_reported() -> Result<()> {
    check(async |t| {
        leases(t, &[1, 2, 3]).await?;
        lock(t, "lock", 1).await?;
        let cancelled = request_lock(t, 2);
        wait_for_keys(t, "lock/", 2).await?;
        cancelled.abort();
        wait_for_keys(t, "lock/", 1).await?;
        let without_lease = request_lock(t, 3);
        wait_for_keys(t, "lock/", 2).await?;
        t.lease_revoke(3).await?;
        unlock(t, "lock/1").await?;
        let without_lease = join("the lost one", without_lease).await?;
        fails(without_lease, (Code::Unknown, "mutex: session is expired"))?;
        wait_for_keys(t, "lock/", 0).await
    })
}

/// etcd checks the lease of a client that waits for a lock only when it is its turn, and that of a candidate never:
/// see limitations.md.
#[test]
fn a_waiter_with_a_lost_lease_is_skipped() -> Result<()> {
    check(async |t| {
        let is_etcd = t.is_etcd().await;
        leases(t, &[1, 2, 3, 4]).await?;
        lock(t, "lock", 1).await?;
        let first = campaign(t, 1, "one").await?.leader;
        let start_campaign = |lease, value| {
            let unrecorded = t.unrecorded();
            tokio::spawn(async move { campaign(&unrecorded, lease, value).await })
        };
        let lost_lock = request_lock(t, 2);
        wait_for_keys(t, "lock/", 2).await?;
        let lost_candidate = start_campaign(3, "two");
        wait_for_keys(t, "election/", 2).await?;
        let next_lock = request_lock(t, 4);
        wait_for_keys(t, "lock/", 3).await?;
        let next_candidate = start_campaign(4, "three");
        wait_for_keys(t, "election/", 3).await?;
        t.lease_revoke(2).await?;
        t.lease_revoke(3).await?;
        let release_first = async || {
            unlock(t, "lock/1").await?;
            resign(t, first.clone()).await
        };
        if is_etcd {
            release_first().await?;
        }
        let expired = "mutex: session is expired";
        let result = join("the lost waiter", lost_lock).await?;
        fails(result, (Code::Unknown, expired))?;
        let result = join("the lost candidate", lost_candidate).await?;
        if is_etcd {
            result.context("etcd has changed")?;
        } else {
            fails(result, (Code::Unknown, "election: not leader"))?;
            ensure!(!next_lock.is_finished() && !next_candidate.is_finished());
            release_first().await?;
        }
        join("the next waiter", next_lock).await??;
        join("the next candidate", next_candidate).await??;
        t.range(prefix("lock/")).await?;
        leader(t).await?;
        Ok(())
    })
}

/// A repeated request with the same lease can find the key that is being deleted and lose it, or get a new one. In
/// both cases the response must not claim a lock that another client holds.
#[test]
fn a_waiter_returns_while_its_lock_key_is_being_deleted() -> Result<()> {
    check(async |t| {
        let unrecorded = t.unrecorded();
        leases(t, &[1, 2]).await?;
        for _ in 0..20 {
            lock(&unrecorded, "lock", 1).await?;
            let cancelled = request_lock(t, 2);
            wait_for_keys(t, "lock/", 2).await?;
            let key_revision = async || {
                let response = unrecorded.range(get("lock/2")).await?;
                anyhow::Ok(response.kvs.first().map(|kv| kv.create_revision))
            };
            let deleted_revision = key_revision().await?;
            cancelled.abort();
            let second_request = request_lock(t, 2);
            while key_revision().await? == deleted_revision {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            unlock(&unrecorded, "lock/1").await?;
            match join("the second try", second_request).await? {
                Ok(_) => ensure!(key_revision().await?.is_some(), "the lock is lost"),
                rejection => fails(rejection, (Code::Unknown, "mutex: session is expired"))?,
            }
            unlock(&unrecorded, "lock/2").await?;
        }
        Ok(())
    })
}

#[test]
fn an_election_from_campaign_to_resignation() -> Result<()> {
    check(async |t| {
        leases(t, &[0xa, 0xb]).await?;
        fails(leader(t).await, (Code::Unknown, "election: no leader"))?;
        let first = campaign(t, 0xa, "one").await?.leader;
        leader(t).await?;
        // The same candidate again, with another value.
        campaign(t, 0xa, "one").await?;
        campaign(t, 0xa, "one again").await?;
        leader(t).await?;
        proclaim(t, first.clone(), "more").await?;
        leader(t).await?;
        let unrecorded = t.unrecorded();
        let next_campaign = tokio::spawn(async move { campaign(&unrecorded, 0xb, "two").await });
        wait_for_keys(t, "election/", 2).await?;
        resign(t, first.clone()).await?;
        let second = join("the campaign", next_campaign).await??.leader;
        let second = second.context("its key")?;
        t.record("the second leader", format!("{second:?}"));
        fails(
            proclaim(t, first.clone(), "late").await,
            (Code::Unknown, "election: not leader"),
        )?;
        resign(t, first).await?;
        leader(t).await?;
        resign(t, Some(second)).await?;
        t.range(prefix("election/")).await?;
        Ok(())
    })
}

#[test]
fn election_requests_without_a_leader_are_rejected() -> Result<()> {
    check(async |t| {
        let text = "\"leader\" field must be provided";
        fails(proclaim(t, None, "x").await, (Code::Unknown, text))?;
        fails(resign(t, None).await, (Code::Unknown, text))?;
        let rejection = campaign(t, 0x7ff, "x").await;
        let text = "etcdserver: requested lease not found";
        fails(rejection, (Code::Unknown, text))
    })
}

#[test]
fn observers_receive_each_leader_and_its_value() -> Result<()> {
    check(async |t| {
        leases(t, &[0xa, 0xb]).await?;
        let request = LeaderRequest {
            name: "election".into(),
        };
        let mut first_observer = t.follow("v3electionpb.Election/Observe", &request).await?;
        // The observer starts before there is a leader, or receives it afterwards.
        tokio::time::sleep(MOMENT).await;
        let first = campaign(t, 0xa, "one").await?.leader;
        first_observer.next().await?;
        proclaim(t, first.clone(), "more").await?;
        first_observer.next().await?;
        let mut second_observer = t.follow("v3electionpb.Election/Observe", &request).await?;
        second_observer.next().await?;
        resign(t, first).await?;
        t.put(put("something", "else")).await?;
        campaign(t, 0xb, "two").await?;
        first_observer.next().await?;
        second_observer.next().await?;
        t.range(get("election/b")).await?;
        Ok(())
    })
}
