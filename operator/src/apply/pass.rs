//! The state that a reconcile pass for a cluster carries along. [`Outcome`] is the result of its
//! writes, and [`Pass`] is everything that it needs to execute its step afterwards.

use std::fmt::Debug;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::serde::de::DeserializeOwned;
use kube::api::{Patch, PatchParams};
use kube::core::NamespaceResourceScope;
use kube::{Api, Client, Resource};
use metastore_crd::{MetaStoreCluster, MetaStoreClusterStatus};
use metastore_plan::{
    ClusterObject, ConditionUpdate, ObjectConflict, ObservedCluster, PlanInput, Rejections,
};
use serde_json::Value;

use super::status::update_status;
use crate::observe::{Certificates, Observation};

/// What has happened in a reconcile pass since the cluster was observed.
#[derive(Default)]
pub(crate) struct Outcome {
    /// The cluster's certificates, including those that were just issued.
    pub(crate) tls: Certificates,
    /// The condition `CertificatesReady`; `None` without TLS, and while a new cluster waits for
    /// names that are taken.
    pub(crate) tls_condition: Option<ConditionUpdate>,
    /// The StatefulSet as it was stored, if this pass has applied its template again to revert the
    /// changes of other clients.
    pub(super) restored_set: Option<StatefulSet>,
    /// What the API server has rejected in this pass.
    pub(super) rejections: Rejections,
}

impl Outcome {
    pub(crate) fn plan_input<'a>(&'a self, observation: &'a Observation) -> PlanInput<'a> {
        PlanInput {
            observed: &observation.observed,
            rejections: &self.rejections,
        }
    }

    /// Returns the latest known version of the StatefulSet.
    pub(crate) fn set<'a>(&'a self, observation: &'a Observation) -> Option<&'a StatefulSet> {
        self.restored_set.as_ref().or(observation.set.as_ref())
    }

    /// Adds a conflict for the object that the step could not create or change, if there is one, so
    /// that the status reports it.
    pub(crate) fn with_rejected_step(mut self, conflict: Option<ObjectConflict>) -> Self {
        self.rejections.conflicts.extend(conflict);
        self
    }
}

/// A reconcile pass that is about to execute its step.
pub(crate) struct Pass<'a> {
    pub(crate) client: &'a Client,
    /// The cluster with its latest status.
    pub(crate) object: &'a MetaStoreCluster,
    pub(crate) observation: &'a Observation,
    pub(crate) outcome: &'a Outcome,
}

impl Pass<'_> {
    pub(super) fn client(&self) -> Client {
        self.client.clone()
    }

    pub(super) fn observed(&self) -> &ObservedCluster {
        &self.observation.observed
    }

    pub(super) fn cluster(&self) -> &ClusterObject {
        &self.observed().cluster
    }

    pub(super) fn set(&self) -> Option<&StatefulSet> {
        self.outcome.set(self.observation)
    }

    pub(super) fn api<K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>>(
        &self,
    ) -> Api<K> {
        Api::namespaced(self.client(), &self.cluster().namespace)
    }

    /// Changes an object in the cluster's namespace with a merge patch.
    pub(super) async fn patch<K>(&self, name: &str, patch: Value) -> kube::Result<()>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
        K: Clone + Debug + DeserializeOwned,
    {
        let api = self.api::<K>();
        let parameters = PatchParams::default();
        api.patch(name, &parameters, &Patch::Merge(patch)).await?;
        Ok(())
    }

    pub(super) async fn update_status(
        &self,
        change: impl FnOnce(&mut MetaStoreClusterStatus),
    ) -> kube::Result<()> {
        update_status(self.client(), self.object, change).await
    }
}
