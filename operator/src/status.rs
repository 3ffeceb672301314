//! Builds the status of a cluster from the observation and the result of a reconcile pass, and
//! writes it. `status/tasks.rs` does the same for the cluster's tasks.
//!
//! Some values change continuously, such as the revision and the size of the database. These
//! *volatile* fields alone cause a write only at long intervals.

mod stranded;
mod tasks;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use kube::{Client, ResourceExt as _};
use metastore_crd::{
    CertificateStatus, MemberRole, MemberStatus, MetaStoreCluster, MetaStoreClusterStatus,
    MigrationStatus, Operation, RolloutStatus,
};
use metastore_plan::build::client_url;
use metastore_plan::certificates::tls_rollout;
use metastore_plan::members::revision_retention;
use metastore_plan::names::CLUSTER_LABEL;
use metastore_plan::rollout::approval::used_approvals;
use metastore_plan::status::readiness::Readiness;
use metastore_plan::{
    Health, Member, MemberId, ObservedCluster, Plan, Pod, RestoreProgress, Step, conditions,
    current_operation, rollout, serving_members,
};

use crate::apply::{Outcome, write_status};
use crate::conditions::{condition, readiness_conditions};
use crate::observe::{Observation, lag, revision_status};

#[cfg(test)]
pub(crate) use tasks::unrecorded;
pub(crate) use tasks::{record_tasks, update_task_status};

/// Seconds after which a change of only the volatile fields is written. They are also written
/// together with any other change.
const VOLATILE_UPDATE_INTERVAL: i64 = 30;

/// Writes the status if it has changed, except that a change of only the volatile fields may wait.
/// Returns the cluster with the stored status.
pub(crate) async fn write_cluster_status(
    client: Client,
    object: &MetaStoreCluster,
    observation: &Observation,
    outcome: &Outcome,
    plan: &Plan,
) -> kube::Result<MetaStoreCluster> {
    let before = object.status.clone().unwrap_or_default();
    let now = Time(Timestamp::now());
    let after = status(&before, observation, outcome, plan, &now);
    if after == before
        || (without_volatile_fields(&after) == without_volatile_fields(&before)
            && !is_stale(object, &now))
    {
        return Ok(object.clone());
    }

    let stranded_volumes = after.stranded_volumes.clone();
    let mut object = object.clone();
    object.status = Some(after);
    // The managed fields are left out: the API server maintains them, and a cached object has only
    // parts of them.
    object.metadata.managed_fields = None;
    let mut stored = write_status(client, &object).await?;

    // If the API server has dropped the countdowns of stranded members, the result gets them back,
    // so that the caller can remember them in memory.
    let status = stored.status.get_or_insert_default();
    if status.stranded_volumes.is_empty() && !stranded_volumes.is_empty() {
        tracing::warn!(
            namespace = object.namespace(),
            cluster = object.name_any(),
            "the CRDs are those of an earlier release, and drop status.strandedVolumes; upgrade them"
        );
        status.stranded_volumes = stranded_volumes;
    }
    Ok(stored)
}

/// Returns whether the status would change, apart from values that change continuously.
pub(crate) fn has_status_changes(
    object: &MetaStoreCluster,
    observation: &Observation,
    outcome: &Outcome,
    plan: &Plan,
) -> bool {
    let before = object.status.clone().unwrap_or_default();
    let after = status(&before, observation, outcome, plan, &Time(Timestamp::now()));
    without_volatile_fields(&after) != without_volatile_fields(&before)
}

/// Returns whether the status was last written long ago, according to the managed fields.
fn is_stale(object: &MetaStoreCluster, now: &Time) -> bool {
    let managed = object.metadata.managed_fields.iter().flatten();
    let written = managed
        .filter(|field| field.subresource.as_deref() == Some("status"))
        .filter_map(|field| field.time.as_ref());
    written
        .max()
        .is_none_or(|last| now.0.as_second() - last.0.as_second() >= VOLATILE_UPDATE_INTERVAL)
}

/// Returns a status without values that change continuously.
pub(crate) fn without_volatile_fields(status: &MetaStoreClusterStatus) -> MetaStoreClusterStatus {
    let mut status = status.clone();
    for member in &mut status.members {
        member.db_size_bytes = None;
        member.lag = None;
    }
    status.migration = None;
    status.revision = None;
    status
}

