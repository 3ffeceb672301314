//! Steps that change the clocks and the disks of machines.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result};
use metastore_harness::Signal;
use tokio::time::sleep;

use super::clients::RESPONSE_TIMEOUT;
use super::processes::path_flag;
use super::{Sequence, TIMEOUT};
use crate::clock::SteppedClock;
use crate::mistakes::checker::has_reason;
use crate::mistakes::files;
use crate::mistakes::past::{PRECISION_MS, Time};
use crate::mistakes::plan::Scope;
use crate::mistakes::step::{Binary, Endpoints, Node};
use crate::mistakes::verdict::{Violation, require};

/// The name of the mount point of a separate log.
const LOG_DISK: &str = "log-disk";
/// The distance of a quiet time from the first and the last time that would do.
const QUIET_MARGIN: Duration = Duration::from_millis(300);
const SHORTAGE: Duration = Duration::from_secs(3);
const MOUNT_DELAY: Duration = Duration::from_secs(5);
/// The pause of a supervisor before it starts a member again.
const RESTART_INTERVAL: Duration = Duration::from_millis(2500);

pub(super) fn now() -> Time {
    let elapsed = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    elapsed.as_millis() as Time
}

impl Sequence {
    /// Gives each machine its clock and its disks.
    pub(super) fn prepare_machines(&mut self) -> Result<()> {
        for node in 0..self.setup.size {
            let clock = SteppedClock::new(self.path(&format!("m{}.clock", node + 1)))?;
            self.cluster
                .member(node)
                .environment_mut()
                .extend(clock.environment()?);
            self.clocks.push(clock);

            let flags = self.location_flags(&self.data_dir(node));
            self.original_flags[node].extend(flags.into_iter().map(Into::into));
        }
        Ok(())
    }

    /// Returns `--data-dir`, and then any `--wal-dir`, for a member whose files are in a directory.
    pub(super) fn location_flags(&self, directory: &Path) -> Vec<String> {
        if !self.setup.has_separate_log {
            return vec![path_flag("data-dir", directory)];
        }
        vec![
            path_flag("data-dir", &directory.join("data")),
            path_flag("wal-dir", &directory.join(LOG_DISK).join("wal")),
        ]
    }

    /// Demands the repairs, stops the members, and restores the backups of the most disrupted one.
    pub(super) async fn check_machines(&mut self) -> Result<()> {
        let nodes = Vec::from_iter(0..self.setup.size);
        if self.setup.has_auto_repair {
            for &node in &nodes {
                self.wait_repaired(node).await?;
            }
        }

        let most_disrupted = nodes
            .iter()
            .max_by_key(|node| self.past.count_disruptions(**node));
        let node = *most_disrupted.context("no node")?;
        self.end(&[node], Signal::TERM).await?;
        self.end(&nodes, Signal::KILL).await?;
        self.check_retention()?;
        self.check_offered_times(node).await
    }

    pub(super) async fn wait(&mut self) -> Result<()> {
        sleep(Duration::from_millis(PRECISION_MS.unsigned_abs()) + QUIET_MARGIN).await;
        self.past.record_quiet_time(now());
        sleep(QUIET_MARGIN).await;
        Ok(())
    }

    pub(super) async fn freeze(&mut self, node: Node) -> Result<()> {
        if self.setup.size == 1 || !self.checker.is_healthy() {
            return Ok(());
        }
        self.note(node, "is paused");
        self.cluster.member(node).pause()?;
        self.frozen = Some(node);

        self.write(node).await?;
        self.wait().await?;
        if self.setup.scope == Scope::Commands {
            self.check_status(Endpoints::All).await?;
        }

        self.frozen = None;
        self.cluster.member(node).resume()
    }

    pub(super) fn set_clock(&mut self, node: Node, seconds: i64) -> Result<()> {
        self.note(node, format!("has a clock that is {seconds} s ahead"));
        self.past.record_clock_step(node, now(), seconds * 1000);
        self.clocks[node].set_offset(seconds)
    }

    pub(super) async fn lower_disk_space(&mut self, mebibytes: u64) -> Result<()> {
        self.note(0, format!("and all others have {mebibytes} MiB free"));
        for backups in &mut self.own_backups {
            backups.was_interrupted = true;
        }

        let disk = self.disk.as_ref().context("no disk that can shrink")?;
        disk.shrink(mebibytes)?;
        sleep(SHORTAGE).await;
        disk.grow()
    }

    pub(super) async fn roll_back_machine(&mut self, node: Node) -> Result<()> {
        self.roll_back(node, node).await?;
        self.move_backups_away(node).await?;
        let copy = self.backups_in_copy(node);
        if copy.exists() {
            files::copy(&copy, &self.backup_dir(node))?;
        }
        Ok(())
    }

    pub(super) async fn roll_back_log(&mut self, node: Node) -> Result<()> {
        let copy = self.copy_path(node).join(LOG_DISK);
        if !copy.exists() {
            return Ok(());
        }
        self.end(&[node], Signal::KILL).await?;
        self.note(node, "gets the copy of its log");
        self.checker.record_log_rollback(node, &self.copies[&node]);
        files::remove(&self.log_disk(node))?;
        files::copy(&copy, &self.log_disk(node))
    }

    /// No file is lost, so all members must return, with or without `--auto-repair`.
    pub(super) async fn mount_log_late(&mut self, nodes: &[Node]) -> Result<()> {
        if !self.setup.has_separate_log || !self.checker.is_healthy() {
            return Ok(());
        }
        self.read_all().await?;
        self.end(nodes, Signal::KILL).await?;
        let hidden = self.path(&format!("hidden-{}", self.trace.len()));
        for &node in nodes {
            let mount_point = hidden.join(node.to_string());
            fs::create_dir_all(&mount_point)?;
            files::exchange(&self.log_disk(node), &mount_point)?;
            self.launch(node, Binary::Tested, &[])?;
        }

        let began = Instant::now();
        while began.elapsed() < MOUNT_DELAY {
            self.supervise(nodes).await?;
        }
        for &node in nodes {
            self.note(node, "gets the disk of its log");
            files::exchange(&self.log_disk(node), &hidden.join(node.to_string()))?;
        }

        let began = Instant::now();
        self.supervise(nodes).await?;
        for &node in nodes {
            while self
                .request_view_at(&self.addresses[node], RESPONSE_TIMEOUT)
                .await
                .is_err()
            {
                require(began.elapsed() < TIMEOUT, Violation::StuckAfterMount(node))?;
                self.supervise(nodes).await?;
            }
        }

        for &node in nodes {
            let found = self.workload.find_in(&self.data_dir(node));
            self.checker.record_start(node, Binary::Tested, &found);
            self.checker.record_listening(node);
        }
        self.read_all().await.map(drop)
    }

    /// Pauses, and then starts the members that have exited. The checker does not follow them.
    async fn supervise(&mut self, nodes: &[Node]) -> Result<()> {
        sleep(RESTART_INTERVAL).await;
        for &node in nodes {
            let process = self.cluster.member(node).process()?;
            if process.is_running() {
                continue;
            }
            // The last lines can still be in the pipe.
            let _ = process.wait_for_line(|_| false, TIMEOUT).await;
            let exit = process.wait(TIMEOUT).await?;
            require(
                has_reason(exit, &process.lines()),
                Violation::NoReason(node),
            )?;
            self.launch(node, Binary::Tested, &[])?;
        }
        Ok(())
    }

    fn log_disk(&self, node: Node) -> PathBuf {
        self.data_dir(node).join(LOG_DISK)
    }
}
