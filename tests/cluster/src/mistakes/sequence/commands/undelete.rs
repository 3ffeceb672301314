//! `metastore undelete`

use std::time::Duration;

use anyhow::{Context, Result};
use metastore_harness::{Process, Signal};
use serde_json::Value;
use tokio::time::sleep;

use super::parse_objects;
use crate::mistakes::sequence::{Sequence, TIMEOUT};
use crate::mistakes::step::{Backups, Haste, Node};
use crate::mistakes::timeline::{Effect, Keys, PREFIX, Undelete};
use crate::mistakes::verdict::{Violation, require};

/// The time in which a member applies the last requests of a killed client.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// The cluster that is written, and what may be put into it.
struct Task {
    node: Node,
    arguments: Vec<String>,
    /// The past state, in each history that the command can mean.
    pasts: Vec<Keys>,
}

impl Sequence {
    /// Goes back to before the largest burst of deletions, or else to the end of the backups.
    pub(super) async fn undelete(&mut self, backups: Backups, haste: Haste) -> Result<()> {
        let Some(found) = self.list_deletions(backups).await? else {
            return Ok(());
        };
        let revision = found.listing.way_back().context("no revision")?;
        let mut arguments = self.past_arguments(backups, &found.flags_for(revision));
        arguments.extend([format!("--prefix={PREFIX}"), "--write-out=json".to_owned()]);

        let mut serving = self.commands.live.keys().copied();
        let Some(node) = serving.find(|node| self.checker.must_serve(*node)) else {
            return self.undelete_without_quorum(arguments).await;
        };
        // The command has to pass the members that are down.
        let down = (0..self.setup.size).filter(|other| self.checker.binary(*other).is_none());
        arguments.push(format!(
            "--endpoints={}",
            self.join_urls(down.chain([node]))
        ));
        let mut task = Task {
            node,
            arguments,
            pasts: self
                .timeline_of(backups)
                .find_pasts(&found.listing, revision),
        };

        if haste == Haste::None {
            self.run_undeletes(&task, 1, Effect::Planned).await?;
        }
        task.arguments.push("--yes".to_owned());
        match haste {
            Haste::None => {}
            Haste::Twice => return self.run_undeletes(&task, 2, Effect::Finished).await,
            Haste::Killed | Haste::ClusterKilled => self.interrupt_undelete(&task, haste).await?,
        }
        self.run_undeletes(&task, 1, Effect::Finished).await
    }

    async fn undelete_without_quorum(&mut self, mut arguments: Vec<String>) -> Result<()> {
        let nodes = self.checker.running_nodes();
        if nodes.iter().any(|node| self.checker.may_serve(*node)) {
            return Ok(());
        }
        let urls = self.join_urls(0..self.setup.size);
        arguments.extend([format!("--endpoints={urls}"), "--yes".to_owned()]);

        let process = self.spawn_command("undelete", &arguments)?;
        let output = self.finish_command("undelete", process).await?;
        self.statistics.count("undeletes", "without a quorum");
        let claims_nothing = !output.has_succeeded && output.objects.is_empty();
        Ok(require(claims_nothing, Violation::WrongReport(0))?)
    }

    /// Runs the command this many times at once. A success has the effect `promised`.
    async fn run_undeletes(&mut self, task: &Task, count: usize, promised: Effect) -> Result<()> {
        let processes = (0..count).map(|_| self.spawn_command("undelete", &task.arguments));
        let mut effect = promised;
        let mut objects = Vec::new();
        for process in processes.collect::<Result<Vec<Process>>>()? {
            let output = self.finish_command("undelete", process).await?;
            if !output.has_succeeded {
                effect = Effect::Refused;
            }
            objects.extend(output.objects);
        }
        self.check_undelete(task, effect, &objects).await
    }

    /// Kills the command, or all members, as soon as it has created a key.
    async fn interrupt_undelete(&mut self, task: &Task, haste: Haste) -> Result<()> {
        let mut process = self.spawn_command("undelete", &task.arguments)?;
        // It ends by itself if it has nothing to create.
        let _ = process.wait_for_text(r#""created""#, TIMEOUT).await;

        let binary = self
            .checker
            .binary(task.node)
            .context("the member has ended")?;
        let mut effect = Effect::Interrupted;
        let objects = if haste == Haste::ClusterKilled && self.checker.is_healthy() {
            let nodes = self.checker.running_nodes();
            self.end(&nodes, Signal::KILL).await?;
            let output = self.finish_command("undelete", process).await?;
            if output.has_succeeded {
                effect = Effect::Finished;
            }
            self.start(&nodes, binary, &[]).await?;
            output.objects
        } else {
            process.kill()?;
            process.wait(TIMEOUT).await?;
            sleep(SETTLE_TIME).await;
            parse_objects(&process.lines())
        };
        self.check_undelete(task, effect, &objects).await
    }

    async fn check_undelete(
        &mut self,
        task: &Task,
        effect: Effect,
        objects: &[Value],
    ) -> Result<()> {
        let node = task.node;
        let began = self
            .commands
            .live
            .get(&node)
            .context("no history")?
            .revision();
        self.observe().await?;
        let live = self.commands.live.get(&node).context("no history")?;
        let parse_line = |line: &Value| {
            let key = line["key"].as_str()?.to_owned();
            Some((key.into(), line["outcome"].as_str()?.to_owned()))
        };
        let undelete = Undelete {
            node,
            effect,
            lines: objects.iter().filter_map(parse_line).collect(),
            began,
            live,
        };

        let verdicts = task.pasts.iter().map(|past| undelete.check(past));
        let verdict = verdicts.reduce(Result::or).context("no past state")?;
        let changes = live.revision() - began;
        self.note(
            node,
            format!("gets {changes} changes from an undelete: {effect:?}"),
        );
        let amount = if changes == 0 { "no" } else { "some" };
        self.statistics
            .count("undeletes", format!("{effect:?} with {amount} changes"));
        Ok(verdict?)
    }
}
