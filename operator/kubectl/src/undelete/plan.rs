//! Decides what `undelete` does with each object of the past: create it, keep the live one, skip
//! it, or hold it back. This module does no I/O.
//!
//! The plan depends only on the past, the live cluster and the flags. So a run that was interrupted
//! needs no record of its own, and the next run continues it.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use kube::ResourceExt as _;
use kube::core::DynamicObject;

use super::content::{is_unfinished_copy, marked_copy, remove_addresses, remove_volume};
use super::kind::{Definition, Kind, ObjectId, Scope, Selector, Stage};
use super::state::{Live, Past, PastObject, is_being_deleted};
use super::volume::{Volume, find_volume, items, uses_claim};

/// The maximum length of a chain of owners that is followed. It is needed because owners can form a
/// cycle. Real chains have three or four objects.
const MAX_OWNER_DEPTH: usize = 16;

#[derive(clap::Args, Default)]
pub(super) struct Options {
    /// Create only this kind or object, such as secret/db; can be repeated.
    #[arg(long, value_name = "KIND[/NAME]")]
    pub(super) only: Vec<Selector>,
    /// Leave out this kind or object, so that nothing waits for it; can be repeated.
    #[arg(long, value_name = "KIND[/NAME]")]
    pub(super) skip: Vec<Selector>,
    /// Give each claim whose volume is lost a new, empty one, and start its workloads.
    #[arg(long)]
    pub(super) allow_empty_volumes: bool,
    /// Give the missing Services new addresses and node ports, if their old ones are taken.
    #[arg(long)]
    pub(super) new_addresses: bool,
}

impl Options {
    /// Returns whether `--only` and `--skip` allow this object. They always allow the namespace.
    fn selects(&self, kind: &Kind, name: &str) -> bool {
        let matches = |selector: &Selector| selector.matches(kind, name);
        let is_wanted = self.only.is_empty() || self.only.iter().any(matches);
        kind.stage() == Stage::Namespace || (is_wanted && !self.skip.iter().any(matches))
    }

    /// Returns whether the user has asked for exactly this object.
    fn names(&self, kind: &Kind, name: &str) -> bool {
        let mut only = self.only.iter();
        only.any(|selector| selector.name.is_some() && selector.matches(kind, name))
    }

    /// Returns the names that `--only` lists for a kind. Returns `None` if it lists none, or
    /// selects the whole kind.
    pub(super) fn selected_names(&self, kind: &Kind) -> Option<Vec<&str>> {
        let only = self.only.iter();
        let only = only.filter(|selector| selector.matches_kind(kind));
        let names: Option<Vec<_>> = only.map(|selector| selector.name.as_deref()).collect();
        names.filter(|names| !names.is_empty())
    }

    /// Returns whether an object of this kind could be selected, whatever its name is.
    fn selects_kind(&self, kind: &Kind) -> bool {
        let mut only = self.only.iter();
        let mut skip = self.skip.iter();
        (self.only.is_empty() || only.any(|selector| selector.matches_kind(kind)))
            && !skip.any(|selector| selector.matches_kind(kind) && selector.name.is_none())
    }
}

#[derive(Debug, PartialEq)]
pub(super) enum Action {
    Create,
    /// This command has created the object, but has not given the object its owners yet.
    Finish,
    /// The object exists, and is left alone.
    Keep,
    /// The object is not meant to return, for this reason.
    Skip(String),
    /// The object could be created, but that is not safe yet, for this reason.
    Hold(String),
    /// The live cluster does not accept the object.
    Refused(String),
}

/// What happens to one object of the past.
pub(super) struct Step<'a> {
    pub(super) id: &'a ObjectId,
    pub(super) past: &'a PastObject,
    pub(super) action: Action,
    /// What has become of the object's volume, if the object is a claim. It is `Volume::None` for
    /// other objects, and for a claim that had no volume.
    pub(super) volume: Volume,
}

