//! `metastore backup` beside three members of etcd, with one fault after the other.
//!
//! After each fault the backups must offer the present again. Then both ends of each new window,
//! and a time between them, must restore a state that etcd had at that time, by its own hash.

mod clients;

use std::fs;
use std::ops::{ControlFlow, RangeInclusive};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::soak;
use metastore_cluster_tests::verify::urls;
use metastore_harness::requests::put;
use metastore_harness::{
    Clients, Cluster, Process, Signal, Spec, Target, cache_directory, connect, metastore_binary,
    reference_binary,
};
use metastore_snapshot::{
    Integrity, SnapshotFile, hash_kv, hash_kv_with_later_records, read_revision,
};
use rand::RngExt;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::{
    CONTINUED, VERIFIED, WAIT, count_kept, directory, restore_etcd, save_snapshot, save_state,
    start_backup, stop_backup,
};
use crate::backups::snapshot;
use clients::{Client, State, digest_keys};

const MEMBERS: usize = 3;
/// A change can be received this much later than it was made.
const PRECISION: Duration = Duration::from_secs(3);
/// A write that a fault accompanies or follows lasts this long.
const LOAD: Duration = Duration::from_secs(3);
/// Longer than the command waits for a member.
const PAUSE: Duration = Duration::from_secs(11);
/// The time of undisturbed load after each fault, from the second round on.
const CALM: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy)]
enum Fault {
    KillBackup,
    StopBackup,
    /// While the backup is down, the cluster compacts the changes that it lacks.
    CompactBeyondArchive,
    KillMember,
    /// Two members hang in turn, so that the backup probably uses one of them.
    PauseMembers,
    KillCluster,
    Restore(Restore),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Restore {
    /// The backup sees the revision go back.
    Plain,
    /// While the backup is frozen, the cluster reaches its revision again, with the same last change.
    Disguised,
    WithRaisedRevision,
    /// etcd gets a state of the backups, as the manual describes it.
    FromBackups,
}

const FAULTS: [Fault; 10] = [
    Fault::KillBackup,
    Fault::Restore(Restore::Disguised),
    Fault::KillMember,
    Fault::CompactBeyondArchive,
    Fault::Restore(Restore::Plain),
    Fault::PauseMembers,
    Fault::Restore(Restore::WithRaisedRevision),
    Fault::KillCluster,
    Fault::StopBackup,
    Fault::Restore(Restore::FromBackups),
];

struct Run {
    cluster: Cluster,
    etcdutl: PathBuf,
    client: Client,
    backup: Process,
    flags: Vec<String>,
    /// The windows have been checked up to this time.
    checked_until: SystemTime,
    compared_times: usize,
    times_with_later_compaction: usize,
    restores: usize,
}

impl Run {
    async fn start(etcd: &Path, etcdutl: &Path) -> Result<Self> {
        let flags = ["--heartbeat-interval=300", "--election-timeout=2000"];
        let mut cluster = Cluster::prepare(&Spec::new(Target::Etcd, MEMBERS).with_flags(flags))?;
        for index in 0..MEMBERS {
            cluster.member(index).set_binary(Some(etcd.to_owned()));
        }
        cluster.start_members(0..MEMBERS).await?;

        // A backup begins every minute, unless a fault begins one.
        let flags = vec!["--verify".to_owned(), "--backup-retention=4m".to_owned()];
        Ok(Self {
            client: Client::start(&urls(&cluster)).await?,
            backup: start_backup(&cluster, &flags).await?,
            cluster,
            etcdutl: etcdutl.to_owned(),
            flags,
            checked_until: SystemTime::UNIX_EPOCH,
            compared_times: 0,
            times_with_later_compaction: 0,
            restores: 0,
        })
    }

    async fn inject(&mut self, fault: Fault) -> Result<()> {
        let victim = self.client.random.random_range(0..MEMBERS);
        match fault {
            Fault::KillBackup | Fault::StopBackup | Fault::CompactBeyondArchive => {
                match fault {
                    Fault::StopBackup => stop_backup(&mut self.backup).await?,
                    _ => drop(self.backup.kill()?),
                }
                self.client.run(LOAD).await?;
                if let Fault::CompactBeyondArchive = fault {
                    self.client.compact(self.client.revision()).await?;
                }
                self.backup = start_backup(&self.cluster, &self.flags).await?;
            }
            Fault::KillMember => {
                self.cluster.member(victim).kill()?;
                self.client.run(LOAD).await?;
                self.cluster.member(victim).start().await?;
            }
            Fault::PauseMembers => {
                for index in [victim, (victim + 1) % MEMBERS] {
                    self.cluster.member(index).pause()?;
                    self.client.run(PAUSE).await?;
                    self.cluster.member(index).resume()?;
                }
            }
            Fault::KillCluster => {
                self.kill_members()?;
                self.cluster.start_members(0..MEMBERS).await?;
            }
            Fault::Restore(kind) => self.restore(kind).await?,
        }
        Ok(())
    }

