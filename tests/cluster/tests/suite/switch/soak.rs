//! Large clusters are switched under load, with the leader first, second and last, and with a kill at each step.
//!
//! `METASTORE_SWITCH_MEGABYTES` sets the size of the values (1000). `METASTORE_SWITCH_CASE` selects the cases whose name
//! contains it, for example `3 members, leader last, no kills`.

use std::path::Path;
use std::time::{Duration, Instant};
use std::{env, fmt};

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::faults::transfer_leadership;
use metastore_cluster_tests::verify::{same_hashes, urls};
use metastore_cluster_tests::{seeded_random, soak};
use metastore_harness::requests::{IntoOp, put, txn};
use metastore_harness::{Cluster, Exit, Spec, Target};
use metastore_linearizability::{Writes, value_of};
use metastore_proto::etcdserverpb::{HashKvRequest, HashKvResponse};
use rand::RngExt;
use rand::rngs::StdRng;

use super::traffic::Traffic;
use super::{FORWARDING, METASTORE, NO_FURTHER_FAULT, STARTED, has_logged, relaunch};
use crate::etcd_directory::restore_with_etcdutl;
use crate::offline::save;

const WAIT: Duration = Duration::from_secs(300);
const QUOTA: &str = "--quota-backend-bytes=8589934592";

/// Shorter pauses of writes are not reported.
const MIN_REPORTED_PAUSE: Duration = Duration::from_secs(1);
/// A change of etcd's leader takes less.
const LONG_PAUSE: Duration = Duration::from_secs(3);
const MAX_PAUSE: Duration = Duration::from_secs(30);
/// Kills make the members repeat the import once and the transfer twice during that pause.
const MAX_PAUSE_WITH_KILLS: Duration = MAX_PAUSE.saturating_mul(3);

/// The log messages at the beginning and at the end of a step.
const IMPORT: [&str; 2] = ["importing the data of etcd", "imported the data of etcd"];
const TRANSFER: [&str; 2] = [
    "receiving database snapshot",
    "received and saved database snapshot",
];
const READY: &str = "ready to serve client requests";

/// Two thirds of each object are text that all objects have, and one third is random.
const OBJECT_TEXT: &str = r#"{"apiVersion":"v1","kind":"Pod","metadata":{"labels":{"app.kubernetes.io/name":"web"},
"managedFields":[{"manager":"kubelet","operation":"Update","fieldsType":"FieldsV1"}]},"spec":{"containers":[{"name":"main",
"imagePullPolicy":"IfNotPresent","terminationMessagePath":"/dev/termination-log"}],"restartPolicy":"Always"}}"#;
const OBJECTS_PER_TXN: usize = 100;

/// The members that are killed and restarted at each step.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Victims {
    None,
    /// The member that switches. During the transfer of the snapshot, first the receiver and then the sender.
    MetaStore,
    /// Any member that still runs etcd.
    Etcd,
}

#[derive(Clone, Copy)]
struct Case {
    size: usize,
    /// The index of etcd's leader. Members switch in the order of their indexes.
    leader: usize,
    victims: Victims,
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let leader = ["first", "second"].get(self.leader).unwrap_or(&"last");
        let kills = match self.victims {
            Victims::None => "no kills",
            Victims::MetaStore => "kills of MetaStore",
            Victims::Etcd => "kills of etcd",
        };
        write!(f, "{} members, leader {leader}, {kills}", self.size)
    }
}

struct Switch {
    case: Case,
    cluster: Cluster,
    megabytes: u64,
    random: StdRng,
    kills: usize,
    /// The kills that came before the import or the transfer had ended. With little data there are none.
    timely_kills: usize,
}

impl Switch {
    async fn switch_all(&mut self) -> Result<Writes> {
        let Case { size, leader, .. } = self.case;
        let mut traffic = Traffic::start(urls(&self.cluster), WAIT).await?;
        traffic.wait_served(0..size).await?;
        for index in 0..size {
            if index <= leader.min(size / 2) {
                transfer_leadership(&self.cluster, leader).await?;
            }
            self.import(index).await?;
            if index < size / 2 {
                self.wait(index, &mut traffic).await?;
            } else {
                self.start(index).await?;
                traffic.wait_served(0..=index).await?;
            }
        }
        traffic.finish_and_verify().await
    }

