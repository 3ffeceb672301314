//! `metastore backup`, beside the cluster or another one.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use metastore_harness::{Cluster, Engine, Process, Signal, Spec, Target};
use tokio::time::sleep;

use super::past::history_flag;
use crate::client::retry;
use crate::mistakes::checker::has_reason;
use crate::mistakes::files;
use crate::mistakes::sequence::keys::{Edit, read_history};
use crate::mistakes::sequence::processes::path_flag;
use crate::mistakes::sequence::{FLAGS, Sequence, TIMEOUT};
use crate::mistakes::step::Backups;
use crate::mistakes::timeline::State;
use crate::mistakes::verdict::{Violation, require};

const STARTED: &str = "started the backups";
/// Each look at the backups starts a process.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Sequence {
    pub(super) async fn start_backup(&mut self) -> Result<()> {
        let urls = self.join_urls(0..self.setup.size);
        let directory = self.directory_of(Backups::Process);
        let began = Instant::now();
        while self.commands.backup.is_none() {
            let mut process = self.spawn_backup(&urls, &directory)?;
            if process.wait_for_text(STARTED, TIMEOUT).await.is_ok() {
                self.note(0, "and all others are backed up");
                self.commands.backup = Some(process);
                break;
            }

            let exit = process.wait(TIMEOUT).await?;
            self.note(0, format!("backup, {exit:?}: {}", process.tail(1)));
            self.statistics.count("refusals of commands", "backup");
            require(has_reason(exit, &process.lines()), Violation::NoReason(0))?;
            if self.state_to_back_up().is_none() {
                break;
            }
            require(began.elapsed() < TIMEOUT, Violation::FalseAlarm(0))?;
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Demands that the newest state of the backups becomes that of an intact cluster.
    pub(super) async fn wait_for_backup(&mut self) -> Result<()> {
        let (Some(state), Some(_)) = (self.state_to_back_up(), &self.commands.backup) else {
            return Ok(());
        };
        let began = Instant::now();
        while !self.is_newest_backup(&state).await? {
            require(began.elapsed() < TIMEOUT, Violation::BackupBehind)?;
            sleep(POLL_INTERVAL + began.elapsed() / 4).await;
        }
        self.statistics.count("backup processes", "caught up");
        Ok(())
    }

    /// Demands the last state of an intact cluster, or a warning.
    pub(super) async fn stop_backup(&mut self) -> Result<()> {
        let lines = self.end_backup(Signal::TERM).await?;
        let Some((lines, state)) = lines.zip(self.state_to_back_up()) else {
            return Ok(());
        };
        if self.is_newest_backup(&state).await? {
            self.statistics
                .count("backup processes", "stopped with all changes");
            return Ok(());
        }

        self.statistics
            .count("backup processes", "stopped without all changes");
        let has_warned = lines
            .iter()
            .any(|line| line.contains("--into") && line.contains("lack"));
        Ok(require(has_warned, Violation::BackupBehind)?)
    }

    /// Returns the log of the process, if one was started.
    pub(super) async fn end_backup(&mut self, signal: Signal) -> Result<Option<Vec<String>>> {
        let Some(mut process) = self.commands.backup.take() else {
            return Ok(None);
        };
        require(process.is_running(), Violation::FalseAlarm(0))?;
        process.signal(signal)?;
        let exit = process.wait(TIMEOUT).await?;
        self.note(0, format!("backup, {exit:?}: {}", process.tail(1)));

        let lines = process.lines();
        for line in &lines {
            require(!line.contains("panicked"), Violation::NoReason(0))?;
            require(
                !line.contains("failed to verify"),
                Violation::WrongBackup(0),
            )?;
            if line.contains("verified a backup") {
                self.statistics.count("backup processes", "verifications");
            }
        }

        let files = files::list(&self.directory_of(Backups::Process)).into_iter();
        let snapshots =
            BTreeSet::from_iter(files.filter(|file| file.extension() == Some("db".as_ref())));
        let is_kept = snapshots.is_superset(&self.commands.snapshots);
        require(is_kept, Violation::BackupDeleted(0))?;
        self.commands.snapshots = snapshots;
        Ok(Some(lines))
    }

    /// Backs up a new cluster that has had an accident with the same keys.
    pub(super) async fn back_up_other_cluster(&mut self, backups: Backups) -> Result<()> {
        let directory = self.directory_of(backups);
        if backups == Backups::Process {
            self.stop_backup().await?;
        }
        let spec = Spec::new(Target::MetaStore(Engine::Memory), 1).with_flags(FLAGS);
        let other = Cluster::start(&spec).await?;
        let url = other.members()[0].client_url();
        self.note(0, format!("has a neighbour at {url}"));

        let mut process = self.spawn_backup(url, &directory)?;
        process.wait_for_text(STARTED, TIMEOUT).await?;
        for edit in [Edit::Fill, Edit::Change, Edit::DeleteAll] {
            self.edit_keys_at(url, edit).await?;
        }
        let history = read_history(other.clients(0).await?).await?;
        match backups {
            Backups::OtherCluster => self.commands.other_timeline.record(&history),
            _ => self.commands.timeline.record(&history),
        }

        retry("the backup of another cluster", TIMEOUT, async || {
            sleep(POLL_INTERVAL).await;
            let ends = self.read_ends(backups).await?;
            let has_caught_up = ends.values().any(|end| *end == history.revision());
            ensure!(has_caught_up, "it has {ends:?}");
            Ok(())
        })
        .await?;
        process.signal(Signal::TERM)?;
        process.wait(TIMEOUT).await.map(drop)
    }

    fn spawn_backup(&self, urls: &str, directory: &Path) -> Result<Process> {
        let arguments = [
            format!("--from={urls}"),
            path_flag("into", directory),
            "--verify".to_owned(),
            // The default follows the disk, which may be fuller than that.
            "--backup-reserve-bytes=64Mi".to_owned(),
        ];
        self.spawn_command("backup", &arguments)
    }

    /// Returns the state of the members that run, if they are intact and one cluster.
    fn state_to_back_up(&self) -> Option<State> {
        let nodes = self.checker.running_nodes();
        let first = *nodes.first()?;
        let is_one_cluster = nodes.iter().all(|node| {
            self.checker.must_serve(*node)
                && self.checker.cluster_of(*node) == self.checker.cluster_of(first)
        });
        let state = self.commands.live.get(&first)?.newest_state();
        is_one_cluster.then_some(state)
    }

    /// Returns whether the last history of the backups ends with this state.
    async fn is_newest_backup(&mut self, state: &State) -> Result<bool> {
        let last = self.read_ends(Backups::Process).await?.pop_last();
        let Some((history, _)) = last.filter(|(_, revision)| *revision == state.revision) else {
            return Ok(false);
        };
        let served = self
            .serve(Backups::Process, &[history_flag(history)])
            .await?;
        Ok(served.as_ref() == Some(state))
    }
}
