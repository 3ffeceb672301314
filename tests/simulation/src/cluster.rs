//! The members of a simulated cluster.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use metastore_member_id::MemberId;
use metastore_node::Node;
use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::etcdserverpb::PutRequest;

use crate::address::Address;
use crate::checks::change_recorder::ChangeRecorder;
use crate::member::{Features, Member, MemberConfig};
use crate::panics;
use crate::world::World;

/// The writes with which the log grows by 1.5 MiB. That is more than its first segment and what is retained for slow
/// followers.
const LARGE_WRITES: usize = 24;
const LARGE_VALUE_BYTES: usize = 64 << 10;

/// A cluster whose members have the addresses from 1 on.
pub(crate) struct Cluster {
    pub(crate) world: World,
    pub(crate) recorder: ChangeRecorder,
    /// The member that joins or is being replaced.
    pub(crate) changing: Option<Address>,
    features: Features,
    /// The addresses of the initial members.
    addresses: Range<Address>,
    /// All members of the cluster, from their addition until their removal.
    configs: BTreeMap<Address, MemberConfig>,
    /// The ids that repairs have given to members, whose flags stay the same.
    new_ids: BTreeMap<Address, u64>,
    /// The members that were started and not killed.
    members: BTreeMap<Address, Member>,
}

impl Cluster {
    /// Starts the cluster on the calling thread, which must be new. Its files are in the current directory, because their
    /// paths are the same in each run.
    pub(crate) fn start(seed: u64, members: usize, features: Features) -> Result<Self> {
        let mut cluster = Self {
            world: World::new(seed, members + 1)?,
            recorder: ChangeRecorder::default(),
            changing: None,
            features,
            addresses: 1..members + 1,
            configs: BTreeMap::new(),
            new_ids: BTreeMap::new(),
            members: BTreeMap::new(),
        };
        let ids: BTreeMap<_, _> = cluster.addresses().map(|at| (at, at as u64)).collect();
        for (&address, &id) in &ids {
            let config = MemberConfig {
                id,
                joins: false,
                features,
                members: ids.clone(),
            };
            cluster.configs.insert(address, config);
            cluster.start_member(address)?;
        }
        Ok(cluster)
    }