    fn kill_members(&mut self) -> Result<()> {
        (0..MEMBERS).try_for_each(|index| self.cluster.member(index).kill().map(drop))
    }

    async fn restore(&mut self, kind: Restore) -> Result<()> {
        self.restores += 1;
        let file = self.cluster.directory().join("older.db");
        let leader = self.cluster.leader().await?;
        save_snapshot(self.cluster.member(leader).client_url(), &file).await?;
        self.client.put(put("history", "lost")).await?;
        self.client.put(put("last", "the same")).await?;
        let lost_revision = self.client.revision();
        let is_archived = async || Ok(self.read_windows()?.1 >= lost_revision);
        metastore_harness::eventually("the last change is not archived", is_archived).await?;

        match kind {
            Restore::Disguised => self.backup.pause()?,
            Restore::FromBackups => {
                let time = OffsetDateTime::from(self.checked_until).format(&Rfc3339)?;
                let flags = format!("{} --until-time={time}", file.display());
                snapshot(
                    &directory(&self.cluster),
                    &format!("save --backup-dir DIR {flags}"),
                )?;
            }
            Restore::Plain | Restore::WithRaisedRevision => {}
        }
        self.kill_members()?;
        self.client.end_history();
        let flags: &[&str] = match kind {
            Restore::WithRaisedRevision => &["--bump-revision=1000000000", "--mark-compacted"],
            _ => &[],
        };
        restore_etcd(&self.cluster, &self.etcdutl, &file, flags)?;
        let restarted = SystemTime::now();
        self.cluster.start_members(0..MEMBERS).await?;
        self.client.observe(restarted).await?;

        if kind == Restore::Disguised {
            self.client.put(put("history", "restored")).await?;
            self.client.put(put("last", "the same")).await?;
            self.backup.signal(Signal::CONT)?;
            tokio::time::sleep(LOAD).await;
        }
        Ok(())
    }

    /// Returns the times that the backups offer, and the revision at the end of the latest.
    fn read_windows(&self) -> Result<(Vec<RangeInclusive<SystemTime>>, i64)> {
        let mut windows = Vec::new();
        let mut latest = (SystemTime::UNIX_EPOCH, 0);
        for line in snapshot(&directory(&self.cluster), "status DIR")?.lines() {
            let [_, from, until, revision, ..] = Vec::from_iter(line.split(", "))[..] else {
                anyhow::bail!("{line:?} is not a window");
            };
            let from = OffsetDateTime::parse(from, &Rfc3339)?.into();
            let until = OffsetDateTime::parse(until, &Rfc3339)?.into();
            windows.push(from..=until);
            latest = latest.max((until, revision.parse()?));
        }
        Ok((windows, latest.1))
    }

    /// Writes until the backups offer a time after this call, and checks the new windows.
    async fn check(&mut self) -> Result<()> {
        let since = SystemTime::now();
        let windows = loop {
            self.client.run(2 * LOAD).await?;
            let (windows, _) = self.read_windows()?;
            if windows.iter().any(|window| *window.end() > since) {
                break windows;
            }
            ensure!(since.elapsed()? < WAIT, "the backups offer no new time");
        };

        let checked_until = self.checked_until;
        for window in windows
            .iter()
            .filter(|window| *window.end() > checked_until)
        {
            let from = checked_until.max(*window.start());
            let length_ms = u64::try_from(window.end().duration_since(from)?.as_millis())?;
            let between =
                from + Duration::from_millis(self.client.random.random_range(0..=length_ms));
            let mut times = vec![from, between, *window.end()];
            times.retain(|time| *time > checked_until);
            times.dedup();
            for time in times {
                self.check_time(time).await?;
                self.checked_until = self.checked_until.max(time);
            }
        }
        Ok(())
    }

