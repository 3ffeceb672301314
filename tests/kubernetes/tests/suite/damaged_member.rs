//! A member whose volume was rolled back, has a bad block or was emptied is replaced, and no write is lost. One with another
//! history is kept.

use anyhow::{Result, ensure};
use metastore_kubernetes_tests::{Cluster, kubectl, run_in_volume, wait_until};
use serde_json::json;

use crate::TIMEOUT;
use crate::corrupt_member::expect_replacement;

/// Runs a script in the volume of a member while that is halted.
fn change_while_halted(cluster: &Cluster, ordinal: u32, script: &str) -> Result<()> {
    cluster.change(&json!({ "haltedMember": ordinal }))?;
    wait_until("a halted member", TIMEOUT, || {
        Ok(cluster.waits_before_start(ordinal)?.then_some(()))
    })?;
    run_in_volume(&cluster.member(ordinal), script)?;
    cluster.change(&json!({ "haltedMember": null }))
}

#[test]
#[ignore = "needs the lab's node: it changes the files of a volume"]
fn a_member_on_a_rolled_back_volume_is_replaced() -> Result<()> {
    let cluster = Cluster::start("rolled-back", json!({}))?;
    let ordinal = cluster.follower()?;
    run_in_volume(&cluster.member(ordinal), "cp --archive data earlier")?;
    expect_replacement(&cluster, ordinal, || {
        change_while_halted(&cluster, ordinal, "rm -r data; mv earlier data")
    })
}

#[test]
#[ignore = "needs the lab's node: it changes the files of a volume"]
fn a_member_with_a_bad_block_is_replaced() -> Result<()> {
    let cluster = Cluster::start("bad-block", json!({}))?;
    let ordinal = cluster.follower()?;
    let value: String = (0..20_000).map(|number| number.to_string()).collect();
    cluster.etcdctl(&["put", "large", &value])?;
    expect_replacement(&cluster, ordinal, || {
        // The largest table has the values, which a start does not read.
        let script = "table=$(ls -S data/member/state/*/rocksdb/*.sst | head -n 1)
            printf damage | dd of=$table bs=1 seek=1000 conv=notrunc";
        change_while_halted(&cluster, ordinal, script)?;
        let (name, former) = (cluster.member(ordinal), cluster.members()?);
        wait_until("a read of the bad block", TIMEOUT, || {
            // The service selects any member, and the read fails on the damaged one.
            let _ = cluster.etcdctl(&["get", "large"]);
            Ok((cluster.members()?.get(&name) != former.get(&name)).then_some(()))
        })
    })?;
    let read = cluster.etcdctl(&["get", "large", "--print-value-only"])?;
    ensure!(read.trim_end() == value, "the value has changed");
    Ok(())
}

#[test]
#[ignore = "needs the lab's node: it changes the files of a volume"]
fn a_member_whose_directory_is_deleted_is_replaced() -> Result<()> {
    let cluster = Cluster::start("emptied", json!({}))?;
    expect_replacement(&cluster, 0, || {
        run_in_volume(&cluster.member(0), "rm -r data")
    })
}

#[test]
#[ignore = "needs the lab's node: it changes the files of a volume"]
fn a_member_with_another_history_is_kept_until_a_user_replaces_it() -> Result<()> {
    let cluster = Cluster::start("diverged", json!({}))?;
    let (before, name) = (cluster.members()?, cluster.member(2));
    for ordinal in [0, 1] {
        run_in_volume(&cluster.member(ordinal), "cp --archive data earlier")?;
    }
    cluster.etcdctl(&["put", "history", "first"])?;
    cluster.change(&json!({ "hibernated": true }))?;
    wait_until("no pod", TIMEOUT, || {
        let pods = kubectl(&["get", "pods", "--output=name"])?;
        Ok((!pods.contains("pod/diverged-")).then_some(()))
    })?;
    // Two members forget the write, and continue while the third cannot start.
    for ordinal in [0, 1] {
        run_in_volume(&cluster.member(ordinal), "rm -r data; mv earlier data")?;
    }
    run_in_volume(&name, "rm data/member/LOCK; ln -s LOCK data/member/LOCK")?;
    cluster.change(&json!({ "hibernated": false }))?;
    wait_until("a write", TIMEOUT, || {
        Ok(cluster.etcdctl(&["put", "history", "second"]).ok())
    })?;
    run_in_volume(&name, "rm data/member/LOCK")?;

    cluster.wait_for_reason("Degraded", "HistoryDiverged", TIMEOUT)?;
    ensure!(cluster.members()? == before, "a member was replaced");
    let request = json!({ "replaceMember": { "ordinal": 2 } });
    let replaced = cluster.run_task("replace", &request, TIMEOUT)?;
    ensure!(replaced.succeeded, "{}", replaced.message);
    cluster.wait_until_settled(3, TIMEOUT)
}
