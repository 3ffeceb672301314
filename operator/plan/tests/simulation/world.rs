//! A simulation of Kubernetes and of a raft cluster, reduced to what the plan depends on.

pub(crate) mod claims;
mod copied_volumes;
mod drains;
mod evictions;
mod in_place_restore;
pub(crate) mod initial_restore;
mod issuer_change;
pub(crate) mod node;
mod objects;
mod recovery;
mod recreated_cluster;
mod tls_rollout;

use std::collections::{BTreeMap, BTreeSet};

use metastore_plan::budget::Budget;
use metastore_plan::quorum::quorum_size;
use metastore_plan::{
    Alarm, MemberId, Ordinal, PeerScheme, RecordedState, RevisionAt, StartMode, StatefulSetState,
    Step,
};

use crate::maintenance::STORAGE;
use crate::template;

/// Description of a violated guarantee.
pub(crate) type Violation = String;

#[derive(Clone, Debug)]
pub(crate) struct SimulatedPod {
    pub(crate) uid: u64,
    pub(crate) template: String,
    /// Incarnation of the data that it uses.
    pub(crate) incarnation: i64,
    pub(crate) up: bool,
    /// Whether its member is halted.
    pub(crate) is_halted: bool,
    pub(crate) assigned: Option<(u64, StartMode)>,
    /// The volume, if it was empty when the pod started. This is not checked again.
    pub(crate) blank: Option<u64>,
    /// Its state with its template.
    pub(crate) run: template::Run,
    /// Whether it is deleted, and cannot terminate because its node is shut down.
    pub(crate) is_off: bool,
    pub(crate) node: Option<String>,
    pub(crate) created: i64,
}

/// A claim and its volume.
#[derive(Clone, Debug)]
pub(crate) struct Disk {
    pub(crate) claim: u64,
    pub(crate) volume: u64,
    /// The member whose data it contains.
    pub(crate) member: Option<MemberId>,
    /// Incarnation of its data, and that of the restored data next to it.
    incarnation: i64,
    prepared: Option<i64>,
    /// Its size in bytes.
    pub(crate) size: i64,
    /// The size in the annotation of its claim.
    pub(crate) recorded_size: Option<i64>,
    pub(crate) class: Option<String>,
    /// Whether its data was made for another cluster.
    has_copied_data: bool,
    /// Whether the annotation of its claim names a member of another cluster.
    pub(crate) has_foreign_host: bool,
    /// Number of writes in its log.
    log: u64,
    /// The node of a local volume.
    pub(crate) node: Option<String>,
    /// The last time at which its pod was on a running node.
    last_mounted: i64,
}

#[derive(Clone, Debug)]
pub(crate) struct SimulatedMember {
    pub(crate) id: MemberId,
    pub(crate) ordinal: Ordinal,
    pub(crate) is_learner: bool,
    /// How the other members connect to it.
    pub(crate) peer_scheme: PeerScheme,
    /// Whether it has ever run.
    has_run: bool,
}

/// The pod in which a survivor becomes the only member.
#[derive(Clone, Debug)]
pub(crate) struct Isolation {
    pub(crate) uid: u64,
    pub(crate) may_start: bool,
    pub(crate) up: bool,
    survivor: Ordinal,
}

