//! Carries out the plan of `undelete --yes`: it creates the objects stage by stage, and then gives
//! them their owners back. Here a stage is a group of kinds, such as all workloads, and a step is
//! what the plan has decided for one object.
//!
//! The plan is computed again before each stage, from the responses so far. So an object that was
//! refused, or that another client has created meanwhile, holds back the objects that depend on it.

use std::collections::BTreeSet;

use serde_json::Value;

use super::content::{final_patch, status_patch};
use super::kind::{Kind, ObjectId, Stage};
use super::plan::{Action, Options, Step, plan};
use super::server::{Objects, Part};
use super::state::{Live, Past};
use super::volume::{Volume, find_volume, release_patch, volume_id};

/// How often a patch is tried. It fails if the object has changed since it was read, and
/// controllers often write the status of a new object.
const MAX_PATCH_ATTEMPTS: usize = 20;
const PROGRESS_INTERVAL_OBJECTS: usize = 200;

/// Returns the objects that were written, and leaves the resulting state in `live`.
pub(super) async fn apply(
    server: &impl Objects,
    past: &Past,
    live: &mut Live,
    options: &Options,
) -> anyhow::Result<BTreeSet<ObjectId>> {
    let mut writer = Writer {
        server,
        live,
        written: BTreeSet::new(),
    };
    for stage in Stage::ALL {
        let steps = plan(past, writer.live, options).steps;
        for step in steps.iter().filter(|step| step.past.kind.stage() == stage) {
            writer.restore(step, options).await?;
        }
    }

    // Finish the copies. The plan has dependents before their owners, so the reverse order finishes
    // owners first. Otherwise the controller of an unfinished owner could copy the owner's mark,
    // which is an annotation, to a finished dependent.
    let steps = plan(past, writer.live, options).steps;
    for step in steps.iter().rev() {
        if step.action == Action::Finish {
            writer.finish(step).await?;
        }
    }
    Ok(writer.written)
}

/// Sends the writes, and records each response in `live`.
struct Writer<'a, S> {
    server: &'a S,
    live: &'a mut Live,
    written: BTreeSet<ObjectId>,
}

impl<S: Objects> Writer<'_, S> {
    /// Creates the object of a step if it is missing, and gives a custom resource its status. For a
    /// claim whose old volume is retained and released, it first reserves that volume, and does not
    /// create the claim if that fails. It does nothing for an object that the plan skips, holds or
    /// reports as refused.
    async fn restore(&mut self, step: &Step<'_>, options: &Options) -> anyhow::Result<()> {
        if !step.is_returning() {
            return Ok(());
        }
        if step.volume == Volume::Released && !self.reserve_volume(step).await? {
            return Ok(());
        }
        if step.action == Action::Create {
            self.create(step, options).await?;
        }

        // The status is written at once, so that the resource's operator sees it as early as
        // possible. `status_patch` returns a patch only for the unfinished copy of a custom
        // resource whose status nobody has written yet.
        let status = |live: &Live| status_patch(step.past, live.objects.get(step.id)?);
        let refusal = self.patch(&step.past.kind, step.id, Part::Status, status);
        if let Some(message) = refusal.await? {
            self.refuse(
                step,
                format!("it exists, but without its status: {message}"),
            );
        }
        Ok(())
    }

    /// Reserves a released volume for the claim of this step. Returns whether the volume now waits
    /// for that claim. If the reservation fails, the claim is recorded as refused.
    async fn reserve_volume(&mut self, step: &Step<'_>) -> anyhow::Result<bool> {
        let claim = &step.past.object;
        let Some(id) = volume_id(claim) else {
            return Ok(false);
        };
        let release = |live: &Live| match find_volume(step.id, claim, live) {
            Volume::Released => live.objects.get(&id).map(release_patch),
            _ => None,
        };
        let refusal = self
            .patch(&Kind::volume(), &id, Part::Object, release)
            .await?;

        // `Volume::Kept` means that the volume is bound to the claim, or waits for a claim of its
        // name.
        let is_reserved = find_volume(step.id, claim, self.live) == Volume::Kept;
        if !is_reserved {
            let message = refusal.unwrap_or_else(|| "it has changed meanwhile".to_owned());
            self.refuse(step, format!("{id} cannot be bound: {message}"));
        }
        Ok(is_reserved)
    }

    async fn create(&mut self, step: &Step<'_>, options: &Options) -> anyhow::Result<()> {
        let kind = &step.past.kind;
        let status = match self.server.create(kind, &step.copy(options)).await? {
            Ok(object) => {
                self.live.objects.insert(step.id.clone(), object);
                self.record_write(step.id);
                return Ok(());
            }
            Err(status) => status,
        };

        // The object may have appeared meanwhile: Kubernetes creates the default service account
        // itself, and operators create the objects that they miss.
        if status.is_already_exists() {
            self.refresh(kind, step.id).await?;
        }
        if !self.live.objects.contains_key(step.id) {
            self.refuse(step, status.message);
        }
        Ok(())
    }

    /// Gives a copy its owners and removes its mark, if all its owners exist.
    async fn finish(&mut self, step: &Step<'_>) -> anyhow::Result<()> {
        let past = &step.past.object;
        let patch = |live: &Live| final_patch(past, live.objects.get(step.id)?, live);
        let refusal = self.patch(&step.past.kind, step.id, Part::Object, patch);
        if let Some(message) = refusal.await? {
            self.refuse(step, format!("it exists, but is unfinished: {message}"));
        }
        Ok(())
    }

    /// Sends the patch that `decide` returns, if any. If the object has changed meanwhile, it reads
    /// the object and calls `decide` again. Returns the message if the patch is refused.
    async fn patch(
        &mut self,
        kind: &Kind,
        id: &ObjectId,
        part: Part,
        decide: impl Fn(&Live) -> Option<Value>,
    ) -> anyhow::Result<Option<String>> {
        for _ in 0..MAX_PATCH_ATTEMPTS {
            let Some(patch) = decide(self.live) else {
                return Ok(None);
            };
            match self.server.patch(kind, &id.name, part, &patch).await? {
                Ok(object) => {
                    self.live.objects.insert(id.clone(), object);
                    self.record_write(id);
                    return Ok(None);
                }
                Err(status) if status.is_conflict() => self.refresh(kind, id).await?,
                Err(status) => return Ok(Some(status.message)),
            }
        }
        Ok(Some("another client changes it all the time".to_owned()))
    }

    async fn refresh(&mut self, kind: &Kind, id: &ObjectId) -> anyhow::Result<()> {
        match self.server.get(kind, &id.name).await? {
            Some(object) => self.live.objects.insert(id.clone(), object),
            None => self.live.objects.remove(id),
        };
        Ok(())
    }

    /// Records that the object of a step is refused. All later plans, and the report, take that
    /// into account.
    fn refuse(&mut self, step: &Step<'_>, message: String) {
        self.live.refusals.insert(step.id.clone(), message);
    }

    fn record_write(&mut self, id: &ObjectId) {
        let is_new = self.written.insert(id.clone());
        let count = self.written.len();
        if is_new && count.is_multiple_of(PROGRESS_INTERVAL_OBJECTS) {
            eprintln!("{count} objects are written");
        }
    }
}