    async fn import(&mut self, index: usize) -> Result<()> {
        relaunch(self.cluster.member(index), METASTORE).await?;
        self.wait_for_log(index, &[IMPORT[0]]).await?;
        self.kill_during(IMPORT, index, index, index).await
    }

    async fn wait(&mut self, index: usize, traffic: &mut Traffic) -> Result<()> {
        let size = self.case.size;
        let is_last = index + 1 == size / 2;
        let is_expected =
            |line: &str| line.contains(FORWARDING) && line.contains(NO_FURTHER_FAULT) == is_last;
        let process = self.cluster.member(index).process()?;
        process.wait_for_line(is_expected, WAIT).await?;
        traffic.wait_served(0..size).await?;
        self.kill(index, index)?;
        traffic.wait_served(0..size).await
    }

    async fn start(&mut self, index: usize) -> Result<()> {
        self.wait_for_log(index, &[STARTED]).await?;
        self.kill(index, index)?;
        if index == self.case.size / 2 {
            // This member has the longest log, so it becomes the leader. The import of the first member is outdated.
            for victim in [0, index] {
                self.wait_for_log(0, &[TRANSFER[0], READY]).await?;
                self.kill_during(TRANSFER, 0, victim, index).await?;
            }
        }
        Ok(())
    }

    /// Kills at a random time of a step that `observed` has begun.
    async fn kill_during(
        &mut self,
        [begin, end]: [&str; 2],
        observed: usize,
        victim: usize,
        switching: usize,
    ) -> Result<()> {
        let delay = self.random.random_range(0..=self.megabytes);
        tokio::time::sleep(Duration::from_millis(delay)).await;
        let member = self.cluster.member(observed);
        let is_late = !has_logged(member, begin)? || has_logged(member, end)?;
        let has_killed = self.kill(victim, switching)?;
        self.timely_kills += usize::from(has_killed && !is_late);
        Ok(())
    }

    /// Kills and launches `victim` or an etcd after `switching`, as the case says. Returns whether there was one.
    fn kill(&mut self, victim: usize, switching: usize) -> Result<bool> {
        let etcds = switching + 1..self.case.size;
        let index = match self.case.victims {
            Victims::MetaStore => victim,
            Victims::Etcd if !etcds.is_empty() => self.random.random_range(etcds),
            Victims::Etcd | Victims::None => return Ok(false),
        };
        let member = self.cluster.member(index);
        let exit = member.kill()?;
        ensure!(exit == Exit::Signal(9), "{}: {exit:?}", member.name());
        member.launch()?;
        self.kills += 1;
        Ok(true)
    }

    /// Waits until a member has logged one of these texts.
    async fn wait_for_log(&mut self, index: usize, texts: &[&str]) -> Result<()> {
        let is_expected = |line: &str| texts.iter().any(|text| line.contains(text));
        let process = self.cluster.member(index).process()?;
        process.wait_for_line(is_expected, WAIT).await.map(drop)
    }
}

/// Fills an etcd with objects of 1.5 to 7.5 KB, and saves its snapshot. Returns the hash of the data.
async fn create_snapshot(file: &Path, megabytes: u64) -> Result<HashKvResponse> {
    let cluster = Cluster::start(&Spec::new(Target::Etcd, 1).with_flags([QUOTA])).await?;
    let mut clients = cluster.clients(0).await?;
    let text = OBJECT_TEXT.repeat(20);
    let (mut numbers, mut bytes) = (0_usize.., 0);
    while bytes < megabytes * 1_000_000 {
        let puts = numbers.by_ref().take(OBJECTS_PER_TXN).map(|number| {
            let key = format!("/registry/pods/namespace-{:04}/web-{number}", number / 500);
            let third = 500 + number * 37 % 2_000;
            let value = [&text.as_bytes()[..2 * third], &value_of(&key, third)].concat();
            bytes += value.len() as u64;
            put(key, value).op()
        });
        clients.kv.txn(txn([], puts, [])).await?;
    }
    save(&clients, file).await?;
    same_hashes(&urls(&cluster)).await
}

