//! Processes that are not members of the cluster, but look like one: clones, twins and strangers.
//!
//! The checker does not follow them. It only demands that the intact members keep serving.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::Result;
use metastore_harness::{Process, Signal, get, metastore_binary};
use tokio::time::sleep;

use super::addresses::Address;
use super::clients::{NOTICE_TIMEOUT, RESPONSE_TIMEOUT};
use super::{POLL_INTERVAL, Sequence, TIMEOUT};
use crate::client::retry;
use crate::mistakes::files;
use crate::mistakes::step::{Name, Node, Step};
use crate::mistakes::verdict::{Violation, require};
use crate::mistakes::writes::View;

/// How long a clone gets to show that it is accepted, after each write.
const CLONE_TIMEOUT: Duration = Duration::from_secs(1);

struct Stray {
    process: Process,
    address: Address,
}

/// A clone whose original runs.
pub(super) struct RunningClone {
    stray: Stray,
    original: Node,
    /// The members when it was booted.
    ids: Vec<u64>,
}

impl Sequence {
    pub(super) async fn boot_clone(&mut self, node: Node) -> Result<()> {
        if !self.checker.is_intact(node) || !self.checker.can_replace(node) {
            return Ok(());
        }
        self.read_all().await?;
        if self.checker.binary(node).is_none() {
            return self.run_clone_instead(node).await;
        }

        let ids = self.member_ids(node).await?;
        self.clone = Some(RunningClone {
            stray: self.spawn_clone(node)?,
            original: node,
            ids,
        });
        Ok(())
    }

    /// This looks like a move, which must work. Afterwards the original is an older copy.
    async fn run_clone_instead(&mut self, node: Node) -> Result<()> {
        let mut clone = self.spawn_clone(node)?;
        let view = self.wait_for_view(&mut clone, TIMEOUT).await;
        require(view.is_some(), Violation::FalseAlarm(node))?;

        self.write(node).await?;
        let peer = self.checker.running_nodes()[0];
        let view = self.wait_for_view(&mut clone, TIMEOUT).await;
        let view = view.ok_or(Violation::FalseAlarm(node))?;
        let lost = &self.checker.held_by(peer) - &view.writes();
        require(lost.is_empty(), Violation::LostWrites(node, lost))?;

        let found = self.workload.find_in(&self.data_dir(node));
        let original = self.checker.describe_copy(node, &found);
        self.checker.record_rollback(node, original);
        Ok(())
    }

    /// Ends the clone unless the step leaves its original running and the members as they are.
    pub(super) fn end_clone_before(&mut self, step: &Step) {
        let Some(clone) = &self.clone else {
            return;
        };
        let can_stay = match step {
            Step::Stop(nodes) | Step::Kill(nodes) => !nodes.contains(&clone.original),
            Step::Write(_) | Step::FillLog | Step::Start(..) | Step::Wait | Step::SetClock(..) => {
                true
            }
            _ => false,
        };
        if !can_stay {
            self.clone = None;
        }
    }

    pub(super) async fn check_clone(&mut self) -> Result<()> {
        let Some(clone) = &self.clone else {
            return Ok(());
        };
        let node = clone.original;
        let address = &clone.stray.address;
        let view = self.request_view_at(address, CLONE_TIMEOUT).await;
        require(view.is_err(), Violation::CloneAccepted(node))?;
        if !self.checker.must_serve(node) {
            return Ok(());
        }

        let members = retry("the members", TIMEOUT, || self.list_members(node)).await?;
        let is_unchanged = members.iter().all(|member| {
            clone.ids.contains(&member.id) && !member.client_urls.contains(&address.client_url)
        });
        self.statistics.count("strays", "clones that were refused");
        Ok(require(is_unchanged, Violation::CloneAccepted(node))?)
    }

    /// A stranger with the member's name has a peer. Alone it would look like an emptied founder.
    pub(super) async fn found_other_cluster(&mut self, node: Node, name: Name) -> Result<()> {
        if self.setup.size == 1 {
            return Ok(());
        }
        self.end(&[node], Signal::KILL).await?;
        let address = self.addresses[node].clone();
        let own_name = match name {
            Name::Same => self.cluster.member(node).name().to_owned(),
            Name::Other => "stranger".to_owned(),
        };
        self.note(
            node,
            format!("is off, and {own_name} founds a cluster at its address"),
        );

        let mut founders = format!("{own_name}={}", address.peer_url);
        let mut _peer = None;
        if name == Name::Same {
            let address = Address::reserve()?;
            founders += &format!(",peer={}", address.peer_url);
            let peer = self.spawn_founder(node, "peer", &founders, address)?;
            retry("the stranger's peer", TIMEOUT, || {
                get(&peer.address.peer_url, "/version")
            })
            .await?;
            _peer = Some(peer);
        }
        let mut stranger = self.spawn_founder(node, &own_name, &founders, address)?;

        // A founder that has no writes yet can be adopted after it has begun to serve.
        for pause in [RESPONSE_TIMEOUT / 2, Duration::ZERO] {
            let view = self.wait_for_view(&mut stranger, TIMEOUT).await;
            let view = view.ok_or(Violation::FalseAlarm(node))?;
            require(view.history.is_empty(), Violation::StrangerAdopted(node))?;
            sleep(pause).await;
        }
        self.statistics
            .count("strays", "strangers in their own cluster");
        Ok(())
    }

