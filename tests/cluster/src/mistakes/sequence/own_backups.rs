//! Steps with the directories of `--backup-dir`, and with their copies on another host.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use metastore_harness::{Exit, Signal};
use rand::seq::IndexedRandom;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::backups::Snapshot;
use super::processes::path_flag;
use super::{Sequence, TIMEOUT};
use crate::client::retry;
use crate::mistakes::checker::has_reason;
use crate::mistakes::files;
use crate::mistakes::past::{Ending, Time};
use crate::mistakes::plan::Scope;
use crate::mistakes::step::{Damage, Node};
use crate::mistakes::verdict::{Violation, require};
use crate::mistakes::writes::Writes;

/// How many quiet times, and how many ends of windows, one check restores from a directory.
const SAMPLES: usize = 2;
const NANOS_PER_MS: i128 = 1_000_000;

/// What is known about the backups of a member.
#[derive(Clone, Default)]
pub(super) struct OwnBackups {
    /// The snapshots that were seen since an administrator last changed the directory.
    snapshots: BTreeSet<PathBuf>,
    pub(super) was_damaged: bool,
    /// Whether the backups had no disk space, or were taken away.
    pub(super) was_interrupted: bool,
    /// Whether the member was stopped while nothing had gone wrong, and has not started since.
    pub(super) has_stopped_normally: bool,
}

impl OwnBackups {
    fn ending(&self) -> Ending {
        if self.has_stopped_normally && !self.was_damaged && !self.was_interrupted {
            Ending::Stop
        } else {
            Ending::Unknown
        }
    }
}

/// A row of `snapshot status`. Its times are those of the member's clock.
struct Window {
    from: Time,
    until: Time,
    /// The command shows this number only if there are several histories.
    history: Option<u32>,
}

#[derive(Clone, Copy)]
pub(super) struct Target {
    time: Time,
    history: Option<u32>,
}

impl Target {
    /// Returns the flags of `snapshot save` that select it in a directory of backups.
    pub(super) fn flags(self, directory: &Path) -> Result<Vec<String>> {
        let mut flags = vec![
            path_flag("backup-dir", directory),
            format!("--until-time={}", format_time(self.time)?),
        ];
        flags.extend(self.history.map(|number| format!("--history={number}")));
        Ok(flags)
    }
}

/// Some of the times that `snapshot status` offers.
#[derive(Default)]
pub(super) struct Offer {
    pub(super) ends_of_windows: Vec<Target>,
    quiet_times: Vec<Target>,
}

/// The result of a restore without a target.
struct Newest {
    writes: Writes,
    has_warning: bool,
}

