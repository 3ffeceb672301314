//! Remembers the last reconcile pass of each cluster, in order to limit how often it is reconciled.
//! The controller for clusters and the controller for users and roles each have such a cache, and
//! ask it at the start of every pass.
//!
//! The limit is needed because every change of a cluster's status triggers the controllers, even a
//! change by the operator itself. And a pass is expensive: it sends requests to every member, or
//! reads every user, role and Secret.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use kube::ResourceExt as _;
use kube::runtime::reflector::ObjectRef;
use metastore_crd::{IssuerPhase, MetaStoreCluster};
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::Instant;

use crate::observe::{Change, Urgency};
use crate::status::without_volatile_fields;

/// Maximum time between two reconcile passes of a cluster.
pub(crate) const RESYNC_INTERVAL: Duration = Duration::from_secs(30);

/// The entry of a cluster is discarded when its pass is overdue for longer than this. Such a
/// cluster either no longer exists, or gets a full pass.
const MAX_DELAY: Duration = Duration::from_secs(600);

/// The parts of a cluster that matter to the controller for clusters: all but the values that
/// change continuously. Only their hash is stored, because the status of a cluster is large.
#[derive(PartialEq, Eq)]
pub(crate) struct MemberInputs(u64);

impl From<&MetaStoreCluster> for MemberInputs {
    fn from(cluster: &MetaStoreCluster) -> Self {
        let stable_part = |status| {
            let mut status = without_volatile_fields(status);
            status.revisions.clear();
            // A message may contain a number or time that changes without a new cause.
            for condition in &mut status.conditions {
                condition.message.clear();
            }
            status
        };
        let status = cluster.status.as_ref().map(stable_part);
        let generation = cluster.metadata.generation;
        let inputs = json!([cluster.uid(), generation, cluster.annotations(), status]);
        let mut hasher = DefaultHasher::new();
        inputs.hash(&mut hasher);
        Self(hasher.finish())
    }
}

/// The parts of a cluster that matter to its users and roles.
#[derive(PartialEq, Eq)]
pub(crate) struct AccessInputs {
    uid: Option<String>,
    generation: Option<i64>,
    /// Incarnation of the data, which an in-place restore replaces together with all users.
    incarnation: Option<i64>,
    /// Names of the members to connect to.
    members: Vec<String>,
    /// Phase of a change to another issuer, in which the certificates of users change.
    issuer_phase: Option<IssuerPhase>,
}

impl From<&MetaStoreCluster> for AccessInputs {
    fn from(cluster: &MetaStoreCluster) -> Self {
        let status = cluster.status.as_ref();
        let members = status.into_iter().flat_map(|status| &status.members);
        let issuer = status.and_then(|status| status.certificate_issuer.as_ref());
        Self {
            uid: cluster.uid(),
            generation: cluster.metadata.generation,
            incarnation: status.and_then(|status| status.incarnation),
            members: members.map(|member| member.name.clone()).collect(),
            issuer_phase: issuer.and_then(|issuer| issuer.phase),
        }
    }
}

/// Why a pass is due.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Trigger<Idle> {
    /// The cluster or one of its objects has changed, or the last pass changed something.
    Change,
    /// The pass is a periodic one: no object is known to have changed since a pass that had nothing
    /// to do. The value is what that pass has remembered.
    Resync(Arc<Idle>),
}

struct LastPass<Inputs, Idle> {
    /// When the next pass is due.
    due: Instant,
    /// The `Inputs` of the cluster at the start of the pass.
    inputs: Inputs,
    /// Whether an object of the cluster has changed since the start of the pass.
    has_changed: bool,
    /// What the pass found if it had nothing to do.
    idle: Option<Arc<Idle>>,
}

/// The last pass of each cluster, by namespace and name. `Inputs` are the parts of a cluster whose
/// change makes a pass due at once. `Idle` is what a controller remembers of an idle cluster, in
/// order to recognize that it is still idle.
pub(crate) struct ReconcileCache<Inputs, Idle>(
    Mutex<HashMap<(String, String), LastPass<Inputs, Idle>>>,
);