/// Returns the new status. Fields that only steps change are taken over from the status `before`.
fn status(
    before: &MetaStoreClusterStatus,
    observation: &Observation,
    outcome: &Outcome,
    plan: &Plan,
    now: &Time,
) -> MetaStoreClusterStatus {
    let observed = &observation.observed;
    let cluster = &observed.cluster;
    let ready = i32::try_from(serving_members(observed)).unwrap_or(i32::MAX);

    MetaStoreClusterStatus {
        observed_generation: Some(cluster.generation),
        cluster_id: observation
            .cluster_id
            .map(|id| format!("{id:016x}"))
            .or_else(|| before.cluster_id.clone()),
        volumes: before.volumes.clone(),
        incarnation: before.incarnation,
        // The survivor is forgotten once a quorum responds, because the recovery has then finished.
        survivor: before.survivor.filter(|_| observed.members.is_none()),
        migration: migration_status(
            before.migration.as_ref(),
            observed.restoration.as_ref(),
            now,
        ),
        // This is the file that a Job has found when it searched for the newest backup. It stays
        // after the Job is gone, except while the initial data is being restored, because the user
        // may have corrected the source.
        selected_backup: observed.selected_backup.clone().or_else(|| {
            let before = before.selected_backup.clone();
            before.filter(|_| observed.restoration.is_none())
        }),
        kept_claims: retained_claim_names(before, observed),
        stranded_volumes: stranded::stranded_volumes(observed),
        // The UID of a StatefulSet that the operator has deleted without its pods stays until a new
        // StatefulSet exists.
        let_go: before.let_go.clone().filter(|former| {
            let current = outcome.set(observation).and_then(|set| set.uid());
            current.is_none_or(|current| current == *former)
        }),
        // The issuer of the current certificates must be recorded before the spec requests another
        // one.
        certificate_issuer: if cluster.is_secure() {
            Some(cluster.issuer_status(cluster.issuer_change.phase))
        } else {
            before.certificate_issuer.clone()
        },
        certificates: certificates(outcome),
        // This is true as long as TLS is requested and no member uses it yet.
        tls_pending: tls_rollout::is_pending(observed),
        rollout: Some(RolloutStatus {
            used_approvals: used_approvals(observed),
            ..rollout::retained_status(&observed.record.rollout, &observed.template)
        }),
        task_history: before.task_history.clone(),
        compaction: before.compaction.clone(),
        // These samples of revisions with their times are needed for a compaction by time.
        revisions: revision_retention::revisions_to_record(observed)
            .into_iter()
            .filter_map(revision_status)
            .collect(),
        revision: Some(observed.last_known_revision()).filter(|revision| *revision > 0),
        // This is the oldest version that a pod runs.
        version: observation
            .versions
            .values()
            .min_by_key(|version| parts(version))
            .cloned(),
        endpoints: endpoints(observed),
        leader: leader(observed),
        members: members(before, observation),
        replicas: count_pods(observed, |_| true),
        ready_replicas: ready,
        updated_members: count_pods(observed, |pod| pod.template == observed.template),
        ready: Some(format!("{ready}/{}", cluster.spec.replicas)),
        selector: Some(format!("{CLUSTER_LABEL}={}", cluster.name)),
        operation: operation_status(before, observation, plan, now),
        conditions: all_conditions(&before.conditions, observation, outcome, plan, now),
    }
}

/// Returns all conditions of the cluster. The summary conditions, such as `Ready`, follow from the
/// others and come last.
fn all_conditions(
    before: &[Condition],
    observation: &Observation,
    outcome: &Outcome,
    plan: &Plan,
    now: &Time,
) -> Vec<Condition> {
    let input = outcome.plan_input(observation);
    let generation = input.observed.cluster.generation;
    let cluster_conditions = conditions(input, plan);
    let readiness = Readiness::of_cluster(input, plan, &cluster_conditions);
    // A cluster is not ready if its `deletionProtection` is requested but not in force.
    let readiness = readiness.requiring(observation.protection.as_ref());

    let additional = [
        outcome.tls_condition.clone(),
        observation.backups.condition.clone(),
        observation.protection.clone(),
    ];
    let all = cluster_conditions
        .into_iter()
        .chain(additional.into_iter().flatten());
    all.map(|update| condition(before, update, generation, now))
        .chain(readiness_conditions(before, readiness, generation, now))
        .collect()
}

fn certificates(outcome: &Outcome) -> Vec<CertificateStatus> {
    let mut validities = outcome.tls.validities();
    validities.sort_by_key(|validity| validity.not_after);
    let statuses = validities.into_iter().map(|validity| CertificateStatus {
        secret: validity.secret,
        file: validity.file.into(),
        // A certificate without an expiry has the last second of the year 9999, which `Timestamp`
        // cannot represent.
        not_after: Time(
            Timestamp::from_second(validity.not_after.min(Timestamp::MAX.as_second()))
                .unwrap_or_default(),
        ),
    });
    statuses.collect()
}

