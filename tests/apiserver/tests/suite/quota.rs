//! A controller floods the store with one custom resource. Kubernetes continues on MetaStore, and becomes read-only on etcd.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_apiserver_tests::objects::{PODS, WIDGETS, items, name, pod, widget};
use metastore_apiserver_tests::{
    ApiError, Client, Fixture, Setup, check, define_widgets, for_each,
};
use metastore_harness::requests::get;
use metastore_harness::{Metrics, Target};
use metastore_proto::metastorepb::UsageRequest;
use metastore_proto::metastorepb::usage_client::UsageClient;
use serde_json::{Value, json};

const NODE_LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
/// The keys of [`WIDGETS`].
const GROUP: &str = "/registry/lab.metastore.io/widgets/";
const NO_SPACE: &str = "mvcc: database space exceeded";
const WIDGET_BYTES: usize = 512 << 10;
/// Number of concurrent requests of a flood.
const WIDTH: usize = 4;
const NEIGHBOUR_INTERVAL: Duration = Duration::from_millis(200);

/// Returns a setup with this quota, and the number of widgets that exceed it by a quarter. The apiserver does not write
/// `compact_rev_key` during the case, as in its first five minutes.
fn setup(mebibytes: usize) -> (Setup, usize) {
    let quota = mebibytes << 20;
    let setup = Setup::single()
        .member_flags(&[&format!("--quota-backend-bytes={quota}")])
        .flags(&["--etcd-compaction-interval=1h"]);
    (setup, quota * 5 / 4 / WIDGET_BYTES)
}

async fn prepare(api: &Client) -> Result<()> {
    define_widgets(api).await?;
    let lease = json!({"metadata": {"name": "node"}, "spec": {"leaseTransitions": 0}});
    api.create(NODE_LEASES, &lease).await.map(drop)
}

/// Sends `count` requests. Returns the rejections, which must contain `reason`.
async fn flood(
    count: usize,
    reason: &str,
    request: impl AsyncFn(usize) -> Result<Value>,
) -> Result<usize> {
    let are_rejected = for_each(0..count, WIDTH, async |number| {
        match request(number).await {
            Err(error) if !error.to_string().contains(reason) => Err(error),
            result => Ok(usize::from(result.is_err())),
        }
    });
    Ok(are_rejected.await?.into_iter().sum())
}

/// Creates a large widget with a finalizer.
async fn create_widget(api: &Client, number: usize) -> Result<Value> {
    let mut object = widget(&format!("w{number}"), &"x".repeat(WIDGET_BYTES));
    object["metadata"]["finalizers"] = json!(["lab.metastore.io/cleanup"]);
    api.create(WIDGETS, &object).await
}

/// Changes one of the first widgets, which the apiserver then writes as a whole.
async fn update_widget(api: &Client, number: usize) -> Result<Value> {
    let path = format!("{WIDGETS}/w{}", number % WIDTH);
    let patch = json!({"spec": {"update": number}});
    api.patch(&path, "merge", &patch).await
}

/// Deletes all widgets. Each needs a write that marks it as deleted, and the removal of its finalizer.
async fn delete_widgets(api: &Client) -> Result<()> {
    let list = api.get(WIDGETS).await?;
    for_each(items(&list)?, WIDTH, async |object| {
        let path = format!("{WIDGETS}/{}", name(object));
        api.delete(&path).await?;
        if object["metadata"]["finalizers"].is_null() {
            return Ok(());
        }
        let patch = json!({"metadata": {"finalizers": null}});
        api.patch(&path, "merge", &patch).await.map(drop)
    })
    .await?;
    let remaining = items(&api.get(WIDGETS).await?)?.len();
    ensure!(remaining == 0, "{remaining} widgets remain");
    Ok(())
}

async fn renew_node_lease(api: &Client, number: usize) -> Result<Value> {
    let patch = json!({"spec": {"leaseTransitions": number}});
    let path = format!("{NODE_LEASES}/node");
    api.patch(&path, "merge", &patch).await
}

/// Renews the lease of a node and creates pods until `work` has ended. None of these requests may fail.
async fn with_neighbour(api: &Client, work: impl Future<Output = Result<()>>) -> Result<()> {
    let has_ended = Cell::new(false);
    let neighbour = async {
        for number in (1..).take_while(|_| !has_ended.get()) {
            renew_node_lease(api, number).await?;
            api.create(PODS, &pod(&format!("p{number}"))).await?;
            tokio::time::sleep(NEIGHBOUR_INTERVAL).await;
        }
        anyhow::Ok(())
    };
    let work = async { work.await.map(|()| has_ended.set(true)) };
    tokio::try_join!(neighbour, work).map(drop)
}

