//! The directory of a single member with known keys.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use bytes::Bytes;
use metastore_cluster_tests::client::lazy_clients;
use metastore_harness::requests::{
    IntoOp, all, delete, physical_compaction, put, txn, unchanged_since,
};
use metastore_harness::{Cluster, Engine, Member, Spec, Target, metastore_binary};
use metastore_proto::etcdserverpb::{LeaseGrantRequest, PutRequest};
use metastore_proto::mvccpb::KeyValue;

use super::damage::replace_directory;
use crate::cluster::files;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LastRun {
    /// The oldest keys are only in the state.
    Stopped,
    /// In addition, the newest keys are only in the log.
    Killed,
    /// As `Killed`, but the log has all entries.
    NeverPurged,
}

pub(super) struct Sample {
    pub(super) cluster: Cluster,
    /// The directory `member`, and two copies of it.
    pub(super) member: PathBuf,
    pub(super) older: PathBuf,
    intact: PathBuf,
    pub(super) snapshot: PathBuf,
    pub(super) intact_snapshot: Vec<u8>,
    pub(super) keys: Vec<KeyValue>,
    written: BTreeSet<(Bytes, Bytes)>,
}

impl Sample {
    pub(super) async fn create(engine: Engine, last_run: LastRun) -> Result<Self> {
        let cluster = Cluster::prepare(&Spec::new(Target::MetaStore(engine), 1))?;
        let mut this = Self {
            member: cluster.members()[0].data_dir().join("member"),
            older: cluster.directory().join("older"),
            intact: cluster.directory().join("intact"),
            snapshot: cluster.directory().join("saved.db"),
            intact_snapshot: Vec::new(),
            keys: Vec::new(),
            written: BTreeSet::new(),
            cluster,
        };
        for run in 0..4 {
            this.cluster.member(0).start().await?;
            this.write(run).await?;
            if run == 3 && last_run != LastRun::Stopped {
                this.cluster.member(0).kill()?;
            } else {
                this.cluster.member(0).stop().await?;
            }
            if run == 0 && last_run != LastRun::NeverPurged {
                ensure!(this.save(&[])?.0, "no snapshot");
                fs::remove_dir_all(&this.member)?;
                restore(this.cluster.member(0), engine, &this.snapshot, &[])?;
            } else if run == 1 {
                replace_directory(&this.member, &this.older)?;
            }
        }
        replace_directory(&this.member, &this.intact)?;
        ensure!(this.save(&[])?.0, "no snapshot");
        this.intact_snapshot = fs::read(&this.snapshot)?;
        ensure!(this.read_snapshot().await? == this.keys, "a wrong snapshot");
        Ok(this)
    }

    /// Creates, changes and deletes keys. The second run also fills the first segment of the log.
    async fn write(&mut self, run: usize) -> Result<()> {
        let mut clients = lazy_clients(self.cluster.member(0).client_url())?;
        let grant = LeaseGrantRequest { id: 0, ttl: 86_400 };
        let lease = clients.lease.lease_grant(grant).await?.into_inner().id;
        let new = (0..12).map(|number| (Bytes::from(format!("key{run}-{number}")), 0));
        let changed = self
            .keys
            .get(run)
            .map(|kv| (kv.key.clone(), kv.mod_revision));
        for (key, revision) in new.chain(changed) {
            let seed = self.written.len() as u64 + 1;
            let words =
                (1..400_u64).map(|word| (seed << 32 | word).wrapping_mul(0x9e37_79b9_7f4a_7c15));
            let value: Bytes = words.flat_map(u64::to_le_bytes).collect();
            self.written.insert((key.clone(), value.clone()));
            let lease = if seed.is_multiple_of(5) { lease } else { 0 };
            let request = PutRequest {
                lease,
                ..put(key.clone(), value)
            };
            let padding = if run == 1 { 88_000 } else { 0 };
            let unused = put("unused", vec![1; padding]);
            let unused = txn([unchanged_since("unused", -1)], [unused.op()], []);
            clients
                .kv
                .txn(txn(
                    [unchanged_since(key, revision)],
                    [request.op()],
                    [unused.op()],
                ))
                .await?;
        }
        clients
            .kv
            .delete_range(delete(format!("key0-{}", 9 - run)))
            .await?;
        if run == 2 {
            clients.kv.compact(physical_compaction(30)).await?;
        }
        self.keys = read_keys(self.cluster.member(0)).await?;
        Ok(())
    }

    pub(super) fn was_written(&self, kv: &KeyValue) -> bool {
        self.written.contains(&(kv.key.clone(), kv.value.clone()))
    }

    /// Returns the relative paths of all files, and of the directories of the log and the state.
    pub(super) fn paths(&self) -> Result<Vec<String>> {
        let mut paths = vec!["log".to_owned(), "state".to_owned()];
        for path in files(&self.intact)?.keys() {
            paths.push(path.strip_prefix(&self.intact)?.display().to_string());
        }
        Ok(paths)
    }

    pub(super) fn reset(&self) -> Result<()> {
        replace_directory(&self.intact, &self.member)
    }

    /// Runs `snapshot save`. Returns whether it has succeeded, and its messages.
    pub(super) fn save(&self, flags: &[&str]) -> Result<(bool, String)> {
        if self.snapshot.exists() {
            fs::remove_file(&self.snapshot)?;
        }
        let output = Command::new(metastore_binary()?)
            .args(["snapshot", "save", "--data-dir"])
            .args([self.cluster.members()[0].data_dir(), &self.snapshot])
            .args(flags)
            .output()?;
        Ok((output.status.success(), String::from_utf8(output.stderr)?))
    }

    /// Restores the snapshot as a salvage advises, and returns the keys that a member then serves.
    pub(super) async fn read_snapshot(&self) -> Result<Vec<KeyValue>> {
        let mut cluster = Cluster::prepare(&Spec::new(Target::MetaStore(Engine::Memory), 1))?;
        let member = cluster.member(0);
        let flags = ["--bump-revision=1000000000", "--mark-compacted"];
        restore(member, Engine::Memory, &self.snapshot, &flags)?;
        member.start().await?;
        read_keys(member).await
    }
}

pub(super) async fn read_keys(member: &Member) -> Result<Vec<KeyValue>> {
    let mut clients = lazy_clients(member.client_url())?;
    Ok(clients.kv.range(all()).await?.into_inner().kvs)
}

fn restore(member: &Member, engine: Engine, snapshot: &Path, flags: &[&str]) -> Result<()> {
    let (name, url) = (member.name(), member.peer_url());
    let output = Command::new(metastore_binary()?)
        .args(["snapshot", "restore", "--data-dir"])
        .args([member.data_dir(), snapshot])
        .args(["--name", name, "--initial-advertise-peer-urls", url])
        .arg(format!("--initial-cluster={name}={url}"))
        .arg(format!("--storage-engine={engine:?}").to_lowercase())
        .args(flags)
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}