/// Returns the status of a running migration. A new revision means that the source has received a
/// write, so `last_write_time` becomes `now`.
fn migration_status(
    before: Option<&MigrationStatus>,
    restoration: Option<&RestoreProgress>,
    now: &Time,
) -> Option<MigrationStatus> {
    let Some(RestoreProgress::Migrating(migration)) = restoration else {
        return None;
    };
    let before = before.cloned().unwrap_or_default();
    let revision = migration.report.revision().or(before.revision);
    Some(if revision == before.revision {
        before
    } else {
        MigrationStatus {
            revision,
            last_write_time: Some(now.clone()),
        }
    })
}

fn count_pods(observed: &ObservedCluster, predicate: impl Fn(&Pod) -> bool) -> i32 {
    let pods = observed.pods.values().filter(|pod| predicate(pod));
    i32::try_from(pods.count()).unwrap_or(i32::MAX)
}

/// Returns the UIDs of the claims that a recovery has retained, as far as they still exist.
fn retained_claim_names(
    before: &MetaStoreClusterStatus,
    observed: &ObservedCluster,
) -> Vec<String> {
    let exists = |uid: &&String| observed.claims.values().any(|claim| claim.uid == **uid);
    let retained = before.kept_claims.iter().filter(exists);
    retained.cloned().collect()
}

fn leader(observed: &ObservedCluster) -> Option<String> {
    let mut members = observed.members.iter().flatten();
    let leader = members.find(|member| member.is_leader)?;
    Some(observed.name_of(leader.ordinal))
}

fn endpoints(observed: &ObservedCluster) -> Option<String> {
    let url = |ordinal| client_url(&observed.cluster, &observed.name_of(ordinal));
    let urls: Vec<_> = observed.pods.keys().copied().map(url).collect();
    (!urls.is_empty()).then(|| urls.join(","))
}

/// Splits a version into numbers, for comparison.
fn parts(version: &str) -> Vec<u64> {
    version
        .split('.')
        .map(|part| part.parse().unwrap_or(0))
        .collect()
}

fn members(before: &MetaStoreClusterStatus, observation: &Observation) -> Vec<MemberStatus> {
    let status = |member| member_status(before, observation, member);
    match &observation.observed.members {
        Some(members) => members.iter().map(status).collect(),
        // Without a quorum the last known members remain.
        None => before.members.iter().map(unreachable_status).collect(),
    }
}

fn unreachable_status(member: &MemberStatus) -> MemberStatus {
    MemberStatus {
        role: None,
        lag: None,
        ..member.clone()
    }
}

fn member_status(
    before: &MetaStoreClusterStatus,
    observation: &Observation,
    member: &Member,
) -> MemberStatus {
    let name = observation.observed.name_of(member.ordinal);
    let role = match member.health {
        Health::Unreachable => None,
        _ if member.is_learner => Some(MemberRole::Learner),
        _ if member.is_leader => Some(MemberRole::Leader),
        _ => Some(MemberRole::Follower),
    };

    let reported = observation
        .statuses
        .get(&member.ordinal)
        .filter(|_| role.is_some());
    let former = before.members.iter().find(|former| former.name == name);
    let observed = &observation.observed;

    MemberStatus {
        ordinal: Some(member.ordinal),
        id: Some(format!("{:016x}", member.id)),
        role,
        learner: member.is_learner,
        node: observed.node_of(member.ordinal).map(str::to_owned),
        zone: observed.zone_of(member.ordinal).map(str::to_owned),
        version: observation
            .versions
            .get(&member.ordinal)
            .filter(|_| role.is_some())
            .cloned(),
        db_size_bytes: reported.map(|status| status.db_size),
        lag: reported.and_then(|status| i64::try_from(lag(status, &observation.statuses)).ok()),
        last_defragment_time: former.and_then(|former| former.last_defragment_time.clone()),
        name,
    }
}

/// Returns the operation in progress, such as a rollout, with its start and its last step.
fn operation_status(
    before: &MetaStoreClusterStatus,
    observation: &Observation,
    plan: &Plan,
    now: &Time,
) -> Option<Operation> {
    let former = before.operation.as_ref();
    let member = member_of(observation, &plan.step);
    current_operation(&observation.observed, plan, former, member, now)
}

