//! Observed states as text: a part for the cluster and one for each ordinal, separated by semicolons.
//!
//! ```text
//! replicas 3 bootstrapped      The cluster: the requested number of members, then any of `bootstrapped`, `no-set`, `set=<pods>`,
//!                              `no-quorum`, `paused`, `hibernated`, `changed` (the spec requests another template than the StatefulSet
//!                              has); for a recovery `recover=<survivor>` (requested), `survivor=<survivor>` (recorded), `recovered`
//!                              (recorded as the only member), and the state of its pod: `isolation=gated`, `isolation=started`,
//!                              `isolation=ready`, `isolation=terminating`; for a restore `backup=missing`, `backup=ready`,
//!                              `backup=running`, `backup=failed`, `backup=done`; for a rollout `unrecorded` (no template is recorded),
//!                              `failed` (the requested template is recorded as failed), `supervised`, `approval=<value>`;
//!                              `halt=<ordinal>` (the spec names that member), `halted=<ordinal>` (the StatefulSet names that pod);
//!                              `leader-zones` (the leader should be in zone `a`, or else in `b`); `first=<ordinal>` (of the StatefulSet).
//! 0 voter leader               An ordinal: `voter` or `learner`, `leader`, `unreachable`, `lagging`. Its pod runs on a volume with the
//! 2 voter unreachable empty    member's data unless it is `no-pod`, `terminating`, `unready`, `outdated` (former template), `empty` (empty
//!                              volume), `unknown` (unknown volume) or `foreign` (data of another member). An empty volume is recorded if
//!                              it is `initial` or `joining`, `assigned` if it was assigned to its pod, with `outdated-peers` if the
//!                              members have changed since. A claim with data from before a recovery is `retained`, a terminating one
//!                              `deleted`. A pod is `recent` if it has just become ready, `failing` if it does not run, `overdue` if its
//!                              node is unreachable, `corrupt` if it crashes on corrupt data, and `halted` if it does not start its
//!                              member, `unschedulable` if no node can run it; `zone=<zone>` is that of its node. The annotation of a
//!                              claim names its own host, unless it is `unmarked` or a `copied-claim`; a pod reports `copied-data`.
//!                              A claim without a volume is `unbound`.
//!                              A member reports that its files are `damaged` or `gone`, or exits because it has `diverged`.
//! node a1 cordoned             A node, whose zone is its first letter; it can be `cordoned`, `unselected` or `down`. Without any, the
//!                              operator may not read nodes. An ordinal is `on=<node>` with its volume, unless that is `remote`, and its
//!                              pod can report `node-down`. The cluster has `own-nodes`, `even-zones`, `replace-after=<seconds>`, and the
//!                              time `now=<seconds>` since everything else happened and was recorded. A node can also be `uncertain`, `kept`
//!                              from autoscalers, or have a `free-volume`; a volume can be `hand-made`, or have `no-path`.
//!                              A node that is `out-of-service` has that taint. One that has `returned` is ready since second 1.
//! ```

use std::collections::BTreeSet;

use metastore_crd::{FailedTemplate, Metadata};
use metastore_plan::members::countdown::countdowns;
use metastore_plan::names::member_host;
use metastore_plan::{
    Claim, ClusterObject, Damage, FreeVolume, Health, IsolationPod, Member, MemberId, Node,
    ObservedCluster, Ordinal, PeerScheme, Pod, PodProblem, RestoreProgress, StatefulSetState,
    VolumeContent, VolumeIdentity,
};

use crate::common::{archive, cluster, new_cluster};

/// Requested size of volumes, unless a test changes it.
pub(crate) const STORAGE: i64 = 8 << 30;

/// Spec of a cluster that is created from a backup.
pub(crate) const RESTORED: &str = "{version: 1.0.0, bootstrap: {restore: {backupName: monday}}}";

/// Returns the pod in which a survivor becomes the only member.
fn isolation_pod(state: &str) -> IsolationPod {
    IsolationPod {
        uid: "alone".into(),
        may_start: state != "gated",
        is_ready: state == "ready",
        is_terminating: state == "terminating",
    }
}

pub(crate) fn restore_progress(state: &str) -> RestoreProgress {
    match state {
        "missing" => RestoreProgress::WaitingForBackup,
        "ready" => RestoreProgress::Ready(archive()),
        "running" => RestoreProgress::Running,
        "failed" => RestoreProgress::Failed("no space left".into()),
        _ => RestoreProgress::Done("new-0".into()),
    }
}

