//! Starts and ends members, and runs commands.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use metastore_harness::{Exit, Process, Signal, Target, get, metastore_binary};
use tokio::time::{sleep, timeout};

use super::machines::now;
use super::{POLL_INTERVAL, Sequence, TIMEOUT};
use crate::mistakes::checker::has_reason;
use crate::mistakes::step::{Binary, Node};
use crate::mistakes::verdict::{Violation, require};

/// After this time a member that does not stop is killed, as by a service manager.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a member with a suspect directory gets to open its peer port.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn path_flag(name: &str, path: &Path) -> String {
    format!("--{name}={}", path.display())
}

impl Sequence {
    /// Starts the members that do not run this binary, and waits until each listens or has exited.
    pub(super) async fn start(
        &mut self,
        nodes: &[Node],
        binary: Binary,
        flags: &[String],
    ) -> Result<()> {
        let mut nodes = nodes.to_vec();
        nodes.retain(|node| self.checker.binary(*node) != Some(binary));
        self.end(&nodes, Signal::TERM).await?;
        for &node in &nodes {
            if flags.is_empty() {
                self.checker.record_original_flags(node);
            }
            let found = self.workload.find_in(&self.data_dir(node));
            self.checker.record_start(node, binary, &found);
            if flags.is_empty()
                && self.checker.would_found_alone(node)
                && self.has_backed_up_writes(node)
            {
                self.checker.record_beside_backups(node);
            }
            self.launch(node, binary, flags)?;
        }
        for node in nodes {
            self.wait_listening(node).await?;
        }
        Ok(())
    }

    pub(super) fn launch(&mut self, node: Node, binary: Binary, flags: &[String]) -> Result<()> {
        self.note(node, format!("starts {binary:?}"));
        self.statistics.count("starts", format!("{binary:?}"));
        self.past.record_start(node, now());
        self.own_backups[node].has_stopped_normally = false;

        let member = self.cluster.member(node);
        member.flags_mut().clone_from(&self.original_flags[node]);
        member.flags_mut().extend(flags.iter().map(Into::into));
        member.set_binary(
            (binary == Binary::Previous)
                .then(self.previous_binary)
                .transpose()?,
        );
        if binary == Binary::Etcd {
            member.set_target(Target::Etcd);
        } else {
            member.set_target(Target::MetaStore(self.setup.engine));
            member.add_flag("--raft-log-retention-bytes=100000");
        }
        member.launch()
    }

    async fn wait_listening(&mut self, node: Node) -> Result<()> {
        let url = self.addresses[node].peer_url.clone();
        let began = Instant::now();
        while self.checker.binary(node).is_some() {
            if let Ok(Ok(_)) = timeout(LISTEN_TIMEOUT, get(&url, "/version")).await {
                self.checker.record_listening(node);
                break;
            }
            let may_wait =
                !self.checker.is_intact(node) && self.checker.binary(node) != Some(Binary::Etcd);
            if may_wait && began.elapsed() > LISTEN_TIMEOUT {
                break;
            }
            ensure!(
                began.elapsed() < TIMEOUT,
                "node {node} neither listens nor exits"
            );
            sleep(POLL_INTERVAL).await;
            self.reap().await?;
        }
        Ok(())
    }

    /// Ends those of the members that run.
    pub(super) async fn end(&mut self, nodes: &[Node], signal: Signal) -> Result<()> {
        self.reap().await?;
        let mut running = self.checker.running_nodes();
        running.retain(|node| nodes.contains(node));
        let mut undisturbed = running.clone();
        undisturbed.retain(|node| self.checker.has_one_history() && self.checker.must_serve(*node));

        for &node in &running {
            self.cluster.member(node).process()?.signal(signal)?;
        }
        for node in running {
            let process = self.cluster.member(node).process()?;
            let exit = process
                .wait(STOP_TIMEOUT)
                .await
                .or_else(|_| process.kill())?;
            let has_panicked = process.lines().iter().any(|line| line.contains("panicked"));
            self.note(node, format!("is ended, {exit:?}"));
            if has_panicked {
                self.checker.check_refusal(node, false)?;
            }
            self.check_end(node)?;
            if exit == Exit::Signal(15) && undisturbed.contains(&node) {
                self.record_normal_stop(node);
            }
        }
        Ok(())
    }

    /// Judges the members that have exited by themselves.
    pub(super) async fn reap(&mut self) -> Result<()> {
        self.reap_except(&[]).await
    }

    pub(super) async fn reap_except(&mut self, spared: &[Node]) -> Result<()> {
        let running = self.checker.running_nodes().into_iter();
        for node in running.filter(|node| !spared.contains(node)) {
            let process = self.cluster.member(node).process()?;
            if let Some(binary) = self.checker.binary(node)
                && !process.is_running()
            {
                // The last lines can still be in the pipe.
                let _ = process.wait_for_line(|_| false, TIMEOUT).await;
                let exit = process.wait(TIMEOUT).await?;
                let lines = process.lines();
                let last = lines
                    .iter()
                    .rfind(|line| !line.contains(r#""level":"info""#));
                let message = last.and_then(|line| line.rsplit(r#""msg":"#).next());
                self.note(
                    node,
                    format!("exits, {exit:?}: {}", message.unwrap_or_default()),
                );
                self.statistics
                    .count("refusals of members", format!("{binary:?} {exit:?}"));
                self.checker.check_refusal(node, has_reason(exit, &lines))?;
                self.check_end(node)?;
            }
        }
        Ok(())
    }

    fn check_end(&mut self, node: Node) -> Result<()> {
        self.past.record_end(node, now());
        let find = |node: Node| {
            self.workload
                .find_in(self.cluster.members()[node].data_dir())
        };
        Ok(self.checker.check_end(node, find)?)
    }

    /// Calls `action` while the member changes no file.
    pub(super) fn while_paused<T>(
        &mut self,
        node: Node,
        action: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let process = self.cluster.member(node).process()?;
        if !process.is_running() {
            return action();
        }
        process.pause()?;
        let result = action();
        process.signal(Signal::CONT)?;
        result
    }

    pub(super) fn spawn_command(&self, name: &str, arguments: &[String]) -> Result<Process> {
        let mut command = Command::new(metastore_binary()?);
        command.args(name.split(' ')).args(arguments);
        Process::spawn(name, &mut command, &self.path("commands.log"))
    }

    /// Runs a command of the tested binary, and returns whether it has succeeded.
    pub(super) async fn run_command(
        &mut self,
        node: Node,
        name: &str,
        arguments: &[String],
        must_succeed: bool,
    ) -> Result<bool> {
        let mut process = self.spawn_command(name, arguments)?;
        let exit = process.wait(TIMEOUT).await?;
        self.note(node, format!("{name}, {exit:?}: {}", process.tail(1)));
        if exit == Exit::Code(0) {
            self.statistics.count("commands that succeeded", name);
            return Ok(true);
        }
        self.statistics.count("refusals of commands", name);
        require(
            has_reason(exit, &process.lines()),
            Violation::NoReason(node),
        )?;
        require(!must_succeed, Violation::FalseAlarm(node))?;
        Ok(false)
    }
}
