//! The controller for MetaStoreClusters. It decides when a cluster needs a reconcile pass, and runs
//! the pass: observe, plan, apply, report (see [`reconcile_cluster`]).
//!
//! A cluster that had nothing to do in its last pass is *idle*. Its periodic passes only check
//! cheaply that this is still so (`idle.rs`).

mod announce;
mod countdown_memory;
mod idle;
mod rejected_step;
mod report;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use k8s_openapi::jiff::Timestamp;
use kube::runtime::controller::{Action, Error as ControllerError};
use kube::runtime::events::{Recorder, Reporter};
use kube::{Api, Client, ResourceExt as _};
use metastore_crd::MetaStoreCluster;
use metastore_plan::writes::{Write, writes};
use metastore_plan::{ClusterObject, Plan, Step, plan};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::apply::{self, Outcome, Pass};
use crate::arguments::Arguments;
use crate::events::{recorder, reporter};
use crate::failpoint;
use crate::metrics::Metrics;
use crate::namespace_lease::{CHECK_INTERVAL, NamespaceLeases};
use crate::observe::{
    Caches, ClusterEvents, KnownObjects, Observation, Reader, cluster, observe, read_certificates,
    requeue_after,
};
use crate::reconcile_cache::{MemberInputs, ReconcileCache, Trigger};
use crate::status::{record_tasks, update_task_status, write_cluster_status};
use countdown_memory::CountdownMemory;
use idle::IdleCluster;
use rejected_step::rejected_object;
use report::{publish_step, publish_warnings};

const MAX_BACKOFF: Duration = Duration::from_secs(60);

