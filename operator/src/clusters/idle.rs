//! Checks whether an idle cluster, one that had nothing to do in its last pass, still has nothing
//! to do. The controller for clusters runs this check instead of a full periodic pass. It asks the
//! members and the caches, in order to spare the API server.

use std::sync::Arc;
use std::time::Duration;

use kube::ResourceExt as _;
use metastore_crd::MetaStoreCluster;
use metastore_plan::members::countdown::countdowns;
use metastore_plan::writes::{Write, writes};
use metastore_plan::{Plan, Reason, Step, plan};
use metastore_proto::etcdserverpb::StatusResponse;
use rand::RngExt as _;
use tokio::time::Instant;

use super::{Context, Error, unix_seconds};
use crate::apply::{Outcome, execute_writes};
use crate::members::MemberClient;
use crate::observe::{
    ObjectVersions, Observation, Reader, active_task, observe, read_certificates, requeue_after,
};
use crate::status::{has_status_changes, write_cluster_status};

/// Maximum time between two checks of all objects and members of a cluster. Such a check finds work
/// that becomes due only with time, and a member that does not respond although Kubernetes
/// considers it ready.
const CHECK_INTERVAL: Duration = Duration::from_secs(300);

/// A cluster that had nothing to do when it was last checked.
pub(super) struct IdleCluster {
    members: MemberClient,
    /// The state that each member reported at that time. All values are `Some`.
    statuses: Vec<Option<StatusResponse>>,
    /// The versions of those objects of the cluster that the operator does not watch. Their changes
    /// trigger no pass, so each check compares these versions.
    unwatched: ObjectVersions,
    /// Until this time the cluster is *settled*: a check asks only one member, and does not look at
    /// the watched objects unless that member's state has changed.
    settled_until: Instant,
}

impl IdleCluster {
    /// Returns the state to remember after a pass if the cluster is idle. Returns `None` if the
    /// pass had something to do, or if a user is expected to correct something whose change
    /// triggers no pass: a conflict, a missing policy for `deletionProtection`, or a certificate.
    pub(super) async fn after_pass(
        context: &Context,
        observation: &Observation,
        outcome: &Outcome,
        writes: &[Write],
        plan: &Plan,
    ) -> kube::Result<Option<Arc<Self>>> {
        let certificates = outcome.tls_condition.as_ref();
        let certificates = certificates.map_or(Reason::AsWanted, |condition| condition.reason);
        // A cluster with a running countdown for a stranded member is never idle. The caches lack
        // what decides where that member could run, and a new node or volume triggers no pass.
        let mut countdowns = countdowns(&observation.observed).into_values();
        let has_stranded_member = countdowns.any(|countdown| countdown.paused_at.is_none());
        let is_idle = plan.step == Step::NoOp
            && !has_stranded_member
            && writes.is_empty()
            && observation
                .protection
                .iter()
                .all(|condition| condition.status == Some(true))
            && active_task(&observation.tasks).is_none()
            && outcome.plan_input(observation).conflicts().next().is_none()
            // The last two reasons are long waits: for old client certificates to expire, and for a
            // user to approve the next issuer.
            && matches!(
                certificates,
                Reason::AsWanted | Reason::FormerCaTrusted | Reason::IssuerUnapproved
            );
        if !is_idle {
            return Ok(None);
        }

        let statuses = observation
            .statuses
            .values()
            .cloned()
            .map(comparable_status);
        let statuses: Vec<_> = statuses.map(Some).collect();
        // A cluster is settled only if it waits for nothing and all members have responded. The end
        // of a wait may depend on the time, so each pass checks all objects of such a cluster.
        let is_settled = *plan == Plan::idle() && statuses.len() == observation.observed.pods.len();
        // The pause is random, so that the checks of many clusters are spread over the interval.
        let pause = if is_settled {
            CHECK_INTERVAL.mul_f64(rand::rng().random_range(0.5..1.0))
        } else {
            Duration::ZERO
        };

        let reader = Reader::cached(context.client.clone(), context.caches.clone());
        let unwatched = ObjectVersions::of_unwatched(
            &reader,
            &observation.observed,
            &outcome.tls,
            &context.runbooks,
        );
        Ok(Some(Arc::new(Self {
            members: observation.members.clone(),
            statuses,
            unwatched: unwatched.await?,
            settled_until: Instant::now() + pause,
        })))
    }