impl Sequence {
    pub(super) async fn wait_for_first_backups(&self) -> Result<()> {
        for node in 0..self.setup.size {
            retry("the first backup", TIMEOUT, async || {
                ensure!(
                    !self.list_snapshots(node).is_empty(),
                    "node {node} has none"
                );
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    pub(super) fn has_backed_up_writes(&self, node: Node) -> bool {
        self.setup.scope == Scope::Machines
            && !self.own_backups[node].was_damaged
            && self.list_snapshots(node).iter().any(|snapshot| {
                let changes = snapshot.with_extension("changes");
                !(&self.workload.find_in(snapshot) | &self.workload.find_in(&changes)).is_empty()
            })
    }

    /// Demands that no member has deleted a backup.
    pub(super) fn check_retention(&mut self) -> Result<()> {
        for node in 0..self.setup.size {
            let snapshots = self.list_snapshots(node);
            let known = &mut self.own_backups[node].snapshots;
            require(snapshots.is_superset(known), Violation::BackupDeleted(node))?;
            *known = snapshots;
        }
        Ok(())
    }

    pub(super) async fn move_backups_away(&mut self, node: Node) -> Result<()> {
        self.end(&[node], Signal::TERM).await?;
        self.note(node, "loses its backups");
        self.own_backups[node].snapshots.clear();
        self.own_backups[node].was_interrupted = true;
        Ok(files::remove(&self.backup_dir(node))?)
    }

    pub(super) fn copy_backups(&mut self, node: Node) -> Result<()> {
        self.note(node, "has its backups copied");
        let directory = self.backup_dir(node);
        let vault = self.vault(node);
        self.while_paused(node, || files::merge_finished(&directory, &vault))
    }

    pub(super) fn damage_backups(&mut self, node: Node, damage: Damage) -> Result<()> {
        let directory = self.backup_dir(node);
        if let Some((place, _)) = self.while_paused(node, || files::damage(&directory, damage))? {
            self.note(node, format!("has a backup damaged in {place}"));
            self.own_backups[node].was_damaged = true;
            self.own_backups[node].snapshots.clear();
        }
        Ok(())
    }

    pub(super) async fn check_offered_times(&mut self, node: Node) -> Result<()> {
        let directory = self.backup_dir(node);
        let offer = self.read_offer(node, &directory).await?;
        self.restore_samples(node, &directory, &offer).await?;
        self.check_normal_stop(node, &offer).await?;

        let vault = self.vault(node);
        let offer = self.read_offer(node, &vault).await?;
        self.restore_samples(node, &vault, &offer).await?;
        self.check_choice(node).await
    }

    pub(super) async fn save_from_backups(&mut self, node: Node, position: usize) -> Result<()> {
        let directory = self.backup_dir(node);
        let offer = self.read_offer(node, &directory).await?;
        let mut targets = [offer.ends_of_windows, offer.quiet_times].concat();
        targets.sort_by_key(|target| target.time);
        let Some(&target) = targets.get(targets.len() * position / 1000) else {
            return Ok(());
        };

        let file = self.restore_time(node, &directory, target).await?;
        let revision = self.snapshot_revision(&file).await?;
        self.snapshot = Some(Snapshot {
            revision: revision.ok_or(Violation::WrongBackup(node))?,
            writes: self.workload.find_in(&file),
            file,
        });
        Ok(())
    }

    pub(super) fn record_normal_stop(&mut self, node: Node) {
        self.own_backups[node].has_stopped_normally = true;
    }

    /// After a normal stop, demands the times and the writes that the member has served.
    /// Otherwise backups that offer nothing would pass.
    async fn check_normal_stop(&mut self, node: Node, offer: &Offer) -> Result<()> {
        if self.own_backups[node].ending() != Ending::Stop {
            return Ok(());
        }
        for time in self.past.confirmable_times(node) {
            let is_offered = offer.quiet_times.iter().any(|target| target.time == time);
            let text = format_time(time)?;
            require(is_offered, Violation::TimeNotOffered(node)).context(text)?;
            self.statistics
                .count("restored times", "that had to be offered");
        }

        let Some(served) = self.past.last_served(node).cloned() else {
            return Ok(());
        };
        let newest = self.restore_newest(node, &self.backup_dir(node)).await?;
        let newest = newest.ok_or(Violation::FalseAlarm(node))?;
        let missing = &served - &newest.writes;
        self.statistics
            .count("restored times", "the newest after a stop");
        Ok(require(
            missing.is_empty(),
            Violation::IncompleteBackup(node, missing),
        )?)
    }

    /// Demands that the newest state of the copy has all writes in it, or comes with a warning.
    async fn check_choice(&mut self, node: Node) -> Result<()> {
        let vault = self.vault(node);
        if !vault.exists() || self.checker.has_restore() || self.own_backups[node].was_damaged {
            return Ok(());
        }
        let Some(newest) = self.restore_newest(node, &vault).await? else {
            return Ok(());
        };
        let is_complete = newest.writes.is_superset(&self.workload.find_in(&vault));
        Ok(require(
            is_complete || newest.has_warning,
            Violation::SilentChoice(node),
        )?)
    }

    async fn read_offer(&mut self, node: Node, directory: &Path) -> Result<Offer> {
        if !directory.exists() {
            return Ok(Offer::default());
        }
        let (lines, _) = self.output("snapshot status", directory).await?;
        let has_panicked = lines.iter().any(|line| line.contains("panicked"));
        require(!has_panicked, Violation::NoReason(node))?;
        for line in &lines {
            self.note(node, format!("offers {line}"));
        }
        Ok(self.parse_offer(node, &lines))
    }

    pub(super) fn parse_offer(&self, node: Node, lines: &[String]) -> Offer {
        let mut offer = Offer::default();
        for window in lines.iter().filter_map(|line| parse_window(line)) {
            let history = window.history;
            let ends = [window.from, window.until].map(|time| Target { time, history });
            offer.ends_of_windows.extend(ends);
            for time in self.past.shown_quiet_times(node) {
                if (window.from..=window.until).contains(&time) {
                    offer.quiet_times.push(Target { time, history });
                }
            }
        }
        offer
    }

    async fn restore_samples(&mut self, node: Node, directory: &Path, offer: &Offer) -> Result<()> {
        for targets in [&offer.quiet_times, &offer.ends_of_windows] {
            for &target in targets.sample(&mut self.random, SAMPLES) {
                self.restore_time(node, directory, target).await?;
            }
        }
        Ok(())
    }

    /// Saves the state at an offered time, judges it, and returns its file.
    async fn restore_time(
        &mut self,
        node: Node,
        directory: &Path,
        target: Target,
    ) -> Result<PathBuf> {
        let file = self.new_snapshot_path();
        let text = format_time(target.time)?;
        let mut arguments = target.flags(directory)?;
        arguments.push(file.display().to_string());
        self.run_command(node, "snapshot save", &arguments, true)
            .await
            .with_context(|| format!("{} at {text}", directory.display()))?;

        let found = self.workload.find_in(&file);
        self.note(node, format!("restores {found:?} for {text}"));
        self.checker.check_backup(node, &found)?;
        let ending = if directory == self.backup_dir(node) {
            self.own_backups[node].ending()
        } else {
            Ending::Unknown
        };
        self.past.check_restore(node, target.time, &found, ending)?;
        self.statistics
            .count("restored times", "with the state at that time");
        Ok(file)
    }

    /// Returns `None` if the command refuses.
    async fn restore_newest(&mut self, node: Node, directory: &Path) -> Result<Option<Newest>> {
        let file = self.new_snapshot_path();
        let arguments = [
            path_flag("backup-dir", directory),
            file.display().to_string(),
        ];
        let mut process = self.spawn_command("snapshot save", &arguments)?;
        let exit = process.wait(TIMEOUT).await?;
        let lines = process.lines();
        self.note(node, format!("saves its newest state, {exit:?}: {lines:?}"));
        require(has_reason(exit, &lines), Violation::NoReason(node))?;
        if exit != Exit::Code(0) {
            return Ok(None);
        }

        let writes = self.workload.find_in(&file);
        self.checker.check_backup(node, &writes)?;
        Ok(Some(Newest {
            writes,
            has_warning: lines.iter().any(|line| line.contains("warning")),
        }))
    }

    fn list_snapshots(&self, node: Node) -> BTreeSet<PathBuf> {
        let files = files::list(&self.backup_dir(node)).into_iter();
        files
            .filter(|file| files::has_extension(file, "db"))
            .collect()
    }

    /// Returns the copy of the backups on another host.
    fn vault(&self, node: Node) -> PathBuf {
        self.path(&format!("m{}.vault", node + 1))
    }
}

/// Parses a row of `snapshot status`. Returns `None` for any other line.
fn parse_window(line: &str) -> Option<Window> {
    let fields: Vec<_> = line.split(", ").collect();
    Some(Window {
        from: parse_time(fields.get(1)?)?,
        until: parse_time(fields.get(2)?)?,
        history: fields.get(4).and_then(|field| field.parse().ok()),
    })
}

fn parse_time(text: &str) -> Option<Time> {
    let time = OffsetDateTime::parse(text, &Rfc3339).ok()?;
    Time::try_from(time.unix_timestamp_nanos() / NANOS_PER_MS).ok()
}

pub(super) fn format_time(time: Time) -> Result<String> {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(time) * NANOS_PER_MS)?;
    Ok(time.format(&Rfc3339)?)
}