    async fn check_time(&mut self, time: SystemTime) -> Result<()> {
        let text = OffsetDateTime::from(time).format(&Rfc3339)?;
        let path = save_state(&self.cluster, &format!("--until-time={text}"))?;
        let never_cancel = |_| ControlFlow::Continue(());
        let file = SnapshotFile::open(&path, Integrity::Required, &never_cancel)?;
        let revision = read_revision(&file)?;

        let is_of_time = |state: &&State| {
            state.from <= time + Duration::from_millis(1)
                && state.until.is_none_or(|until| time <= until + PRECISION)
        };
        // The backups learn of a compaction up to a second later, so the hash uses etcd's.
        let has_hash = |state: &&State| {
            let hash = hash_kv_with_later_records::<anyhow::Error>(
                &file,
                &|_| Ok(()),
                revision,
                state.compact_revision,
                &never_cancel,
            );
            state.revision == revision && hash.is_ok_and(|hash| hash.hash == state.hash)
        };
        let states = Vec::from_iter(self.client.states.iter().filter(is_of_time));
        if states.iter().any(has_hash) {
            self.compared_times += 1;
            return Ok(());
        }

        // The file can also have a compaction that etcd made just after the time. etcd never had a
        // hash for that combination, so the keys themselves are compared.
        let compacted = hash_kv(&file, 0, &never_cancel)?.compact_revision;
        let has_compaction =
            |state: &State| state.compact_revision == compacted && state.from <= time + PRECISION;
        let keys = digest_served_keys(&path, revision).await?;
        let has_keys = |state: &&State| {
            state.revision == revision && state.compact_revision < compacted && state.keys == keys
        };
        ensure!(
            states.iter().any(has_keys) && self.client.states.iter().any(has_compaction),
            "{text} restores revision {revision}, compacted at {compacted}, with the keys {keys} and the hash of none of {states:?}"
        );
        self.times_with_later_compaction += 1;
        Ok(())
    }

    /// Checks the log of all processes of the command, and returns what they have done.
    fn summarize(&self) -> Result<String> {
        let log = fs::read_to_string(self.cluster.directory().join("backup.log"))?;
        let failure = log.lines().find(|line| line.contains(r#""level":"error""#));
        ensure!(failure.is_none(), "{failure:?}");
        let kept = count_kept(&directory(&self.cluster))?;
        ensure!(
            kept <= self.restores,
            "{kept} losses are reported after {} restores",
            self.restores
        );

        let count = |text| log.matches(text).count();
        Ok(format!(
            "{} states, {} restores of etcd, {} offered times with etcd's hash, {} with its keys and a later compaction, {} snapshots, {} verified, {} without a hash, {} continued, {kept} kept",
            self.client.states.len(),
            self.restores,
            self.compared_times,
            self.times_with_later_compaction,
            count("saved a snapshot"),
            count(VERIFIED),
            count("it has no hash"),
            count(CONTINUED),
        ))
    }

    /// Runs for the duration of a soak test, and at least until each fault has happened.
    async fn inject_faults(&mut self) -> Result<usize> {
        let since = Instant::now();
        self.backup.wait_for_text("saved a snapshot", WAIT).await?;
        self.check().await?;

        let mut faults = 0;
        while faults < FAULTS.len() || since.elapsed() < soak::duration() {
            let fault = FAULTS[faults % FAULTS.len()];
            let step = async {
                self.inject(fault).await?;
                if faults >= FAULTS.len() {
                    self.client.run(CALM).await?;
                }
                self.check().await?;
                self.summarize()
            };
            step.await
                .with_context(|| format!("fault {faults}: {fault:?}"))?;
            faults += 1;
        }
        Ok(faults)
    }
}

async fn digest_served_keys(file: &Path, revision: i64) -> Result<u64> {
    let mut command = Command::new(metastore_binary()?);
    command
        .args(["snapshot", "serve", "--reserve-bytes=0"])
        .arg(file);
    command.env("TMPDIR", file.parent().context("a directory")?);
    let mut server = Process::spawn("serve", &mut command, &file.with_extension("log"))?;

    let url = server
        .wait_for_line(|line| line.starts_with("unix://"), WAIT)
        .await?;
    digest_keys(&mut Clients::new(connect(&url).await?), revision).await
}

async fn run_beside(version: &str, etcd: &Path, etcdutl: &Path) -> Result<()> {
    let mut run = Run::start(etcd, etcdutl).await?;
    let faults = run.inject_faults().await;
    let faults = faults.with_context(|| run.backup.tail(40))?;

    let summary = run.summarize()?;
    ensure!(
        !summary.contains(" 0 verified") && !summary.contains(" 0 continued"),
        "{summary}"
    );
    soak::report(&format!("etcd {version}: {faults} faults, {summary}"));
    Ok(())
}

/// `run.sh` builds the version that is in the name of the case.
async fn run_beside_older(version: &str) -> Result<()> {
    let directory = cache_directory()?.join("older-etcd").join(version);
    run_beside(
        version,
        &directory.join("server"),
        &directory.join("etcdutl"),
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs for minutes: make soak"]
async fn soak_beside_etcd_3_5_36() -> Result<()> {
    run_beside_older("3.5.36").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs for minutes: make soak"]
async fn soak_beside_etcd_3_6_17() -> Result<()> {
    run_beside_older("3.6.17").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs for minutes: make soak"]
async fn soak_beside_the_reference() -> Result<()> {
    run_beside(
        "3.7",
        &reference_binary("etcd")?,
        &reference_binary("etcdutl")?,
    )
    .await
}