    /// Both get the same ids, as when the command has no flags for the member.
    pub(super) async fn restore_as_sole_members(&mut self) -> Result<()> {
        if self.setup.size == 1 {
            return Ok(());
        }
        self.end(&self.checker.running_nodes(), Signal::KILL)
            .await?;
        let placeholder = Address::reserve()?;
        let Some(mut first) = self.spawn_twin(0, &placeholder).await? else {
            return Ok(());
        };
        let view = self.wait_for_view(&mut first, TIMEOUT).await;
        require(view.is_some(), Violation::FalseAlarm(0))?;

        if let Some(mut second) = self.spawn_twin(1, &placeholder).await? {
            let view = self.wait_for_view(&mut second, NOTICE_TIMEOUT / 3).await;
            require(view.is_none(), Violation::TwinServes(1))?;
            self.statistics.count("strays", "twins that refused");
        }
        Ok(())
    }

    fn spawn_clone(&mut self, node: Node) -> Result<Stray> {
        let original = self.data_dir(node);
        let directory = self.path(&format!("clone-{}", self.trace.len()));
        self.while_paused(node, || files::copy(&original, &directory))?;

        let address = Address::reserve()?;
        self.note(node, format!("is cloned to {}", address.peer_url));
        self.former_addresses.push(address.clone());
        self.spawn_stray(node, "clone", address, self.location_flags(&directory))
    }

    fn spawn_founder(
        &self,
        node: Node,
        name: &str,
        founders: &str,
        address: Address,
    ) -> Result<Stray> {
        let directory = self.path(&format!("founder-{name}-{}", self.trace.len()));
        let mut flags = self.location_flags(&directory);
        flags.extend([
            format!("--name={name}"),
            format!("--initial-cluster={founders}"),
            "--initial-cluster-token=unrelated".to_owned(),
            "--initial-cluster-state=new".to_owned(),
        ]);
        self.spawn_stray(node, &format!("founder-{name}"), address, flags)
    }

    /// Restores a sole member with this address, and starts it with the flags of a node. Returns
    /// `None` if there is no snapshot.
    async fn spawn_twin(&mut self, node: Node, stored: &Address) -> Result<Option<Stray>> {
        let Some(snapshot) = &self.snapshot else {
            return Ok(None);
        };
        let directory = self.path(&format!("twin-{}", self.trace.len()));
        let mut flags = self.location_flags(&directory);
        let mut arguments = flags.clone();
        arguments.extend([
            snapshot.file.display().to_string(),
            self.engine_flag(),
            format!("--initial-cluster=default={}", stored.peer_url),
            format!("--initial-advertise-peer-urls={}", stored.peer_url),
        ]);
        self.run_command(node, "snapshot restore", &arguments, true)
            .await?;

        flags.push(self.initial_cluster_flag());
        let address = self.addresses[node].clone();
        self.spawn_stray(node, &format!("twin-{node}"), address, flags)
            .map(Some)
    }

    /// Starts a process with the flags of a node, which the address and `flags` override.
    fn spawn_stray(
        &self,
        node: Node,
        name: &str,
        address: Address,
        flags: Vec<String>,
    ) -> Result<Stray> {
        let mut command = Command::new(metastore_binary()?);
        command
            .arg(self.engine_flag())
            .args(&self.original_flags[node])
            .args(address.flags())
            .args(flags)
            .env("ETCD_AUTO_REPAIR", self.setup.has_auto_repair.to_string());
        let log = self.path(&format!("{name}.log"));
        let process = Process::spawn(name, &mut command, &log)?;
        Ok(Stray { process, address })
    }

    /// Returns `None` if the process exits, or does not answer in time.
    async fn wait_for_view(&self, stray: &mut Stray, limit: Duration) -> Option<View> {
        let began = Instant::now();
        while stray.process.is_running() && began.elapsed() < limit {
            if let Ok(view) = self.request_view_at(&stray.address, RESPONSE_TIMEOUT).await {
                return Some(view);
            }
            sleep(POLL_INTERVAL * 4).await;
        }
        None
    }
}
