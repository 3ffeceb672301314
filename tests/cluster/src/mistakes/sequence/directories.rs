//! Steps that change data directories.

use std::fs;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::Result;
use metastore_harness::Signal;
use metastore_harness::requests::put;

use super::clients::NOTICE_TIMEOUT;
use super::processes::path_flag;
use super::{POLL_INTERVAL, Sequence};
use crate::mistakes::checker::Damaged;
use crate::mistakes::files;
use crate::mistakes::step::{Binary, Damage, Node};
use crate::mistakes::verdict::{Violation, require};

impl Sequence {
    pub(super) async fn empty(&mut self, node: Node) -> Result<()> {
        self.end(&[node], Signal::KILL).await?;
        self.note(node, "is emptied");
        self.checker.record_emptied(node);
        files::empty(&self.data_dir(node))
    }

    /// The member must stop acknowledging, and still give a snapshot. Then it is killed.
    pub(super) async fn empty_while_running(&mut self, node: Node) -> Result<()> {
        let is_serving = self.read_all().await?.contains_key(&node);
        let is_tested =
            self.checker.binary(node) == Some(Binary::Tested) && !self.checker.is_forwarding(node);
        if is_serving && is_tested {
            let was_intact = self.checker.is_intact(node);
            let directory = self.data_dir(node);
            self.while_paused(node, || files::empty(&directory))?;
            self.checker.record_damage(node, Damaged::Other);
            let began = Instant::now();
            while self.put(node, put("probe", "")).await.is_ok() {
                require(
                    began.elapsed() < NOTICE_TIMEOUT,
                    Violation::AcknowledgesWithoutDirectory(node),
                )?;
                tokio::time::sleep(POLL_INTERVAL * 5).await;
            }
            self.download_snapshot(node, was_intact).await?;
            let mut others = self.checker.running_nodes();
            others.retain(|other| *other != node);
            self.read(others).await?;
        }
        self.empty(node).await
    }

    pub(super) fn keep_copy(&mut self, node: Node) -> Result<()> {
        let (directory, copy) = (self.data_dir(node), self.copy_path(node));
        files::remove(&copy)?;
        let backups = self.backup_dir(node);
        let backups_copy = self.backups_in_copy(node);
        files::remove(&backups_copy)?;
        self.while_paused(node, || {
            if backups.exists() {
                files::copy(&backups, &backups_copy)?;
            }
            files::copy(&directory, &copy)
        })?;

        let found = self.workload.find_in(&copy);
        self.note(node, format!("is copied with {found:?}"));
        self.copies
            .insert(node, self.checker.describe_copy(node, &found));
        Ok(())
    }

    /// Replaces the directory of `node` with the copy that was made of `source`.
    pub(super) async fn roll_back(&mut self, node: Node, source: Node) -> Result<()> {
        self.end(&[node], Signal::KILL).await?;
        self.note(node, format!("gets the copy of {source}"));
        self.checker
            .record_rollback(node, self.copies[&source].clone());
        files::remove(&self.data_dir(node))?;
        files::copy(&self.copy_path(source), &self.data_dir(node))
    }

    pub(super) async fn roll_back_member(&mut self, node: Node) -> Result<()> {
        self.end(&[node], Signal::TERM).await?;
        self.note(node, "gets the copy of member/");
        self.checker
            .record_member_rollback(node, self.copies[&node].clone());
        files::remove(&self.data_dir(node).join("member"))?;
        files::copy(&self.copy_path(node), &self.data_dir(node))
    }

    pub(super) async fn swap(&mut self, first: Node, second: Node) -> Result<()> {
        if first != second {
            self.end(&[first, second], Signal::KILL).await?;
            self.note(first, format!("swaps with {second}"));
            self.checker.record_swap(first, second);
            fs::rename(self.data_dir(first), self.path("swapped"))?;
            fs::rename(self.data_dir(second), self.data_dir(first))?;
            fs::rename(self.path("swapped"), self.data_dir(second))?;
        }
        Ok(())
    }

    pub(super) fn damage(&mut self, node: Node, damage: Damage) -> Result<()> {
        let directory = self.data_dir(node);
        if let Some((place, part)) =
            self.while_paused(node, || files::damage(&directory, damage))?
        {
            self.note(node, format!("is damaged in {place} ({part:?})"));
            let state = self.checker.binary(node).map_or("stopped", |_| "running");
            self.statistics
                .count("damage", format!("{:?} {state}", damage.fault));
            self.checker.record_damage(node, part);
        }
        Ok(())
    }

    pub(super) async fn revert(&mut self, nodes: &[Node]) -> Result<()> {
        self.end(nodes, Signal::TERM).await?;
        let mut reverted = Vec::new();
        for &node in nodes {
            if self.run_import_command(node, "import revert").await? {
                reverted.push(node);
            }
        }
        self.checker.record_revert(&reverted);
        Ok(())
    }

    pub(super) async fn finish(&mut self, node: Node) -> Result<()> {
        if self.run_import_command(node, "import finish").await? {
            self.checker.record_finish(node);
        }
        Ok(())
    }

    async fn run_import_command(&mut self, node: Node, name: &str) -> Result<bool> {
        let arguments = [path_flag("data-dir", &self.data_dir(node))];
        self.run_command(node, name, &arguments, self.checker.has_intact_import(node))
            .await
    }

    /// Returns the place of the backups that belong to the copy of a directory.
    pub(super) fn backups_in_copy(&self, node: Node) -> PathBuf {
        self.path(&format!("m{}.copy.backups", node + 1))
    }

    pub(super) fn copy_path(&self, node: Node) -> PathBuf {
        self.path(&format!("m{}.copy", node + 1))
    }
}
