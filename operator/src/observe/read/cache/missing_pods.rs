//! Remembers between reconcile passes since when the pods of each cluster have been missing. A pod
//! that is missing for a moment is normal. Only for an overdue one does the observation ask the API
//! server whether it would refuse the pod (`read/refused_pods.rs`).

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use metastore_plan::Ordinal;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Time after which a missing pod is checked. Its StatefulSet usually creates it within a second,
/// but a quota still counts the former pod for a few seconds.
const CREATION_TIMEOUT: Duration = Duration::from_secs(30);
/// A cluster that was not observed for this time counts as deleted, and its entry is removed.
const OBSERVATION_TIMEOUT: Duration = Duration::from_secs(3_600);

/// The pods that are missing, by UID of their cluster.
#[derive(Default)]
pub(crate) struct MissingPods(Mutex<HashMap<String, Missing>>);

struct Missing {
    /// When the cluster was last observed.
    time: Instant,
    /// The times since which pods are missing.
    since: BTreeMap<Ordinal, Instant>,
}

impl MissingPods {
    /// Records which pods of the cluster with this UID are `missing` now. Returns those that have
    /// been missing for [`CREATION_TIMEOUT`].
    pub(crate) fn overdue(&self, cluster: &str, missing: &[Ordinal], now: Instant) -> Vec<Ordinal> {
        let mut clusters = self.0.lock();
        let last = clusters.remove(cluster);
        let mut since = last.map(|last| last.since).unwrap_or_default();
        since.retain(|ordinal, _| missing.contains(ordinal));
        for ordinal in missing {
            since.entry(*ordinal).or_insert(now);
        }

        let is_overdue = |since: &Instant| now.duration_since(*since) >= CREATION_TIMEOUT;
        let overdue = since.iter().filter(|(_, since)| is_overdue(since));
        let overdue = overdue.map(|(ordinal, _)| *ordinal).collect();

        if !since.is_empty() {
            clusters.retain(|_, other| now.duration_since(other.time) < OBSERVATION_TIMEOUT);
            clusters.insert(cluster.to_owned(), Missing { time: now, since });
        }
        overdue
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_are_overdue_only_if_they_are_missing_without_interruption() {
        let (pods, start) = (MissingPods::default(), Instant::now());
        let overdue = |missing: &[Ordinal], seconds: u64| {
            pods.overdue("6f1c", missing, start + Duration::from_secs(seconds))
        };
        assert!(overdue(&[0, 1], 0).is_empty());
        assert!(overdue(&[0, 1, 2], 29).is_empty());
        assert_eq!(overdue(&[0, 2], 30), [0]);
        // The second pod existed in between.
        assert_eq!(overdue(&[0, 1, 2], 59), [0, 2]);
        assert!(pods.overdue("other", &[0], start).is_empty());
        assert!(overdue(&[], 60).is_empty());
        assert_eq!(pods.0.lock().len(), 1);
    }

    #[test]
    fn deleted_clusters_are_forgotten() {
        let (pods, start) = (MissingPods::default(), Instant::now());
        pods.overdue("deleted", &[0], start);
        pods.overdue("current", &[0], start + OBSERVATION_TIMEOUT);
        assert_eq!(pods.0.lock().keys().collect::<Vec<_>>(), ["current"]);
    }
}
