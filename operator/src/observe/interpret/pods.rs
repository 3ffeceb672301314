//! Converts the pods of a cluster's members into the form that the plan needs, as part of the
//! observation. Besides what Kubernetes reports, that includes what a pod's init container has
//! found on its volume.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use metastore_plan::build::{
    ASSIGNED_VOLUME_ANNOTATION, HALTED_ANNOTATION, INITIAL_CLUSTER_ANNOTATION, TEMPLATE_ANNOTATION,
    VERSION_LABEL,
};
use metastore_plan::names::ZONE_LABEL;
use metastore_plan::{ClusterObject, IsolationPod, MemberId, Ordinal, VolumeContent, is_node_down};
use metastore_proto::etcdserverpb::StatusResponse;

use super::cluster::{created, incarnation, ordinal};
use super::kubelet::{self, Clock, is_ready};
use super::members::damage;

/// Returns the state of each pod. `terminating` has the ordinals of the pods that count as
/// terminating, and `statuses` what their members have reported.
pub(crate) fn pod_states(
    cluster: &ClusterObject,
    pods: &BTreeMap<Ordinal, Pod>,
    terminating: &BTreeSet<Ordinal>,
    statuses: &BTreeMap<Ordinal, StatusResponse>,
) -> BTreeMap<Ordinal, metastore_plan::Pod> {
    let least = cluster.spec.rollout.progress_deadline_seconds;
    let deadline = kubelet::deadline(pods.values(), least);
    let state = |(ordinal, pod): (&Ordinal, &Pod)| {
        let mut state = pod_state(pod, &cluster.name, deadline);
        state.is_terminating = terminating.contains(ordinal);
        state.damage = statuses.get(ordinal).and_then(damage);
        (*ordinal, state)
    };
    pods.iter().map(state).collect()
}

/// Returns the state of one pod. `deadline` is the time in seconds within which a member must
/// become ready. It does not apply to a halted member, or to one on a blank or copied volume,
/// because those wait for the operator or a user.
fn pod_state(pod: &Pod, cluster: &str, deadline: i64) -> metastore_plan::Pod {
    let status = pod.status.as_ref();
    let now = Timestamp::now();
    let clock = Clock {
        now,
        observed_since: crate::contact::since(),
    };

    let containers = status.and_then(|status| status.init_container_statuses.as_deref());
    let volume = volume(containers.unwrap_or_default());
    let annotation = |name: &str| pod.annotations().get(name).cloned();
    let halted = pod.annotations().get(HALTED_ANNOTATION) == Some(&pod.name_any());
    let deadline = match volume {
        VolumeContent::Blank(_) | VolumeContent::Copied(_) => i64::MAX,
        _ if halted => i64::MAX,
        _ => deadline,
    };

    metastore_plan::Pod {
        uid: pod.uid().unwrap_or_default(),
        created: created(pod),
        template: annotation(TEMPLATE_ANNOTATION).unwrap_or_default(),
        incarnation: incarnation(pod.annotations()),
        is_halted: halted,
        is_terminating: pod.metadata.deletion_timestamp.is_some(),
        is_ready: is_ready(pod),
        is_available: kubelet::is_available(pod, now),
        failure: kubelet::failure_reason(pod, deadline, clock),
        problem: kubelet::problem(pod, now),
        has_corrupt_data: kubelet::has_corrupt_data(pod),
        // The caller sets this from the member's status.
        damage: None,
        unreachable_node: kubelet::unreachable_node(pod, clock),
        node: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()),
        is_node_down: is_node_down(pod),
        zone: pod.labels().get(ZONE_LABEL).cloned(),
        version: pod.labels().get(VERSION_LABEL).cloned().unwrap_or_default(),
        volume,
        assigned_volume: annotation(ASSIGNED_VOLUME_ANNOTATION),
        // These are the members with which the operator has told a pod on a blank volume to start.
        peers: annotation(INITIAL_CLUSTER_ANNOTATION)
            .map(|members| parse_initial_cluster(&members, cluster))
            .unwrap_or_default(),
    }
}

/// Returns the state of the pod in which a survivor becomes the only member.
pub(crate) fn isolation_pod(pod: &Pod) -> IsolationPod {
    let gates = pod
        .spec
        .as_ref()
        .and_then(|spec| spec.scheduling_gates.as_ref());
    IsolationPod {
        uid: pod.uid().unwrap_or_default(),
        may_start: gates.is_none_or(Vec::is_empty),
        // The containers are checked instead of the pod. A readiness gate may keep the pod from
        // ever being ready, so that no Service sends it requests.
        is_ready: kubelet::has_ready_containers(pod),
        is_terminating: pod.metadata.deletion_timestamp.is_some(),
    }
}

/// Returns the ordinals in a text such as `orders-0=https://…,orders-1=https://…`.
fn parse_initial_cluster(initial_cluster: &str, cluster: &str) -> BTreeSet<Ordinal> {
    let names = initial_cluster
        .split(',')
        .filter_map(|member| member.split('=').next());
    names.filter_map(|name| ordinal(name, cluster)).collect()
}

/// Returns the volume's content according to the termination message of the container `volume`.
fn volume(containers: &[ContainerStatus]) -> VolumeContent {
    let container = containers
        .iter()
        .find(|container| container.name == "volume");
    let exit = container.and_then(|container| container.state.as_ref()?.terminated.as_ref());
    let content = exit.and_then(|exit| parse_volume_report(exit.message.as_deref()?.trim()));
    content.unwrap_or(VolumeContent::Unknown)
}

/// Parses the report about a volume: `used <member ID>`, `blank <volume ID>` or `copied <host>`.
fn parse_volume_report(message: &str) -> Option<VolumeContent> {
    match message.split_once(' ')? {
        ("used", member) => {
            let id = u64::from_str_radix(member, 16).ok()?;
            Some(VolumeContent::Member(MemberId::new(id)))
        }
        ("blank", volume) => Some(VolumeContent::Blank(volume.to_owned())),
        ("copied", host) => Some(VolumeContent::Copied(host.to_owned())),
        _ => None,
    }
}

/// Returns the version of MetaStore in each pod, according to its label.
pub(crate) fn versions(pods: &BTreeMap<Ordinal, Pod>) -> BTreeMap<Ordinal, String> {
    let version = |pod: &Pod| pod.labels().get(VERSION_LABEL).cloned();
    let versions = pods
        .iter()
        .filter_map(|(ordinal, pod)| Some((*ordinal, version(pod)?)));
    versions.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::from_json;

    #[test]
    fn reads_the_volume_content_from_its_container() {
        for (message, expected) in [
            (
                "used 00000000000000fa",
                VolumeContent::Member(MemberId::new(0xfa)),
            ),
            (
                "blank 0123456789abcdef",
                VolumeContent::Blank("0123456789abcdef".into()),
            ),
            (
                "copied a.b.svc.c",
                VolumeContent::Copied("a.b.svc.c".into()),
            ),
            ("killed", VolumeContent::Unknown),
        ] {
            let state = json!({ "terminated": { "message": message } });
            let container = from_json(json!({ "name": "volume", "state": state }));
            assert_eq!(volume(&[container]), expected, "{message}");
        }
        assert_eq!(volume(&[]), VolumeContent::Unknown);
    }

    #[test]
    fn reads_the_initial_members_of_a_pod() {
        let text = "orders-0=https://orders-0.orders-peer:2380,orders-12=https://orders-12.orders-peer:2380";
        assert_eq!(
            parse_initial_cluster(text, "orders"),
            BTreeSet::from([0, 12])
        );
        assert_eq!(parse_initial_cluster("", "orders"), BTreeSet::new());
    }
}
