//! `metastore migrate` during failures: unreachable endpoints, members that exit, a source that still receives writes,
//! and an early end.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use metastore_conformance::build::{physical_compaction, put};
use metastore_conformance::{Session, expect, runtime, start_cluster, targets};
use metastore_harness::{Cluster, Exit, Port, Process, Signal, Spec, Target, metastore_binary};

use super::users::{Shared, rights, shared};
use super::{engine_flag, etcd_with_history, identity_flags, output, to_strings, write_history};
use crate::auth::enable_auth;
use crate::auth::steps::{change_password, disable, enable, grant_role, user_add};

const WAIT: Duration = Duration::from_secs(60);

/// Writes keys, and retries each write during an election. Returns the last revision.
async fn write(root: &Session, prefix: &str) -> Result<i64> {
    let mut revision = 0;
    let started = Instant::now();
    for number in 0..30 {
        revision = loop {
            match root
                .put(put(format!("{prefix}{number}"), vec![7; 900]))
                .await
            {
                Ok(response) => break response.header.unwrap_or_default().revision,
                Err(status) => ensure!(started.elapsed() < WAIT, "{status}"),
            }
        };
    }
    Ok(revision)
}

/// Returns revision, hash and last compaction of a cluster with authentication.
async fn content(cluster: &Shared, index: usize) -> Result<(i64, u32, i64)> {
    let t = Session::open(cluster.clone(), index).await?;
    let root = t.authenticated("root", "root").await?;
    let hash = root.hash_kv(0).await?;
    Ok((hash.hash_revision, hash.hash, hash.compact_revision))
}

/// Starts a migration to the only member of `cluster`, and waits until it replicates the source. A user is always set.
async fn start_migration(cluster: &mut Cluster, endpoints: &str) -> Result<Process> {
    start_migration_with(cluster, endpoints, &[], "following the source").await
}

/// Like [`start_migration`], with additional flags and another line of output to wait for.
async fn start_migration_with(
    cluster: &mut Cluster,
    endpoints: &str,
    flags: &[&str],
    message: &str,
) -> Result<Process> {
    let mut arguments = to_strings(["migrate", "--from", endpoints]);
    arguments.extend(flags.iter().map(|flag| (*flag).to_owned()));
    arguments.extend(identity_flags(cluster, 0));
    arguments.extend(engine_flag(cluster.target()));
    let mut command = std::process::Command::new(metastore_binary()?);
    command
        .args(&arguments)
        .env("METASTORE_SOURCE_USER", "root:root");
    let log = cluster.directory().join("migrate.log");
    let mut migration = Process::spawn("migrate", &mut command, &log)?;
    let is_message = |line: &str| line.contains(message);
    migration.wait_for_line(is_message, WAIT).await?;
    Ok(migration)
}

/// Lets the migration finish, and waits until it has copied everything.
async fn finish(mut migration: Process) -> Result<()> {
    migration.signal(Signal::INT)?;
    let exit = migration.wait(WAIT).await?;
    ensure!(exit == Exit::Code(0), "{}", migration.tail(20));
    Ok(())
}

#[test]
fn an_aborted_migration_can_be_restarted() -> Result<()> {
    runtime()?.block_on(async {
        let etcd = etcd_with_history().await?;
        let url = etcd.members()[0].client_url();
        for target in targets()? {
            let mut cluster = Cluster::prepare(&Spec::new(target, 1))?;
            let mut aborted = start_migration(&mut cluster, url).await?;
            // The process must receive both signals at the same time, because the first one alone lets it finish.
            aborted.pause()?;
            for signal in [Signal::INT, Signal::TERM, Signal::CONT] {
                aborted.signal(signal)?;
            }
            let exit = aborted.wait(WAIT).await?;
            ensure!(exit == Exit::Code(1), "{}", aborted.tail(20));
            let has_data = cluster.members()[0].data_dir().exists();
            ensure!(!has_data, "what was given up is left");

            start_migration(&mut cluster, url).await?.kill()?;
            finish(start_migration(&mut cluster, url).await?).await?;
            cluster.member(0).start().await?;
            expect(
                "taken over",
                super::content(&cluster, 0).await?,
                super::content(&etcd, 0).await?,
            )?;
        }
        Ok(())
    })
}

#[test]
fn a_cluster_with_users_is_migrated_despite_failed_members() -> Result<()> {
    runtime()?.block_on(async {
        for target in targets()? {
            migrate_during_failures(target).await?;
        }
        Ok(())
    })
}

