//! What the steps with `status`, `backup`, `history`, `snapshot serve` and `undelete` share.

mod backup;
mod past;
mod status;
mod undelete;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Result, bail};
use metastore_harness::{Exit, Process, Signal};
use serde_json::Value;

use super::keys::Edit;
use super::{Sequence, TIMEOUT};
use crate::mistakes::checker::has_reason;
use crate::mistakes::past::Time;
use crate::mistakes::step::{Backups, Endpoints, Node, Step};
use crate::mistakes::timeline::{History, State, Timeline};
use crate::mistakes::verdict::{Violation, require};

#[derive(Default)]
pub(super) struct Commands {
    pub(super) timeline: Timeline,
    /// The history of each member that has served after the last step.
    pub(super) live: BTreeMap<Node, History>,
    /// What the members have served at each quiet time.
    pub(super) quiet_states: BTreeMap<Time, Vec<State>>,
    /// The histories of the other clusters that have their own directory.
    other_timeline: Timeline,
    /// `metastore backup`
    pub(super) backup: Option<Process>,
    /// The snapshots that its directory has had.
    snapshots: BTreeSet<PathBuf>,
}

/// The output of a command that has ended.
struct Output {
    has_succeeded: bool,
    objects: Vec<Value>,
}

fn parse_objects(lines: &[String]) -> Vec<Value> {
    let values = lines.iter().flat_map(|line| serde_json::from_str(line));
    values.filter(Value::is_object).collect()
}

impl Sequence {
    pub(super) async fn perform_command(&mut self, step: &Step) -> Result<()> {
        match *step {
            Step::Status(endpoints) => self.check_status(endpoints).await,
            Step::FillPrefix => self.edit_keys(Edit::Fill).await,
            Step::ChangeKeys => self.edit_keys(Edit::Change).await,
            Step::DeletePrefix => self.edit_keys(Edit::DeleteAll).await,
            Step::StartBackup => self.start_backup().await,
            Step::WaitForBackup => self.wait_for_backup().await,
            Step::StopBackup => self.stop_backup().await,
            Step::KillBackup => self.end_backup(Signal::KILL).await.map(drop),
            Step::BackUpOtherCluster(backups) => self.back_up_other_cluster(backups).await,
            Step::ListVersions(backups) => self.list_versions(backups).await,
            Step::ServePast(backups) => self.serve_past(backups).await,
            Step::Undelete(backups, haste) => self.undelete(backups, haste).await,
            _ => bail!("{step:?} is not implemented"),
        }
    }

    /// Demands that the backups reach the last state, and that `status` describes it.
    pub(super) async fn check_commands(&mut self) -> Result<()> {
        self.observe().await?;
        self.check_status(Endpoints::All).await?;
        self.stop_backup().await?;
        self.list_deletions(Backups::Process).await.map(drop)
    }

    /// Waits for a command, which must succeed or give a reason.
    async fn finish_command(&mut self, name: &str, mut process: Process) -> Result<Output> {
        let exit = process.wait(TIMEOUT).await?;
        let lines = process.lines();
        self.note(0, format!("{name}, {exit:?}: {}", process.tail(1)));
        require(has_reason(exit, &lines), Violation::NoReason(0))?;

        let has_succeeded = exit == Exit::Code(0);
        if has_succeeded {
            self.statistics.count("commands that succeeded", name);
        } else {
            self.statistics.count("refusals of commands", name);
        }
        Ok(Output {
            has_succeeded,
            objects: parse_objects(&lines),
        })
    }

    fn join_urls(&self, nodes: impl IntoIterator<Item = Node>) -> String {
        let nodes = nodes.into_iter();
        let urls = nodes.map(|node| self.addresses[node].client_url.as_str());
        Vec::from_iter(urls).join(",")
    }

    fn directory_of(&self, backups: Backups) -> PathBuf {
        match backups {
            Backups::Process | Backups::FirstHistory => self.path("backups"),
            Backups::Member(node) => self.backup_dir(node),
            Backups::OtherCluster => self.path("other.backups"),
        }
    }

    fn timeline_of(&self, backups: Backups) -> &Timeline {
        match backups {
            Backups::OtherCluster => &self.commands.other_timeline,
            _ => &self.commands.timeline,
        }
    }

    fn is_damaged(&self, backups: Backups) -> bool {
        matches!(backups, Backups::Member(node) if self.own_backups[node].was_damaged)
    }
}
