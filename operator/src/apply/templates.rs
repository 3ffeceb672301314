//! Pod templates that all members have run. Each is stored under its hash as a ControllerRevision, which is immutable.
//! The cluster's status names the current one (docs/decisions/0033-last-stable-template.md).

use std::collections::HashMap;

use k8s_openapi::api::apps::v1::{ControllerRevision, StatefulSet};
use k8s_openapi::apimachinery::pkg::runtime::RawExtension;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use kube::{Api, Client, ResourceExt as _};
use metastore_crd::{FailedTemplate, MetaStoreCluster};
use metastore_plan::ClusterObject;
use metastore_plan::build::{object_meta, stateful_set};
use metastore_plan::rollout::TemplateSource;
use metastore_plan::rollout::restart::{RESTART_ANNOTATION, is_request};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::Error;
use super::objects::ignore_not_found;
use super::stateful_set::{set_template, with_template};
use super::status::update_status;
use crate::observe::Observation;
use crate::runtime::FIELD_MANAGER;

/// Generations of StatefulSets that were verified, by UID. The same generation needs no other check.
#[derive(Default)]
pub(crate) struct VerifiedStatefulSets(Mutex<HashMap<String, i64>>);

impl VerifiedStatefulSets {
    /// Returns whether there is nothing to revert: the StatefulSet has not changed since it was verified, or is missing or
    /// terminating.
    pub(crate) fn is_verified(&self, set: Option<&StatefulSet>) -> bool {
        let exists = |set: &&StatefulSet| set.metadata.deletion_timestamp.is_none();
        set.filter(exists).is_none_or(|set| {
            let verified = self.0.lock().get(&set.uid().unwrap_or_default()).copied();
            verified.is_some() && verified == set.metadata.generation
        })
    }

    /// Reverts changes that another client made to the StatefulSet: the hash does not reveal them, and failed pods
    /// restart from the changed template. Fields that other clients added remain.
    pub(crate) async fn restore_template(
        &self,
        client: Client,
        observation: &mut Observation,
        source: TemplateSource,
    ) -> Result<(), Error> {
        let set = observation.set.as_ref().ok_or(Error::Outdated)?;
        let (uid, generation) = (set.uid().unwrap_or_default(), set.metadata.generation);
        let template = current_template(client.clone(), observation, source).await?;
        let desired = template.and_then(|template| with_template(observation, Some(template)));
        let Some(patch) = desired.map(Patch::Apply) else {
            return Ok(());
        };
        let cluster = &observation.observed.cluster;
        let sets: Api<StatefulSet> = Api::namespaced(client, &cluster.namespace);
        let parameters = PatchParams::apply(FIELD_MANAGER).force();
        let set = sets.patch(&cluster.name, &parameters, &patch).await?;
        if set.metadata.generation != generation {
            let (namespace, cluster) = (&cluster.namespace, &cluster.name);
            tracing::info!(
                namespace,
                cluster,
                "reverted changes of another client to a StatefulSet"
            );
        }
        let generation = set.metadata.generation;
        self.0
            .lock()
            .extend(generation.map(|generation| (uid, generation)));
        observation.set = Some(set);
        Ok(())
    }
}

/// Returns the template that matches the StatefulSet's hash, if it is stored.
async fn current_template(
    client: Client,
    observation: &Observation,
    source: TemplateSource,
) -> kube::Result<Option<Value>> {
    match source {
        TemplateSource::Spec => {
            let mut desired = stateful_set(&observation.observed.cluster, 0);
            Ok(Some(desired["spec"]["template"].take()))
        }
        TemplateSource::Record => last_stable_template(client, observation).await,
    }
}

/// Returns the template that all members ran last, if it is stored.
pub(super) async fn last_stable_template(
    client: Client,
    observation: &Observation,
) -> kube::Result<Option<Value>> {
    let observed = &observation.observed;
    match &observed.record.rollout.template {
        Some(template) => load_template(client, &observed.cluster, template).await,
        None => Ok(None),
    }
}

