//! Executes the steps and writes that concern a cluster's pod template: storing the one that all
//! members have run, returning to it after a failed rollout, and reverting the changes of other
//! clients. A parameter `template: &str` is the hash of a template, under which
//! `stored_templates.rs` finds it. `between_writes` lets tests simulate a crash.

use k8s_openapi::api::apps::v1::{ControllerRevision, StatefulSet};
use k8s_openapi::apimachinery::pkg::runtime::RawExtension;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use kube::{Api, Client, ResourceExt as _};
use metastore_crd::FailedTemplate;
use metastore_plan::build::{object_meta, stateful_set};
use metastore_plan::rollout::TemplateSource;
use serde_json::json;

use super::error::Error;
use super::objects::ignore_not_found;
use super::pass::Pass;
use super::stateful_set::{set_template, with_template};
use super::stored_templates::{last_stable_template, load_template, revision_name, revisions};
use crate::observe::{KnownObjects, Observation};
use crate::runtime::FIELD_MANAGER;

/// Applies the StatefulSet's template again, to revert changes that another client has made. The
/// hash in the template's annotation does not reveal such changes, and failed pods would restart
/// from the changed template. Fields that other clients have added remain.
///
/// `source` says whether the right template results from the spec, or is the stored one that all
/// members ran last. Returns the resulting StatefulSet; `None` if that stored template is missing.
pub(super) async fn restore_template(
    client: Client,
    observation: &Observation,
    source: TemplateSource,
    known: &KnownObjects,
) -> Result<Option<StatefulSet>, Error> {
    let observed = &observation.observed;
    let cluster = &observation.observed.cluster;
    let set = observation.set.as_ref().ok_or(Error::Outdated)?;

    let template = match source {
        TemplateSource::Spec => Some(stateful_set(cluster, 0)["spec"]["template"].take()),
        TemplateSource::Record => last_stable_template(client.clone(), observed).await?,
    };
    if template.is_none() {
        return Ok(None);
    }

    let patch = Patch::Apply(with_template(observed, set, template));
    let sets: Api<StatefulSet> = Api::namespaced(client, &cluster.namespace);
    let parameters = PatchParams::apply(FIELD_MANAGER).force();
    let stored = sets.patch(&cluster.name, &parameters, &patch).await?;

    let generation = stored.metadata.generation;
    if generation != set.metadata.generation {
        tracing::info!(
            namespace = cluster.namespace,
            cluster = cluster.name,
            "reverted changes of another client to a StatefulSet"
        );
    }
    // This generation of the StatefulSet needs no further check.
    known.sets.record(set.uid().unwrap_or_default(), generation);
    Ok(Some(stored))
}

/// Stores the StatefulSet's template as the one that all members have run, names it in the status,
/// and deletes the previous one.
pub(super) async fn record(
    pass: &Pass<'_>,
    template: &str,
    between_writes: impl FnOnce(),
) -> Result<(), Error> {
    let cluster = pass.cluster();
    let spec = pass.set().and_then(|set| set.spec.as_ref());
    let spec = spec.ok_or(Error::Outdated)?;

    let revisions = revisions(pass.client(), cluster);
    let revision = ControllerRevision {
        metadata: object_meta(cluster, &revision_name(cluster, template)),
        data: Some(RawExtension(json!(spec.template))),
        revision: 0,
    };
    match revisions.create(&PostParams::default(), &revision).await {
        // The revision exists already if an earlier pass has created it, and then failed to write
        // the status.
        Err(kube::Error::Api(status)) if status.code == 409 => {}
        created => drop(created?),
    }
    between_writes();

    pass.update_status(|status| {
        let rollout = status.rollout.get_or_insert_default();
        rollout.template = Some(template.to_owned());
    })
    .await?;

    match &pass.observed().record.rollout.template {
        Some(former) if former != template => {
            let former = revision_name(cluster, former);
            let deleted = revisions.delete(&former, &DeleteParams::default()).await;
            Ok(ignore_not_found(deleted)?)
        }
        _ => Ok(()),
    }
}

/// Records in the status that the `failed` template has failed, and returns the StatefulSet to the
/// stored `template`.
pub(super) async fn revert(
    pass: &Pass<'_>,
    template: &str,
    failed: &FailedTemplate,
    between_writes: impl FnOnce(),
) -> Result<(), Error> {
    let former = load_template(pass.client(), pass.cluster(), template).await?;

    pass.update_status(|status| {
        let rollout = status.rollout.get_or_insert_default();
        rollout.failed = Some(failed.clone());
        // A user has deleted the ControllerRevision. So the change cannot be reverted, and only
        // another change of the spec helps.
        if former.is_none() {
            rollout.template = None;
        }
    })
    .await?;
    between_writes();

    match former {
        Some(former) => set_template(pass, Some(former)).await,
        None => Ok(()),
    }
}
