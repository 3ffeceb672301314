//! Ensures that only one installation of the operator manages a namespace: the one that a Lease in
//! that namespace names (docs/decisions/0089-one-operator-for-a-namespace.md). Each controller asks
//! here before it reconciles an object. The election among the replicas of one installation is in
//! `lease.rs`.
//!
//! The Lease is not renewed regularly, so it costs no requests while only one operator wants it. A
//! second operator *challenges* the holder by adding an annotation, and the holder *answers* by
//! removing it. If there is no answer, the challenger takes the Lease. An operator that cannot read
//! or write the Lease manages the namespace without it.

mod contest;

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::PostParams;
use kube::runtime::controller::Action;
use kube::runtime::events::{Event, EventType, Recorder};
use kube::runtime::watcher;
use kube::{Api, Client, Resource, ResourceExt as _};
use metastore_crd::MetaStoreCluster;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::arguments::Arguments;
use crate::events::{publish, recorder};
use crate::runtime::namespaced_api;
use contest::{Contest, LeaseAction, LeaseState};

pub(crate) use contest::CHECK_INTERVAL;

const LEASE_NAME: &str = "operator.metastore.io";
/// Annotation with the name of an operator that waits for the holder's answer.
const CHALLENGE_ANNOTATION: &str = "metastore.io/challenger";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of times that a Lease is read again after another client has written it first.
const MAX_CONFLICTS: usize = 3;

/// What this operator knows about the Leases of its namespaces.
pub(crate) struct NamespaceLeases {
    client: Client,
    /// The name of this installation, which all its replicas share. It is the namespace and name of
    /// their Lease for leader election.
    operator: String,
    recorder: Recorder,
    /// What this operator knows about each Lease and its holder, by namespace.
    contests: Mutex<HashMap<String, Contest>>,
}

impl NamespaceLeases {
    pub(crate) fn new(client: Client, arguments: &Arguments) -> Arc<Self> {
        Arc::new(Self {
            operator: format!("{}/{}", arguments.lease_namespace, arguments.lease_name),
            recorder: recorder(client.clone(), arguments),
            contests: Mutex::default(),
            client,
        })
    }