/// Stores the StatefulSet's template and deletes the previous one.
pub(super) async fn record(
    client: Client,
    object: &MetaStoreCluster,
    observation: &Observation,
    template: &str,
    between_writes: impl FnOnce(),
) -> Result<(), Error> {
    let cluster = &observation.observed.cluster;
    let spec = observation.set.as_ref().and_then(|set| set.spec.as_ref());
    let spec = spec.ok_or(Error::Outdated)?;
    let revisions = revisions(client.clone(), cluster);
    let revision = ControllerRevision {
        metadata: object_meta(cluster, &name(cluster, template)),
        data: Some(RawExtension(json!(spec.template))),
        revision: 0,
    };
    match revisions.create(&PostParams::default(), &revision).await {
        // It exists already if the status could not be written in an earlier pass.
        Err(kube::Error::Api(status)) if status.code == 409 => {}
        created => drop(created?),
    }
    between_writes();
    update_status(client, object, |status| {
        let rollout = status.rollout.get_or_insert_default();
        rollout.template = Some(template.to_owned());
    })
    .await?;
    match &observation.observed.record.rollout.template {
        Some(former) if former != template => {
            let former = name(cluster, former);
            let deleted = revisions.delete(&former, &DeleteParams::default()).await;
            Ok(ignore_not_found(deleted)?)
        }
        _ => Ok(()),
    }
}

/// Records the failure and reverts the template.
pub(super) async fn revert(
    client: Client,
    object: &MetaStoreCluster,
    observation: &Observation,
    template: &str,
    failed: &FailedTemplate,
    between_writes: impl FnOnce(),
) -> Result<(), Error> {
    let former = load_template(client.clone(), &observation.observed.cluster, template).await?;
    update_status(client.clone(), object, |status| {
        let rollout = status.rollout.get_or_insert_default();
        rollout.failed = Some(failed.clone());
        // A user deleted the revision: the change cannot be reverted, and only another change of the spec helps.
        if former.is_none() {
            rollout.template = None;
        }
    })
    .await?;
    between_writes();
    match former {
        Some(former) => set_template(client, observation, Some(former)).await,
        None => Ok(()),
    }
}

async fn load_template(
    client: Client,
    cluster: &ClusterObject,
    template: &str,
) -> kube::Result<Option<Value>> {
    let revision = revisions(client, cluster)
        .get_opt(&name(cluster, template))
        .await?;
    let data = revision.and_then(|revision| revision.data);
    Ok(data.map(|data| without_restart_request(cluster, data.0)))
}

/// Removes the request for a restart that a template had when it was stored. It would replace a later one, and count as new.
fn without_restart_request(cluster: &ClusterObject, mut template: Value) -> Value {
    if let Some(annotations) = template["metadata"]["annotations"].as_object_mut() {
        annotations.retain(|name, value| {
            name != RESTART_ANNOTATION || !is_request(cluster, value.as_str().unwrap_or_default())
        });
    }
    template
}

fn revisions(client: Client, cluster: &ClusterObject) -> Api<ControllerRevision> {
    Api::namespaced(client, &cluster.namespace)
}

/// The StatefulSet's own revisions have shorter hashes.
fn name(cluster: &ClusterObject, template: &str) -> String {
    format!("{}-{template}", cluster.name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observe::default_cluster;

    #[test]
    fn a_stored_template_requests_no_restart() {
        let template = |annotations: Value| json!({ "metadata": { "annotations": annotations } });
        let stored = template(json!({ RESTART_ANNOTATION: "monday", "team": "shop" }));
        let mut cluster = default_cluster();
        let loaded = without_restart_request(&cluster, stored.clone());
        assert_eq!(loaded, template(json!({ "team": "shop" })));
        let from_spec = &mut cluster.spec.pod.annotations;
        from_spec.insert(RESTART_ANNOTATION.into(), "monday".into());
        assert_eq!(without_restart_request(&cluster, stored.clone()), stored);
    }
}