async fn migrate_during_failures(target: Target) -> Result<()> {
    let spec = Spec::new(Target::Etcd, 3).with_flags(["--bcrypt-cost=4"]);
    let etcd = start_cluster(&spec).await?;
    write_history(&mut etcd.clients(2).await?, 77).await?;
    // No process listens on this port.
    let unused_port = Port::reserve()?;
    let mut endpoints = vec![unused_port.url()];
    endpoints.extend(
        etcd.members()
            .iter()
            .map(|member| member.client_url().to_owned()),
    );
    let etcd = shared(etcd);
    let t = Session::open(etcd.clone(), 2).await?;
    enable_auth(&t).await?;
    let root = t.authenticated("root", "root").await?;

    let mut cluster = Cluster::prepare(&Spec::new(target, 1))?;
    let migration = start_migration(&mut cluster, &endpoints.join(",")).await?;

    let middle_revision = write(&root, "before").await?;
    root.compact(physical_compaction(middle_revision - 10))
        .await?;
    // The migration reads from this member.
    etcd.lock().await.member(0).kill()?;
    write(&root, "after").await?;
    for step in [
        user_add("late", "late"),
        grant_role("late", "keys"),
        change_password("late", "later"),
    ] {
        step.execute(&root).await?;
    }
    finish(migration).await?;

    cluster.member(0).start().await?;
    let cluster = shared(cluster);
    expect(
        "taken over",
        content(&cluster, 0).await?,
        content(&etcd, 2).await?,
    )?;
    expect("users", rights(&cluster, 0).await?, rights(&etcd, 2).await?)?;
    let t = Session::open(cluster, 0).await?;
    t.authenticated("late", "later").await.map(drop)
}

/// Users, roles and their revision do not change afterwards.
#[test]
fn authentication_that_is_enabled_during_a_migration_is_migrated() -> Result<()> {
    runtime()?.block_on(async {
        for target in targets()? {
            let spec = Spec::new(Target::Etcd, 1).with_flags(["--bcrypt-cost=4"]);
            let etcd = start_cluster(&spec).await?;
            write_history(&mut etcd.clients(0).await?, 77).await?;
            let etcd = shared(etcd);
            let t = Session::open(etcd.clone(), 0).await?;
            enable_auth(&t).await?;
            disable()
                .execute(&t.authenticated("root", "root").await?)
                .await?;

            let mut cluster = Cluster::prepare(&Spec::new(target, 1))?;
            let migration = start_migration(&mut cluster, t.url()).await?;
            enable().execute(&t).await?;
            finish(migration).await?;

            cluster.member(0).start().await?;
            let migrated = rights(&shared(cluster), 0).await?;
            expect("users", migrated, rights(&etcd, 0).await?)?;
        }
        Ok(())
    })
}

/// The caller reads the progress from the output, and cannot send signals.
#[test]
fn a_file_finishes_a_migration_which_can_disable_authentication() -> Result<()> {
    runtime()?.block_on(async {
        let spec = Spec::new(Target::Etcd, 1).with_flags(["--bcrypt-cost=4"]);
        let etcd = shared(start_cluster(&spec).await?);
        let t = Session::open(etcd.clone(), 0).await?;
        enable_auth(&t).await?;
        for target in targets()? {
            let mut cluster = Cluster::prepare(&Spec::new(target, 1))?;
            let file = cluster.directory().join("switch-over");
            std::fs::write(&file, "")?;
            let until_flag = format!("--until={}", file.display());
            let flags = [until_flag.as_str(), "--json", "--disable-auth"];
            let replicating_stage = r#""stage":"Following""#;
            let mut migration =
                start_migration_with(&mut cluster, t.url(), &flags, replicating_stage).await?;
            std::fs::write(&file, "true")?;
            let exit = migration.wait(WAIT).await?;
            ensure!(exit == Exit::Code(0), "{}", migration.tail(20));

            cluster.member(0).start().await?;
            // Clients need no authentication.
            write_history(&mut cluster.clients(0).await?, 78).await?;
        }
        Ok(())
    })
}

/// Follows the documented procedure.
#[test]
fn three_members_start_with_the_data_of_one_migration() -> Result<()> {
    runtime()?.block_on(async {
        let etcd = etcd_with_history().await?;
        let expected = super::content(&etcd, 0).await?;
        for target in targets()? {
            let mut cluster = Cluster::prepare(&Spec::new(target, 3))?;
            let file = cluster.directory().join("final.db").display().to_string();
            let url = etcd.members()[0].client_url();
            for index in 0..3 {
                let mut arguments = match index {
                    0 => to_strings(["migrate", "--once", "--from", url, "--save", &file]),
                    _ => to_strings(["snapshot", "restore", &file]),
                };
                arguments.extend(identity_flags(&mut cluster, index));
                arguments.extend(engine_flag(target));
                output(metastore_binary()?, &arguments).await?;
                cluster.member(index).launch()?;
            }
            for index in 0..3 {
                cluster.member(index).ready().await?;
            }
            for index in 0..3 {
                expect(
                    "taken over",
                    super::content(&cluster, index).await?,
                    expected.clone(),
                )?;
            }
            write_history(&mut cluster.clients(2).await?, 78).await?;
        }
        Ok(())
    })
}