/// Checks that Kubernetes can neither renew a lease, nor create a pod, nor delete a widget.
async fn check_read_only(api: &Client) -> Result<()> {
    for result in [
        renew_node_lease(api, 1).await,
        api.create(PODS, &pod("late")).await,
        api.delete(&format!("{WIDGETS}/w0")).await,
    ] {
        let rejection = ApiError::from_result(result)?;
        ensure!(rejection.text.contains(NO_SPACE), "{rejection}");
    }
    Ok(())
}

/// Checks that the member has compacted by itself, without `compact_rev_key` and without an alarm.
async fn check_recovered(fixture: &mut Fixture) -> Result<()> {
    let mut clients = fixture.cluster.clients(0).await?;
    let compactor = clients.kv.range(get("compact_rev_key")).await?;
    ensure!(compactor.get_ref().count == 0, "{compactor:?}");
    let member = fixture.cluster.member(0);
    let metrics = Metrics::scrape(member.client_url()).await?;
    ensure!(metrics.value("metastore_quota_compactions_total")? > 0.0);
    let log = member.process()?.lines();
    let alarm = log.iter().find(|line| line.contains("alarm raised"));
    ensure!(alarm.is_none(), "{alarm:?}");
    Ok(())
}

async fn check_widgets_are_first(fixture: &Fixture) -> Result<()> {
    let mut client = UsageClient::new(fixture.cluster.clients(0).await?.channel);
    let usage = client.usage(UsageRequest::default()).await?.into_inner();
    let first = usage.groups.first().context("no groups")?;
    ensure!(first.prefix == GROUP, "{first:?}");
    Ok(())
}

#[test]
fn a_resource_cannot_exceed_its_share() -> Result<()> {
    let (setup, count) = setup(256);
    let setup = setup.metastore_flags(&["--group-quota-enforce=true"]);
    check(&setup, async |fixture| {
        let api = &fixture.api;
        let create = async |number| create_widget(api, number).await;
        let update = async |number| update_widget(api, number).await;
        prepare(api).await?;
        if fixture.cluster.target() == Target::Etcd {
            flood(count, NO_SPACE, create).await?;
            return check_read_only(api).await;
        }
        with_neighbour(api, async {
            let rejected = flood(count, GROUP, create).await?;
            ensure!(rejected > count / 2, "{rejected} of {count} are rejected");
            check_widgets_are_first(fixture).await?;
            for_each(0..count, WIDTH, async |number| {
                update(number).await.map(drop)
            })
            .await?;
            check_widgets_are_first(fixture).await?;
            delete_widgets(api).await?;
            create(0).await.map(drop)
        })
        .await?;
        check_recovered(fixture).await
    })
}

#[test]
fn a_store_that_old_revisions_fill_recovers() -> Result<()> {
    let (setup, count) = setup(64);
    check(&setup, async |fixture| {
        let api = &fixture.api;
        let update = async |number| update_widget(api, number).await;
        prepare(api).await?;
        for number in 0..WIDTH {
            create_widget(api, number).await?;
        }
        if fixture.cluster.target() == Target::Etcd {
            flood(2 * count, NO_SPACE, update).await?;
            return check_read_only(api).await;
        }
        with_neighbour(api, async {
            let rejected = flood(2 * count, NO_SPACE, update).await?;
            ensure!(rejected == 0, "{rejected} updates are rejected");
            Ok(())
        })
        .await?;
        check_recovered(fixture).await
    })
}

#[test]
fn objects_with_finalizers_can_be_deleted_from_a_full_store() -> Result<()> {
    let (setup, count) = setup(32);
    check(&setup, async |fixture| {
        let api = &fixture.api;
        let create = async |number| create_widget(api, number).await;
        prepare(api).await?;
        ensure!(flood(count, NO_SPACE, create).await? > 0, "not full");
        if fixture.cluster.target() == Target::Etcd {
            return check_read_only(api).await;
        }
        renew_node_lease(api, 1).await?;
        delete_widgets(api).await?;
        create(0).await?;
        check_recovered(fixture).await
    })
}
