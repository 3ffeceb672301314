//! What all controllers share: how they are restricted to a namespace, how many passes they run at
//! once, and how they shut down.

use std::fmt::{Debug, Display};
use std::sync::Arc;

use futures::{Stream, StreamExt as _};
use k8s_openapi::api::authorization::v1::{
    ResourceAttributes, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec,
};
use k8s_openapi::serde::de::DeserializeOwned;
use kube::api::PostParams;
use kube::core::NamespaceResourceScope;
use kube::runtime::controller::{Config, Controller};
use kube::runtime::watcher;
use kube::{Api, Client};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::arguments::Arguments;

/// Name of the operator in server-side apply.
pub(crate) const FIELD_MANAGER: &str = "metastore-operator";

/// The context of the controllers that create Jobs: those for backups and for schedules.
pub(crate) struct JobContext {
    pub(crate) client: Client,
    /// Image of members if the cluster's spec has none.
    pub(crate) member_image: String,
    /// Whether this Kubernetes assigns the IDs of user and group to pods.
    pub(crate) assigns_ids: bool,
}

impl JobContext {
    pub(crate) fn new(client: Client, arguments: &Arguments) -> Arc<Self> {
        Arc::new(Self {
            client,
            member_image: arguments.member_image.clone(),
            assigns_ids: arguments.assigned_ids,
        })
    }
}

/// Returns the API for a kind in the namespace of these arguments.
pub(crate) fn namespaced_api<K>(client: &Client, arguments: &Arguments) -> Api<K>
where
    K: kube::Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
{
    match arguments.namespace.as_str() {
        "" => Api::all(client.clone()),
        namespace => Api::namespaced(client.clone(), namespace),
    }
}

/// Returns whether the operator is allowed to watch a kind in a namespace, or in all if `namespace`
/// is empty.
pub(crate) async fn may_watch<K>(client: &Client, namespace: &str) -> bool
where
    K: kube::Resource<DynamicType = ()>,
{
    let attributes = ResourceAttributes {
        group: Some(K::group(&()).into_owned()),
        resource: Some(K::plural(&()).into_owned()),
        namespace: Some(namespace.to_owned()),
        verb: Some("watch".into()),
        ..ResourceAttributes::default()
    };
    let review = SelfSubjectAccessReview {
        spec: SelfSubjectAccessReviewSpec {
            resource_attributes: Some(attributes),
            ..SelfSubjectAccessReviewSpec::default()
        },
        ..SelfSubjectAccessReview::default()
    };

    let reviews: Api<SelfSubjectAccessReview> = Api::all(client.clone());
    match reviews.create(&PostParams::default(), &review).await {
        Ok(reviewed) => reviewed.status.is_some_and(|status| status.allowed),
        Err(kube::Error::Api(_)) => false,
        // The API server is unreachable. The watch is started anyway, and tries again until it is
        // reachable.
        Err(_) => true,
    }
}

/// Allows this process to open as many files as the system permits. Often only 1,024 are allowed at
/// first, and the operator has a connection to each member.
pub(crate) fn raise_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        ..limit
    };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        tracing::warn!(%error, "the limit for open files remains as it is");
    }
}

pub(crate) fn new_controller<K>(client: &Client, arguments: &Arguments) -> Controller<K>
where
    K: kube::Resource<Scope = NamespaceResourceScope, DynamicType = ()>
        + Clone
        + Debug
        + DeserializeOwned
        + Send
        + Sync
        + 'static,
{
    let controller = Controller::new(
        namespaced_api::<K>(client, arguments),
        watcher::Config::default(),
    );
    configure_controller(controller, arguments)
}

/// Sets the concurrency of a controller. At shutdown it finishes the reconcile passes that have
/// started.
pub(crate) fn configure_controller<K>(
    controller: Controller<K>,
    arguments: &Arguments,
) -> Controller<K>
where
    K: kube::Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
{
    controller
        .with_config(Config::default().concurrency(arguments.concurrency))
        .graceful_shutdown_on(shutdown_signal())
}

/// Runs a controller until it shuts down. The controller's `error_policy` has already logged each
/// failed pass, so this only adds a debug line, whose text is the argument `retry`.
pub(crate) async fn drive_controller<T, E: Display>(
    controller: impl Stream<Item = Result<T, E>>,
    retry: &str,
) {
    controller
        .for_each(|result| async move {
            if let Err(error) = result {
                tracing::debug!(%error, "{retry}");
            }
        })
        .await;
}

/// Waits for SIGTERM or SIGINT.
pub(crate) async fn shutdown_signal() {
    let Ok(mut terminate) =
        tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())
    else {
        return std::future::pending().await;
    };
    tokio::select! {
        _ = terminate.recv() => {}
        _ = tokio::signal::ctrl_c() => {}
    }
}
