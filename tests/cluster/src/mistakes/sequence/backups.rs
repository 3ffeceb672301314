//! Snapshots, change archives and restores.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use metastore_harness::{Engine, Signal, TOKEN};
use metastore_proto::etcdserverpb::SnapshotRequest;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::time::timeout;

use super::clients::RESPONSE_TIMEOUT;
use super::processes::path_flag;
use super::{Sequence, TIMEOUT};
use crate::mistakes::files;
use crate::mistakes::step::{Changes, Node};
use crate::mistakes::verdict::{Violation, require};
use crate::mistakes::writes::{View, Writes};

#[derive(Clone)]
pub(super) struct Snapshot {
    pub(super) file: PathBuf,
    pub(super) revision: i64,
    pub(super) writes: Writes,
}

#[derive(Clone)]
pub(super) struct Archive {
    directory: PathBuf,
    /// What the cluster had at `gap`, all of which the archiver has reported as archived.
    view: View,
    /// The time before the last start of the archiver.
    gap: OffsetDateTime,
}

impl Snapshot {
    fn archive_directory(&self) -> PathBuf {
        self.file.with_extension("archive")
    }
}

impl Sequence {
    pub(super) async fn save(&mut self, node: Node) -> Result<()> {
        if self.read_all().await?.contains_key(&node) && self.checker.takes_writes(node) {
            self.download_snapshot(node, self.checker.must_serve(node))
                .await?;
        }
        Ok(())
    }

    pub(super) async fn download_snapshot(&mut self, node: Node, must_succeed: bool) -> Result<()> {
        let download = async {
            let mut stream = self
                .clients(node)?
                .maintenance
                .snapshot(SnapshotRequest {})
                .await?;
            let mut content = Vec::new();
            while let Some(part) = stream.get_mut().message().await? {
                content.extend_from_slice(&part.blob);
            }
            anyhow::Ok(content)
        };
        match timeout(TIMEOUT, download)
            .await
            .context("a snapshot hangs")?
        {
            Ok(content) => {
                let file = self.new_snapshot_path();
                fs::write(&file, content)?;
                self.keep_snapshot(node, file).await
            }
            Err(error) => {
                self.note(node, format!("gives no snapshot: {error}"));
                Ok(require(!must_succeed, Violation::FalseAlarm(node))?)
            }
        }
    }

    pub(super) async fn save_offline(&mut self, node: Node) -> Result<()> {
        self.end(&[node], Signal::KILL).await?;
        let file = self.new_snapshot_path();
        let mut arguments = self.location_flags(&self.data_dir(node));
        arguments.push(file.display().to_string());
        if self
            .run_command(
                node,
                "snapshot save",
                &arguments,
                self.checker.has_intact_store(node),
            )
            .await?
        {
            self.keep_snapshot(node, file).await?;
        }
        Ok(())
    }

    /// The command must save the state of the copy or fail, although the copy names the live log.
    pub(super) async fn save_copy(&mut self, node: Node) -> Result<()> {
        let copy = self.copy_path(node);
        let file = self.new_snapshot_path();
        let data_dir_flag = self.location_flags(&copy).remove(0);
        let arguments = [data_dir_flag, file.display().to_string()];
        if !self
            .run_command(node, "snapshot save", &arguments, false)
            .await?
        {
            return Ok(());
        }

        let foreign = &self.workload.find_in(&file) - &self.workload.find_in(&copy);
        // Damage can hide a value from the search.
        let is_searchable = !self.copies[&node].is_damaged();
        let is_own = foreign.is_empty() || !is_searchable;
        Ok(require(
            is_own,
            Violation::SnapshotOfOtherFiles(node, foreign),
        )?)
    }

    /// Returns the revision of a snapshot, or `None` if the file is rejected.
    pub(super) async fn snapshot_revision(&self, file: &Path) -> Result<Option<i64>> {
        let (lines, _) = self.output("snapshot status", file).await?;
        let field = lines.last().and_then(|line| line.split(", ").nth(1));
        Ok(field.and_then(|field| field.parse().ok()))
    }

    pub(super) fn new_snapshot_path(&self) -> PathBuf {
        self.path(&format!("snapshot-{}.db", self.trace.len()))
    }

    async fn keep_snapshot(&mut self, node: Node, file: PathBuf) -> Result<()> {
        let writes = self.workload.find_in(&file);
        let revision = self.snapshot_revision(&file).await?;
        self.note(node, format!("is saved with {writes:?} at {revision:?}"));
        self.checker
            .check_snapshot(node, revision.map_or(&Writes::new(), |_| &writes))?;
        self.snapshot = revision.map(|revision| Snapshot {
            file,
            revision,
            writes,
        });
        Ok(())
    }

