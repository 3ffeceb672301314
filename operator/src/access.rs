//! The controller for the users and roles of clusters with `auth.enabled`. It makes the members
//! have what the MetaStoreUsers and MetaStoreRoles request, and enables or disables authentication.
//! It is separate from the controller for clusters, so that neither waits for the other.
//!
//! ```text
//! objects, Secrets, what members have ─► metastore_plan::access ─► calls ─► record, conditions
//! ```
//!
//! The members authenticate the operator by its certificate, whose common name is a user with the
//! role root. Authentication is enabled only after this user exists.
//!
//! No object has a finalizer. Instead, the operator keeps a record of the users and roles that it
//! has created, and deletes each one whose object no longer exists. In the same way it removes the
//! certificates of a deleted cluster from other namespaces (`missing_cluster.rs`).

mod application_secrets;
mod certificates;
mod idle;
mod issuance;
mod missing_cluster;
mod objects;
mod record;
mod secrets;
mod store;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::StreamExt as _;
use k8s_openapi::api::core::v1::Secret;
use kube::runtime::controller::{Action, Error as ControllerError};
use kube::runtime::events::{Event, EventType, Recorder};
use kube::{Api, Client, ResourceExt as _};
use metastore_crd::MetaStoreCluster;
use metastore_plan::access::{
    ROOT_NAME, inactive_condition, missing_roles, plan_auth_calls, secret_missing_condition,
    unmanaged_root_users,
};
use metastore_plan::build::client_url;
use metastore_plan::{ClusterObject, Reason};
use tokio::time::Instant;

use crate::arguments::Arguments;
use crate::events::{publish, recorder};
use crate::members::MemberClient;
use crate::metrics::Metrics;
use crate::namespace_lease::NamespaceLeases;
use crate::observe::{
    Caches, ClusterEvents, Reader, is_password_port_open, operator_identity, operator_user,
    reachable_cluster,
};
use crate::reconcile_cache::{AccessInputs, RESYNC_INTERVAL, ReconcileCache, Trigger};
use crate::runtime::namespaced_api;
use idle::IdleAccess;
use missing_cluster::{missing_clusters, report_missing_cluster};
use objects::{AccessObjects, UserCertificates};
use secrets::Logins;
use store::{AccessClient, CallErrors};

/// The number of missing clusters that are cleaned up at the same time. When that many are in
/// progress, the controller waits until one has finished.
const MAX_MISSING_CLUSTERS: usize = 8;

struct Context {
    client: Client,
    caches: Arc<Caches>,
    leases: Arc<NamespaceLeases>,
    metrics: Metrics,
    recorder: Recorder,
    reconcile_cache: ReconcileCache<AccessInputs, IdleAccess>,
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Kubernetes(#[from] kube::Error),
    #[error("{}: {}", .0.code(), .0.message())]
    Members(#[from] tonic::Status),
    /// Root or the operator's own user cannot be set up. Authentication is not enabled without
    /// these two users.
    #[error("root or the operator's own user cannot be set up: {0}")]
    Essential(String),
}

/// Runs the controller for users and roles until the process shuts down. `events` has the changes
/// of clusters, users and roles that trigger its passes.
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
        metrics,
        client,
        caches,
        leases: leases.clone(),
        reconcile_cache: ReconcileCache::default(),
    });

    let event_context = context.clone();
    let result_context = &context.clone();
    let controller = events.into_controller(arguments, move |change| {
        event_context.reconcile_cache.record_change(change)
    });
    // The controller is also asked to reconcile clusters that do not exist, but that a user, a role
    // or a leftover ConfigMap names. It reports each as `ObjectNotFound`, which starts the cleanup
    // below.
    let records = namespaced_api(&context.client, arguments);
    let missing = missing_clusters(context.caches.clone(), controller.store(), records);

    controller
        .reconcile_on(missing)
        .run(leases.guard(reconcile), error_policy, context)
        .for_each_concurrent(MAX_MISSING_CLUSTERS, |result| async move {
            match result {
                Err(ControllerError::ObjectNotFound(cluster)) => {
                    report_missing_cluster(result_context, &cluster).await;
                }
                Err(error) => tracing::debug!(%error, "reconciling the users of a cluster again"),
                Ok(_) => {}
            }
        })
        .await;
}

/// Runs one pass for a cluster, if one is due. A periodic pass of an idle cluster ends early if a
/// cheap check shows that nothing has changed.
async fn reconcile(object: Arc<MetaStoreCluster>, context: Arc<Context>) -> Result<Action, Error> {
    // `start` says why the pass is due, or how long to pause if it is not. `Trigger::Resync` is a
    // periodic pass, and has what the last pass noted about the idle cluster.
    let trigger = match context.reconcile_cache.start(&object, Instant::now()) {
        Ok(trigger) => trigger,
        Err(pause) => return Ok(Action::requeue(pause)),
    };
    let result = match trigger {
        Trigger::Resync(last) if is_idle(&context, &last).await => Ok(Some(last)),
        _ => reconcile_access(&context, &object).await,
    };

    if let Err(error @ (Error::Members(_) | Error::Essential(_))) = &result {
        let type_ = EventType::Warning;
        let reason = "AccessNotAsWanted";
        publish_event(&context, &object, type_, reason, error.to_string()).await;
    }

    // A changed Secret triggers no pass, because the operator may not be allowed to watch Secrets.
    // So a changed password takes effect with the next periodic pass.
    let due = Instant::now() + RESYNC_INTERVAL;
    context.reconcile_cache.finish(&object, due, result?);
    Ok(Action::requeue(RESYNC_INTERVAL))
}