impl<Inputs, Idle> Default for ReconcileCache<Inputs, Idle> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<Inputs, Idle> ReconcileCache<Inputs, Idle>
where
    Inputs: PartialEq + for<'a> From<&'a MetaStoreCluster>,
{
    /// Records the start of a pass if one is due: its time has come, or the inputs have changed.
    /// Otherwise the error is the time until the pass is due.
    pub(crate) fn start(
        &self,
        cluster: &MetaStoreCluster,
        now: Instant,
    ) -> Result<Trigger<Idle>, Duration> {
        let inputs = Inputs::from(cluster);
        let mut passes = self.0.lock();
        let is_current = |last: &LastPass<Inputs, Idle>| last.due + MAX_DELAY > now;
        if passes.len() == passes.capacity() && !passes.contains_key(&key(cluster)) {
            // The map would have to allocate more memory, so the clusters that no longer exist are
            // removed first.
            passes.retain(|_, last| is_current(last));
        }

        let last = passes.get(&key(cluster));
        let last = last.filter(|last| is_current(last) && last.inputs == inputs);
        if let Some(last) = last.filter(|last| last.due > now) {
            return Err(last.due.duration_since(now));
        }

        let idle = last.and_then(|last| last.idle.clone());
        let started = LastPass {
            due: now + RESYNC_INTERVAL,
            inputs,
            has_changed: false,
            idle: None,
        };
        passes.insert(key(cluster), started);
        Ok(idle.map_or(Trigger::Change, Trigger::Resync))
    }

    /// Sets the time of the next pass at the end of a pass. If the pass had nothing to do, `idle`
    /// is what it remembers; that is dropped if an object has changed during the pass. An urgent
    /// change during the pass has removed the entry, so this then does nothing, and the next pass
    /// is due immediately.
    pub(crate) fn finish(&self, cluster: &MetaStoreCluster, due: Instant, idle: Option<Arc<Idle>>) {
        if let Some(last) = self.0.lock().get_mut(&key(cluster)) {
            last.due = due;
            last.idle = idle.filter(|_| !last.has_changed);
        }
    }

    /// Records that an object of a cluster has changed. Returns the cluster if its next pass is due
    /// immediately.
    pub(crate) fn record_change(&self, change: Change) -> Option<ObjectRef<MetaStoreCluster>> {
        let (cluster, urgency) = change;
        let key = (cluster.namespace.clone()?, cluster.name.clone());
        match urgency {
            Urgency::Now => {
                self.0.lock().remove(&key);
                Some(cluster)
            }
            // [`Self::start`] decides whether the change is relevant, by comparing the inputs with
            // those of the last pass.
            Urgency::IfRelevant => Some(cluster),
            Urgency::NextPass => {
                // The next pass comes at its regular time, but it is a full one.
                if let Some(last) = self.0.lock().get_mut(&key) {
                    last.has_changed = true;
                    last.idle = None;
                }
                None
            }
        }
    }

    /// Removes a deleted cluster, or one whose pass has failed: its next pass is due immediately.
    pub(crate) fn remove(&self, namespace: &str, cluster: &str) {
        let key = (namespace.to_owned(), cluster.to_owned());
        self.0.lock().remove(&key);
    }
}

fn key(cluster: &MetaStoreCluster) -> (String, String) {
    (cluster.namespace().unwrap_or_default(), cluster.name_any())
}

#[cfg(test)]
mod tests {
    use metastore_crd::IssuerStatus;

    use super::*;
    use crate::testing::{condition, from_json, orders};

    type AccessCache = ReconcileCache<AccessInputs, u8>;
    type MemberCache = ReconcileCache<MemberInputs, u8>;

    fn cluster(generation: i64, member: &str, lag: i64) -> MetaStoreCluster {
        let status = json!({ "members": [{ "name": member, "lag": lag }] });
        orders(json!({ "metadata": { "generation": generation }, "status": status }))
    }

    fn change<Inputs>(cache: &ReconcileCache<Inputs, u8>, urgency: Urgency)
    where
        Inputs: PartialEq + for<'a> From<&'a MetaStoreCluster>,
    {
        let cluster = ObjectRef::new("orders").within("shop");
        let due = cache.record_change((cluster.clone(), urgency));
        assert_eq!(due, (urgency == Urgency::Now).then_some(cluster));
    }

    #[test]
    fn ignores_volatile_status_fields() {
        let (cache, started) = (AccessCache::default(), Instant::now());
        let wait = |lag, later| {
            cache
                .start(&cluster(1, "orders-0", lag), started + later)
                .err()
        };
        let seconds = Duration::from_secs;
        assert_eq!(wait(0, Duration::ZERO), None);
        assert_eq!(wait(7, seconds(10)), Some(seconds(20)));
        assert_eq!(wait(0, RESYNC_INTERVAL), None);
    }