impl Step<'_> {
    /// Returns the object that this step creates.
    pub(super) fn copy(&self, options: &Options) -> DynamicObject {
        let mut copy = marked_copy(self.past);
        if self.id.is_claim() && matches!(self.volume, Volume::None | Volume::Lost(_)) {
            remove_volume(&mut copy);
        }
        if options.new_addresses && self.id.key() == ("", "Service") {
            remove_addresses(&mut copy);
        }
        copy
    }

    /// Returns whether the object exists already, or will be created.
    pub(super) fn is_returning(&self) -> bool {
        matches!(self.action, Action::Create | Action::Finish | Action::Keep)
    }

    /// Returns whether this is a claim whose old data a new pod would not find: its volume is lost
    /// or not released yet, or the claim itself does not return. A claim that only pods or Jobs
    /// owned does not count.
    fn is_missing_its_data(&self, live: &Live) -> bool {
        match self.volume {
            Volume::None => false,
            _ if belongs_to_pods_or_jobs(&self.past.object) => false,
            // A kept volume is bound to a claim of this name or reserved for one, so it is enough
            // that such a claim exists. A released one still names the deleted claim, and is bound
            // again only for a claim that returns.
            Volume::Kept => !self.is_returning() && !live.objects.contains_key(self.id),
            Volume::Released => !self.is_returning(),
            Volume::Busy | Volume::Lost(_) => true,
        }
    }
}

pub(super) struct Plan<'a> {
    /// One step for each past object, in the order of creation.
    pub(super) steps: Vec<Step<'a>>,
    /// The selected kinds that the API server of the past cannot list, each with its error message.
    pub(super) unreadable: Vec<&'a (Kind, String)>,
}

pub(super) fn plan<'a>(past: &'a Past, live: &Live, options: &Options) -> Plan<'a> {
    let mut steps = Vec::new();
    for (id, object) in &past.objects {
        let mut step = Step {
            id,
            past: object,
            action: Action::Create,
            volume: Volume::None,
        };
        if id.is_claim() {
            step.volume = find_volume(id, &object.object, live);
        }
        step.action = decide(&step, past, live, options);
        steps.push(step);
    }

    // A stage is a group of kinds that are created together, such as all workloads. Within a stage,
    // dependents come before their owners. A controller that finds its dependents does not create
    // new ones, such as a Secret with another password.
    steps.sort_by_cached_key(|step| (step.past.kind.stage(), Reverse(depth(step.past, past))));

    let unreadable = past.unreadable.iter();
    let unreadable = unreadable.filter(|(kind, _)| options.selects_kind(kind));
    let mut plan = Plan {
        steps,
        unreadable: unreadable.collect(),
    };

    hold_for_prerequisites(&mut plan);
    if !options.allow_empty_volumes {
        hold_for_volumes(&mut plan, live);
    }
    hold_replica_sets(&mut plan);
    plan
}

/// Returns the action for an object, regardless of the actions for others.
fn decide(step: &Step<'_>, past: &Past, live: &Live, options: &Options) -> Action {
    if let Some(reason) = skip_reason(step, past) {
        return Action::Skip(reason.to_owned());
    }
    if !options.selects(&step.past.kind, &step.id.name) {
        return Action::Skip("left out by --only or --skip".to_owned());
    }
    // The live API server has rejected a write of the object in this run, or cannot list its kind.
    if let Some(message) = live.refusals.get(step.id) {
        return Action::Refused(message.clone());
    }

    match live.objects.get(step.id) {
        Some(object) if is_being_deleted(object) => {
            return Action::Refused("it is still being deleted".to_owned());
        }
        Some(object) if is_unfinished_copy(&step.past.object, object) => return Action::Finish,
        Some(_) => return Action::Keep,
        None => {}
    }

    // Skip a ReplicaSet whose Deployment exists. The Deployment may have a newer template by now,
    // and the ReplicaSet would start pods of the old one.
    if deployment_of(step).is_some_and(|deployment| live.objects.contains_key(&deployment)) {
        return Action::Skip("its Deployment exists, and has its own".to_owned());
    }

    // A custom resource that stands for one-time work could make its operator do that work again.
    // It is created only if the user names it. A resource whose status says that its work has ended
    // is skipped. A resource that only owned a Job is held, so the run counts as incomplete.
    if step.past.kind.definition != Definition::BuiltIn
        && !options.names(&step.past.kind, &step.id.name)
    {
        let remedy = "to create it anyway, name it with --only";
        if is_like_a_job(&step.past.object) {
            return Action::Skip(format!(
                "it looks like a job, and could run again; {remedy}"
            ));
        }
        if let Some(job) = job_of(step.id, past) {
            return Action::Hold(format!("its operator could run {job} again; {remedy}"));
        }
    }

    match &step.volume {
        Volume::Busy => Action::Refused("its volume is not released yet".to_owned()),
        Volume::Lost(reason) if !options.allow_empty_volumes => Action::Hold(reason.clone()),
        _ => Action::Create,
    }
}

