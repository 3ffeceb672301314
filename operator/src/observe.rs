//! Observes a cluster at the start of a reconcile pass: reads its objects, requests the state of
//! its members, and combines both into an [`Observation`], from which the plan is made. Nothing
//! here writes to the API server. An unreachable member is a value in the observation, not an
//! error.
//!
//! The work is divided between two folders:
//!
//! - `read` sends all requests, to the API server and to the members, and has the caches.
//! - `interpret` turns objects and responses into the form that the plan needs. It sends no
//!   requests, and does not depend on `read`.

mod interpret;
mod read;

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use metastore_crd::{MetaStoreCluster, MetaStoreTask};
use metastore_plan::build::template_hash;
use metastore_plan::object_conflict::blocking_reason;
use metastore_plan::rollout::{self, SpecState};
use metastore_plan::task::recover_quorum;
use metastore_plan::writes::ObservedObjects;
use metastore_plan::{
    ClusterObject, ConditionUpdate, LastLogId, ObservedCluster, Ordinal, RecordedState,
};
use metastore_proto::etcdserverpb::StatusResponse;

use crate::members::MemberClient;

use interpret::addresses::mark_copied;
use interpret::assigned_ids::has_assigned_ids;
use interpret::cluster::is_same_spec;
use interpret::conflicts::had_conflicts;
use interpret::members::{cluster_id, member_ordinals};
use interpret::pods::{isolation_pod, pod_states, versions};
use interpret::restart::observe_restart;
use interpret::restore::selected_backup;
use interpret::stateful_set::stateful_set_state;
use interpret::tls_rollout::tls_state_from_pods;
use interpret::volumes::{claim_metadata, claim_states};
use read::ca_rotation::observe_cas;
use read::conflicts::find_conflicts;
use read::deletion_protection::protection_condition;
use read::domain::actual_domain;
use read::extra_metadata::secret_metadata;
use read::in_place_restore::in_place_restore;
use read::issuer_change::observe_issuer_change;
use read::maintenance::observe_maintenance;
use read::member_metrics::last_log_ids;
use read::members::query_members;
use read::nodes::observe_nodes;
use read::password_port::has_enabled_auth;
use read::refused_pods::refused_pods;
use read::requests::{backups_of, tasks_of_cluster};
use read::restore::{restore_jobs, restore_progress};
use read::token_key::{TokenKeyState, token_key_state};
use read::warnings::observe_warnings;
use read::workload::{Workload, min_available};

pub(crate) use interpret::backup_schedules::ScheduleSummary;
pub(crate) use interpret::certificates::{
    CLIENT_TRUST, Certificates, ISSUER_ANNOTATIONS, is_issued_by, requeue_after, rotation_request,
};
pub(crate) use interpret::cluster::{cluster, created, ordinal, reachable_members, recorded_state};
pub(crate) use interpret::conflicts::identity;
pub(crate) use interpret::issuer_change::{combined_trust, copied_client_certificate};
pub(crate) use interpret::kubelet::is_ready;
pub(crate) use interpret::maintenance::revision_status;
pub(crate) use interpret::members::lag;
pub(crate) use interpret::next_objects::next_job_pod;
pub(crate) use interpret::operator_user::{missing_secret, restored_operator_user};
pub(crate) use interpret::restore::initial_data_objects;
pub(crate) use interpret::tasks::{
    active_task, finished_at, rejection, restore_task, task_history_of, task_state,
};
pub(crate) use read::applied::KnownObjects;
pub(crate) use read::cache::Caches;
pub(crate) use read::cache::nodes::NodeCache;
pub(crate) use read::cache::triggers::{Change, ClusterEvents, Urgency};
pub(crate) use read::certificates::{operator_identity, operator_user, read_certificates};
pub(crate) use read::cluster::{cluster_for_jobs, reachable_cluster};
pub(crate) use read::jobs::job_state;
pub(crate) use read::password_port::is_password_port_open;
pub(crate) use read::reader::{Reader, api_and_name};
pub(crate) use read::restore::completed_backup_file;
pub(crate) use read::token_key::TOKEN_KEY;
pub(crate) use read::versions::ObjectVersions;

/// The version of this operator. It shows whether an upgrade of the operator has changed a pod
/// template.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The observed state of a cluster, with details that the plan does not need but its execution and
/// the status do. It never changes: what a pass writes afterwards is in its `apply::Outcome`.
pub(crate) struct Observation {
    /// The input of the plan.
    pub(crate) observed: ObservedCluster,
    /// The StatefulSet, whose version is needed to change it.
    pub(crate) set: Option<StatefulSet>,
    pub(crate) members: MemberClient,
    /// The cluster ID, if a quorum responds.
    pub(crate) cluster_id: Option<u64>,
    /// State that each member reported. Its version is that of the etcd protocol, not of MetaStore.
    pub(crate) statuses: BTreeMap<Ordinal, StatusResponse>,
    /// Version of MetaStore in each pod.
    pub(crate) versions: BTreeMap<Ordinal, String>,
    /// The cluster's tasks, the oldest first.
    pub(crate) tasks: Vec<MetaStoreTask>,
    /// The objects that every pass maintains, as the plan needs them.
    pub(crate) objects: ObservedObjects,
    pub(crate) backups: ScheduleSummary,
    /// The condition `DeletionProtected`, if the cluster gets it.
    pub(crate) protection: Option<ConditionUpdate>,
}