pub(crate) fn observed(text: &str) -> ObservedCluster {
    let mut parts = text.split(';');
    let flags: Vec<&str> = parts.next().unwrap().split_whitespace().collect();
    let has = |word: &str| flags.contains(&word);
    let value = |name: &str| flags.iter().find_map(|word| word.strip_prefix(name));
    let number = |name: &str| value(name).map(|number| number.parse().unwrap());
    let mut cluster = cluster(value("backup=").map_or("{version: 1.0.0}", |_| RESTORED));
    cluster.spec.replicas = flags[1].parse().unwrap();
    cluster.spec.paused = has("paused");
    cluster.spec.hibernated = has("hibernated");
    cluster.spec.rollout.supervised = has("supervised");
    cluster.rollout_approval = value("approval=").map(str::to_owned);
    cluster.spec.halted_member = number("halt=");
    if has("leader-zones") {
        cluster.spec.scheduling.leader_zones = vec!["a".into(), "b".into()];
    }
    cluster.spec.storage.replace_after_seconds = number("replace-after=");
    let desired = cluster.spec.replicas;
    let mut observed = ObservedCluster {
        members: (!has("no-quorum")).then(Vec::new),
        requested_survivor: number("recover="),
        isolation_pod: value("isolation=").map(isolation_pod),
        restoration: value("backup=").map(restore_progress),
        ..new_cluster(cluster, "new")
    };
    observed.record.survivor = number("survivor=");
    for part in parts {
        let words: Vec<&str> = part.split_whitespace().collect();
        if words[0] == "node" {
            add_node(&mut observed, &words[1..], &flags);
            continue;
        }
        let ordinal = words[0].parse().unwrap();
        add_ordinal(&mut observed, ordinal, &words[1..], desired);
    }
    let pods = i32::try_from(observed.pods.len()).unwrap();
    let replicas = number("set=").unwrap_or(pods);
    let template = if has("changed") { "former" } else { "new" };
    observed.set = (!has("no-set")).then(|| StatefulSetState {
        replicas,
        first: number("first=").unwrap_or(0),
        template: template.into(),
        incarnation: 0,
        storage: STORAGE,
        class: None,
        records_class: true,
        claim_metadata: Metadata::default(),
        halted: number("halted="),
    });
    set_rollout_record(&mut observed, &flags);
    if has("bootstrapped") {
        observed.record.cluster_id = Some(7);
        observed.record.members = match &observed.members {
            Some(members) => members.iter().map(|member| member.ordinal).collect(),
            None if has("recovered") => observed.record.survivor.into_iter().collect(),
            None => (0..desired).collect(),
        };
    }
    set_peers(&mut observed);
    if observed.members.as_ref().is_some_and(Vec::is_empty) {
        observed.members = None;
    }
    observed.record.countdowns = countdowns(&observed);
    observed.maintenance.now = number("now=").unwrap_or(0).into();
    observed
}

fn add_node(observed: &mut ObservedCluster, words: &[&str], flags: &[&str]) {
    let nodes = observed.nodes.get_or_insert_default();
    nodes.needs_own_node = flags.contains(&"own-nodes");
    nodes.needs_even_zones = flags.contains(&"even-zones");
    let node = Node {
        zone: Some(words[0][..1].into()),
        is_selected: !words.contains(&"unselected"),
        is_cordoned: words.contains(&"cordoned"),
        is_uncertain: words.contains(&"uncertain"),
        is_kept: words.contains(&"kept"),
        not_ready_since: words.contains(&"down").then_some(0),
        ready_since: words.contains(&"returned").then_some(1),
        is_out_of_service: words.contains(&"out-of-service"),
    };
    nodes.by_name.insert(words[0].into(), node);
    let free_volumes = nodes.free_volumes.entry(String::new()).or_default();
    if words.contains(&"free-volume") {
        free_volumes.push(FreeVolume {
            node: words[0].into(),
            capacity: STORAGE,
            reserved_for: None,
        });
    }
}

/// Sets the members in the annotations of pods with an assigned volume.
fn set_peers(observed: &mut ObservedCluster) {
    let members = observed.members.iter().flatten();
    let members: BTreeSet<Ordinal> = members.map(|member| member.ordinal).collect();
    for pod in observed.pods.values_mut() {
        if pod.assigned_volume.is_some() && pod.peers.is_empty() {
            pod.peers.clone_from(&members);
        }
    }
}

/// Sets the record of rollouts: during a change the former template is the last that all members ran.
fn set_rollout_record(observed: &mut ObservedCluster, flags: &[&str]) {
    let has = |word: &str| flags.contains(&word);
    let mut pods = observed.pods.values();
    let is_rolling_out = has("changed") || pods.any(|pod| pod.template == "former");
    let last = if is_rolling_out { "former" } else { "new" };
    let rollout = &mut observed.record.rollout;
    rollout.template = (!has("unrecorded")).then(|| last.into());
    rollout.failed = has("failed").then(|| FailedTemplate {
        template: "new".into(),
        member: "orders-1".into(),
        message: "no such flag".into(),
    });
}

