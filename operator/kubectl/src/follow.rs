//! Prints the progress of an operation that a subcommand has requested from the operator. It polls
//! the status of the object that represents the operation, until that status has a result.

use std::fmt::Debug;
use std::time::Duration;

use anyhow::ensure;
use kube::api::PostParams;
use kube::core::NamespaceResourceScope;
use kube::{Resource, ResourceExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use crate::common_arguments::ClusterArgs;
use crate::kubernetes::{KubeClient, api_error_message};
use crate::output::print_line;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A running operator updates the status within this time. After it, the user gets a warning.
const NO_STATUS_TIMEOUT: Duration = Duration::from_secs(30);

/// What the status of an object says about its operation.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// Whether the operation has succeeded, or `None` until it has finished.
    pub(crate) succeeded: Option<bool>,
    /// The lines for the user. Each is printed only once.
    pub(crate) messages: Vec<String>,
}

/// An object that requests an operation, and reports the progress in its status.
pub(crate) trait TrackedObject:
    Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug + DeserializeOwned
{
    fn progress(&self) -> Progress;
}

/// Creates an object that requests an operation, and prints its progress unless the user does not
/// want to wait.
pub(crate) async fn create_and_follow<K>(
    kubernetes: &KubeClient,
    object: &K,
    cluster_args: &ClusterArgs,
) -> anyhow::Result<()>
where
    K: TrackedObject + Serialize,
{
    let objects = kubernetes.api::<K>();
    let created = objects.create(&PostParams::default(), object).await;
    let name = created.map_err(api_error_message)?.name_any();
    print_line(&format!("{}/{name} created", K::kind(&()).to_lowercase()))?;

    if cluster_args.no_wait {
        return Ok(());
    }
    follow::<K>(kubernetes, &name).await
}

/// Prints the progress of an object until it has finished. Fails if the operation failed.
pub(crate) async fn follow<K: TrackedObject>(
    kubernetes: &KubeClient,
    name: &str,
) -> anyhow::Result<()> {
    follow_with(kubernetes, name, K::progress).await
}

/// Does the same as [`follow`], but the caller says how the progress is read from the object.
pub(crate) async fn follow_with<K: TrackedObject>(
    kubernetes: &KubeClient,
    name: &str,
    progress: impl Fn(&K) -> Progress,
) -> anyhow::Result<()> {
    let objects = kubernetes.api::<K>();
    let started = Instant::now();
    let mut printed = Vec::new();
    let mut has_warned = false;

    loop {
        let Progress {
            succeeded,
            messages,
        } = progress(&objects.get(name).await.map_err(api_error_message)?);
        ensure!(succeeded != Some(false), "{}", messages.join("; "));

        for message in messages {
            if !printed.contains(&message) {
                print_line(&message)?;
                printed.push(message);
            }
        }

        if succeeded.is_some() {
            return Ok(());
        }
        if printed.is_empty() && !has_warned && started.elapsed() > NO_STATUS_TIMEOUT {
            eprintln!("no operator has responded yet: is it running?");
            has_warned = true;
        }
        sleep(POLL_INTERVAL).await;
    }
}