/// The state of the simulation when the operator observed it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    pub(crate) record_version: u64,
    set_version: u64,
    /// The last number that was assigned. Later objects have higher numbers.
    number: u64,
    /// Whether the operator saw that the budget would refuse the eviction of unready pods.
    pub(crate) is_budget_short: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct World {
    pub(crate) set: Option<StatefulSetState>,
    pub(crate) set_version: u64,
    pub(crate) record: RecordedState,
    pub(crate) record_version: u64,
    pub(crate) pods: BTreeMap<Ordinal, SimulatedPod>,
    pub(crate) disks: BTreeMap<Ordinal, Disk>,
    /// With nodes, all volumes are local. Without any, each pod runs somewhere and finds its volume.
    pub(crate) nodes: BTreeMap<String, node::SimulatedNode>,
    pub(crate) node_policy: node::NodePolicy,
    pub(crate) members: Vec<SimulatedMember>,
    pub(crate) isolation: Option<Isolation>,
    pub(crate) leader: Option<MemberId>,
    /// The volume into which a backup was restored before the bootstrap.
    restored: Option<u64>,
    /// The initial data.
    pub(crate) initial_data: initial_restore::InitialData,
    /// The Job that restores the initial data.
    pub(crate) initial_job: initial_restore::InitialJob,
    /// Results of the Jobs for an in-place restore.
    restore_jobs: in_place_restore::Jobs,
    /// State of a change to another issuer of certificates.
    pub(crate) issuer: issuer_change::ChangeState,
    /// State of a deleted cluster whose pods still exist.
    former_cluster: Option<recreated_cluster::End>,
    /// Requested size of volumes in bytes.
    pub(crate) storage: i64,
    /// Requested storage class, if any.
    pub(crate) class: Option<String>,
    /// Whether pods remain while there is no StatefulSet.
    pub(crate) has_orphaned_pods: bool,
    /// Members with inconsistent data.
    pub(crate) corrupt: BTreeSet<MemberId>,
    /// Volumes with corrupt data.
    pub(crate) corrupt_volumes: BTreeSet<u64>,
    pub(crate) alarms: Vec<Alarm>,
    /// The time in seconds.
    pub(crate) now: i64,
    /// Recorded times of the members' last defragmentation.
    pub(crate) defragmented: BTreeMap<Ordinal, i64>,
    pub(crate) compacted: Option<RevisionAt>,
    /// Claims that were deleted while a pod used them.
    pub(crate) deleted_claims: BTreeSet<u64>,
    /// Number of acknowledged writes.
    pub(crate) acknowledged: u64,
    pub(crate) budget: Budget,
    pub(crate) drains: drains::Drains,
    /// A pod whose member was removed a moment ago, and that Kubernetes still considers ready.
    removed: Option<u64>,
    /// Whether members reject membership changes that would cost the quorum, and Kubernetes rejects evictions beyond
    /// the budget.
    pub(crate) guarded: bool,
    numbers: u64,
}

/// The IDs of initial members derive from their names and the token, so a repeated bootstrap creates the same ones.
fn initial_member_id(ordinal: Ordinal) -> MemberId {
    MemberId::new((1 << 32) + u64::try_from(ordinal).unwrap())
}

impl World {
    pub(crate) fn new(guarded: bool) -> Self {
        Self {
            guarded,
            storage: STORAGE,
            ..Self::default()
        }
    }

    pub(crate) fn moment(&self) -> Moment {
        Moment {
            record_version: self.record_version,
            set_version: self.set_version,
            number: self.numbers,
            is_budget_short: false,
        }
    }

    fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    pub(crate) fn is_alive(&self, member: &SimulatedMember) -> bool {
        self.pods.get(&member.ordinal).is_some_and(|pod| pod.up)
            && self
                .disks
                .get(&member.ordinal)
                .is_some_and(|disk| disk.member == Some(member.id))
    }

    /// Returns whether a pod has the data of a removed member. Such a member exits whenever it is started.
    pub(crate) fn is_removed(&self, ordinal: Ordinal) -> bool {
        let id = self.disks.get(&ordinal).and_then(|disk| disk.member);
        id.is_some_and(|id| self.members.iter().all(|member| member.id != id))
    }

    pub(crate) fn is_up_to_date(&self, member: &SimulatedMember) -> bool {
        self.is_alive(member) && self.disks[&member.ordinal].log == self.acknowledged
    }

    pub(crate) fn voters(&self) -> usize {
        self.members
            .iter()
            .filter(|member| !member.is_learner)
            .count()
    }

    pub(crate) fn alive_voters(&self) -> impl Iterator<Item = &SimulatedMember> {
        let members = self.members.iter();
        members.filter(|member| !member.is_learner && self.is_alive(member))
    }

    fn has_up_to_date_member(&self, id: MemberId) -> bool {
        let mut members = self.members.iter();
        members.any(|member| member.id == id && self.is_up_to_date(member))
    }

