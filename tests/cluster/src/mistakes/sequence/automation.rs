//! What a sequence with `--auto-repair` and `--backup-dir` demands at its end.

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result};
use metastore_harness::Exit;
use metastore_proto::etcdserverpb::HashKvRequest;

use super::{Sequence, TIMEOUT};
use crate::mistakes::files;
use crate::mistakes::step::Node;
use crate::mistakes::verdict::{Violation, require};

impl Sequence {
    /// Sets the variables for all binaries, because a rollback keeps them.
    pub(super) fn enable_automation(&mut self) {
        let has_auto_repair = self.setup.has_auto_repair;
        for node in 0..self.setup.size {
            let backups = self.backup_dir(node).display().to_string();
            self.cluster.member(node).environment_mut().extend([
                ("ETCD_AUTO_REPAIR".to_owned(), has_auto_repair.to_string()),
                ("ETCD_BACKUP_DIR".to_owned(), backups),
                // The default follows the disk, which may be fuller than that.
                ("ETCD_BACKUP_RESERVE_BYTES".to_owned(), "512Mi".to_owned()),
            ]);
        }
    }

    /// It is outside the data directory, where it would pass for a copy of each write.
    pub(super) fn backup_dir(&self, node: Node) -> PathBuf {
        self.path(&format!("m{}.backups", node + 1))
    }

    pub(super) async fn check_automation(&mut self) -> Result<()> {
        for node in 0..self.setup.size {
            self.wait_repaired(node).await?;
        }
        for node in 0..self.setup.size {
            self.check_backups(node).await?;
        }
        Ok(())
    }

    pub(super) async fn wait_repaired(&mut self, node: Node) -> Result<()> {
        let began = Instant::now();
        while self.checker.must_be_repaired(node) {
            if self.read(vec![node]).await?.contains_key(&node) {
                self.statistics
                    .count("members that serve after a mistake", "repaired or intact");
                break;
            }
            let can_recover = self.checker.binary(node).is_some() && began.elapsed() < TIMEOUT;
            require(can_recover, Violation::NotRepaired(node))?;
        }
        Ok(())
    }

    /// Restores both ends of each window.
    async fn check_backups(&mut self, node: Node) -> Result<()> {
        let directory = self.backup_dir(node);
        // A member that is starting can prepare the directory while the command runs.
        let was_empty = files::list(&directory).is_empty();
        let (lines, is_intact) = self.output("snapshot status", &directory).await?;
        let has_no_backup = was_empty || lines.concat().contains("no complete backup");
        require(is_intact || has_no_backup, Violation::WrongBackup(node))?;
        if !is_intact {
            return Ok(());
        }

        for target in self.parse_offer(node, &lines).ends_of_windows {
            let file = self.path("restored.db");
            let mut arguments = target.flags(&directory)?;
            arguments.extend(["--bump-revision=0".to_owned(), file.display().to_string()]);
            self.run_command(node, "snapshot save", &arguments, true)
                .await?;
            self.checker
                .check_backup(node, &self.workload.find_in(&file))?;
            if self.checker.has_one_history() && self.checker.must_serve(node) {
                self.compare_hash(node, &file).await?;
            }
        }
        Ok(())
    }

    async fn compare_hash(&mut self, node: Node, file: &Path) -> Result<()> {
        let (lines, _) = self.output("hashkv", file).await?;
        let line = lines.last().context("a hash")?;
        let (hash, rest) = line.split_once(", ").context("a hash")?;
        let revision = rest.split(", ").next().context("a revision")?.parse()?;
        let mut maintenance = self.clients(node)?.maintenance;
        let expected = maintenance.hash_kv(HashKvRequest { revision }).await?;
        self.statistics
            .count("restored times", "with the cluster's hash");
        let is_same = expected.get_ref().hash.to_string() == hash;
        Ok(require(is_same, Violation::WrongBackup(node))?)
    }

    /// Returns the lines of a command, and whether it has succeeded.
    pub(super) async fn output(&self, name: &str, path: &Path) -> Result<(Vec<String>, bool)> {
        let mut process = self.spawn_command(name, &[path.display().to_string()])?;
        let exit = process.wait(TIMEOUT).await?;
        // The last lines can still be in the pipe.
        let _ = process.wait_for_line(|_| false, TIMEOUT).await;
        Ok((process.lines(), exit == Exit::Code(0)))
    }
}
