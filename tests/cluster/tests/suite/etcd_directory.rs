//! Members continue with the data directories of real etcds, which were stopped or killed in different states.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, retry};
use metastore_cluster_tests::faults::expect_failed_start;
use metastore_cluster_tests::load::{Load, LoadOptions};
use metastore_cluster_tests::verify::{finish_and_verify, urls, wait_caught_up};
use metastore_harness::requests::{PutExt, compaction, put};
use metastore_harness::{Cluster, Exit, Member, Spec, Target, metastore_binary, reference_binary};
use metastore_proto::authpb::Permission;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::{
    AlarmRequest, AlarmType, AuthRoleAddRequest, AuthRoleGrantPermissionRequest,
    AuthRoleListRequest, AuthStatusRequest, AuthUserAddRequest, AuthUserGetRequest,
    AuthUserGrantRoleRequest, AuthUserListRequest, HashKvRequest, LeaseGrantRequest,
    LeaseLeasesRequest, LeaseTimeToLiveRequest, MemberAddRequest, MemberListRequest,
};

use crate::offline::save;
use crate::switch::{expect_fence, import};

const WAIT: Duration = Duration::from_secs(60);

/// Lets all members run MetaStore from their next start on, with the same flags.
fn replace_etcd(cluster: &mut Cluster, engine: &str) -> Result<()> {
    for index in 0..cluster.members().len() {
        let member = cluster.member(index);
        member.set_binary(Some(metastore_binary()?));
        let engine = format!("--storage-engine={engine}");
        member.add_flag(engine);
    }
    Ok(())
}

/// Returns what clients see of a member, without what changes at each start.
async fn visible_state(url: &str) -> Result<Vec<String>> {
    let mut clients = lazy_clients(url)?;
    let revision = wait_caught_up(&mut clients).await?;
    let hash = clients
        .maintenance
        .hash_kv(HashKvRequest { revision })
        .await?;
    let hash = hash.into_inner();
    let members = MemberListRequest { linearizable: true };
    let members = clients.cluster.member_list(members).await?.into_inner();
    let header = members.header.context("a header")?;
    let alarms = AlarmRequest {
        action: AlarmAction::Get.into(),
        ..AlarmRequest::default()
    };
    let alarms = clients.maintenance.alarm(alarms).await?.into_inner();
    let users = clients.auth.user_list(AuthUserListRequest {}).await?;
    let users = users.into_inner().users;
    let roles = clients.auth.role_list(AuthRoleListRequest {}).await?;
    let auth = clients.auth.auth_status(AuthStatusRequest {}).await?;
    let auth = auth.into_inner();
    let mut state = vec![
        format!(
            "cluster {:x}, member {:x}",
            header.cluster_id, header.member_id
        ),
        format!(
            "revision {revision}, hash {} after {}",
            hash.hash, hash.compact_revision
        ),
        format!("members {:?}", members.members),
        format!("alarms {:?}", alarms.alarms),
        format!("users {users:?}, roles {:?}", roles.into_inner().roles),
        format!("auth {} at revision {}", auth.enabled, auth.auth_revision),
    ];
    for name in users {
        let request = AuthUserGetRequest { name: name.clone() };
        let user = clients.auth.user_get(request).await?.into_inner();
        state.push(format!("{name} has {:?}", user.roles));
    }
    let leases = clients.lease.lease_leases(LeaseLeasesRequest {}).await?;
    let mut leases = leases.into_inner().leases;
    leases.sort_by_key(|lease| lease.id);
    for lease in leases {
        let request = LeaseTimeToLiveRequest {
            id: lease.id,
            keys: true,
        };
        let lease = clients.lease.lease_time_to_live(request).await?;
        let mut lease = lease.into_inner();
        lease.keys.sort();
        state.push(format!(
            "lease {} of {} s: {:?}",
            lease.id, lease.granted_ttl, lease.keys
        ));
    }
    Ok(state)
}

/// Returns the files of etcd in a data directory with their content.
fn etcd_files(data_dir: &Path) -> Result<Vec<(PathBuf, Vec<u8>)>> {
    let mut files = Vec::new();
    for directory in ["member/snap", "member/wal"] {
        for entry in fs::read_dir(data_dir.join(directory))? {
            let path = entry?.path();
            // The fence is a directory.
            if path.is_file() {
                files.push((path.clone(), fs::read(path)?));
            }
        }
    }
    files.sort();
    Ok(files)
}