    #[test]
    fn new_members_a_new_spec_and_changed_users_are_reconciled_immediately() {
        let (cache, now) = (AccessCache::default(), Instant::now());
        let wait = |generation, member| cache.start(&cluster(generation, member, 0), now).err();
        assert_eq!(wait(1, "orders-0"), None);
        assert_eq!(wait(1, "orders-1"), None);
        assert_eq!(wait(2, "orders-1"), None);
        assert_eq!(wait(2, "orders-1"), Some(RESYNC_INTERVAL));
        change(&cache, Urgency::Now);
        assert_eq!(wait(2, "orders-1"), None);
    }

    /// Otherwise clients could restart before their new certificates exist.
    #[test]
    fn each_phase_of_a_change_of_the_issuer_reconciles_the_users_immediately() {
        let (cache, now) = (AccessCache::default(), Instant::now());
        let wait = |phase| {
            let mut cluster = cluster(1, "orders-0", 0);
            let status = cluster.status.get_or_insert_default();
            status.certificate_issuer = Some(IssuerStatus {
                phase,
                ..IssuerStatus::default()
            });
            cache.start(&cluster, now).err()
        };
        let last = Some(IssuerPhase::ReplaceClientCertificates);
        for phase in [None, Some(IssuerPhase::TrustBoth), last] {
            assert_eq!(wait(phase), None);
        }
        assert_eq!(wait(last), Some(RESYNC_INTERVAL));
    }

    #[test]
    fn members_are_reconciled_when_due_or_after_a_stable_field_changes() {
        let (cache, now) = (MemberCache::default(), Instant::now());
        let wait = |member, lag, time| cache.start(&cluster(1, member, lag), time).err();
        let second = Duration::from_secs(1);
        assert_eq!(wait("orders-0", 0, now), None);
        cache.finish(&cluster(1, "orders-0", 0), now + second, None);
        assert_eq!(wait("orders-0", 7, now), Some(second));
        assert_eq!(wait("orders-0", 7, now + second), None);
        assert_eq!(wait("orders-1", 7, now + second), None);
    }

    #[test]
    fn ignores_condition_messages() {
        let (cache, now) = (MemberCache::default(), Instant::now());
        let wait = |reason: &str, message: &str| {
            let mut cluster = cluster(1, "orders-0", 0);
            let mut condition = condition("UpToDate", "False", reason);
            condition["message"] = json!(message);
            cluster.status.get_or_insert_default().conditions = vec![from_json(condition)];
            cache.start(&cluster, now).err()
        };
        assert_eq!(wait("ObjectRefused", "request 1"), None);
        assert_eq!(wait("ObjectRefused", "request 2"), Some(RESYNC_INTERVAL));
        assert_eq!(wait("AsWanted", "request 2"), None);
    }

    #[test]
    fn a_change_during_a_pass_causes_another_pass() {
        let (cache, now) = (MemberCache::default(), Instant::now());
        let orders = cluster(1, "orders-0", 0);
        assert!(cache.start(&orders, now).is_ok());
        change(&cache, Urgency::Now);
        cache.finish(&orders, now + RESYNC_INTERVAL, Some(Arc::new(1)));
        assert!(cache.start(&orders, now).is_ok());
    }

    #[test]
    fn a_resync_receives_the_result_of_the_last_idle_pass() {
        let (cache, mut now) = (MemberCache::default(), Instant::now());
        let orders = cluster(1, "orders-0", 0);
        // A change between the start and the end of the pass counts.
        let mut run = |cluster: &MetaStoreCluster, idle: Option<u8>, changed: bool| {
            let trigger = cache.start(cluster, now).unwrap();
            if changed {
                change(&cache, Urgency::NextPass);
            }
            now += RESYNC_INTERVAL;
            cache.finish(cluster, now, idle.map(Arc::new));
            trigger
        };
        let resync = |result| Trigger::Resync(Arc::new(result));
        assert_eq!(run(&orders, Some(1), false), Trigger::Change);
        let other_lag = cluster(1, "orders-0", 7);
        assert_eq!(run(&other_lag, Some(2), false), resync(1));
        let other_spec = cluster(2, "orders-0", 7);
        assert_eq!(run(&other_spec, None, false), Trigger::Change);
        assert_eq!(run(&other_spec, Some(3), true), Trigger::Change);
        assert_eq!(run(&other_spec, Some(4), false), Trigger::Change);
        change(&cache, Urgency::NextPass);
        assert_eq!(run(&other_spec, Some(5), false), Trigger::Change);
        assert_eq!(run(&other_spec, Some(6), false), resync(5));
        change(&cache, Urgency::Now);
        assert_eq!(run(&other_spec, Some(7), false), Trigger::Change);
    }
}