    pub(crate) fn crash(&mut self, ordinal: Ordinal) {
        self.pods.entry(ordinal).and_modify(|pod| pod.up = false);
    }

    /// Returns whether every member runs.
    pub(crate) fn is_complete(&self) -> bool {
        self.members.iter().all(|member| self.is_alive(member))
    }

    pub(crate) fn serves(&self) -> bool {
        let has_quorum = self.alive_voters().count() >= quorum_size(self.voters());
        !self.members.is_empty() && has_quorum && !self.is_partitioned()
    }

    /// Simulates the StatefulSet controller and the kubelets.
    pub(crate) fn kubernetes(&mut self) -> Result<(), Violation> {
        self.removed = None;
        if self.advance_former_cluster() {
            return Ok(());
        }
        self.start_isolated()?;
        self.evict_from_failed_nodes();
        self.delete_terminating_claims();
        let Some(set) = self.set.clone() else {
            if !self.has_orphaned_pods {
                self.pods.clear();
            }
            return Ok(());
        };
        self.has_orphaned_pods = false;
        self.pods.retain(|ordinal, _| *ordinal < set.replicas);
        self.schedule_waiting_pods();
        for ordinal in set.first..set.replicas {
            let uid = self.number();
            if self.is_claim_refused(ordinal) {
                continue;
            }
            self.claim(ordinal, set.storage);
            if !self.pods.contains_key(&ordinal) {
                self.switch_data(ordinal, set.incarnation)?;
            }
            let disk = &self.disks[&ordinal];
            let blank = disk.member.is_none().then_some(disk.volume);
            let template = set.template.clone();
            self.pods.entry(ordinal).or_insert(SimulatedPod {
                uid,
                template,
                incarnation: set.incarnation,
                up: false,
                is_halted: set.halted == Some(ordinal),
                assigned: None,
                blank,
                run: template::Run::default(),
                is_off: false,
                node: None,
                created: if self.nodes.is_empty() { 0 } else { self.now },
            });
            if !self.schedule(ordinal) {
                continue;
            }
            let pod = self.pods.get_mut(&ordinal).unwrap();
            pod.up = !pod.is_off && pod.run.advance(&pod.template, pod.up);
            self.start(ordinal)?;
        }
        self.check_copied_data()?;
        self.check_certificates()
    }

    fn start(&mut self, ordinal: Ordinal) -> Result<(), Violation> {
        let (pod, disk) = (&self.pods[&ordinal], &self.disks[&ordinal]);
        let is_unusable = self.corrupt_volumes.contains(&disk.volume) || !disk.is_bound();
        if pod.up || pod.is_halted || pod.is_off || is_unusable || !pod.run.starts(&pod.template) {
            return Ok(());
        }
        if self
            .isolation
            .as_ref()
            .is_some_and(|isolation| isolation.up)
        {
            return Err(format!(
                "member {ordinal} runs next to the isolated survivor"
            ));
        }
        let is_member = |id| self.members.iter().any(|member| member.id == id);
        let up = match (disk.member, pod.assigned.clone()) {
            (Some(member), _) => is_member(member),
            (None, Some((volume, mode))) if volume == disk.volume => {
                self.start_on_empty_volume(ordinal, &mode)?
            }
            _ => false,
        };
        self.pods.get_mut(&ordinal).unwrap().up = up;
        Ok(())
    }