struct Context {
    client: Client,
    member_image: String,
    /// Whether this Kubernetes assigns the IDs of user and group to pods.
    assigns_ids: bool,
    /// URL of the page that explains alerts, or empty.
    runbooks: String,
    metrics: Metrics,
    recorder: Recorder,
    reporter: Reporter,
    /// Consecutive failures of each cluster, by namespace and name.
    failures: Mutex<HashMap<(String, String), u32>>,
    /// What the operator has applied since it started, so that it does not write unchanged objects
    /// again.
    known: KnownObjects,
    countdowns: CountdownMemory,
    caches: Arc<Caches>,
    leases: Arc<NamespaceLeases>,
    reconcile_cache: ReconcileCache<MemberInputs, IdleCluster>,
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Kubernetes(#[from] kube::Error),
    #[error(transparent)]
    Certificates(kube::Error),
    #[error(transparent)]
    Apply(#[from] apply::Error),
}

impl Error {
    /// Returns the source of the error, for metrics.
    fn reason(&self) -> &'static str {
        match self {
            Self::Kubernetes(_) | Self::Apply(apply::Error::Kubernetes(_)) => "kubernetes",
            Self::Certificates(_) | Self::Apply(apply::Error::Issue(_)) => "certificates",
            Self::Apply(apply::Error::Members(_) | apply::Error::Outdated) => "members",
        }
    }
}

/// Runs the controller for clusters until the process shuts down. `events` trigger it.
pub(crate) async fn run_controller(
    client: Client,
    arguments: &Arguments,
    metrics: Metrics,
    caches: Arc<Caches>,
    events: ClusterEvents,
    leases: &Arc<NamespaceLeases>,
) {
    let context = Arc::new(Context {
        recorder: recorder(client.clone(), arguments),
        reporter: reporter(arguments),
        member_image: arguments.member_image.clone(),
        assigns_ids: arguments.assigned_ids,
        runbooks: arguments.runbooks.clone(),
        failures: Mutex::default(),
        known: KnownObjects::default(),
        countdowns: CountdownMemory::default(),
        caches,
        leases: leases.clone(),
        reconcile_cache: ReconcileCache::default(),
        metrics,
        client,
    });

    let event_context = context.clone();
    let result_context = &context.clone();

    events
        .into_controller(arguments, move |change| {
            event_context.reconcile_cache.record_change(change)
        })
        .run(reconcile, error_policy, context)
        .for_each(|result| async move {
            match result {
                // No reconcile pass runs for a deleted cluster.
                Err(ControllerError::ObjectNotFound(cluster)) => {
                    result_context.forget_cluster(
                        cluster.namespace.as_deref().unwrap_or_default(),
                        &cluster.name,
                    );
                }
                Err(error) => tracing::debug!(%error, "reconciling a cluster again"),
                Ok(_) => {}
            }
        })
        .await;
}

/// Reconciles a cluster if that is due: with the cheap check if it is idle, and otherwise with a
/// full pass. The metrics are updated even if the pass fails.
async fn reconcile(object: Arc<MetaStoreCluster>, context: Arc<Context>) -> Result<Action, Error> {
    let namespace = object.namespace().unwrap_or_default();
    let name = object.name_any();
    if !context.leases.is_managed(&namespace).await {
        // Another operator manages the namespace, and also exports the metrics of the cluster. So
        // this one forgets the cluster.
        context.forget_cluster(&namespace, &name);
        context.leases.report_other_operator(&object).await;
        return Ok(Action::requeue(CHECK_INTERVAL));
    }

    let started = Instant::now();
    // `start` says why the pass is due, or how long to pause if it is not.
    let trigger = match context.reconcile_cache.start(&object, started) {
        Ok(trigger) => trigger,
        Err(pause) => return Ok(Action::requeue(pause)),
    };
    context
        .metrics
        .reconcile_started(&namespace, &name, unix_seconds());
    context.metrics.clusters.set_conditions(&object);

    // `Resync` is a periodic pass of a cluster that was idle. `idle` is the pause until the next
    // pass if the cluster still is, and `None` if it needs a full pass.
    let idle = match trigger {
        Trigger::Resync(last) => idle::check_idle(&context, &object, last).await?,
        Trigger::Change => None,
    };
    let result = match idle {
        Some(pause) => Ok(Action::requeue(pause)),
        None => reconcile_cluster(&context, &namespace, &name).await,
    };

    context
        .metrics
        .observe_duration(&namespace, started.elapsed());
    result
}

/// Runs a full pass for a cluster, in this order:
///
/// 1. Observe: read the cluster's objects and request the state of each member.
/// 2. Plan and write the objects and certificates.
/// 3. Plan and execute the next step, from the observation and the outcome of those writes.
/// 4. Report: update the status.
///
/// Nothing else writes, except for [`apply::renew_operator_certificate`], which documents the
/// reason.
async fn reconcile_cluster(
    context: &Context,
    namespace: &str,
    name: &str,
) -> Result<Action, Error> {
    let client = context.client.clone();
    let metrics = &context.metrics;
    // The status is the operator's memory between passes. So the pass reads the latest version from
    // the API server, instead of using the one from the watch.
    let clusters: Api<MetaStoreCluster> = Api::namespaced(client.clone(), namespace);
    let Some(mut object) = clusters
        .get_opt(name)
        .await?
        .filter(|object| object.metadata.deletion_timestamp.is_none())
    else {
        context.forget_cluster(namespace, name);
        return Ok(Action::await_change());
    };
    // This adds the countdowns of stranded members if outdated CRDs have kept the status from
    // storing them.
    context.countdowns.complete(&mut object);

    let reader = Reader::current(client.clone(), context.caches.clone());
    let desired = context.desired_cluster(&object);
    let tls = read_certificates(&reader, &desired).await;
    let mut tls = tls.map_err(Error::Certificates)?;
    // This must come before the first request to the members, because after a long downtime the
    // operator's certificate has expired.
    let renewed = apply::renew_operator_certificate(client.clone(), &desired, &mut tls).await;
    renewed.map_err(Error::Certificates)?;
    let known = &context.known;
    let runbooks = &context.runbooks;
    let observation = &observe(&reader, &object, desired, &tls, known, runbooks).await?;
    metrics.clusters.set_members(&object, observation);

    let writes = writes(&observation.observed, &observation.objects, runbooks);
    let outcome =
        apply::execute_writes(client.clone(), &object, observation, tls, &writes, known).await?;
    let validities = outcome.tls.validities();
    metrics.clusters.set_certificates(&object, &validities);

    let plan = plan(outcome.plan_input(observation));
    let object = record_tasks(client.clone(), object, &observation.tasks).await?;
    // The status of the task is written before the step, so that a recovery records what may be
    // lost before it stops any pod.
    update_task_status(client.clone(), &object, observation).await?;
    let outcome = execute_and_report(context, &object, observation, outcome, &plan).await?;

    let mut pause = requeue_after(outcome.tls_condition.as_ref(), plan.requeue_after);
    if writes.iter().any(Write::changes_certificates) {
        // Further changes may depend on the new certificates.
        pause = pause.min(Duration::from_secs(1));
    }

    if outcome.plan_input(observation).conflicts().next().is_none() {
        context.forget_failures(namespace, name);
    } else {
        // A conflict counts as a failure, although the pass has completed. Every pass tries the
        // rejected write again, and the next one comes after the growing pause for failures at the
        // latest.
        pause = pause.min(context.record_failure(&object, "kubernetes"));
    }

    metrics.reconcile_succeeded(namespace, name, unix_seconds());
    let idle = IdleCluster::after_pass(context, observation, &outcome, &writes, &plan).await?;

    tracing::debug!(
        namespace,
        cluster = name,
        writes = writes.len(),
        step = %plan.step,
        reason = plan.reason.name(),
        is_idle = idle.is_some(),
        "reconciled"
    );
    context
        .reconcile_cache
        .finish(&object, Instant::now() + pause, idle);
    Ok(Action::requeue(pause))
}

/// Executes the step, and reports the pass in the status and as events, even if the step fails.
async fn execute_and_report(
    context: &Context,
    object: &MetaStoreCluster,
    observation: &Observation,
    outcome: Outcome,
    plan: &Plan,
) -> Result<Outcome, Error> {
    let client = &context.client;
    announce::announce_deletions(context, object, &observation.observed).await;
    // The status is normally written after the step. If the step changes the status itself, the
    // pass writes it first, and the step gets the result. A later write from `object` would be
    // rejected as outdated.
    let updated = if writes_status(&plan.step) {
        Some(report_status(context, object, observation, &outcome, plan).await?)
    } else {
        None
    };

    let pass = Pass {
        client,
        object: updated.as_ref().unwrap_or(object),
        observation,
        outcome: &outcome,
    };
    failpoint::hit("before", &plan.step);
    let result = apply::execute_step(&pass, &plan.step).await;
    failpoint::hit("after", &plan.step);

    let outcome = outcome.with_rejected_step(rejected_object(observation, &plan.step, &result));
    publish_step(context, object, observation, plan, &result).await;
    // A warning is published only if it is new. So this compares with `object`, the status from
    // before this pass: a status that was just written contains these conditions already.
    publish_warnings(context, object, outcome.plan_input(observation), plan).await;
    if updated.is_none() {
        report_status(context, object, observation, &outcome, plan).await?;
    }

    result?;
    Ok(outcome)
}

async fn report_status(
    context: &Context,
    object: &MetaStoreCluster,
    observation: &Observation,
    outcome: &Outcome,
    plan: &Plan,
) -> kube::Result<MetaStoreCluster> {
    let client = context.client.clone();
    let written = write_cluster_status(client, object, observation, outcome, plan).await?;
    context.countdowns.record(&written);
    Ok(written)
}

fn unix_seconds() -> f64 {
    Timestamp::now().as_second() as f64
}

/// Returns whether executing the step writes the status. The pass must then write its own status
/// before the step.
fn writes_status(step: &Step) -> bool {
    // These steps act, and also note that in the status. `changes_record` covers the other steps
    // that write it.
    let records_start = matches!(
        step,
        Step::Defragment { .. } | Step::Compact { .. } | Step::OrphanPods
    );
    records_start || step.changes_record()
}

impl Context {
    /// Returns the cluster in the form that the plan needs, with the settings that a new cluster
    /// would get, such as whether Kubernetes assigns the user IDs of its pods. The observation
    /// corrects them for an existing one.
    fn desired_cluster(&self, object: &MetaStoreCluster) -> ClusterObject {
        ClusterObject {
            has_assigned_ids: self.assigns_ids,
            ..cluster(object, &self.member_image)
        }
    }

