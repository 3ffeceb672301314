//! Three members: their common state, and requests after the failure of one of them.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use metastore_conformance::build::{
    PutExt, RangeExt, WatchExt, all, delete, get, physical_compaction, put, txn, watch,
    watch_prefix,
};
use metastore_conformance::errors::NO_LEADER;
use metastore_conformance::{Session, Setup, check_with, expect, fails};
use metastore_harness::{eventually, retry};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Waits until another member than `old` leads.
pub(crate) async fn another_leader(t: &Session, old: usize) -> Result<()> {
    eventually("no new leader", async || {
        let leader = t.cluster().await.leader().await;
        Ok(leader.is_ok_and(|leader| leader != old))
    })
    .await
}

#[test]
fn a_write_through_one_member_is_read_through_every_other() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        let members = [t.at(0).await?, t.at(1).await?, t.at(2).await?];
        for round in 0..15 {
            let writer = members[round % 3].unrecorded();
            writer.put(put("a", round.to_string())).await?;
            // A member that has acknowledged a write also has it in its own data.
            let local = writer.range(get("a").with_serializable()).await?;
            expect("own revision", local.kvs[0].mod_revision, round as i64 + 2)?;
            for reader in &members {
                let page = reader.unrecorded().range(get("a")).await?;
                expect(
                    "value",
                    page.kvs[0].value.as_ref(),
                    round.to_string().as_bytes(),
                )?;
                expect(
                    "revision",
                    page.header.unwrap_or_default().revision,
                    round as i64 + 2,
                )?;
            }
        }
        Ok(())
    })
}

#[test]
fn every_member_has_the_same_hashes() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        for round in 0..5 {
            for key in ["a", "b", "c"] {
                t.put(put(key, round.to_string())).await?;
            }
            t.delete(delete("b")).await?;
        }
        t.compact(physical_compaction(9)).await?;
        let mut hashes = Vec::new();
        for index in 0..3 {
            let member = t.at(index).await?.unrecorded();
            // A linearizable read makes the member catch up.
            member.range(get("a")).await?;
            let response = member.hash_kv(15).await?;
            hashes.push((
                response.hash,
                response.compact_revision,
                response.hash_revision,
            ));
        }
        expect("hashes", hashes.iter().all(|hash| *hash == hashes[0]), true)?;
        t.record("HashKV at 15", format!("{:?}", hashes[0]));
        Ok(())
    })
}

#[test]
fn a_watch_on_a_follower_sees_writes_through_the_others() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        let mut stream = t.watch();
        stream.created(watch_prefix("k")).await?;
        for index in 0..3 {
            t.at(index)
                .await?
                .unrecorded()
                .put(put(format!("k{index}"), "v"))
                .await?;
        }
        stream.events(3).await?;
        expect("progress", stream.progress().await?, 4)
    })
}

#[test]
fn a_killed_leader_is_replaced_and_nothing_is_lost() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        t.put(put("a", "1")).await?;
        let mut stream = t.watch();
        stream.created(watch("a").with_start_revision(2)).await?;
        stream.events(1).await?;
        let leader = t.cluster().await.leader().await?;
        t.cluster().await.member(leader).kill()?;
        another_leader(t, leader).await?;
        let unrecorded = t.unrecorded();
        retry(TIMEOUT, async || Ok(unrecorded.put(put("b", "1")).await?)).await?;
        // A failed put can have been executed nevertheless, so revisions are not compared.
        let page = unrecorded.range(get("a")).await?;
        expect("value", page.kvs[0].value.as_ref(), b"1")?;
        unrecorded.put(put("a", "2")).await?;
        let response = stream.next_unrecorded().await?;
        expect("event", response.events.len(), 1)?;
        t.cluster().await.member(leader).start().await?;
        let restarted = t.at(leader).await?.unrecorded();
        expect(
            "value",
            restarted.range(get("a")).await?.kvs[0].value.as_ref(),
            b"2",
        )
    })
}

#[test]
fn a_lease_has_its_full_time_after_a_change_of_leader() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        t.lease_grant(60, 7).await?;
        t.put(put("a", "1").with_lease(7)).await?;
        let leader = t.cluster().await.leader().await?;
        tokio::time::sleep(Duration::from_secs(2)).await;
        let killed_at = Instant::now();
        t.cluster().await.member(leader).kill()?;
        another_leader(t, leader).await?;
        let unrecorded = t.unrecorded();
        let time_to_live = async || Ok(unrecorded.lease_time_to_live(7, true).await?);
        let lease = retry(TIMEOUT, time_to_live).await?;
        // Only the time since the election counts, not the two seconds before it.
        let min_ttl = 59 - killed_at.elapsed().as_secs() as i64;
        ensure!((min_ttl..=63).contains(&lease.ttl), "left: {}", lease.ttl);
        expect("keys", lease.keys.len(), 1)
    })
}