async fn is_idle(context: &Context, last: &IdleAccess) -> bool {
    let reader = Reader::cached(context.client.clone(), context.caches.clone());
    last.is_unchanged(&reader).await
}

/// Issues the users' certificates, and applies the requested users and roles if a quorum responds.
/// Without `auth.enabled` it disables authentication instead. In a paused or hibernated cluster it
/// does not call the members. If everything was already as requested, it returns the state with
/// which the next periodic pass compares. `None` means that the next pass must be a full one.
async fn reconcile_access(
    context: &Context,
    object: &MetaStoreCluster,
) -> Result<Option<Arc<IdleAccess>>, Error> {
    let client = context.client.clone();
    let spec = &object.spec;
    if object.metadata.deletion_timestamp.is_some() {
        return Ok(None);
    }

    let certificates = UserCertificates::issue(&client, &context.caches, object).await?;

    if spec.paused || spec.hibernated {
        let reason = if spec.paused {
            Reason::Paused
        } else {
            Reason::Hibernated
        };
        let reader = Reader::cached(client.clone(), context.caches.clone());
        let mut objects = read_objects(&reader, object).await?;
        objects.certificates = certificates;
        objects
            .update_pending_conditions(client, &inactive_condition(reason))
            .await?;
        return Ok(None);
    }

    // Users and their permissions are never changed on the basis of a cache, which may lack a new
    // object. Without authentication the pass only writes conditions, so the cache is enough.
    let reader = if spec.auth.enabled {
        Reader::current(client.clone(), context.caches.clone())
    } else {
        Reader::cached(client.clone(), context.caches.clone())
    };
    let mut objects = read_objects(&reader, object).await?;
    objects.certificates = certificates;

    // Without a StatefulSet, for example while it is being recreated, it is unknown whether members
    // are reached with TLS. The empty argument is the default image, which only Jobs need.
    let Some(cluster) = reachable_cluster(&reader, object, "").await? else {
        objects.update_new_conditions(client).await?;
        return Ok(None);
    };

    // Without a quorum this controller can only wait. The controller for clusters restores it.
    let members = members(&reader, object, &cluster).await?;
    let Ok(mut store) = AccessClient::open(&members).await else {
        objects.update_new_conditions(client).await?;
        return Ok(None);
    };

    if spec.auth.enabled && !cluster.is_secure() {
        // The members authenticate the operator by its certificate. If it enabled authentication
        // before they are reached with TLS, it would lock itself out.
        objects
            .update_all_conditions(client, &inactive_condition(Reason::IntroducingTls))
            .await?;
        return Ok(None);
    }
    if spec.auth.enabled {
        return sync_access(context, object, &cluster, &objects, members, store).await;
    }

    // The spec requests no authentication. `store.enabled` says whether the members still have it.
    if store.enabled && is_password_port_open(&reader, &cluster).await? {
        // Without authentication, any client could use the password port. So authentication stays
        // enabled until the controller for clusters has removed that port.
        objects.update_new_conditions(client).await?;
        return Ok(None);
    }

    if store.enabled {
        store.disable().await?;
        let note = "authentication is disabled: every client has all permissions".to_owned();
        publish_event(context, object, EventType::Normal, "AuthDisabled", note).await;
    }

    objects
        .update_all_conditions(client, &inactive_condition(Reason::AuthOff))
        .await?;
    let is_idle = objects.has_settled_certificates(&cluster);
    Ok(is_idle.then(|| IdleAccess::new(members, &store, &cluster, &objects, BTreeMap::new())))
}

async fn read_objects(reader: &Reader, object: &MetaStoreCluster) -> kube::Result<AccessObjects> {
    let namespace = object.namespace().unwrap_or_default();
    AccessObjects::read(reader, &namespace, &object.name_any()).await
}

/// Returns a client for the members that the cluster had when it last responded.
async fn members(
    reader: &Reader,
    object: &MetaStoreCluster,
    cluster: &ClusterObject,
) -> kube::Result<MemberClient> {
    let members = object.status.iter().flat_map(|status| &status.members);
    let urls = members.map(|member| client_url(cluster, &member.name));
    let identity = operator_identity(reader, cluster).await?;
    Ok(reader.member_client(urls.collect(), identity))
}

