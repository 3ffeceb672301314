//! What probes, tools and other members see of a waiting member.

use std::fs;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, retry, write};
use metastore_cluster_tests::faults::expect_failed_start;
use metastore_harness::requests::{RangeExt, get};
use metastore_harness::{Clients, Engine, Member, Metrics, Target, begin_post, first_lines, post};
use metastore_proto::etcdserverpb::{AlarmRequest, DefragmentRequest, MemberListRequest};

use super::{
    METASTORE, NO_FURTHER_FAULT, WAIT, WAITING, add_metrics_port, import, relaunch,
    start_etcd_cluster, switch_and_forward, switch_and_start, wait_for_log, wait_for_probe,
};

/// Returns the member IDs in the headers of `MemberList`, `Alarm` and `Status`.
async fn member_ids(mut clients: Clients) -> Result<[u64; 3]> {
    let alarms = clients.maintenance.alarm(AlarmRequest::default()).await?;
    let members = clients.cluster.member_list(MemberListRequest::default());
    let headers = [
        members.await?.into_inner().header,
        alarms.into_inner().header,
        clients.status().await?.header,
    ];
    Ok(headers.map(|header| header.unwrap_or_default().member_id))
}

/// Puts a key through the JSON gateway beside many watches, and receives its event there.
async fn use_gateway(url: &str) -> Result<()> {
    let mut idle_watches = Vec::new();
    for _ in 0..260 {
        let watch = begin_post(url, "/v3/watch", r#"{"create_request":{"key":"aWRsZQ=="}}"#);
        idle_watches.push(tokio::time::timeout(WAIT, watch).await??);
    }
    retry("a put", WAIT, async || {
        let response = post(url, "/v3/kv/put", &[], r#"{"key":"anNvbg=="}"#).await?;
        ensure!(response.status == 200, "{response:?}");
        Ok(())
    })
    .await?;
    let watch = r#"{"create_request":{"key":"anNvbg==","start_revision":1}}"#;
    let lines = tokio::time::timeout(WAIT, first_lines(url, "/v3/watch", watch, 2)).await??;
    ensure!(lines[1].contains(r#""key":"anNvbg==""#), "{lines:?}");
    Ok(())
}

/// Asks for a defragmentation, which must not reach an etcd member.
async fn expect_no_defragmentation(url: &str) -> Result<()> {
    let reason = "has nothing to defragment";
    let mut maintenance = lazy_clients(url)?.maintenance;
    let result = maintenance.defragment(DefragmentRequest {}).await;
    let is_rejected = matches!(&result, Err(status) if status.message().contains(reason));
    ensure!(is_rejected, "{result:?}");
    for version in ["v3", "v3beta"] {
        let path = format!("/{version}/maintenance/defragment");
        let response = post(url, &path, &[], "{}").await?;
        let is_rejected = response.status == 400 && response.body.contains(reason);
        ensure!(is_rejected, "{response:?}");
    }
    Ok(())
}

/// Sends what an etcd forwards to the member that it still takes for its leader. After the status 404, it would tell its
/// client that the lease has expired.
async fn expect_retry_of_lease_requests(member: &Member) -> Result<()> {
    for path in ["/leases", "/leases/internal"] {
        let response = post(member.peer_url(), path, &[], "").await?;
        ensure!(response.status == 503, "{path}: {response:?}");
    }
    Ok(())
}

async fn expect_status_to_report_the_wait(url: &str) -> Result<()> {
    retry("the report of `metastore status`", WAIT, async || {
        let output = crate::offline::run(&["status", "--endpoints", url])?;
        let text = String::from_utf8_lossy(&output.stdout);
        ensure!(output.status.code() == Some(1), "{text}");
        ensure!(text.contains("waits for the others to switch"), "{text}");
        Ok(())
    })
    .await
}

/// Lets the member notify the returned socket instead of systemd.
fn listen_for_notifications(member: &mut Member) -> Result<UnixDatagram> {
    let path = member.data_dir().with_extension("notify");
    let socket = UnixDatagram::bind(&path)?;
    socket.set_read_timeout(Some(WAIT))?;
    let variable = ("NOTIFY_SOCKET".to_owned(), path.display().to_string());
    member.environment_mut().push(variable);
    Ok(socket)
}

#[tokio::test]
async fn it_looks_like_a_healthy_member() -> Result<()> {
    let mut cluster = start_etcd_cluster().await?;
    let member = cluster.member(0);
    let (id, url) = (member.id(), member.client_url().to_owned());
    let metrics_port = add_metrics_port(member)?;
    let systemd = listen_for_notifications(member)?;
    switch_and_forward(member).await?;
    wait_for_log(member, NO_FURTHER_FAULT).await?;
    let mut message = [0; 64];
    while !message.starts_with(b"READY=1") {
        systemd.recv(&mut message).context("no READY=1")?;
    }
    for url in [&url, &metrics_port.url()] {
        for path in ["/livez", "/readyz", "/health"] {
            wait_for_probe(url, path, 200).await?;
        }
        let metrics = Metrics::scrape(url).await?;
        ensure!(metrics.has("metastore_switch_waiting"), "etcd's metrics");
    }
    let ids = retry("IDs", WAIT, async || member_ids(lazy_clients(&url)?).await).await?;
    ensure!(ids == [id; 3], "{ids:x?} instead of {id:x}");
    use_gateway(&url).await?;
    expect_no_defragmentation(&url).await?;
    expect_retry_of_lease_requests(member).await?;
    expect_status_to_report_the_wait(&url).await?;

    switch_and_start(cluster.member(1)).await?;
    cluster.member(0).ready().await?;
    expect_retry_of_lease_requests(cluster.member(0)).await?;
    wait_for_probe(&metrics_port.url(), "/readyz", 200).await
}

#[tokio::test]
async fn without_etcd_it_serves_nothing_and_still_rejects_an_empty_member() -> Result<()> {
    let mut cluster = start_etcd_cluster().await?;
    let url = cluster.members()[0].client_url().to_owned();
    write(&url, "key", "imported").await?;
    switch_and_forward(cluster.member(0)).await?;
    for index in [1, 2] {
        cluster.member(index).kill()?;
    }
    for (path, status) in [("/readyz", 503), ("/health", 503), ("/livez", 200)] {
        wait_for_probe(&url, path, status).await?;
    }
    let mut clients = lazy_clients(&url)?;
    let read = clients.kv.range(get("key").with_serializable());
    let read = tokio::time::timeout(Duration::from_secs(1), read).await;
    ensure!(!matches!(read, Ok(Ok(_))), "{read:?}");

    let empty = cluster.member(2);
    fs::remove_dir_all(empty.data_dir())?;
    empty.set_target(METASTORE);
    expect_failed_start(empty, 1, "has already been bootstrapped").await?;
    Ok(())
}

#[tokio::test]
async fn it_shows_its_own_index_and_is_forced_to_be_a_cluster_only_after_revert() -> Result<()> {
    let mut cluster = start_etcd_cluster().await?;
    let member = cluster.member(0);
    let url = member.client_url().to_owned();
    switch_and_forward(member).await?;
    write(&url, "key", "forwarded").await?;
    let own = retry("a status", WAIT, async || {
        lazy_clients(&url)?.status().await
    })
    .await?;
    let etcd_url = cluster.members()[1].client_url();
    let etcd = retry("a status", WAIT, async || {
        let mut clients = lazy_clients(etcd_url)?;
        clients.kv.range(get("key")).await?;
        clients.status().await
    });
    let etcd = etcd.await?;
    let index = own.raft_index.max(own.raft_applied_index);
    ensure!(index < etcd.raft_index, "{own:?}, {etcd:?}");
    for index in 0..3 {
        cluster.member(index).kill()?;
    }
    let member = cluster.member(0);
    member.add_flag("--force-new-cluster");
    expect_failed_start(member, 1, "has only forwarded its clients").await?;
    import("revert", member)?;
    member.start().await?;
    write(&url, "key", "alone").await
}

#[tokio::test]
async fn a_member_with_another_engine_exits_without_ending_the_wait() -> Result<()> {
    let mut cluster = start_etcd_cluster().await?;
    let url = cluster.members()[0].client_url().to_owned();
    switch_and_forward(cluster.member(0)).await?;
    // The second member meets one that waits, and the third two that have started.
    for index in [1, 2] {
        let member = cluster.member(index);
        member.stop().await?;
        member.set_target(Target::MetaStore(Engine::Memory));
        expect_failed_start(member, 1, "has switched with --storage-engine=rocksdb").await?;
        ensure!(!member.data_dir().join("proxy").exists(), "it has started");
        import("revert", member)?;
        switch_and_start(member).await?;
        write(&url, "key", "value").await?;
    }
    Ok(())
}

#[tokio::test]
async fn empty_members_neither_start_beside_etcd_nor_end_a_wait() -> Result<()> {
    let mut cluster = start_etcd_cluster().await?;
    // The third member then knows that all have run.
    write(cluster.members()[2].client_url(), "key", "etcd").await?;
    for index in [0, 1] {
        let empty = cluster.member(index);
        empty.kill()?;
        fs::remove_dir_all(empty.data_dir())?;
        empty.set_target(METASTORE);
        // A service manager starts it again.
        for _ in 0..2 {
            expect_failed_start(empty, 1, "has already been bootstrapped").await?;
        }
    }
    cluster.member(2).kill()?;
    cluster.start_members(0..2).await?;
    let member = cluster.member(2);
    relaunch(member, METASTORE).await?;
    wait_for_log(member, WAITING).await?;
    // Only a member that has decided to go on waiting logs this.
    wait_for_log(member, r#""unreachable":[]"#).await?;
    ensure!(!member.data_dir().join("proxy").exists(), "it has started");
    Ok(())
}
