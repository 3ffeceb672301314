//! Turns the changes that the caches notice into reconcile passes. Two controllers reconcile
//! MetaStoreClusters: the one for clusters, and the one for users and roles. Both are built here,
//! on one shared cache of the clusters, because those are large objects.

use std::future::ready;

use futures::{StreamExt as _, stream};
use kube::runtime::Controller;
use kube::runtime::reflector::{ObjectRef, Store};
use metastore_crd::MetaStoreCluster;
use tokio::sync::mpsc;

use crate::arguments::Arguments;
use crate::runtime::configure_controller;

/// How soon a cluster is reconciled after a change of one of its objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// Immediately.
    Now,
    /// Immediately, unless the controller finds nothing new that matters to it. The object is the
    /// cluster itself, and most of its changes are writes of its status by the operator.
    IfRelevant,
    /// With its next periodic pass. Otherwise the operator and another client that keep reverting
    /// each other's changes of an object would do so without a pause.
    NextPass,
}

/// A cluster that has changed, or one of whose objects has changed, and how soon it needs a pass.
pub(crate) type Change = (ObjectRef<MetaStoreCluster>, Urgency);

/// All clusters, and the changes that concern one controller.
pub(crate) struct ClusterEvents {
    pub(super) clusters: Store<MetaStoreCluster>,
    pub(super) changes: mpsc::Receiver<Change>,
}

impl ClusterEvents {
    pub(crate) fn clusters(&self) -> Store<MetaStoreCluster> {
        self.clusters.clone()
    }

    /// Returns a controller for the clusters. It reconciles all of them once their cache is loaded.
    /// Afterwards `record` receives each change, and returns the cluster if the controller must
    /// check immediately whether a pass is due.
    pub(crate) fn into_controller(
        self,
        arguments: &Arguments,
        mut record: impl FnMut(Change) -> Option<ObjectRef<MetaStoreCluster>> + Send + 'static,
    ) -> Controller<MetaStoreCluster> {
        let changes = stream::unfold(self.changes, |mut changes| async {
            Some((changes.recv().await?, changes))
        });
        let due = changes.filter_map(move |change| ready(record(change)));

        let clusters = self.clusters.clone();
        let loaded = async move { drop(clusters.wait_until_ready().await) };
        // The controller's own stream of objects is empty. The shared cache has its own reflector,
        // which reports changes through `due`.
        let controller = Controller::for_stream(stream::pending(), self.clusters)
            .reconcile_all_on(stream::once(loaded))
            .reconcile_on(due);
        configure_controller(controller, arguments)
    }
}
