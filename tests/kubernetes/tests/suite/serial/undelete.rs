//! `kubectl metastore undelete` on a control plane of its own, without nodes.

mod obstacles;
mod shop;

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_kubernetes_tests::{
    ApiServer, Key, LoopbackCluster, Store, has_time_limits, wait_until,
};
use serde_json::{Value, json};

use crate::TIMEOUT;
use shop::{Report, Shop, expect_error};

/// Time after which the objects must still be there, on an idle machine.
const OBSERVATION_TIME: Duration = Duration::from_secs(300);

#[test]
#[ignore = "needs the lab's binaries: it starts a control plane of its own"]
fn a_namespace_returns_from_the_backups_of_a_member() -> Result<()> {
    delete_and_undelete(Store::MetaStore)
}

#[test]
#[ignore = "needs the lab's binaries: it starts a control plane of its own"]
fn a_namespace_returns_from_the_backups_of_etcd() -> Result<()> {
    delete_and_undelete(Store::Etcd)
}

fn delete_and_undelete(store: Store) -> Result<()> {
    let mut cluster = LoopbackCluster::start(store, Key::First)?;
    let shop = Shop("shop");
    let killed = Shop("killed");
    let shops = [shop, killed];
    shop::create_all(&cluster.live, &shops)?;
    expect_stored_formats(&cluster)?;
    let (revision, objects) = wait_until("a quiet namespace", TIMEOUT, || {
        let objects = shop.objects(&cluster.live)?;
        let revision = cluster.revision()?;
        Ok((shop.objects(&cluster.live)? == objects).then_some((revision, objects)))
    })?;
    shop::delete_all(&cluster.live, &shops)?;
    let live = &cluster.live;
    live.kubectl(&["create", "configmap", "later"])?;

    let past = cluster.serve_past(revision, Key::First)?;
    let past = &past.server;
    ensure!(shop.objects(past)? == objects, "the past differs");
    expect_wrong_contexts_refused(&cluster, past)?;

    let plan = shop.undelete(&cluster, past, &[])?;
    plan.expect("skipped", "job.batch/migrate", "run again")?;
    plan.expect("bind", "persistentvolume/shop", "data-db-0")?;
    ensure!(cluster.live.audited_writes()?.is_empty(), "a plan writes");
    shop.undelete(&cluster, past, &["--yes"])?
        .expect_success()?;
    expect_only_planned_writes(&cluster.live.audited_writes()?, &plan)?;
    shop.wait_returned(&cluster.live, past)?;

    let earlier = cluster.live.audited_writes()?.len();
    let plan = killed.undelete(&cluster, past, &[])?;
    let kills = cluster.undelete_with_kills(past, &["--namespace=killed", "--yes"])?;
    ensure!(kills > 30, "only {kills} kills");
    eprintln!("measured: killed after each of {kills} writes");
    expect_only_planned_writes(&cluster.live.audited_writes()?[earlier..], &plan)?;

    if has_time_limits() {
        sleep(OBSERVATION_TIME);
    }
    cluster.restart(Key::First)?;
    shop::wait_for_garbage_collector(&cluster.live)?;
    let earlier = cluster.live.audited_writes()?.len();
    for shop in shops {
        shop.wait_returned(&cluster.live, past)?;
        shop.undelete(&cluster, past, &["--yes"])?
            .expect_success()?;
    }
    let writes = cluster.live.audited_writes()?;
    ensure!(writes.len() == earlier, "{:?}", &writes[earlier..]);
    shop::list_everything(&cluster.live)?;
    cluster.live.kubectl(&["get", "configmap", "later"])?;
    shop.apply_a_change(&cluster.live)
}

fn expect_stored_formats(cluster: &LoopbackCluster) -> Result<()> {
    let secret = cluster.etcdctl(&["get", "/registry/secrets/shop/password"])?;
    ensure!(secret.contains("k8s:enc:kms:v2:"), "not encrypted");
    let key = "/registry/example.com/databases/shop/db";
    let database = cluster.etcdctl(&["get", key, "--hex", "--print-value-only"])?;
    ensure!(database.starts_with(r"\xd9\xd9\xf7"), "not CBOR");
    Ok(())
}

fn expect_wrong_contexts_refused(cluster: &LoopbackCluster, past: &ApiServer) -> Result<()> {
    let same = cluster.undelete(&cluster.live, &["--namespace=default", "--yes"])?;
    expect_error(&same, "lead to the same store")?;
    let missing = cluster.undelete(past, &["--namespace=other", "--yes"])?;
    expect_error(&missing, "this past has no namespace other")?;
    let mistyped = cluster.undelete(past, &["--namespace=shop", "--skip=secert", "--yes"])?;
    expect_error(&mistyped, "no object of the kind secert")
}

/// Checks that the plugin has only created planned objects, and patched those and planned volumes.
fn expect_only_planned_writes(events: &[Value], plan: &Report) -> Result<()> {
    let mut patchable: BTreeSet<_> = plan.objects("bind").into_iter().collect();
    for event in events {
        let target = &event["objectRef"];
        let name = shop::audited_name(target);
        let is_allowed = match event["verb"].as_str() {
            Some("create") => plan.objects("create").contains(&name),
            Some("patch") => patchable.contains(&name),
            _ => false,
        };
        let namespace = &target["namespace"];
        let is_inside = namespace.is_null() || *namespace == plan.json["namespace"];
        ensure!(is_allowed && is_inside, "outside the plan: {event}");
        if event["responseStatus"]["code"] == json!(201) {
            patchable.insert(name);
        }
    }
    ensure!(events.len() > 30, "only {} writes", events.len());
    Ok(())
}