    fn forget_cluster(&self, namespace: &str, name: &str) {
        self.metrics.remove_cluster(namespace, name);
        self.reconcile_cache.remove(namespace, name);
        self.known.applied.remove_cluster(namespace, name);
        self.countdowns.forget(namespace, name);
        self.forget_failures(namespace, name);
    }

    fn forget_failures(&self, namespace: &str, name: &str) {
        let cluster = (namespace.to_owned(), name.to_owned());
        self.failures.lock().remove(&cluster);
    }

    /// Counts a consecutive failure, and returns the pause before the next retry, which increases
    /// with each failure.
    fn record_failure(&self, object: &MetaStoreCluster, reason: &str) -> Duration {
        let namespace = object.namespace().unwrap_or_default();
        let name = object.name_any();
        self.metrics.reconcile_failed(&namespace, &name, reason);
        let mut failures = self.failures.lock();
        let failures = failures.entry((namespace, name)).or_default();
        *failures = failures.saturating_add(1);
        backoff(*failures)
    }
}

fn error_policy(object: Arc<MetaStoreCluster>, error: &Error, context: Arc<Context>) -> Action {
    let namespace = object.namespace().unwrap_or_default();
    let name = object.name_any();
    context.reconcile_cache.remove(&namespace, &name);
    tracing::warn!(namespace, cluster = name, %error, "reconcile failed");
    Action::requeue(context.record_failure(&object, error.reason()))
}

fn backoff(failures: u32) -> Duration {
    Duration::from_millis(500)
        .saturating_mul(1 << failures.min(8))
        .min(MAX_BACKOFF)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_grows_to_a_minute() {
        let seconds: Vec<_> = [1, 2, 3, 9, u32::MAX]
            .map(backoff)
            .iter()
            .map(Duration::as_secs)
            .collect();
        assert_eq!(seconds, [1, 2, 4, 60, 60]);
    }
}