/// Returns the name of the member that a step changes, if it changes only one.
pub(crate) fn member_of(observation: &Observation, step: &Step) -> Option<String> {
    let ordinal = match step {
        Step::RecordVolume { ordinal, .. }
        | Step::AssignVolume { ordinal, .. }
        | Step::AddLearner { ordinal }
        | Step::DeleteVolume { ordinal, .. }
        | Step::StartSurvivor { survivor: ordinal }
        | Step::EvictPod { ordinal, .. }
        | Step::ForceDeletePod { ordinal, .. }
        | Step::Defragment { ordinal }
        | Step::UpdatePeerUrl { ordinal, .. }
        | Step::ExpandVolume { ordinal, .. } => Some(*ordinal),
        Step::SetHaltedMember { ordinal } => *ordinal,
        Step::PromoteLearner { member } | Step::RemoveMember { member } => {
            ordinal_of(observation, *member)
        }
        Step::TransferLeadership { to, .. } => ordinal_of(observation, *to),
        Step::DisarmAlarm { alarm } => ordinal_of(observation, alarm.member?),
        Step::RecordSurvivor { survivor, .. }
        | Step::CreateIsolationPod { survivor }
        | Step::RecordRecovery { survivor } => Some(*survivor),
        Step::StartIsolationPod { .. } | Step::DeleteIsolationPod { .. } => {
            observation.observed.record.survivor
        }
        Step::Restore
        | Step::SwitchOver { .. }
        | Step::RecordRestoredVolume { .. }
        | Step::PrepareDetach { .. }
        | Step::PrepareRestore { .. } => Some(0),
        // This is the pod that is created or deleted.
        Step::Scale { from, to } if from.abs_diff(*to) == 1 => Some(*from.min(to)),
        Step::NoOp
        | Step::ChangeJob { .. }
        | Step::CreateStatefulSet { .. }
        | Step::RecordInitialVolumes { .. }
        | Step::Scale { .. }
        | Step::SetTemplate { .. }
        | Step::RecordTemplate { .. }
        | Step::RevertTemplate { .. }
        | Step::ChangeIssuer { .. }
        | Step::Compact { .. }
        | Step::OrphanPods
        | Step::DetachVolumes
        | Step::TryRestore { .. }
        | Step::RecordRestoredData { .. }
        | Step::StartOnRestoredData { .. } => None,
    };
    ordinal.map(|ordinal| observation.observed.name_of(ordinal))
}

fn ordinal_of(observation: &Observation, id: MemberId) -> Option<i32> {
    let mut members = observation.observed.members.iter().flatten();
    Some(members.find(|member| member.id == id)?.ordinal)
}

#[cfg(test)]
mod tests {
    use metastore_plan::{MigrationPod, MigrationReport};
    use serde_json::json;

    use super::*;
    use crate::testing::{at, orders};

    #[test]
    fn writes_volatile_fields_after_thirty_seconds() {
        let managed_field = |subresource: &str, second: i64| {
            json!({
                "manager": "metastore-operator",
                "operation": "Update",
                "apiVersion": "metastore.io/v1alpha1",
                "subresource": subresource,
                "time": at(second),
            })
        };
        let object =
            |fields: serde_json::Value| orders(json!({ "metadata": { "managedFields": fields } }));
        // A user who changes the spec does not write the status.
        let changed = object(json!([
            managed_field("status", 100),
            managed_field("", 120)
        ]));
        assert!(!is_stale(&changed, &at(129)));
        assert!(is_stale(&changed, &at(130)));
        assert!(is_stale(&object(json!([])), &at(0)));
    }

    #[test]
    fn updates_the_last_write_time_with_the_revision() {
        let after = |before: &Option<MigrationStatus>, report, second| {
            let pod = MigrationPod {
                report,
                ..MigrationPod::default()
            };
            let progress = RestoreProgress::Migrating(pod);
            migration_status(before.as_ref(), Some(&progress), &at(second))
        };
        let expected = |revision, second| MigrationStatus {
            revision: Some(revision),
            last_write_time: Some(at(second)),
        };
        let first = after(&None, MigrationReport::Replicating(7), 1);
        assert_eq!(first, Some(expected(7, 1)));
        for report in [
            MigrationReport::Replicating(7),
            MigrationReport::SourceUnreachable,
        ] {
            assert_eq!(after(&first, report, 2), first);
        }
        let later = after(&first, MigrationReport::Replicating(8), 3);
        assert_eq!(later, Some(expected(8, 3)));
        assert_eq!(migration_status(later.as_ref(), None, &at(4)), None);
    }
}