/// Starts etcd on a copy of the only member's directory, and MetaStore on the directory itself. Both must show the same
/// state, and etcd's files must not change.
async fn continues_like_etcd(cluster: &mut Cluster, engine: &str) -> Result<()> {
    let member = cluster.member(0);
    let (url, data_dir) = (member.client_url().to_owned(), member.data_dir().to_owned());
    let copy = data_dir.with_extension("copy");
    let copied = Command::new("cp")
        .arg("--recursive")
        .args([&data_dir, &copy])
        .status()?;
    ensure!(copied.success(), "cp: {copied}");
    let flag = format!("--data-dir={}", copy.display());
    member.add_flag(flag);
    member.start().await?;
    let expected = visible_state(&url).await?;
    member.stop().await?;
    member.flags_mut().pop();
    let before = etcd_files(&data_dir)?;
    replace_etcd(cluster, engine)?;
    let member = cluster.member(0);
    // The second start uses what the first one has imported.
    for imports in [true, false] {
        member.start().await?;
        let log = member.process()?.tail(usize::MAX);
        let has_imported = log.contains("imported the data of etcd");
        ensure!(has_imported == imports, "{log}");
        let actual = visible_state(&url).await?;
        ensure!(actual == expected, "{actual:#?} instead of {expected:#?}");
        let exit = member.stop().await?;
        ensure!(exit == Exit::Signal(15), "{exit:?}");
    }
    ensure!(
        etcd_files(&data_dir)? == before,
        "etcd's files were changed"
    );
    Ok(())
}

