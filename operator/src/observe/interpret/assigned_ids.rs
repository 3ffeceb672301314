//! Finds out whether Kubernetes assigns the IDs of user and group to the pods of a cluster, as
//! OpenShift does, or whether the operator sets them. The templates of the members and of all Jobs
//! depend on it.
//!
//! The members' files belong to these IDs, so a cluster keeps those with which it was created.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use metastore_plan::Ordinal;
use metastore_plan::build::USER_ID;

/// Returns whether the pods of a cluster have assigned IDs, according to its StatefulSet, or to the
/// existing pods if there is no StatefulSet. `assigns_ids` says whether the operator is configured
/// for a Kubernetes that assigns them; it decides for a new cluster.
pub(crate) fn has_assigned_ids(
    assigns_ids: bool,
    set: Option<&StatefulSet>,
    pods: &BTreeMap<Ordinal, Pod>,
) -> bool {
    let template = set.and_then(|set| set.spec.as_ref()?.template.spec.as_ref());
    let remaining = || pods.values().find_map(|pod| pod.spec.as_ref());
    let context = template
        .or_else(remaining)
        .and_then(|spec| spec.security_context.as_ref());
    match context.map(|context| context.run_as_user) {
        // The pod names no user, so the ID is assigned: OpenShift adds it to the containers.
        Some(None) => true,
        // This is the fixed ID that the operator sets.
        Some(Some(USER_ID)) => false,
        // There are no pods, or a policy has set another ID.
        _ => assigns_ids,
    }
}

#[cfg(test)]
mod tests {
    use metastore_plan::ClusterObject;
    use metastore_plan::build::stateful_set;

    use super::*;
    use crate::observe::read::cache::watched::Watched as _;
    use crate::testing::default_cluster;

    fn set(has_assigned_ids: bool) -> StatefulSet {
        let cluster = ClusterObject {
            has_assigned_ids,
            ..default_cluster()
        };
        serde_json::from_value(stateful_set(&cluster, 3)).unwrap()
    }

    #[test]
    fn a_cluster_keeps_the_ids_with_which_it_was_created() {
        let none = BTreeMap::new();
        for assigns_ids in [true, false] {
            assert_eq!(has_assigned_ids(assigns_ids, None, &none), assigns_ids);
            for created in [true, false] {
                let set = set(created);
                assert_eq!(has_assigned_ids(assigns_ids, Some(&set), &none), created);
                let mut cached = set.clone();
                cached.prune();
                assert_eq!(has_assigned_ids(assigns_ids, Some(&cached), &none), created);
                // The operator has deleted the StatefulSet in order to recreate it.
                let pod = Pod {
                    spec: set.spec.unwrap().template.spec,
                    ..Pod::default()
                };
                let pods = BTreeMap::from([(0, pod)]);
                assert_eq!(has_assigned_ids(assigns_ids, None, &pods), created);
            }
        }
    }

    #[test]
    fn an_id_that_a_policy_has_set_causes_no_change() {
        for assigns_ids in [true, false] {
            let mut set = set(assigns_ids);
            let template = set.spec.as_mut().unwrap().template.spec.as_mut().unwrap();
            template.security_context.as_mut().unwrap().run_as_user = Some(1000);
            let result = has_assigned_ids(assigns_ids, Some(&set), &BTreeMap::new());
            assert_eq!(result, assigns_ids);
        }
    }
}
