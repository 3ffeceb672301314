//! `metastore status`

use std::time::Instant;

use anyhow::{Context, Result};
use serde_json::Value;
use tokio::time::sleep;

use crate::mistakes::sequence::{POLL_INTERVAL, Sequence, TIMEOUT};
use crate::mistakes::step::{Endpoints, Node};
use crate::mistakes::verdict::{Violation, require};

impl Sequence {
    /// Repeats the command while it has a complaint about an intact cluster, as during an election.
    pub(crate) async fn check_status(&mut self, endpoints: Endpoints) -> Result<()> {
        let asked = match endpoints {
            Endpoints::All => Vec::from_iter(0..self.setup.size),
            Endpoints::One(node) => vec![node],
        };
        let first = asked[0];
        // The command asks the members that the endpoints list, too.
        let concerned = match self.checker.voters(first) {
            1 => asked.clone(),
            _ => Vec::from_iter(0..self.setup.size),
        };
        let arguments = [
            format!("--endpoints={}", self.join_urls(asked)),
            "--write-out=json".to_owned(),
        ];

        let began = Instant::now();
        loop {
            let process = self.spawn_command("status", &arguments)?;
            let output = self.finish_command("status", process).await?;
            let report = output.objects.first().context("status prints no report")?;
            let is_true = report["has_problems"] != output.has_succeeded
                && self.is_true_report(report, &concerned);
            require(is_true, Violation::WrongStatus(first))?;
            if output.has_succeeded {
                let is_right = self.is_all_right(report, &concerned).await?;
                return Ok(require(is_right, Violation::WrongStatus(first))?);
            }

            self.reap().await?;
            let is_intact = |node: &Node| {
                self.responds(*node)
                    && self.checker.must_serve(*node)
                    && self.checker.cluster_of(*node) == self.checker.cluster_of(first)
            };
            if !concerned.iter().all(is_intact) {
                return Ok(());
            }
            require(began.elapsed() < TIMEOUT, Violation::FalseAlarm(first))?;
            sleep(POLL_INTERVAL + began.elapsed() / 2).await;
        }
    }

    fn responds(&self, node: Node) -> bool {
        self.checker.binary(node).is_some() && self.frozen != Some(node)
    }

    /// Returns whether a report claims nothing about a member that is down, and no missing quorum.
    fn is_true_report(&self, report: &Value, concerned: &[Node]) -> bool {
        let members = report["members"].as_array().map_or(&[][..], Vec::as_slice);
        let is_shown = |node: Node| {
            let name = self.cluster.members()[node].name();
            let mut own = members.iter().filter(|member| member["name"] == name);
            own.any(|member| !member["role"].is_null() || !member["revision"].is_null())
        };
        let may_serve = |node: &Node| self.responds(*node) && self.checker.may_serve(*node);

        (0..self.setup.size).all(|node| self.responds(node) || !is_shown(node))
            && (report["has_quorum"] != true || concerned.iter().any(may_serve))
    }

    /// Returns whether the members run, and those that serve have one state at the reported revision.
    async fn is_all_right(&mut self, report: &Value, concerned: &[Node]) -> Result<bool> {
        if !concerned.iter().all(|node| self.responds(*node)) {
            return Ok(false);
        }
        self.observe().await?;
        let live = &self.commands.live;
        let histories = Vec::from_iter(concerned.iter().filter_map(|node| live.get(node)));
        Ok(histories.iter().all(|history| {
            history.newest_state() == histories[0].newest_state()
                && report["revision"] == history.revision()
        }) && report["members"].as_array().map(Vec::len) == Some(concerned.len()))
    }
}
