//! Reads the Kubernetes workload of a cluster for its observation: the StatefulSet, the pods, the
//! claims and the disruption budget.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt;
use kube::api::ObjectMeta;
use metastore_crd::MetaStoreCluster;
use metastore_plan::build::{is_owned_by, isolation_pod_name};
use metastore_plan::names::CLUSTER_LABEL;
use metastore_plan::{ClusterObject, Ordinal};

use super::reader::{Reader, ignore_inaccessible};
use crate::observe::interpret::cluster::{is_same_spec, ordinal};

pub(crate) struct Workload {
    pub(crate) set: Option<StatefulSet>,
    /// The pod in which a survivor becomes the only member.
    pub(crate) isolation_pod: Option<Pod>,
    pub(crate) pods: BTreeMap<Ordinal, Pod>,
    /// The ordinals of the pods that are terminating, or will be deleted soon.
    pub(crate) terminating: BTreeSet<Ordinal>,
    pub(crate) claims: Vec<PersistentVolumeClaim>,
}

impl Workload {
    /// Reads the workload. Before the bootstrap, pods of a deleted cluster with the same name count
    /// as terminating.
    pub(crate) async fn read(
        reader: &Reader,
        cluster: &ClusterObject,
        is_bootstrapped: bool,
    ) -> kube::Result<Self> {
        let labels = format!("{CLUSTER_LABEL}={}", cluster.name);
        let namespace = &cluster.namespace;
        let isolation = isolation_pod_name(cluster);
        let (set, isolation_pod, pods, claims) = tokio::try_join!(
            reader.get::<StatefulSet>(namespace, &cluster.name),
            reader.get::<Pod>(namespace, &isolation),
            reader.list::<Pod>(namespace, &labels),
            reader.list::<PersistentVolumeClaim>(namespace, &labels),
        )?;

        // The StatefulSet and the isolation pod count only if the cluster owns them, because
        // objects of other owners may have these names. Pods and claims were selected by the
        // cluster's label.
        let is_owned = |metadata: &ObjectMeta| is_owned_by(cluster, metadata);
        let numbered = |pod: Pod| Some((ordinal(&pod.name_any(), &cluster.name)?, pod));
        let set = set.filter(|set| is_owned(&set.metadata));
        let pods: BTreeMap<_, _> = pods.into_iter().filter_map(numbered).collect();

        let set_uid = set.as_ref().and_then(ResourceExt::uid);
        let is_ending = |pod: &Pod| {
            is_terminating(pod)
                || !is_bootstrapped && belongs_to_deleted_cluster(pod, set_uid.as_deref())
        };
        let terminating = pods.iter().filter(|(_, pod)| is_ending(pod));
        Ok(Self {
            isolation_pod: isolation_pod.filter(|pod| is_owned(&pod.metadata)),
            terminating: terminating.map(|(ordinal, _)| *ordinal).collect(),
            claims,
            set,
            pods,
        })
    }
}

/// Returns `minAvailable` of the cluster's disruption budget. Without a quorum, the plan needs this
/// value, which was computed from the last known members. It is 0 if there is no budget, or the
/// operator may not read it. It is also 0 if the budget was created for an earlier spec, because
/// the user may have allowed a lower value since.
pub(crate) async fn min_available(
    reader: &Reader,
    object: &MetaStoreCluster,
    cluster: &ClusterObject,
) -> kube::Result<usize> {
    if !is_same_spec(object) {
        return Ok(0);
    }
    let budget = reader.get::<PodDisruptionBudget>(&cluster.namespace, &cluster.name);
    let budget = ignore_inaccessible(budget.await)?;
    let budget = budget.filter(|budget| is_owned_by(cluster, &budget.metadata));
    let min_available = budget.and_then(|budget| budget.spec?.min_available);
    Ok(match min_available {
        Some(IntOrString::Int(pods)) => usize::try_from(pods).unwrap_or(0),
        _ => 0,
    })
}

fn is_terminating(pod: &Pod) -> bool {
    pod.metadata.deletion_timestamp.is_some()
}

/// Returns whether a pod belongs to the StatefulSet of a deleted cluster with the same name.
/// Kubernetes will delete it soon, but until then its member responds.
fn belongs_to_deleted_cluster(pod: &Pod, set: Option<&str>) -> bool {
    let mut owners = pod.owner_references().iter();
    owners.any(|owner| owner.kind == "StatefulSet" && Some(owner.uid.as_str()) != set)
}

#[cfg(test)]
mod tests {
    use metastore_plan::build::object_meta;
    use serde_json::json;

    use super::*;
    use crate::testing::{api_with, default_cluster, orders};

    #[tokio::test]
    async fn ignores_budgets_of_earlier_specs() {
        let cluster = default_cluster();
        let budget = json!({
            "apiVersion": "policy/v1",
            "kind": "PodDisruptionBudget",
            "metadata": object_meta(&cluster, "orders"),
            "spec": { "minAvailable": 4 },
        });
        let reader = Reader::new(api_with(&[budget]).0);
        for (observed, expected) in [(2, 4), (1, 0)] {
            let status = json!({ "observedGeneration": observed });
            let object = orders(json!({ "metadata": { "generation": 2 }, "status": status }));
            let actual = min_available(&reader, &object, &cluster).await;
            assert_eq!(actual.unwrap(), expected, "generation {observed}");
        }
    }

    #[test]
    fn detects_pods_of_deleted_clusters() {
        let pod = |owners: &[&str]| -> Pod {
            let owner = |uid: &&str| json!({ "apiVersion": "apps/v1", "kind": "StatefulSet", "name": "orders", "uid": uid });
            let owners: Vec<_> = owners.iter().map(owner).collect();
            serde_json::from_value(json!({ "metadata": { "ownerReferences": owners } })).unwrap()
        };
        assert!(belongs_to_deleted_cluster(&pod(&["1"]), None));
        assert!(belongs_to_deleted_cluster(&pod(&["1"]), Some("2")));
        assert!(!belongs_to_deleted_cluster(&pod(&["2"]), Some("2")));
        assert!(!belongs_to_deleted_cluster(&pod(&[]), None));
    }
}
