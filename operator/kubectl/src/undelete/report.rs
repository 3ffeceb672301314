//! The output of `undelete`, as text and as JSON: the plan, or with `--yes` what the run has
//! achieved. It names objects and fields, but never shows their values.

use std::collections::BTreeSet;

use serde::Serialize;

use super::content::{differences, missing_owner};
use super::kind::ObjectId;
use super::plan::{Action, Plan, Step};
use super::state::{Live, Past};
use super::volume::{Volume, volume_id};

const CANNOT_RETURN: [&str; 4] = [
    "UIDs and creation times: every object gets new ones",
    "tokens of service accounts: pods get new ones, but copies outside the cluster are invalid",
    "the data of deleted volumes, and what else controllers have deleted, such as load balancers",
    "changes after this past, objects without a namespace, and kinds that are in another store",
];

/// What the report says about one object. The order matters: it is that of the output, and all
/// outcomes from `Held` on make a run incomplete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
enum Outcome {
    /// The object will be created. `Created` says that this run has written it.
    Create,
    Created,
    /// A volume will be bound to its old claim again. `Bound` says that this run has done so.
    Bind,
    Bound,
    /// The object is an unfinished copy, which still has to get its owners.
    Finish,
    Exists,
    Skipped,
    /// The object exists with other content than in the past, and is left alone.
    Differs,
    Held,
    Refused,
    /// The API server of the past cannot list this kind.
    Unreadable,
}

impl Outcome {
    fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

#[derive(Serialize)]
struct Entry {
    action: Outcome,
    /// The object as kubectl names it, or a kind that is unreadable.
    object: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    reason: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Report {
    namespace: String,
    past_revision: u64,
    applied: bool,
    objects: Vec<Entry>,
    lost_volumes: Vec<String>,
    cannot_return: Vec<String>,
}

/// What a report describes besides the plan.
pub(super) struct Run<'a> {
    pub(super) namespace: &'a str,
    pub(super) past_revision: u64,
    pub(super) past: &'a Past,
    pub(super) live: &'a Live,
    /// The objects that this run has written; `None` if it only plans.
    pub(super) written: Option<&'a BTreeSet<ObjectId>>,
}

impl Run<'_> {
    fn has_written(&self, id: &ObjectId) -> bool {
        self.written.is_some_and(|written| written.contains(id))
    }
}

impl Report {
    pub(super) fn new(plan: &Plan<'_>, run: &Run<'_>) -> Self {
        let mut objects = Vec::new();
        let mut lost_volumes = Vec::new();
        for step in &plan.steps {
            objects.extend(describe_volume(step, run));
            objects.push(describe(step, run));
            if let Volume::Lost(reason) = &step.volume {
                lost_volumes.push(format!("{}: {reason}", step.id));
            }
        }
        objects.extend(plan.unreadable.iter().map(|(kind, message)| Entry {
            action: Outcome::Unreadable,
            object: kind.to_string(),
            reason: message.clone(),
        }));

        // All outcomes up to `Finish` are writes. They get the same key, and so stay in the order
        // of the plan. What needs attention comes last.
        objects.sort_by_key(|entry| entry.action.max(Outcome::Finish));

        let mut cannot_return = CANNOT_RETURN.map(str::to_owned).to_vec();
        let groups = run.past.aggregated_groups.iter();
        cannot_return.extend(groups.map(|group| format!("{group}, which another server serves")));
        Self {
            namespace: run.namespace.to_owned(),
            past_revision: run.past_revision,
            applied: run.written.is_some(),
            objects,
            lost_volumes,
            cannot_return,
        }
    }

    /// Returns whether no object is held, refused or unreadable.
    pub(super) fn is_complete(&self) -> bool {
        let mut entries = self.objects.iter();
        entries.all(|entry| entry.action < Outcome::Held)
    }

    pub(super) fn to_text(&self) -> String {
        let title = format!(
            "namespace {}, as it was at revision {}",
            self.namespace, self.past_revision
        );
        let mut lines = vec![title, String::new()];

        // Events are only counted, because a namespace can have thousands. The JSON output has
        // their names.
        let entries = self.objects.iter();
        let (events, entries): (Vec<_>, Vec<_>) =
            entries.partition(|entry| entry.object.starts_with("event/"));
        for entry in entries {
            let separator = if entry.reason.is_empty() { "" } else { ": " };
            let action = entry.action.name();
            lines.push(format!(
                "{action:<11}{}{separator}{}",
                entry.object, entry.reason
            ));
        }

        lines.extend([String::new(), "What cannot return:".to_owned()]);
        let losses = self.lost_volumes.iter().chain(&self.cannot_return);
        lines.extend(losses.map(|loss| format!("- {loss}")));
        if !events.is_empty() {
            lines.push(format!("- events ({} skipped)", events.len()));
        }

        lines.extend([String::new(), self.counts()]);
        lines.extend(self.advice().into_iter().map(str::to_owned));
        let lines: Vec<_> = lines.iter().map(|line| escape_controls(line)).collect();
        lines.join("\n")
    }