fn add_ordinal(observed: &mut ObservedCluster, ordinal: Ordinal, words: &[&str], desired: i32) {
    let has = |word: &str| words.contains(&word);
    let health = match (has("unreachable") || has("gone"), has("lagging")) {
        _ if has("damaged") => Health::Damaged,
        (true, _) => Health::Unreachable,
        (_, true) => Health::Lagging,
        _ => Health::Healthy,
    };
    if has("learner") {
        observed.record.learners.insert(ordinal);
    }
    if let Some(members) = observed
        .members
        .as_mut()
        .filter(|_| has("voter") || has("learner"))
    {
        members.push(Member {
            id: MemberId::new(100 + u64::try_from(ordinal).unwrap()),
            ordinal,
            is_learner: has("learner"),
            is_leader: has("leader"),
            peer_scheme: PeerScheme::default(),
            health,
        });
    }
    if has("initial") || has("joining") {
        let initial_members = has("initial").then_some(desired);
        let volume = format!("new-{ordinal}");
        observed.record.volumes.insert(
            ordinal,
            VolumeIdentity {
                volume,
                initial_members,
            },
        );
    }
    let uid = format!("claim-{ordinal}");
    if has("retained") {
        observed.record.retained_claims.insert(uid.clone());
    }
    let node = words.iter().find_map(|word| word.strip_prefix("on="));
    let claim = Claim {
        uid,
        is_terminating: has("deleted"),
        requested: STORAGE,
        capacity: if has("unbound") { 0 } else { STORAGE },
        host: claim_host(&observed.cluster, ordinal, words),
        node: node.filter(|_| !has("remote")).map(str::to_owned),
        is_hand_made: has("hand-made"),
        has_missing_path: has("no-path"),
        ..Claim::default()
    };
    observed.claims.insert(ordinal, claim);
    if has("no-pod") {
        return;
    }
    let pod = pod(ordinal, words, health);
    observed.pods.insert(ordinal, pod);
}

/// Returns the DNS name of a member of the cluster from which volumes are copied.
pub(crate) fn original_host(ordinal: Ordinal) -> String {
    format!("orders-{ordinal}.orders-peer.live.svc.cluster.local")
}

fn claim_host(cluster: &ClusterObject, ordinal: Ordinal, words: &[&str]) -> Option<String> {
    if words.contains(&"copied-claim") {
        Some(original_host(ordinal))
    } else {
        (!words.contains(&"unmarked")).then(|| member_host(cluster, ordinal))
    }
}

fn pod(ordinal: Ordinal, words: &[&str], health: Health) -> Pod {
    let has = |word: &str| words.contains(&word);
    let value = |name: &str| words.iter().find_map(|word| word.strip_prefix(name));
    let volume = format!("new-{ordinal}");
    Pod {
        uid: format!("pod-{ordinal}"),
        created: 0,
        template: if has("outdated") { "former" } else { "new" }.into(),
        incarnation: 0,
        is_halted: has("halted"),
        is_terminating: has("terminating"),
        is_ready: health == Health::Healthy
            && ![
                "empty",
                "unready",
                "corrupt",
                "halted",
                "unschedulable",
                "copied-data",
            ]
            .into_iter()
            .any(has),
        is_available: !has("recent"),
        failure: has("failing").then(|| "no such flag".into()),
        problem: has("unschedulable")
            .then(|| PodProblem::Unschedulable("0/3 nodes are available".into()))
            .or(has("no-path")
                .then(|| PodProblem::NotStarted("path \"/mnt\" does not exist".into())))
            .or(has("diverged").then(|| PodProblem::Diverged("entry 7 differs".into()))),
        has_corrupt_data: has("corrupt"),
        damage: has("gone")
            .then_some(Damage::Gone)
            .or(has("damaged").then_some(Damage::Unreadable)),
        unreachable_node: has("overdue").then(|| format!("worker-{ordinal}")),
        node: value("on=")
            .filter(|_| !has("unschedulable"))
            .map(str::to_owned),
        is_node_down: has("node-down"),
        zone: value("zone=").map(str::to_owned),
        version: "1.0.0".into(),
        assigned_volume: has("assigned").then(|| volume.clone()),
        peers: has("outdated-peers")
            .then_some(ordinal)
            .into_iter()
            .collect(),
        volume: match (has("empty"), has("unknown")) {
            (true, _) => VolumeContent::Blank(volume),
            (_, true) => VolumeContent::Unknown,
            _ if has("copied-data") => VolumeContent::Copied(original_host(ordinal)),
            _ if has("foreign") => VolumeContent::Member(MemberId::new(1)),
            _ => VolumeContent::Member(MemberId::new(100 + u64::try_from(ordinal).unwrap())),
        },
    }
}
