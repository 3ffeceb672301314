//! Performs the steps of a plan on real processes, and tells the checker what happens.

mod addresses;
mod automation;
mod backups;
mod clients;
mod commands;
mod directories;
mod keys;
mod machines;
mod membership;
mod own_backups;
mod processes;
mod strays;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Result;
use metastore_harness::{Clients, Cluster, Signal, Spec, Target};
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::checker::{Checker, Disk};
use super::files;
use super::past::Past;
use super::plan::{Plan, Scope, Setup};
use super::statistics::Statistics;
use super::step::{Binary, Changes, Node, Step};
use super::writes::Workload;
use crate::client::lazy_clients;
use crate::clock::SteppedClock;
use crate::disk::MemoryDisk;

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
    previous_binary: fn() -> Result<PathBuf>,
    addresses: Vec<addresses::Address>,
    /// Addresses that members may still call, so that no other test gets them.
    former_addresses: Vec<addresses::Address>,
    /// The ids of the members after the bootstrap.
    first_ids: Vec<u64>,
    clocks: Vec<SteppedClock>,
    past: Past,
    own_backups: Vec<own_backups::OwnBackups>,
    commands: commands::Commands,
    clone: Option<strays::RunningClone>,
    /// The member that is paused, and so is not asked.
    frozen: Option<Node>,
    /// The file system of the cluster, if the plan lets it fill up. It is dropped after the members.
    disk: Option<MemoryDisk>,
    /// Selects the times that are restored, and the keys that are changed.
    random: StdRng,
    /// Whether the checker cannot follow any further.
    is_over: bool,
    began: Instant,
    trace: Vec<String>,
    pub(super) statistics: Statistics,
}

impl Sequence {
    pub(super) fn prepare(plan: &Plan, previous_binary: fn() -> Result<PathBuf>) -> Result<Self> {
        let setup = plan.setup;
        let founders = setup.founders();
        let mut spec = Spec::new(Target::MetaStore(setup.engine), founders).with_flags(FLAGS);
        let mut disk = None;
        if plan
            .steps
            .iter()
            .any(|step| matches!(step, Step::LowDiskSpace(_)))
        {
            spec.parent_directory = disk.insert(MemoryDisk::new()?).path().to_owned();
        }

        let mut cluster = Cluster::prepare(&spec)?;
        for node in founders..setup.size {
            cluster.prepare_member()?;
            cluster.set_initial_cluster(node, &Vec::from_iter(0..node));
        }

        let mut sequence = Self {
            setup,
            addresses: cluster
                .members()
                .iter()
                .map(addresses::Address::of)
                .collect(),
            original_flags: (0..setup.size)
                .map(|node| cluster.member(node).flags_mut().clone())
                .collect(),
            cluster,
            checker: Checker::new(setup),
            workload: Workload::new(setup.is_kubernetes),
            copies: BTreeMap::new(),
            snapshot: None,
            archive: None,
            previous_binary,
            former_addresses: Vec::new(),
            first_ids: Vec::new(),
            clocks: Vec::new(),
            past: Past::default(),
            own_backups: vec![Default::default(); setup.size],
            commands: commands::Commands::default(),
            clone: None,
            frozen: None,
            disk,
            random: StdRng::seed_from_u64(plan.seed),
            is_over: false,
            began: Instant::now(),
            trace: Vec::new(),
            statistics: Statistics::default(),
        };
        if setup.scope != Scope::Directories {
            sequence.enable_automation();
        }
        if setup.scope == Scope::Machines {
            sequence.prepare_machines()?;
        }
        Ok(sequence)
    }

    pub(super) async fn run(&mut self, steps: &[Step]) -> Result<()> {
        self.bootstrap().await?;
        if self.setup.scope == Scope::Machines {
            self.wait_for_first_backups().await?;
        }

        for step in steps {
            self.reap().await?;
            if self.setup.scope == Scope::Commands {
                self.observe().await?;
            }
            self.trace.push(format!(
                "{:5.1}s {step:?}",
                self.began.elapsed().as_secs_f32()
            ));
            let length = self.trace.len();
            self.end_clone_before(step);
            self.perform(step).await?;
            if self.trace.len() > length {
                self.statistics.count("steps with an effect", step.name());
            }
            self.check_retention()?;
            if let Some(founders) = self.checker.refounding_minority() {
                self.check_emptied_founders(&founders).await?;
                self.is_over = true;
            }
            if self.is_over {
                break;
            }
        }

        self.clone = None;
        match self.setup.scope {
            Scope::Automation if !self.is_over => self.check_automation().await?,
            Scope::Machines if !self.is_over => self.check_machines().await?,
            Scope::Commands if !self.is_over => self.check_commands().await?,
            _ => {}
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
            Step::Restore(ref nodes, changes) => self.restore(nodes, changes, &[]).await,
            Step::Force(node) => self.force(node, &Default::default()).await,
            Step::RecoverQuorum => self.recover_quorum().await,
            Step::Revert(ref nodes) => self.revert(nodes).await,
            Step::Finish(node) => self.finish(node).await,
            Step::Wait => self.wait().await,
            Step::Freeze(node) => self.freeze(node).await,
            Step::SetClock(node, seconds) => self.set_clock(node, seconds),
            Step::LowDiskSpace(mebibytes) => self.lower_disk_space(mebibytes).await,
            Step::NewDisk(node) => {
                self.empty(node).await?;
                self.move_backups_away(node).await
            }
            Step::RollBackMachine(node) => self.roll_back_machine(node).await,
            Step::RollBackLog(node) => self.roll_back_log(node).await,
            Step::MountLogLate(ref nodes) => self.mount_log_late(nodes).await,
            Step::BootClone(node) => self.boot_clone(node).await,
            Step::Move(node) => self.move_machine(node).await,
            Step::FoundOtherCluster(node, name) => self.found_other_cluster(node, name).await,
            Step::MoveBackupsAway(node) => self.move_backups_away(node).await,
            Step::CopyBackups(node) => self.copy_backups(node),
            Step::DamageBackups(node, damage) => self.damage_backups(node, damage),
            Step::CheckBackups(node) => self.check_offered_times(node).await,
            Step::SaveFromBackups(node, position) => self.save_from_backups(node, position).await,
            Step::SaveCopy(node) => self.save_copy(node).await,
            Step::RestoreWithBump(ref nodes) => {
                let flags = ["--bump-revision=1000000000", "--mark-compacted"];
                self.restore(nodes, Changes::None, &flags).await
            }
            Step::RestoreAsSoleMembers => self.restore_as_sole_members().await,
            _ => self.perform_command(step).await,
        }
    }

    /// Kills the members and keeps their files. Returns the steps so far, and the last warnings of each member.
    pub(super) fn preserve(&mut self, seed: u64) -> Result<String> {
        self.clone = None;
        self.commands.backup = None;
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
        match self.disk {
            Some(_) => files::copy(self.cluster.directory(), &kept)?,
            None => fs::rename(self.cluster.directory(), &kept)?,
        }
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

    /// Returns the data directory, or the directory that has it beside the disk of a separate log.
    fn data_dir(&self, node: Node) -> PathBuf {
        self.cluster.members()[node].data_dir().to_owned()
    }

    fn clients(&self, node: Node) -> Result<Clients> {
        lazy_clients(&self.addresses[node].client_url)
    }
}
