//! Reads a cluster in the form that the plan needs, without a full observation. The controllers for
//! backups, schedules and users need that to build Jobs and to connect to members. Besides the
//! MetaStoreCluster, it takes only the StatefulSet.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use metastore_crd::MetaStoreCluster;
use metastore_plan::ClusterObject;

use super::reader::Reader;
use crate::observe::interpret::assigned_ids::has_assigned_ids;
use crate::observe::interpret::cluster::cluster;
use crate::observe::interpret::tls_rollout::from_stateful_set;

/// Returns a cluster in the form that is needed to build Jobs that connect to no member. Such Jobs
/// run with the same user and group IDs as the members and as all other Jobs, which may use the
/// same volumes.
pub(crate) async fn cluster_for_jobs(
    reader: &Reader,
    object: &MetaStoreCluster,
    default_image: &str,
    assigns_ids: bool,
) -> kube::Result<ClusterObject> {
    let mut cluster = cluster(object, default_image);
    let set = reader.get::<StatefulSet>(&cluster.namespace, &cluster.name);
    let set = set.await?;
    cluster.has_assigned_ids = has_assigned_ids(assigns_ids, set.as_ref(), &BTreeMap::new());
    Ok(cluster)
}

/// Returns a cluster in the form that the plan needs, for controllers that connect to its members
/// without a full observation. Returns `None` while it has no StatefulSet, because only that
/// records whether members are reached with TLS.
pub(crate) async fn reachable_cluster(
    reader: &Reader,
    object: &MetaStoreCluster,
    default_image: &str,
) -> kube::Result<Option<ClusterObject>> {
    let cluster = cluster(object, default_image);
    let set = reader.get::<StatefulSet>(&cluster.namespace, &cluster.name);
    let set = set.await?;
    Ok(from_stateful_set(object, cluster, set.as_ref()))
}