    /// Returns whether this operator may act in a namespace. If a check of the Lease is due, it
    /// first reads the Lease, and may take it or challenge its holder. After `false`, the caller
    /// asks again after [`CHECK_INTERVAL`].
    pub(crate) async fn is_managed(&self, namespace: &str) -> bool {
        if self.with_contest(namespace, |contest| contest.start_check(Instant::now())) {
            let checked = timeout(REQUEST_TIMEOUT, self.check(namespace)).await;
            if let Err(error) = checked.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                tracing::warn!(namespace, %error, "failed to use the lease of a namespace");
                self.with_contest(namespace, |contest| contest.record_failure(Instant::now()));
            }
        }
        self.with_contest(namespace, |contest| contest.may_act())
    }

    /// Wraps the `reconcile` function of a controller, so that it is called only in namespaces that
    /// this operator manages.
    pub(crate) fn guard<K, C, E, F>(
        self: &Arc<Self>,
        reconcile: fn(Arc<K>, Arc<C>) -> F,
    ) -> impl FnMut(Arc<K>, Arc<C>) -> BoxFuture<'static, Result<Action, E>> + use<K, C, E, F>
    where
        K: Resource + Send + Sync + 'static,
        C: Send + Sync + 'static,
        F: Future<Output = Result<Action, E>> + Send + 'static,
    {
        let leases = self.clone();
        move |object, context| {
            let leases = leases.clone();
            async move {
                let namespace = object.namespace().unwrap_or_default();
                if !leases.is_managed(&namespace).await {
                    return Ok(Action::requeue(CHECK_INTERVAL));
                }
                reconcile(object, context).await
            }
            .boxed()
        }
    }

    /// Publishes an event about a cluster that names the other operator which manages it. It does
    /// so only if that operator is known to run, and the last such event is old enough.
    pub(crate) async fn report_other_operator(&self, cluster: &MetaStoreCluster) {
        let namespace = cluster.namespace().unwrap_or_default();
        let holder = self.with_contest(&namespace, |contest| {
            contest.start_report(&cluster.name_any(), Instant::now())
        });
        let Some(holder) = holder else {
            return;
        };

        tracing::warn!(namespace, holder, "another operator manages the namespace");
        let note = format!(
            "two operators watch the namespace {namespace}: {holder} manages it, and {} does \
             nothing in it. Uninstall one of them, or change its watchNamespaces or allNamespaces",
            self.operator
        );
        let event = Event {
            type_: EventType::Warning,
            reason: "OtherOperator".into(),
            note: Some(note),
            action: "Reconcile".into(),
            secondary: None,
        };
        publish(&self.recorder, cluster, &event).await;
    }

    /// Watches the Leases, in order to answer challenges and to notice when a Lease is lost. Never
    /// returns.
    pub(crate) async fn watch(&self, arguments: &Arguments) {
        let leases = namespaced_api::<Lease>(&self.client, arguments);
        let config = watcher::Config::default().fields(&format!("metadata.name={LEASE_NAME}"));
        let mut events = pin!(watcher(leases, config));
        while let Some(event) = events.next().await {
            match event {
                Ok(event) => self.apply(event).await,
                // This does not use kube's backoff, which starts again with each new list, and so
                // would never grow.
                Err(error) => {
                    tracing::debug!(%error, "the leases of namespaces are read again");
                    sleep(retry_interval(&error)).await;
                }
            }
        }
    }

    async fn apply(&self, event: watcher::Event<Lease>) {
        match event {
            // The watch starts again, and would not report a Lease that was deleted during the
            // interruption. So the Leases that this operator holds are forgotten, and checked
            // again.
            watcher::Event::Init => self.contests.lock().retain(|_, other| !other.is_held()),
            watcher::Event::InitDone => {}
            watcher::Event::Delete(lease) => {
                let namespace = lease.namespace().unwrap_or_default();
                self.contests.lock().remove(&namespace);
            }
            watcher::Event::Apply(lease) | watcher::Event::InitApply(lease) => {
                let namespace = lease.namespace().unwrap_or_default();
                let state = lease_state(&lease);
                let is_own = state.holder == self.operator;
                if is_own && !state.is_challenged {
                    self.with_contest(&namespace, Contest::record_held);
                    return;
                }

                // The Lease is challenged, or has another holder. If this operator has held it, the
                // next call of `is_managed` reads it again.
                self.with_contest(&namespace, Contest::doubt_held);
                if is_own {
                    // This call checks the Lease, which answers the challenge.
                    self.is_managed(&namespace).await;
                }
            }
        }
    }

    /// Calls [`Self::try_check`], and repeats it if another client has written the Lease first.
    async fn check(&self, namespace: &str) -> anyhow::Result<()> {
        for _ in 0..MAX_CONFLICTS {
            match self.try_check(namespace).await {
                Err(kube::Error::Api(status)) if status.code == 409 => {}
                result => return Ok(result?),
            }
        }
        Ok(self.try_check(namespace).await?)
    }

    /// Reads the Lease, and takes it or challenges its holder if that is due. The holder answers a
    /// challenge by taking the Lease again.
    async fn try_check(&self, namespace: &str) -> kube::Result<()> {
        let leases: Api<Lease> = Api::namespaced(self.client.clone(), namespace);
        let mut lease = leases.get_opt(LEASE_NAME).await?.unwrap_or_default();
        let action = self.with_contest(namespace, |contest| {
            contest.decide(&lease_state(&lease), &self.operator, Instant::now())
        });

        match action {
            LeaseAction::Keep | LeaseAction::Wait => {}
            LeaseAction::Take => {
                lease.annotations_mut().remove(CHALLENGE_ANNOTATION);
                let spec = lease.spec.get_or_insert_default();
                spec.holder_identity = Some(self.operator.clone());
                spec.renew_time = Some(MicroTime(Timestamp::now()));
                write(&leases, lease).await?;
            }
            LeaseAction::Challenge => {
                let annotations = lease.annotations_mut();
                annotations.insert(CHALLENGE_ANNOTATION.into(), self.operator.clone());
                write(&leases, lease).await?;
            }
        }
        self.with_contest(namespace, |contest| contest.record(action, Instant::now()));
        Ok(())
    }

    fn with_contest<T>(&self, namespace: &str, apply: impl FnOnce(&mut Contest) -> T) -> T {
        let mut contests = self.contests.lock();
        apply(contests.entry(namespace.to_owned()).or_default())
    }
}

/// Returns the pause after an error of the watch. A forbidden list needs an administrator, so its
/// pause is long. After other errors it is short, because a challenge must be answered soon.
fn retry_interval(error: &watcher::Error) -> Duration {
    match error {
        watcher::Error::InitialListFailed(kube::Error::Api(status)) if status.code == 403 => {
            Duration::from_secs(60)
        }
        _ => Duration::from_secs(2),
    }
}

/// Creates the Lease, or replaces it unless it has changed since it was read.
async fn write(leases: &Api<Lease>, mut lease: Lease) -> kube::Result<Lease> {
    let parameters = PostParams::default();
    if lease.metadata.name.is_some() {
        return leases.replace(LEASE_NAME, &parameters, &lease).await;
    }
    lease.metadata.name = Some(LEASE_NAME.into());
    leases.create(&parameters, &lease).await
}

fn lease_state(lease: &Lease) -> LeaseState {
    let spec = lease.spec.clone().unwrap_or_default();
    LeaseState {
        holder: spec.holder_identity.unwrap_or_default(),
        renewed: spec.renew_time.map(|time| time.0),
        is_challenged: lease.annotations().contains_key(CHALLENGE_ANNOTATION),
    }
}

#[cfg(test)]
mod tests;