/// Observes everything that belongs to a cluster. `cluster` is the result of [`cluster()`] for the
/// `object`, and `tls` has its certificates. `known` says what the operator has already applied,
/// and `runbooks` is the URL that the cluster's alerts link to.
pub(crate) async fn observe(
    reader: &Reader,
    object: &MetaStoreCluster,
    mut cluster: ClusterObject,
    tls: &Certificates,
    known: &KnownObjects,
    runbooks: &str,
) -> kube::Result<Observation> {
    let record = recorded_state(object);
    // `restoration` is the progress of the restore or migration that gives a new cluster its data.
    let (conflicts, workload, tasks, backups, restoration) = tokio::try_join!(
        find_conflicts(reader, object, &cluster),
        Workload::read(reader, &cluster, record.is_bootstrapped()),
        tasks_of_cluster(reader, &cluster, &record),
        backups_of(reader, &cluster),
        restore_progress(reader, &cluster, &record)
    )?;
    let set = workload.set;
    let pods = workload.pods;
    let terminating = workload.terminating;
    let in_place_restore = in_place_restore(reader, &cluster, &record, &tasks).await?;

    // The pods determine how the members are reached, so this comes before the first request to
    // them.
    cluster.tls_rollout = tls_state_from_pods(object, set.as_ref(), &pods);
    cluster.has_assigned_ids = has_assigned_ids(cluster.has_assigned_ids, set.as_ref(), &pods);
    let ordinals = member_ordinals(&pods, &terminating, &record);
    let responses = query_members(reader, &mut cluster, ordinals.clone(), &record, tls).await;
    let has_quorum = responses.list.is_some();
    // `responses.members` is the client for the members, and `responses.named` is their list.
    let quorum = has_quorum.then_some(&responses.members);
    observe_template(&mut cluster, set.as_ref(), &pods, &record, quorum).await;
    let maintenance = observe_maintenance(object, &cluster, &responses).await;

    let restore_jobs = restore_jobs(reader, &cluster, &record, &tasks).await?;
    let task = active_task(&tasks).map(task_state);
    // A task requests a survivor only if it is a confirmed recovery that has started, and no dry
    // run.
    let survivor = |task: &_| recover_quorum::requested_survivor(&cluster, task);

    // `silent` has the members whose last log entries are needed, because the cluster has lost its
    // quorum.
    let silent = (!has_quorum && record.is_bootstrapped()).then_some(ordinals);
    let (last_log_ids, min_available) = remaining_logs(reader, object, &cluster, silent).await?;

    let states = pod_states(&cluster, &pods, &terminating, &responses.statuses);
    let observed = ObservedCluster {
        selected_backup: selected_backup(&cluster, &restore_jobs, &tasks),
        restore_jobs,
        template: template_hash(&cluster),
        record,
        set: set.as_ref().map(stateful_set_state),
        pods: mark_copied(states, &responses.foreign),
        claims: claim_states(&cluster, &workload.claims),
        nodes: None,
        members: responses.named,
        last_log_ids,
        requested_survivor: task.as_ref().and_then(survivor),
        fenced: task.as_ref().and_then(|task| task.fenced.clone()),
        task,
        min_available,
        maintenance,
        isolation_pod: workload.isolation_pod.as_ref().map(isolation_pod),
        restoration,
        in_place_restore,
        conflicts,
        actual_domain: None,
        cluster,
    };

    // The remaining parts need the observation so far, and complete it. That includes `nodes` and
    // `actual_domain`, which are still `None`.
    let mut observed = with_rollout_record(observed, object, set.as_ref(), &pods);
    observe_nodes(reader, &mut observed, set.as_ref(), &pods, &workload.claims).await?;
    observe_causes(reader, &mut observed, &pods, &workload.claims).await;
    let mut objects = observe_objects(reader, object, &mut observed, tls).await?;
    objects.claim_metadata = claim_metadata(&observed.cluster, workload.claims);
    // These two say which objects need not be applied again in this pass.
    objects.current = known.applied.current(reader, &observed, runbooks).await?;
    objects.is_template_verified = known.sets.is_verified(set.as_ref());

    Ok(Observation {
        observed,
        set,
        members: responses.members,
        cluster_id: responses.list.and_then(cluster_id),
        statuses: responses.statuses,
        versions: versions(&pods),
        tasks,
        objects,
        backups,
        protection: protection_condition(reader, object).await,
    })
}