#[test]
fn a_lease_is_never_reported_as_missing_during_an_election() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        t.lease_grant(60, 7).await?;
        let leader = t.cluster().await.leader().await?;
        t.cluster().await.member(leader).kill()?;
        let unrecorded = t.unrecorded();
        let start = Instant::now();
        let mut renewed = 0;
        while renewed < 20 {
            ensure!(start.elapsed() < TIMEOUT, "renewed {renewed} times");
            let mut stream = unrecorded.keep_alive();
            while let Ok(response) = stream.renew(7).await {
                expect("ttl", response.ttl, 60)?;
                renewed += 1;
                if renewed == 20 {
                    break;
                }
            }
        }
        Ok(())
    })
}

#[test]
fn a_restarted_member_catches_up() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        let stopped = (0..3).find(|index| *index != t.index()).unwrap_or_default();
        t.put(put("a", "1")).await?;
        t.cluster().await.member(stopped).stop().await?;
        let unrecorded = t.unrecorded();
        // The stopped member can have been the leader.
        retry(TIMEOUT, async || Ok(unrecorded.range(get("a")).await?)).await?;
        for number in 0..50 {
            t.put(put(format!("k{number:02}"), "v")).await?;
        }
        t.delete(delete("k07")).await?;
        t.cluster().await.member(stopped).start().await?;
        let restarted = t.at(stopped).await?;
        let page = restarted.unrecorded().range(all()).await?;
        expect("count", page.count, 50)?;
        expect("revision", page.header.unwrap_or_default().revision, 53)?;
        let hash = restarted.unrecorded().hash_kv(53).await?.hash;
        expect("hash", hash, t.hash_kv(53).await?.hash)
    })
}

#[test]
fn calls_that_require_a_leader_are_rejected_without_one() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        let requires_leader = &t.with_metadata(&[("hasleader", "true")]);
        let accepts_no_leader = &t.with_metadata(&[("hasleader", "false")]);
        requires_leader.put(put("a", "1")).await?;
        requires_leader.lease_grant(600, 7).await?;
        let mut renewals = requires_leader.keep_alive();
        expect("renewed", renewals.renew(7).await?.ttl, 600)?;
        let mut stream = requires_leader.watch();
        stream.created(watch("a")).await?;
        let mut without_requirement = t.watch();
        without_requirement.created(watch("a")).await?;

        t.cluster().await.kill_all_but(t.index())?;
        fails::<()>(Err(stream.wait_ended().await?), NO_LEADER)?;
        renewals.wait_ended().await?;
        let serializable = get("a").with_serializable();
        fails(requires_leader.range(serializable.clone()).await, NO_LEADER)?;
        fails(requires_leader.put(put("a", "2")).await, NO_LEADER)?;
        fails(requires_leader.txn(txn([], [], [])).await, NO_LEADER)?;
        fails(requires_leader.lease_grant(600, 8).await, NO_LEADER)?;
        fails(requires_leader.leases().await, NO_LEADER)?;
        fails(requires_leader.status().await, NO_LEADER)?;
        fails(requires_leader.hash_kv(0).await, NO_LEADER)?;
        fails(
            requires_leader.range_stream(serializable.clone()).await,
            NO_LEADER,
        )?;
        let mut rejection = requires_leader.keep_alive();
        expect("text", rejection.wait_ended().await?.message(), NO_LEADER.1)?;
        let mut rejection = requires_leader.watch();
        expect("text", rejection.wait_ended().await?.message(), NO_LEADER.1)?;
        accepts_no_leader.range(serializable.clone()).await?;
        accepts_no_leader.range_stream(serializable).await?;
        let status = accepts_no_leader.status().await?;
        expect("leader", status.leader, 0)?;
        t.hash_kv(0).await?;
        Ok(())
    })
}

#[test]
fn a_cluster_keeps_its_data_if_all_members_are_killed() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        for number in 0..10 {
            t.put(put(format!("k{number}"), "v")).await?;
        }
        t.lease_grant(600, 7).await?;
        let mut cluster = t.cluster().await;
        for index in 0..3 {
            cluster.member(index).kill()?;
        }
        cluster.start_members(0..3).await?;
        drop(cluster);
        let t = &t.reconnect().await?;
        t.range(all()).await?;
        t.put(put("k", "after")).await?;
        t.leases().await?;
        Ok(())
    })
}