    /// Returns the addresses of the initial members, except for one that is being replaced.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = Address> + use<> {
        let (addresses, changing) = (self.addresses.clone(), self.changing);
        addresses.filter(move |address| Some(*address) != changing)
    }

    /// Returns the address of the member that joins later.
    pub(crate) fn joining_address(&self) -> Address {
        self.addresses.end
    }

    /// Returns the id of a member, unless it was not added or was removed.
    pub(crate) fn id(&self, address: Address) -> Option<u64> {
        let config = self.configs.get(&address)?;
        Some(self.new_ids.get(&address).copied().unwrap_or(config.id))
    }

    pub(crate) fn update_ids(&mut self) {
        for (address, node) in self.nodes() {
            self.new_ids.insert(address, node.header(0).member_id);
        }
    }

    /// Returns a member, unless it does not run.
    pub(crate) fn member(&self, address: Address) -> Option<&Member> {
        self.members.get(&address)
    }

    /// Starts a member with the files that it has, unless it runs or was removed.
    pub(crate) fn start_member(&mut self, address: Address) -> Result<()> {
        let config = self.configs.get(&address).cloned();
        if let Some(config) = config.filter(|_| self.member(address).is_none()) {
            let runtime = self.world.start(address)?;
            let process = (&self.world.network, &runtime);
            let member = Member::start(process, address, config, World::directory(address));
            self.members.insert(address, member);
        }
        Ok(())
    }

    /// Ends a member; see [`World::kill`].
    pub(crate) fn kill_member(&mut self, address: Address, has_power_failure: bool) -> Result<()> {
        self.members.remove(&address);
        self.world.kill(address, has_power_failure)
    }

    /// Gives a member the configuration of one that has founded the cluster alone.
    pub(crate) fn forget_other_founders(&mut self, address: Address) {
        if let Some(config) = self.configs.get_mut(&address) {
            config.members.retain(|at, _| *at == address);
        }
    }

    /// Starts the member that was added as `id`.
    pub(crate) fn start_added_member(&mut self, address: Address, id: u64) -> Result<()> {
        let others = self.configs.iter().map(|(at, other)| (*at, other.id));
        let config = MemberConfig {
            id,
            joins: true,
            features: self.features,
            members: others.chain([(address, id)]).collect(),
        };
        self.configs.insert(address, config);
        self.start_member(address)
    }

    /// Ends the member that was removed, and deletes its files.
    pub(crate) fn delete_removed_member(&mut self, address: Address) -> Result<()> {
        self.configs.remove(&address);
        self.new_ids.remove(&address);
        self.kill_member(address, false)?;
        self.world.replace_disk(address)
    }

    /// Returns the members at [`Self::addresses`] that run.
    pub(crate) fn members(&self) -> Vec<Member> {
        let members = self.addresses().filter_map(|address| self.member(address));
        members.cloned().collect()
    }

    /// Returns a member if it serves clients. The caller must not keep it, because a killed member could not start again.
    pub(crate) fn ready_node(&self, address: Address) -> Option<Node> {
        let member = self.member(address)?;
        let is_ready = self.world.is_running(address) && member.is_ready();
        member.node().filter(|_| is_ready)
    }

    /// Returns the members at [`Self::addresses`] that serve clients; see [`Self::ready_node`].
    pub(crate) fn nodes(&self) -> Vec<(Address, Node)> {
        let node = |address| Some((address, self.ready_node(address)?));
        self.addresses().filter_map(node).collect()
    }

    /// Runs the cluster for `time`, and records its history.
    pub(crate) fn run(&mut self, time: Duration) {
        let end = self.world.elapsed() + time;
        while self.world.elapsed() < end {
            self.run_turn();
        }
    }

    /// Runs the cluster until `is_so` returns true, and records its history.
    pub(crate) fn run_until(
        &mut self,
        what: &str,
        limit: Duration,
        mut is_so: impl FnMut() -> bool,
    ) -> Result<()> {
        let end = self.world.elapsed() + limit;
        while !is_so() {
            ensure!(self.world.elapsed() < end, "not within {limit:?}: {what}");
            self.run_turn();
        }
        Ok(())
    }

    /// Records the history after each turn, because a member at its quota can compact the newest revision.
    fn run_turn(&mut self) {
        self.world.run_turn();
        for (address, node) in self.nodes() {
            // Another member, or the next call, adds what is missing.
            if let Err(error) = self.recorder.read(node.store()) {
                tracing::debug!(%error, address, "the history of a member cannot be read");
            }
        }
    }

    /// Interrupts or restores all messages between up to two members and the other ones. The address 0 is no member.
    pub(crate) fn set_isolated(&self, isolated: [Address; 2], is_isolated: bool) {
        let all = 1..=self.joining_address();
        let (inside, outside): (Vec<_>, Vec<_>) = all.partition(|at| isolated.contains(at));
        for address in inside {
            for &other in &outside {
                let network = &self.world.network;
                network.set_cut(address, other, is_isolated);
                network.set_cut(other, address, is_isolated);
            }
        }
    }

    /// Lets the leader transfer leadership, if that member does not lead already.
    pub(crate) fn transfer_leadership(&self, to: Address) -> Result<()> {
        let Some(id) = self.id(to) else {
            return Ok(());
        };
        for (address, node) in self.nodes() {
            self.world.runtime(address)?.spawn(async move {
                // All other members reject this.
                if let Err(error) = node.membership().move_leader(MemberId::new(id)).await {
                    tracing::debug!(%error, "leadership was not transferred");
                }
            });
        }
        Ok(())
    }

    /// Lets a member write so much that the cluster purges a part of the log.
    pub(crate) fn grow_log(&self) -> Result<()> {
        let mut nodes = self.nodes().into_iter();
        let Some((address, node)) = nodes.find(|(_, node)| !node.is_log_stalled()) else {
            return Ok(());
        };
        self.world.runtime(address)?.spawn(async move {
            for _ in 0..LARGE_WRITES {
                let put = PutRequest {
                    key: "large".into(),
                    value: vec![0_u8; LARGE_VALUE_BYTES].into(),
                    ..PutRequest::default()
                };
                let command = Command {
                    caller: None,
                    request: Some(Request::Put(put)),
                };
                if let Err(error) = node.propose(command).await {
                    tracing::debug!(%error, "a large write has failed");
                }
            }
        });
        Ok(())
    }

    /// Runs the cluster until all [`Self::members`] serve clients.
    pub(crate) fn wait_ready(&mut self, limit: Duration) -> Result<()> {
        let members = self.members();
        let are_ready = || members.iter().all(Member::is_ready);
        let ended = self.run_until("all members serve clients", limit, are_ready);
        self.check_no_failure()?;
        ended
    }

    /// Returns an error if one of [`Self::members`] has failed, or there was a panic.
    pub(crate) fn check_no_failure(&self) -> Result<()> {
        panics::check()?;
        for address in self.addresses() {
            if let Some(failure) = self.member(address).and_then(Member::failure) {
                bail!("member{address} has failed: {failure}");
            }
        }
        Ok(())
    }
}

impl Drop for Cluster {
    /// Kills all members, because the thread of a member cannot end in the middle of a sync.
    fn drop(&mut self) {
        self.members.clear();
        for address in 1..=self.joining_address() {
            if let Err(error) = self.world.kill(address, false) {
                tracing::warn!(%error, address, "failed to end a member");
            }
        }
    }
}