/// Returns why an object is never created, whatever the flags say.
fn skip_reason(step: &Step<'_>, past: &Past) -> Option<&'static str> {
    let object = &step.past.object;
    if is_made_by_hand(step, past) {
        return Some("no controller creates it again; copy it by hand if you need it");
    }
    if let Some(reason) = step.past.kind.skip_reason() {
        return Some(reason);
    }

    if step.id.key() == ("", "ConfigMap") && step.id.name == "kube-root-ca.crt" {
        return Some("its controller creates a new one");
    }
    if is_being_deleted(object) {
        return Some("it was already being deleted in this past");
    }
    if belongs_to_pods_or_jobs(object) {
        return Some("it belongs to a pod or a Job");
    }
    None
}

/// Returns whether a user has made an object that a controller usually makes: a pod or an
/// EndpointSlice without an owner, or Endpoints whose Service is missing or has no selector.
fn is_made_by_hand(step: &Step<'_>, past: &Past) -> bool {
    match step.id.key() {
        ("", "Pod") | ("discovery.k8s.io", "EndpointSlice") => {
            step.past.object.owner_references().is_empty()
        }
        ("", "Endpoints") => {
            let service = past.objects.get(&ObjectId {
                kind: "Service".to_owned(),
                ..step.id.clone()
            });
            service.is_none_or(|service| service.object.data["spec"]["selector"].is_null())
        }
        _ => false,
    }
}

fn belongs_to_pods_or_jobs(object: &DynamicObject) -> bool {
    let owners = object.owner_references();
    let mut ids = owners.iter().map(ObjectId::of_owner);
    !owners.is_empty() && ids.all(|id| id.is_pod_or_job())
}

/// Returns whether the status of a custom resource says that its work has ended, as that of a
/// workflow, a backup or a task does. Its operator could run such a resource again between its
/// creation and the patch that restores its status.
fn is_like_a_job(object: &DynamicObject) -> bool {
    let status = &object.data["status"];
    let end_times = [
        "completionTime",
        "completionTimestamp",
        "endTime",
        "finishedAt",
        "terminationTime",
    ];
    let mut conditions = items(&status["conditions"]).map(|condition| condition["type"].as_str());
    end_times.iter().any(|field| status.get(field).is_some())
        || conditions.any(|name| matches!(name, Some("Succeeded" | "Complete" | "Completed")))
}

/// Returns a Job that this object owned. The objects are sorted by group, kind and name, so all
/// Jobs follow the ID with the empty name.
fn job_of<'a>(owner: &ObjectId, past: &'a Past) -> Option<&'a ObjectId> {
    let first = Kind::built_in("batch/v1", "Job", "jobs", Scope::Namespace).id("");
    let objects = past.objects.range(&first..);
    let mut jobs = objects.take_while(|(id, _)| id.key() == first.key());
    let job = jobs.find(|(_, job)| {
        let mut references = job.object.owner_references().iter();
        references.any(|reference| ObjectId::of_owner(reference) == *owner)
    });
    job.map(|(id, _)| id)
}