/// Kills an etcd cluster under load, of which one member has stopped earlier, and continues it with MetaStore.
async fn continues_without_losing_a_write(engine: &str) -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(Target::Etcd, 3)).await?;
    let endpoints = urls(&cluster);
    let load = Load::start("etcd", &endpoints, &LoadOptions::light())?;
    load.progress(300, WAIT).await?;
    cluster.member(1).kill()?;
    load.progress(300, WAIT).await?;
    for index in [0, 2] {
        cluster.member(index).kill()?;
    }
    replace_etcd(&mut cluster, engine)?;
    cluster.start_members(0..3).await?;
    load.progress(100, WAIT).await?;
    finish_and_verify(load, &endpoints).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_etcds_continue_on_rocksdb_without_losing_a_write() -> Result<()> {
    continues_without_losing_a_write("rocksdb").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_etcds_continue_in_memory_without_losing_a_write() -> Result<()> {
    continues_without_losing_a_write("memory").await
}

/// Creates users, leases, keys and an alarm, and starts a compaction that takes minutes.
async fn fill(url: &str) -> Result<()> {
    let mut clients = lazy_clients(url)?;
    for id in [5, 7] {
        let grant = LeaseGrantRequest { id, ttl: 3_600 };
        clients.lease.lease_grant(grant).await?;
    }
    for number in 0..600 {
        let request = put(format!("key{}", number % 50), format!("value {number}"))
            .with_lease([0, 5, 7][number % 3]);
        clients.kv.put(request).await?;
    }
    let role = AuthRoleAddRequest {
        name: "reader".to_owned(),
    };
    clients.auth.role_add(role).await?;
    let permission = AuthRoleGrantPermissionRequest {
        name: "reader".to_owned(),
        perm: Some(Permission {
            key: "key".into(),
            range_end: "kez".into(),
            ..Permission::default()
        }),
    };
    clients.auth.role_grant_permission(permission).await?;
    let user = AuthUserAddRequest {
        name: "alice".to_owned(),
        password: "secret".to_owned(),
        ..AuthUserAddRequest::default()
    };
    clients.auth.user_add(user).await?;
    let role_grant = AuthUserGrantRoleRequest {
        user: "alice".to_owned(),
        role: "reader".to_owned(),
    };
    clients.auth.user_grant_role(role_grant).await?;
    clients.kv.compact(compaction(400)).await?;
    let alarm = AlarmRequest {
        action: AlarmAction::Activate.into(),
        member_id: 7,
        alarm: AlarmType::Nospace.into(),
    };
    clients.maintenance.alarm(alarm).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_etcd_continues_with_all_its_state_and_can_return_to_etcd() -> Result<()> {
    let slow_compaction = [
        "--compaction-batch-limit=10",
        "--compaction-sleep-interval=5s",
    ];
    let spec = Spec::new(Target::Etcd, 1).with_flags(slow_compaction);
    let mut cluster = Cluster::start(&spec).await?;
    let url = cluster.members()[0].client_url().to_owned();
    fill(&url).await?;
    cluster.member(0).kill()?;
    continues_like_etcd(&mut cluster, "rocksdb").await?;
    // The member returns to etcd.
    let member = cluster.member(0);
    let engine = member.flags_mut().pop().context("a flag")?;
    member.set_binary(None);
    expect_fence(member).await?;
    import("revert", member)?;
    member.start().await?;
    wait_caught_up(&mut lazy_clients(&url)?).await?;
    member.stop().await?;
    // Its data is imported again.
    member.flags_mut().push(engine);
    member.set_binary(Some(metastore_binary()?));
    member.start().await?;
    let log = member.process()?.tail(usize::MAX);
    ensure!(log.contains("imported the data of etcd"), "{log}");
    Ok(())
}

/// With these flags, etcd writes to its database only when it stops.
const RARE_WRITES: [&str; 2] = [
    "--backend-batch-interval=1h",
    "--backend-batch-limit=1000000",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_database_is_rejected_because_the_log_may_contain_writes() -> Result<()> {
    let spec = Spec::new(Target::Etcd, 1).with_flags(RARE_WRITES);
    // `Cluster::start` would wait for the storage version, which etcd only sets after a write to its database.
    let mut cluster = Cluster::prepare(&spec)?;
    cluster.member(0).start().await?;
    let mut clients = lazy_clients(cluster.members()[0].client_url())?;
    clients.kv.put(put("key", "value")).await?;
    cluster.member(0).kill()?;
    replace_etcd(&mut cluster, "memory")?;
    expect_failed_start(cluster.member(0), 1, "is still empty: start etcd again").await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_only_etcds_log_contains_is_added() -> Result<()> {
    const LEARNER: &str = "http://127.0.0.1:9";
    let mut cluster = Cluster::start(&Spec::new(Target::Etcd, 1)).await?;
    let member = cluster.member(0);
    member.stop().await?;
    member.flags_mut().extend(RARE_WRITES.map(Into::into));
    member.start().await?;
    let mut clients = lazy_clients(member.client_url())?;
    let addition = MemberAddRequest {
        peer_urls: vec![LEARNER.to_owned()],
        is_learner: true,
    };
    clients.cluster.member_add(addition).await?;
    clients.kv.put(put("key", "value")).await?;
    member.kill()?;
    let database = fs::read(member.data_dir().join("member/snap/db"))?;
    let mut parts = database.windows(LEARNER.len());
    ensure!(
        !parts.any(|part| part == LEARNER.as_bytes()),
        "the database contains the new member"
    );
    continues_like_etcd(&mut cluster, "memory").await
}

/// Replaces the data of a stopped member by a snapshot. The ids stay the same.
pub(crate) fn restore_with_etcdutl(
    member: &mut Member,
    file: &Path,
    options: &[&str],
) -> Result<()> {
    const FLAGS: [&str; 5] = [
        "--name=",
        "--data-dir=",
        "--initial-cluster=",
        "--initial-cluster-token=",
        "--initial-advertise-peer-urls=",
    ];
    if member.data_dir().exists() {
        fs::remove_dir_all(member.data_dir())?;
    }
    let flags = member.flags_mut().iter().filter_map(|flag| flag.to_str());
    let restored = Command::new(reference_binary("etcdutl")?)
        .args(["snapshot", "restore"])
        .arg(file)
        .args(flags.filter(|flag| FLAGS.iter().any(|name| flag.starts_with(name))))
        .args(options)
        .output()?;
    ensure!(restored.status.success(), "{restored:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_etcdutl_has_restored_is_continued() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(Target::Etcd, 1)).await?;
    let url = cluster.members()[0].client_url().to_owned();
    for number in 0..100 {
        let request = put(format!("key{}", number % 50), format!("value {number}"));
        lazy_clients(&url)?.kv.put(request).await?;
    }
    let file = cluster.directory().join("snapshot.db");
    retry("a snapshot", WAIT, async || {
        save(&lazy_clients(&url)?, &file).await
    })
    .await?;
    let member = cluster.member(0);
    member.stop().await?;
    restore_with_etcdutl(member, &file, &["--bump-revision=1000", "--mark-compacted"])?;
    continues_like_etcd(&mut cluster, "memory").await
}