async fn start_restored_etcds(file: &Path, size: usize) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&Spec::new(Target::Etcd, size).with_flags([QUOTA]))?;
    for index in 0..size {
        restore_with_etcdutl(cluster.member(index), file, &[])?;
    }
    cluster.start_members(0..size).await?;
    cluster.wait_for_versions().await?;
    Ok(cluster)
}

/// Returns the times without an acknowledgement by any member.
fn pauses(writes: &Writes) -> Vec<Duration> {
    let writes = writes.acknowledged.values();
    let mut ends: Vec<Instant> = writes.map(|put| put.sent_at + put.response_time).collect();
    ends.sort_unstable();
    let pauses = ends.windows(2).map(|ends| ends[1] - ends[0]);
    let is_reported = |pause: &Duration| *pause >= MIN_REPORTED_PAUSE;
    pauses.filter(is_reported).collect()
}

async fn run(case: Case, megabytes: u64, file: &Path, hash: HashKvResponse) -> Result<()> {
    let mut switch = Switch {
        case,
        cluster: start_restored_etcds(file, case.size).await?,
        megabytes,
        random: seeded_random(),
        kills: 0,
        timely_kills: 0,
    };
    let writes = switch.switch_all().await;
    let writes = writes.with_context(|| switch.cluster.log_tails(20))?;
    // The members have the same hash of all revisions, so one of them is enough.
    let mut clients = switch.cluster.clients(0).await?;
    let revision = hash.hash_revision;
    let actual = clients.maintenance.hash_kv(HashKvRequest { revision });
    let actual = actual.await?.into_inner();
    ensure!(actual.hash == hash.hash, "{actual:?} instead of {hash:?}");
    let pauses = pauses(&writes);
    soak::report(&format!(
        "{case}, {megabytes} MB: {} writes, pauses {pauses:.1?}, {} kills ({} during an import or a transfer)",
        writes.acknowledged.len(),
        switch.kills,
        switch.timely_kills
    ));
    // The switch pauses writes once, and each kill can remove the quorum until its victim has restarted.
    let allowed = 1 + switch.kills;
    let long = pauses.iter().filter(|pause| **pause >= LONG_PAUSE);
    ensure!(long.count() <= allowed, "writes paused too often");
    let limit = match case.victims {
        Victims::None => MAX_PAUSE,
        Victims::MetaStore | Victims::Etcd => MAX_PAUSE_WITH_KILLS,
    };
    let is_short = |pause: &Duration| *pause < limit;
    ensure!(pauses.iter().all(is_short), "writes paused for too long");
    ensure!(
        case.victims == Victims::None || switch.timely_kills > 0,
        "no kill has interrupted an import or a transfer: use more data"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long, and limits real time: make soak"]
async fn soak_switches_members_in_turn() -> Result<()> {
    let megabytes = env::var("METASTORE_SWITCH_MEGABYTES");
    let megabytes = megabytes.map_or(Ok(1_000), |text| text.parse())?;
    let filter = env::var("METASTORE_SWITCH_CASE").unwrap_or_default();
    let mut cases = Vec::new();
    for victims in [Victims::None, Victims::MetaStore, Victims::Etcd] {
        for size in [3, 5] {
            cases.extend([0, 1, size - 1].map(|leader| Case {
                size,
                leader,
                victims,
            }));
        }
    }
    cases.retain(|case| case.to_string().contains(&filter));
    ensure!(!cases.is_empty(), "no case matches {filter:?}");
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("snapshot.db");
    let hash = create_snapshot(&file, megabytes).await?;
    let mut failed = Vec::new();
    for case in cases {
        if let Err(error) = run(case, megabytes, &file, hash).await {
            eprintln!("Error: {case}: {error:?}");
            failed.push(case.to_string());
        }
    }
    ensure!(failed.is_empty(), "failed: {failed:?}");
    Ok(())
}
