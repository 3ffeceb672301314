//! Performs the steps of a plan on real processes, and tells the checker what happens.

mod automation;
mod backups;
mod clients;
mod directories;
mod membership;
mod processes;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Result;
use metastore_harness::{Clients, Cluster, Signal, Spec, Target};

use super::checker::{Checker, Disk};
use super::plan::Setup;
use super::statistics::Statistics;
use super::step::{Binary, Node, Step};
use super::writes::Workload;
use crate::client::lazy_clients;

/// For what must happen. It only detects a hang, so it is long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const FLAGS: [&str; 3] = [
    "--heartbeat-interval=200",
    "--election-timeout=1000",
    "--strict-reconfig-check=false",
];

pub(super) struct Sequence {
    setup: Setup,
    cluster: Cluster,
    original_flags: Vec<Vec<OsString>>,
    checker: Checker,
    workload: Workload,
    copies: BTreeMap<Node, Disk>,
    snapshot: Option<backups::Snapshot>,
    archive: Option<backups::Archive>,
    /// Whether the members repair themselves and keep backups.
    has_automation: bool,
    /// Whether the checker cannot follow any further.
    is_over: bool,
    began: Instant,
    trace: Vec<String>,
    pub(super) statistics: Statistics,
}

impl Sequence {
    pub(super) fn prepare(setup: Setup) -> Result<Self> {
        let founders = if setup.has_founder { 1 } else { setup.size };
        let mut cluster = Cluster::prepare(
            &Spec::new(Target::MetaStore(setup.engine), founders).with_flags(FLAGS),
        )?;
        for node in founders..setup.size {
            cluster.prepare_member()?;
            cluster.set_initial_cluster(node, &Vec::from_iter(0..node));
        }
        Ok(Self {
            setup,
            original_flags: (0..setup.size)
                .map(|node| cluster.member(node).flags_mut().clone())
                .collect(),
            cluster,
            checker: Checker::new(setup),
            workload: Workload::new(setup.is_kubernetes),
            copies: BTreeMap::new(),
            snapshot: None,
            archive: None,
            has_automation: false,
            is_over: false,
            began: Instant::now(),
            trace: Vec::new(),
            statistics: Statistics::default(),
        })
    }

    pub(super) async fn run(&mut self, steps: &[Step]) -> Result<()> {
        self.bootstrap().await?;
        for step in steps {
            self.reap().await?;
            self.trace.push(format!(
                "{:5.1}s {step:?}",
                self.began.elapsed().as_secs_f32()
            ));
            let length = self.trace.len();
            self.perform(step).await?;
            if self.trace.len() > length {
                self.statistics.count("steps with an effect", step.name());
            }
            if self.is_over {
                break;
            }
        }
        if self.has_automation && !self.is_over {
            self.check_automation().await?;
        }
        self.end(&self.checker.running_nodes(), Signal::KILL)
            .await?;
        self.statistics
            .count("sequences that passed", self.checker.summary());
        Ok(())
    }

    async fn perform(&mut self, step: &Step) -> Result<()> {
        match *step {
            Step::Write(node) => self.write(node).await,
            Step::FillLog => self.fill_log().await,
            Step::Stop(ref nodes) => self.end(nodes, Signal::TERM).await,
            Step::Kill(ref nodes) => self.end(nodes, Signal::KILL).await,
            Step::Start(ref nodes, binary) => self.start(nodes, binary, &[]).await,
            Step::StartAsExisting(node) => {
                self.end(&[node], Signal::TERM).await?;
                self.start(&[node], Binary::Tested, &self.joining_flags())
                    .await
            }
            Step::Empty(node) => self.empty(node).await,
            Step::EmptyWhileRunning(node) => self.empty_while_running(node).await,
            Step::KeepCopy(node) => self.keep_copy(node),
            Step::RollBack(node) => self.roll_back(node, node).await,
            Step::RollBackMember(node) => self.roll_back_member(node).await,
            Step::CopyDirectory { from, to } => {
                self.keep_copy(from)?;
                self.roll_back(to, from).await
            }
            Step::Swap(first, second) => self.swap(first, second).await,
            Step::Damage(node, damage) => self.damage(node, damage),
            Step::Replace(node) => self.replace(node).await,
            Step::Save(node) => self.save(node).await,
            Step::SaveOffline(node) => self.save_offline(node).await,
            Step::Archive => self.archive_changes().await,
            Step::Restore(ref nodes, changes) => self.restore(nodes, changes).await,
            Step::Force(node) => self.force(node, &Default::default()).await,
            Step::RecoverQuorum => self.recover_quorum().await,
            Step::Revert(ref nodes) => self.revert(nodes).await,
            Step::Finish(node) => self.finish(node).await,
        }
    }

    /// Kills the members and keeps their files. Returns the steps so far, and the last warnings of each member.
    pub(super) fn preserve(&mut self, seed: u64) -> Result<String> {
        let mut lines = self.trace.clone();
        for node in 0..self.setup.size {
            if self.cluster.member(node).process_id().is_some() {
                self.cluster.member(node).kill()?;
            }
            let name = format!("m{}.log", node + 1);
            let log = fs::read_to_string(self.path(&name)).unwrap_or_default();
            let warnings: Vec<_> = log
                .lines()
                .filter(|line| !line.contains(r#""level":"info""#))
                .collect();
            lines.push(format!("--- node {node}, {name}"));
            lines.extend(
                warnings[warnings.len().saturating_sub(4)..]
                    .iter()
                    .map(|line| format!("{line:.500}")),
            );
        }
        let kept = tempfile::Builder::new()
            .prefix(&format!("metastore-mistakes-{seed}-"))
            .tempdir()?
            .keep();
        fs::rename(self.cluster.directory(), &kept)?;
        lines.push(format!("data and logs are kept in {}", kept.display()));
        Ok(lines.join("\n"))
    }

    /// Adds an effect of the current step to the trace.
    fn note(&mut self, node: Node, text: impl AsRef<str>) {
        self.trace
            .push(format!("         {node}: {:.600}", text.as_ref()));
    }

    fn path(&self, name: &str) -> PathBuf {
        self.cluster.directory().join(name)
    }

    fn data_dir(&self, node: Node) -> PathBuf {
        self.cluster.members()[node].data_dir().to_owned()
    }

    fn clients(&self, node: Node) -> Result<Clients> {
        lazy_clients(self.cluster.members()[node].client_url())
    }
}