/// Updates the record of rollouts with a restart that a user has requested. It also defers a change
/// of the pod template that only a new version of the operator causes, so that an upgrade does not
/// restart all clusters at once.
fn with_rollout_record(
    mut observed: ObservedCluster,
    object: &MetaStoreCluster,
    set: Option<&StatefulSet>,
    pods: &BTreeMap<Ordinal, Pod>,
) -> ObservedCluster {
    observe_restart(&mut observed, set, pods);

    let spec = if is_same_spec(object) {
        SpecState::Unchanged
    } else {
        SpecState::Changed
    };
    rollout::defer_operator_change(observed, VERSION, spec)
}

/// Adds why members do not run or respond, if the status of their pods does not show it: the
/// warnings in Kubernetes' events, and a wrong `clusterDomain`.
async fn observe_causes(
    reader: &Reader,
    observed: &mut ObservedCluster,
    pods: &BTreeMap<Ordinal, Pod>,
    claims: &[PersistentVolumeClaim],
) {
    observe_warnings(reader, observed, pods, claims).await;
    if observed.members.is_none() && !observed.cluster.spec.hibernated {
        observed.actual_domain = actual_domain(&observed.cluster).await;
    }
}

/// Adds to `cluster` what its pod template depends on besides the spec: whether the password port
/// may be opened, and which earlier form of the template the cluster keeps. `quorum` is the client
/// for the members; `None` if no quorum responds.
async fn observe_template(
    cluster: &mut ClusterObject,
    set: Option<&StatefulSet>,
    pods: &BTreeMap<Ordinal, Pod>,
    record: &RecordedState,
    quorum: Option<&MemberClient>,
) {
    cluster.has_enabled_auth = has_enabled_auth(cluster, set, pods, quorum).await;
    let current = set.map(|set| stateful_set_state(set).template);
    cluster.template_revision =
        rollout::template_revision(cluster, current.as_deref(), &record.rollout);
}

/// Returns the state of the objects that every pass maintains, and adds conflicts to `observed`.
async fn observe_objects(
    reader: &Reader,
    object: &MetaStoreCluster,
    observed: &mut ObservedCluster,
    tls: &Certificates,
) -> kube::Result<ObservedObjects> {
    let request = rotation_request(object);
    let (cas, conflicts) = observe_cas(observed, &tls.cas, request).await;

    // The key for JWTs is not checked while the cluster is paused, or while a conflict blocks all
    // steps.
    let mut lacks_token_key = false;
    if !observed.cluster.spec.paused && blocking_reason(&*observed).is_none() {
        match token_key_state(reader, &observed.cluster).await? {
            TokenKeyState::Present => {}
            TokenKeyState::Missing => lacks_token_key = true,
            TokenKeyState::Invalid(conflict) => observed.conflicts.push(conflict),
        }
    }
    observed.conflicts.extend(conflicts);
    let refused = refused_pods(reader, observed).await?;
    observed.conflicts.extend(refused);

    let mut objects = ObservedObjects {
        cas,
        current_certificates: tls.current(&observed.cluster),
        lacks_token_key,
        // Objects that only an earlier spec has requested may exist after a change of the spec, and
        // after a conflict, which may have been a failed deletion of one.
        may_have_obsolete: !is_same_spec(object) || had_conflicts(object),
        ..ObservedObjects::default()
    };

    // The metadata of Secrets is also checked before the bootstrap: a cluster that was restored
    // from a backup of its Kubernetes objects is new, and its Secrets have no owner.
    let may_be_outdated = objects.may_have_obsolete || !observed.record.is_bootstrapped();
    if may_be_outdated || !observed.cluster.spec.extra_metadata.secrets.is_empty() {
        objects.secret_metadata = secret_metadata(reader, &observed.cluster).await?;
    }

    observe_issuer_change(reader, observed, &mut objects, tls).await;
    Ok(objects)
}

/// Returns what is needed only without a quorum: the members' last log entries, and `minAvailable`
/// of the disruption budget. `without_quorum` has the members to ask; it is `None` if a quorum
/// responds, or before the bootstrap.
///
/// The log entries come from the members' metrics, because a member without a quorum rejects client
/// requests after a restart.
async fn remaining_logs(
    reader: &Reader,
    object: &MetaStoreCluster,
    cluster: &ClusterObject,
    without_quorum: Option<Vec<Ordinal>>,
) -> kube::Result<(BTreeMap<Ordinal, LastLogId>, usize)> {
    let Some(ordinals) = without_quorum else {
        return Ok((BTreeMap::new(), 0));
    };
    let logs = last_log_ids(cluster, ordinals).await;
    Ok((logs, min_available(reader, object, cluster).await?))
}