    pub(super) async fn archive_changes(&mut self) -> Result<()> {
        let source = self.read_all().await?.pop_first();
        let Some(((node, view), snapshot)) = source.zip(self.snapshot.clone()) else {
            return Ok(());
        };
        let (directory, gap) = (snapshot.archive_directory(), OffsetDateTime::now_utc());
        let arguments = [
            format!("--from={}", self.addresses[node].client_url),
            format!("--after={}", snapshot.revision),
            path_flag("into", &directory),
            "--every=1".to_owned(),
        ];
        let must_succeed = self.checker.has_one_history() && self.checker.must_serve(node);
        let limit = if must_succeed {
            TIMEOUT
        } else {
            RESPONSE_TIMEOUT * 2
        };
        let mut archiver = self.spawn_command("archive-changes", &arguments)?;
        let is_complete = |line: &str| {
            line.parse()
                .is_ok_and(|revision: i64| revision >= view.revision)
        };
        let has_caught_up = archiver.wait_for_line(is_complete, limit).await.is_ok();
        self.note(node, format!("is archived: {}", archiver.tail(1)));
        require(has_caught_up || !must_succeed, Violation::FalseAlarm(node))?;
        if has_caught_up {
            archiver.signal(Signal::TERM)?;
            archiver.wait(TIMEOUT).await?;
            self.archive = Some(Archive {
                directory,
                view,
                gap,
            });
        }
        Ok(())
    }

    /// Restores beside the data directories, and replaces them if that succeeds. With a separate
    /// log, whose path a directory records, it restores in their place.
    pub(super) async fn restore(
        &mut self,
        nodes: &[Node],
        changes: Changes,
        flags: &[&str],
    ) -> Result<()> {
        let Some(snapshot) = self.snapshot.clone() else {
            return Ok(());
        };
        let mut common = vec![
            snapshot.file.display().to_string(),
            self.initial_cluster_flag(),
            format!("--initial-cluster-token={TOKEN}"),
            self.engine_flag(),
        ];
        common.extend(flags.iter().map(ToString::to_string));
        let (mut writes, mut must_succeed) = (snapshot.writes.clone(), true);
        if let Some(archive) = self.archive.as_ref().filter(|_| changes != Changes::None) {
            common.extend(self.prepare_changes(archive, changes)?);
            writes.extend(archive.view.writes_after(snapshot.revision));
            must_succeed = changes == Changes::All
                && archive.directory == snapshot.archive_directory()
                && self.checker.has_one_history();
        }

        let is_in_place = self.setup.has_separate_log;
        if is_in_place {
            self.end(nodes, Signal::KILL).await?;
        }
        for &node in nodes {
            let mut target = self.data_dir(node);
            if is_in_place {
                files::empty(&target)?;
            } else {
                target.set_extension("restored");
            }
            let member = &self.cluster.members()[node];
            let mut arguments = common.clone();
            arguments.extend(self.location_flags(&target));
            arguments.extend([
                format!("--name={}", member.name()),
                format!(
                    "--initial-advertise-peer-urls={}",
                    self.addresses[node].peer_url
                ),
            ]);
            if !self
                .run_command(node, "snapshot restore", &arguments, must_succeed)
                .await?
            {
                return Ok(());
            }
            must_succeed = true;
        }

        if !is_in_place {
            self.end(nodes, Signal::KILL).await?;
            for directory in nodes.iter().map(|node| self.data_dir(*node)) {
                files::remove(&directory)?;
                fs::rename(directory.with_extension("restored"), directory)?;
            }
        }
        self.checker.record_restore(nodes, &writes);
        Ok(())
    }

    pub(super) fn engine_flag(&self) -> String {
        match self.setup.engine {
            Engine::RocksDb => "--storage-engine=rocksdb".to_owned(),
            Engine::Memory => "--storage-engine=memory".to_owned(),
        }
    }

    /// Concatenates the files of an archive, and returns the flags that restore them.
    fn prepare_changes(&self, archive: &Archive, changes: Changes) -> Result<Vec<String>> {
        let mut content = Vec::new();
        for file in files::list(&archive.directory) {
            if files::has_extension(&file, "changes") {
                content.extend(fs::read(file)?);
            }
        }
        let mut flags = vec![path_flag("changes", &self.path("changes"))];
        match changes {
            Changes::Damaged(position) if !content.is_empty() => {
                let offset = content.len() * position / 1000;
                content[offset] ^= 1;
            }
            Changes::UntilGap => {
                flags.push(format!("--until-time={}", archive.gap.format(&Rfc3339)?))
            }
            _ => {}
        }
        fs::write(self.path("changes"), content)?;
        Ok(flags)
    }
}