/// Returns the Deployment that owned the object of a step, if that object is a ReplicaSet.
fn deployment_of(step: &Step<'_>) -> Option<ObjectId> {
    if step.id.key() != ("apps", "ReplicaSet") {
        return None;
    }
    let owners = step.past.object.owner_references().iter();
    let mut owners = owners.map(ObjectId::of_owner);
    owners.find(|owner| owner.key() == ("apps", "Deployment"))
}

/// Returns the length of the longest chain of owners above an object.
fn depth(object: &PastObject, past: &Past) -> usize {
    let mut level = vec![object];
    for depth in 0..MAX_OWNER_DEPTH {
        let references = level.iter().flat_map(|past| past.object.owner_references());
        let mut owners: Vec<_> = references.map(ObjectId::of_owner).collect();
        owners.sort();
        owners.dedup();
        level = owners.iter().flat_map(|id| past.objects.get(id)).collect();
        if level.is_empty() {
            return depth;
        }
    }
    MAX_OWNER_DEPTH
}

/// Holds back all objects that can start pods if a prerequisite is refused or unreadable. The
/// prerequisites are the namespace, service accounts, Secrets, ConfigMaps, claims, quotas, limit
/// ranges and network policies. If the namespace itself is refused, all objects are held back.
fn hold_for_prerequisites(plan: &mut Plan<'_>) {
    let refused = plan.steps.iter().filter_map(|step| {
        let is_refused = matches!(step.action, Action::Refused(_));
        is_refused.then(|| (step.past.kind.stage(), step.id.to_string()))
    });
    let unreadable = plan.unreadable.iter();
    let unreadable = unreadable.map(|(kind, _)| (kind.stage(), kind.to_string()));
    let mut failures = refused.chain(unreadable);
    let Some((stage, name)) = failures.find(|(stage, _)| stage.is_prerequisite()) else {
        return;
    };

    for step in &mut plan.steps {
        let has_to_wait = stage == Stage::Namespace || step.past.kind.stage().can_run();
        if has_to_wait && step.action == Action::Create {
            step.action = Action::Hold(format!("it waits for {name}"));
        }
    }
}

/// Holds back the workloads and custom resources that could start without the data of a claim.
fn hold_for_volumes(plan: &mut Plan<'_>, live: &Live) {
    let steps = plan.steps.iter();
    let missing = steps.filter(|step| step.is_missing_its_data(live));
    let claims: Vec<_> = missing.map(|step| step.id.name.as_str()).collect();

    for step in &mut plan.steps {
        if step.action != Action::Create {
            continue;
        }
        let reason = match step.past.kind.stage() {
            Stage::Workloads => claims
                .iter()
                .find(|claim| uses_claim(&step.past.object, claim))
                .map(|claim| format!("it would start without the data of the claim {claim}")),
            // Any custom resource may use the claim. Many operators find their claims by name or
            // label, so no reference shows the use.
            Stage::CustomResources => claims.first().map(|claim| {
                format!("its operator could start without the data of the claim {claim}")
            }),
            _ => None,
        };
        if let Some(reason) = reason {
            step.action = Action::Hold(reason);
        }
    }
}

/// Lets a ReplicaSet be created only together with its Deployment, because it would start pods by
/// itself.
fn hold_replica_sets(plan: &mut Plan<'_>) {
    let steps = plan.steps.iter().enumerate();
    let positions: BTreeMap<_, _> = steps.map(|(index, step)| (step.id, index)).collect();

    for index in 0..plan.steps.len() {
        let step = &plan.steps[index];
        if step.action != Action::Create {
            continue;
        }
        let Some(id) = deployment_of(step) else {
            continue;
        };

        let deployment = positions.get(&id).map(|position| &plan.steps[*position]);
        plan.steps[index].action = match deployment.map(|deployment| &deployment.action) {
            Some(Action::Create) => Action::Create,
            Some(Action::Hold(_) | Action::Refused(_)) => {
                Action::Hold(format!("it waits for {id}"))
            }
            _ => Action::Skip("its Deployment does not return".to_owned()),
        };
    }
}
