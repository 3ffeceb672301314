//! The served past is private, and does not change.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_harness::requests::{IntoOp, compaction, delete, get, put, txn};
use metastore_harness::{Clients, Exit, Signal, eventually};
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::{
    AlarmRequest, AlarmType, AuthEnableRequest, LeaseGrantRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, MemberAddRequest, PutRequest,
};

use super::scene::{METASTORE, Scene, WAIT, revision_of};
use crate::damage_while_running::etcdctl;

/// Returns the lines of the kernel's tables for the TCP sockets of a process.
fn tcp_sockets(process: u32) -> Result<Vec<String>> {
    let files = fs::read_dir(format!("/proc/{process}/fd"))?.flatten();
    let links = Vec::from_iter(files.filter_map(|file| fs::read_link(file.path()).ok()));
    let table = |name| fs::read_to_string(format!("/proc/{process}/net/{name}"));
    let tables = table("tcp")? + &table("tcp6").unwrap_or_default();
    let own = tables.lines().filter(|line| {
        let inode = line.split_whitespace().nth(9).unwrap_or_default();
        links.contains(&format!("socket:[{inode}]").into())
    });
    Ok(own.map(str::to_owned).collect())
}

fn is_private(path: &Path) -> Result<bool> {
    Ok(path.metadata()?.permissions().mode() & 0o077 == 0)
}

async fn expect_no_writes(past: &mut Clients, lease: i64) -> Result<()> {
    let nested = txn([], [], [txn([], [put("k", "v").op()], []).op()]);
    let alarm = AlarmRequest {
        action: AlarmAction::Activate.into(),
        alarm: AlarmType::Corrupt.into(),
        member_id: 1,
    };
    let grant = LeaseGrantRequest { id: 0, ttl: 60 };
    let errors = [
        past.kv.put(put("k", "v")).await.err(),
        past.kv.delete_range(delete("leased")).await.err(),
        past.kv.txn(nested).await.err(),
        past.kv.compact(compaction(2)).await.err(),
        past.lease.lease_grant(grant).await.err(),
        past.lease
            .lease_revoke(LeaseRevokeRequest { id: lease })
            .await
            .err(),
        past.maintenance.alarm(alarm).await.err(),
        past.cluster
            .member_add(MemberAddRequest::default())
            .await
            .err(),
        past.auth.auth_enable(AuthEnableRequest {}).await.err(),
    ];
    for (position, error) in errors.iter().enumerate() {
        let is_rejected = error
            .as_ref()
            .is_some_and(|it| it.message().contains("read-only"));
        ensure!(is_rejected, "request {position}: {error:?}");
    }

    past.kv.txn(txn([], [get("k").op()], [])).await?;
    past.maintenance.alarm(AlarmRequest::default()).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_served_past_is_private_and_does_not_change() -> Result<()> {
    let scene = Scene::start(METASTORE).await?;
    let member = &scene.cluster.members()[0];
    let file = scene.cluster.directory().join("past.db");
    let mut live = scene.clients().await?;
    let mut lease = 0;
    eventually("the lease ends before each snapshot", async || {
        let grant = LeaseGrantRequest { id: 0, ttl: 2 };
        lease = live.lease.lease_grant(grant).await?.get_ref().id;
        let request = put("leased", "value");
        live.kv.put(PutRequest { lease, ..request }).await?;
        etcdctl(member, &["snapshot", "save", &file.to_string_lossy()])?;
        Ok(live.kv.range(get("leased")).await?.get_ref().count == 1)
    })
    .await?;

    let socket = scene.cluster.directory().join("socket");
    let flag = format!("--socket={}", socket.display());
    fs::write(&socket, "notes")?;
    scene.expect_error(&format!("snapshot serve {flag}"), &file, "is no socket")?;
    fs::remove_file(&socket)?;
    scene.expect_error(
        "snapshot serve --reserve-bytes=900000Gi",
        &file,
        "--temp-dir",
    )?;

    let (mut killed, _) = scene.serve(&file, &flag).await?;
    let abandoned = scene.copies()?;
    killed.kill()?;
    ensure!(abandoned.len() == 1 && abandoned[0].exists());
    let (mut process, mut past) = scene.serve(&file, &flag).await?;
    let copies = scene.copies()?;
    ensure!(copies.len() == 1 && copies != abandoned, "{copies:?}");
    ensure!(is_private(&copies[0])? && is_private(&socket)?);
    ensure!(tcp_sockets(process.id())?.is_empty());
    ensure!(!tcp_sockets(member.process_id().unwrap_or_default())?.is_empty());

    let second = scene
        .command(&format!("snapshot serve {flag}"), &file)?
        .output()?;
    ensure!(String::from_utf8(second.stderr)?.contains("is in use"));
    ensure!(scene.copies()? == copies);

    let revision = revision_of(&mut past).await?;
    expect_no_writes(&mut past, lease).await?;
    let request = LeaseTimeToLiveRequest {
        id: lease,
        keys: false,
    };
    eventually("the lease has time left", async || {
        Ok(past.lease.lease_time_to_live(request).await?.get_ref().ttl <= 0)
    })
    .await?;
    // Up to a second is left, and a member looks for expired leases twice a second.
    tokio::time::sleep(Duration::from_secs(2)).await;
    ensure!(past.kv.range(get("leased")).await?.get_ref().count == 1);
    ensure!(revision_of(&mut past).await? == revision);

    process.signal(Signal::INT)?;
    ensure!(process.wait(WAIT).await? == Exit::Code(0));
    ensure!(scene.copies()?.is_empty() && !socket.exists());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hangup_removes_the_copy_unless_it_is_ignored() -> Result<()> {
    let scene = Scene::start(METASTORE).await?;
    let serve = scene.command("snapshot serve", &scene.backups)?;
    let start = async |disposition: &str| {
        let mut command = Command::new("env");
        command.arg(disposition).env("TMPDIR", &scene.temp);
        command.arg(serve.get_program()).args(serve.get_args());
        scene.start_server(command).await
    };

    let (mut process, _) = start("--default-signal=HUP").await?;
    process.signal(Signal::HUP)?;
    ensure!(process.wait(WAIT).await? == Exit::Code(0));
    ensure!(scene.copies()?.is_empty());

    let (process, mut past) = start("--ignore-signal=HUP").await?;
    process.signal(Signal::HUP)?;
    revision_of(&mut past).await?;
    // A handler could still act later. The kernel discards an ignored signal at once.
    let status = fs::read_to_string(format!("/proc/{}/status", process.id()))?;
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = u64::from_str_radix(ignored.unwrap_or_default().trim(), 16)?;
    ensure!(ignored & 1 == 1, "{status}");
    Ok(())
}