    /// Returns whether the check of all objects is not due yet, and one member is in the same state
    /// as before. Asking one member is enough, because each write and each alarm changes the state
    /// of all members. If so, it also closes the connections to the other members.
    async fn is_settled(&self) -> bool {
        if Instant::now() >= self.settled_until {
            return false;
        }
        let status = self.members.any_status().await.map(comparable_status);
        let is_settled = status.is_some() && self.statuses.contains(&status);
        if is_settled {
            self.members.close_surplus_connections();
        }
        is_settled
    }
}

/// Returns a member's status without the memory that it needs, which changes whenever a client
/// connects.
fn comparable_status(status: StatusResponse) -> StatusResponse {
    StatusResponse {
        required_memory: 0,
        ..status
    }
}

/// Checks an idle cluster. It asks one member, and if necessary also observes the other members and
/// the cluster's objects in the caches. In the latter case it may write the values in the status
/// that change continuously.
///
/// Returns the time until the next pass if there is nothing to do. Otherwise it returns `None`, and
/// the caller runs a full pass that reads everything from the API server, because the caches may be
/// outdated.
pub(super) async fn check_idle(
    context: &Context,
    object: &MetaStoreCluster,
    last: Arc<IdleCluster>,
) -> Result<Option<Duration>, Error> {
    let client = context.client.clone();
    let reader = Reader::cached(client.clone(), context.caches.clone());
    if !last.unwatched.are_current(&reader).await {
        return Ok(None);
    }

    if last.is_settled().await {
        let pause = Plan::idle().requeue_after;
        record_idle_pass(context, object, pause, last);
        return Ok(Some(pause));
    }

    let desired = context.desired_cluster(object);
    let tls = read_certificates(&reader, &desired).await;
    let tls = tls.map_err(Error::Certificates)?;
    let known = &context.known;
    let runbooks = &context.runbooks;
    let observation = &observe(&reader, object, desired, &tls, known, runbooks).await?;
    if !writes(&observation.observed, &observation.objects, runbooks).is_empty() {
        return Ok(None);
    }

    // There is nothing to write. This call only determines the condition of the certificates.
    let outcome = &execute_writes(client.clone(), object, observation, tls, &[], known).await?;
    let plan = plan(outcome.plan_input(observation));
    let idle = IdleCluster::after_pass(context, observation, outcome, &[], &plan).await?;
    let Some(idle) = idle else {
        return Ok(None);
    };
    if has_status_changes(object, observation, outcome, &plan) {
        return Ok(None);
    }

    let clusters = &context.metrics.clusters;
    clusters.set_members(object, observation);
    clusters.set_certificates(object, &outcome.tls.validities());
    // Only values that change continuously, such as the revision, can differ here. The API server
    // rejects the write if the cached object is outdated.
    match write_cluster_status(client, object, observation, outcome, &plan).await {
        Err(kube::Error::Api(status)) if status.code == 409 => return Ok(None),
        written => drop(written?),
    }

    let pause = requeue_after(outcome.tls_condition.as_ref(), plan.requeue_after);
    record_idle_pass(context, object, pause, idle);
    Ok(Some(pause))
}

fn record_idle_pass(
    context: &Context,
    object: &MetaStoreCluster,
    pause: Duration,
    idle: Arc<IdleCluster>,
) {
    let namespace = object.namespace().unwrap_or_default();
    let name = object.name_any();
    let metrics = &context.metrics;
    metrics.reconcile_succeeded(&namespace, &name, unix_seconds());
    context
        .reconcile_cache
        .finish(object, Instant::now() + pause, Some(idle));
}