    /// Starts a member on an empty volume.
    fn start_on_empty_volume(
        &mut self,
        ordinal: Ordinal,
        mode: &StartMode,
    ) -> Result<bool, Violation> {
        if let (StartMode::NewCluster(initial_members), true) = (mode, self.members.is_empty()) {
            let initial_member = |ordinal| SimulatedMember {
                id: initial_member_id(ordinal),
                ordinal,
                is_learner: false,
                peer_scheme: PeerScheme::Https,
                has_run: false,
            };
            self.members = (0..*initial_members).map(initial_member).collect();
        }
        let is_running = self.members.iter().any(|member| self.is_alive(member));
        let all: BTreeSet<Ordinal> = self.members.iter().map(|member| member.ordinal).collect();
        let mut members = self.members.iter_mut();
        let member = match mode {
            StartMode::NewCluster(_) => {
                members.find(|member| member.id == initial_member_id(ordinal))
            }
            // The other members reject a new one whose list is incomplete.
            StartMode::ExistingCluster(listed) if *listed != all => return Ok(false),
            StartMode::ExistingCluster(_) => members.find(|member| member.ordinal == ordinal),
        };
        match member {
            Some(member) if member.has_run => {
                Err(format!("member {ordinal} has lost its log and votes again"))
            }
            Some(member) => {
                member.has_run = true;
                self.disks.get_mut(&ordinal).unwrap().member = Some(member.id);
                Ok(true)
            }
            // The member checks whether the cluster is already running.
            None if matches!(mode, StartMode::ExistingCluster(_)) || is_running => Ok(false),
            None => Err("the cluster is bootstrapped again without its data".into()),
        }
    }

    /// Simulates a write: the leader and the minimum number of other members receive it.
    pub(crate) fn write(&mut self) -> Result<bool, Violation> {
        if !self.serves() {
            return Ok(false);
        }
        let voters = self.alive_voters();
        let alive: Vec<_> = voters.map(|voter| (voter.id, voter.ordinal)).collect();
        let current_leader = self
            .leader
            .and_then(|leader| alive.iter().find(|(id, _)| *id == leader).copied());
        let leader = current_leader
            .or_else(|| {
                alive
                    .iter()
                    .copied()
                    .max_by_key(|(_, ordinal)| self.disks[ordinal].log)
            })
            .unwrap();
        if self.disks[&leader.1].log < self.acknowledged {
            return Err("a write that was acknowledged is lost".into());
        }
        self.leader = Some(leader.0);
        self.acknowledged += 1;
        let others = alive
            .iter()
            .filter(|other| **other != leader)
            .take(quorum_size(self.voters()) - 1);
        for (_, ordinal) in others.chain([&leader]) {
            self.disks.get_mut(ordinal).unwrap().log = self.acknowledged;
        }
        Ok(true)
    }

    /// Replicates missing writes to all running members.
    pub(crate) fn replicate(&mut self) {
        if !self.serves() {
            return;
        }
        let alive: Vec<Ordinal> = self
            .members
            .iter()
            .filter(|member| self.is_alive(member))
            .map(|member| member.ordinal)
            .collect();
        for ordinal in alive {
            self.disks.get_mut(&ordinal).unwrap().log = self.acknowledged;
        }
    }