    fn count(&self, outcome: Outcome) -> usize {
        let entries = self.objects.iter();
        entries.filter(|entry| entry.action == outcome).count()
    }

    fn counts(&self) -> String {
        let outcomes: BTreeSet<_> = self.objects.iter().map(|entry| entry.action).collect();
        let outcomes = outcomes.into_iter();
        let counts = outcomes.map(|outcome| format!("{} {}", outcome.name(), self.count(outcome)));
        counts.collect::<Vec<_>>().join(", ")
    }

    /// Returns what the user can do next.
    fn advice(&self) -> Vec<&'static str> {
        let mut advice = Vec::new();
        if self.count(Outcome::Differs) > 0 {
            advice.push("An object that differs stays as it is. Compare it with the past.");
        }
        if self.count(Outcome::Held) > 0 && !self.lost_volumes.is_empty() {
            advice.push(
                "Restore the lost data into new claims with the old names, or do without it. \
                 Then add --allow-empty-volumes.",
            );
        }
        // This is how the API server's message says that the address or node port of a Service is
        // taken.
        let mut entries = self.objects.iter();
        if entries.any(|entry| entry.reason.contains("already allocated")) {
            advice.push("Free the address or port that is taken, or add --new-addresses.");
        }

        if self.count(Outcome::Refused) + self.count(Outcome::Unreadable) > 0 {
            advice.push(
                "Remove the cause of what is refused or unreadable, or leave it out with --skip. \
                 Then run this command again.",
            );
        }
        if self.count(Outcome::Unreadable) > 0 {
            advice.push(
                "One unreadable object hides its whole kind. The others return if you name them \
                 with --only KIND/NAME.",
            );
        }

        if !self.applied {
            advice.push("Nothing was changed. Add --yes to carry out this plan.");
        }
        advice
    }
}

fn describe(step: &Step<'_>, run: &Run<'_>) -> Entry {
    let (action, reason) = match &step.action {
        Action::Create if matches!(step.volume, Volume::Lost(_)) => {
            (Outcome::Create, "with a new, empty volume".to_owned())
        }
        Action::Create => (Outcome::Create, String::new()),
        Action::Finish | Action::Keep => describe_existing(step, run),
        Action::Skip(reason) => (Outcome::Skipped, reason.clone()),
        Action::Hold(reason) => (Outcome::Held, reason.clone()),
        Action::Refused(message) => (Outcome::Refused, message.clone()),
    };
    Entry {
        action,
        object: step.id.to_string(),
        reason,
    }
}

/// Returns the outcome and the remarks for an object that exists in the live cluster.
fn describe_existing(step: &Step<'_>, run: &Run<'_>) -> (Outcome, String) {
    let past = &step.past.object;
    let live = run.live.objects.get(step.id);
    let fields = live.map(|live| differences(past, live)).unwrap_or_default();

    let mut remarks = Vec::new();
    if !fields.is_empty() {
        remarks.push(format!("not as in the past: {}", fields.join(", ")));
    }
    if step.action == Action::Finish
        && let Some(owner) = missing_owner(past, run.live)
    {
        remarks.push(format!("without its owner until {owner} exists"));
    }

    let outcome = if run.has_written(step.id) {
        Outcome::Created
    } else if step.action == Action::Finish {
        Outcome::Finish
    } else if fields.is_empty() {
        Outcome::Exists
    } else {
        Outcome::Differs
    };
    (outcome, remarks.join("; "))
}

/// Returns the entry for the old volume of a claim, if it is or will be bound to that claim again.
fn describe_volume(step: &Step<'_>, run: &Run<'_>) -> Option<Entry> {
    if step.volume == Volume::None {
        return None;
    }

    let id = volume_id(&step.past.object)?;
    let action = if run.has_written(&id) {
        Outcome::Bound
    } else if step.volume == Volume::Released && step.is_returning() {
        Outcome::Bind
    } else {
        return None;
    };
    Some(Entry {
        action,
        object: id.to_string(),
        reason: format!("to the claim {}", step.id.name),
    })
}

/// Escapes control characters, which must not reach a terminal. The names of roles and the messages
/// of webhooks can have any character.
fn escape_controls(line: &str) -> String {
    let mut escaped = String::new();
    for character in line.chars() {
        if character.is_control() {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    escaped
}