/// Makes the members have the requested users and roles, in these steps:
///
/// 1. Read the requested users and roles, and those of the members.
/// 2. Record what is about to be created, create it, and record the result.
/// 3. Update the conditions of all objects.
/// 4. Enable authentication, if that locks out neither root nor the operator.
///
/// Returns the state for the next periodic pass if there was nothing to change.
async fn sync_access(
    context: &Context,
    object: &MetaStoreCluster,
    cluster: &ClusterObject,
    objects: &AccessObjects,
    members: MemberClient,
    mut store: AccessClient,
) -> Result<Option<Arc<IdleAccess>>, Error> {
    let client = context.client.clone();
    let operator = match operator_user(&Reader::new(client.clone()), cluster).await? {
        Ok(name) => name,
        Err(error) => {
            objects
                .update_all_conditions(client, &secret_missing_condition(&error))
                .await?;
            return Err(Error::Essential(error));
        }
    };

    let mut logins = Logins::read(client.clone(), cluster, &objects.users).await?;
    // If the administrator provides the certificates, this Secret determines the name of the
    // operator's user. Its version is noted, so that a change of it ends the idle state.
    if let Some(names) = &cluster.spec.tls.secrets {
        let secrets: Api<Secret> = Api::namespaced(client.clone(), &cluster.namespace);
        let secret = secrets.get_metadata_opt(&names.operator).await?;
        let version = secret.and_then(|secret| secret.metadata.resource_version);
        logins.versions.insert(names.operator.clone(), version);
    }

    let mut desired = objects.desired_access(&operator, &logins);
    // During a change of the issuer, the operator's next certificate may name another user. That
    // user needs its permissions before the operator starts to use the certificate.
    if let Some(other) = cluster.with_other_issuer() {
        let next = operator_user(&Reader::new(client.clone()), &other).await?;
        let user = desired.users.get(&operator).cloned();
        desired.users.extend(next.ok().zip(user));
    }
    let actual = store.read().await?;

    // The record lists each user and role before it is created. So even after a crash it has all
    // that the operator has created.
    let stored = record::read(client.clone(), object, cluster).await?;
    let planned = stored.covering_pending_changes(&desired, &actual);
    record::write_if_changed(client.clone(), object, cluster, &stored, &planned).await?;
    let calls = plan_auth_calls(&desired, &actual, &planned);
    let mut record = planned.clone();
    let call_errors = store
        .run_calls(&calls, &logins.passwords, &mut record)
        .await?;
    record::write_if_changed(client.clone(), object, cluster, &planned, &record).await?;

    let missing = missing_roles(&desired, &actual, &planned);
    objects
        .update_conditions(client, &operator, &logins, &call_errors, &missing)
        .await?;

    if let Some(error) = check_essential_users(&operator, &logins, &call_errors) {
        return Err(Error::Essential(error.to_owned()));
    }

    if store.enabled {
        let is_idle =
            calls.is_empty() && record == stored && objects.has_settled_certificates(cluster);
        return Ok(
            is_idle.then(|| IdleAccess::new(members, &store, cluster, objects, logins.versions))
        );
    }

    // Another client has changed users or roles since they were read. So it is not certain that
    // root and the operator's user are as planned, and authentication is not enabled in this pass.
    if call_errors.has_concurrent_changes {
        let error = "another client is changing users";
        return Err(Error::Essential(error.to_owned()));
    }

    store.enable().await?;
    publish_auth_enabled(context, object, &unmanaged_root_users(&actual, &planned)).await;
    Ok(None)
}

/// Publishes that authentication is now enabled, and warns about the `unmanaged` users, which have
/// the role root although the operator did not create them. Until now, any client could give itself
/// that role.
async fn publish_auth_enabled(context: &Context, object: &MetaStoreCluster, unmanaged: &[&str]) {
    let note = "authentication is enabled: every client must authenticate".to_owned();
    publish_event(context, object, EventType::Normal, "AuthEnabled", note).await;
    if !unmanaged.is_empty() {
        let note = format!(
            "these users have the role root, and the operator did not create them: {}",
            unmanaged.join(", ")
        );
        publish_event(context, object, EventType::Warning, "OthersAreRoot", note).await;
    }
}

/// Returns what is wrong with root or the operator's own user; `None` if both are set up.
fn check_essential_users<'a>(
    operator: &str,
    logins: &'a Logins,
    call_errors: &'a CallErrors,
) -> Option<&'a str> {
    let rejected = [ROOT_NAME, operator]
        .into_iter()
        .find_map(|user| call_errors.users.get(user));
    let missing_login = || logins.by_user.get(ROOT_NAME)?.as_ref().err();
    rejected.or_else(missing_login).map(String::as_str)
}

async fn publish_event(
    context: &Context,
    object: &MetaStoreCluster,
    type_: EventType,
    reason: &str,
    note: String,
) {
    tracing::info!(cluster = object.name_any(), reason, note, "users");
    let event = Event {
        type_,
        reason: reason.to_owned(),
        note: Some(note),
        action: "KeepAccess".into(),
        secondary: None,
    };
    publish(&context.recorder, object, &event).await;
}

fn error_policy(object: Arc<MetaStoreCluster>, error: &Error, context: Arc<Context>) -> Action {
    let namespace = object.namespace().unwrap_or_default();
    let name = object.name_any();
    context
        .metrics
        .reconcile_failed(&namespace, &name, "access");
    tracing::warn!(namespace, cluster = name, %error, "failed to reconcile users and roles");
    Action::requeue(RESYNC_INTERVAL)
}