    /// Executes a step like Kubernetes and the members: if its target has changed, nothing happens.
    pub(crate) fn apply_step(&mut self, step: &Step, observed_at: Moment) -> Result<(), Violation> {
        self.check_departure(step)?;
        let served = self.serves();
        match step {
            Step::NoOp => {}
            Step::TransferLeadership { to, .. } if self.has_up_to_date_member(*to) => {
                self.leader = Some(*to)
            }
            Step::TransferLeadership { .. } => {}
            step if step.changes_record() && observed_at.record_version != self.record_version => {}
            Step::ChangeIssuer { phase } => self.change_issuer(*phase),
            Step::Restore => self.restore(),
            Step::ChangeJob { change } => self.delete_job(change),
            Step::DetachVolumes => self.detach_volumes(usize::MAX),
            Step::SwitchOver { .. } => self.fill_first_volume(),
            Step::RecordRestoredVolume { volume } => self.record_restored_volume(volume),
            Step::RecordTemplate { .. } | Step::RevertTemplate { .. } => {
                self.record_rollout(step, observed_at.set_version == self.set_version);
            }
            Step::RecordSurvivor { .. }
            | Step::CreateIsolationPod { .. }
            | Step::StartIsolationPod { .. }
            | Step::RecordRecovery { .. }
            | Step::DeleteIsolationPod { .. } => self.recover(step),
            Step::CreateStatefulSet { .. }
            | Step::Scale { .. }
            | Step::StartSurvivor { .. }
            | Step::SetTemplate { .. }
            | Step::StartOnRestoredData { .. }
            | Step::SetHaltedMember { .. }
            | Step::OrphanPods
                if observed_at.set_version != self.set_version => {}
            Step::TryRestore { .. }
            | Step::PrepareRestore { .. }
            | Step::PrepareDetach { .. }
            | Step::RecordRestoredData { .. }
            | Step::StartOnRestoredData { .. } => self.replace(step)?,
            Step::Defragment { .. }
            | Step::Compact { .. }
            | Step::DisarmAlarm { .. }
            | Step::ExpandVolume { .. }
            | Step::OrphanPods => self.maintain(step)?,
            Step::AddLearner { .. }
            | Step::PromoteLearner { .. }
            | Step::RemoveMember { .. }
            | Step::UpdatePeerUrl { .. } => self.change_members(step)?,
            Step::EvictPod { ordinal, pod } => self.restart_pod(*ordinal, pod, observed_at),
            Step::ForceDeletePod { ordinal, pod } => self.force_delete(*ordinal, pod)?,
            Step::DeleteVolume { ordinal, claim } => {
                self.delete_volume(*ordinal, claim, observed_at)?
            }
            step => self.change_objects(step)?,
        }
        let interrupts = matches!(step, Step::EvictPod { .. }) && self.voters() <= 2;
        let hibernates = matches!(step, Step::Scale { to: 0, .. });
        if served && !self.serves() && !interrupts && !hibernates {
            return Err(format!("{step:?} broke the quorum"));
        }
        Ok(())
    }

    fn change_members(&mut self, step: &Step) -> Result<(), Violation> {
        let is_ready =
            matches!(step, Step::PromoteLearner { member } if self.has_up_to_date_member(*member));
        if !self.guarded && self.removes_a_leader_too_early(step) {
            return Err("the leader is removed without a transfer of leadership".into());
        }
        // Committed like any write, by the previous members.
        if !self.write()? {
            return Ok(());
        }
        match step {
            Step::UpdatePeerUrl { member, .. } => self.update_peer_url(*member)?,
            Step::AddLearner { ordinal } => {
                let id = MemberId::new(self.number());
                let peer_scheme = self.new_member_scheme();
                if !self
                    .members
                    .iter()
                    .any(|member| member.is_learner || member.ordinal == *ordinal)
                {
                    self.members.push(SimulatedMember {
                        id,
                        ordinal: *ordinal,
                        is_learner: true,
                        peer_scheme,
                        has_run: false,
                    });
                }
            }
            Step::PromoteLearner { member } => {
                if let Some(entry) = self
                    .members
                    .iter_mut()
                    .find(|other| other.id == *member && (is_ready || !self.guarded))
                {
                    entry.is_learner = false;
                }
            }
            Step::RemoveMember { member } => {
                let voters = self.members.iter().filter(|other| !other.is_learner);
                let remaining = voters.filter(|other| other.id != *member).count();
                let alive = self
                    .alive_voters()
                    .filter(|other| other.id != *member)
                    .count();
                if !self.guarded || remaining > 0 && alive >= quorum_size(remaining) {
                    self.members.retain(|other| other.id != *member);
                    let belongs_to_member = |disk: &&Disk| disk.member == Some(*member);
                    if let Some(ordinal) = self
                        .disks
                        .iter()
                        .find(|(_, disk)| belongs_to_member(disk))
                        .map(|(ordinal, _)| *ordinal)
                    {
                        self.stop_removed_member(ordinal);
                    }
                }
            }
            _ => unreachable!("{step:?} changes no members"),
        }
        Ok(())
    }

    /// Returns whether another member could have become the leader. If steps are delayed, the member may have become
    /// the leader only since.
    fn removes_a_leader_too_early(&self, step: &Step) -> bool {
        let Step::RemoveMember { member } = step else {
            return false;
        };
        let could_lead = |other: &SimulatedMember| {
            !other.is_learner && other.id != *member && self.is_up_to_date(other)
        };
        self.leader == Some(*member) && self.members.iter().any(could_lead)
    }
}
