//! Remembers `status.strandedVolumes` between the reconcile passes of a cluster, in case the API
//! server does not store it. That field holds the countdowns of stranded members. The API server
//! drops it if the CRDs are older than the operator. Each pass would then start the countdowns
//! again, so that none would ever end.

use std::collections::HashMap;

use kube::ResourceExt as _;
use metastore_crd::{MetaStoreCluster, StrandedVolume};
use parking_lot::Mutex;

/// The last value of the field for each cluster that has one, by namespace and name. Each countdown
/// has the UID of its claim, so none applies to a later cluster of the same name.
#[derive(Default)]
pub(super) struct CountdownMemory(Mutex<HashMap<(String, String), Vec<StrandedVolume>>>);

impl CountdownMemory {
    /// Records the field of a cluster whose status has just been written.
    pub(super) fn record(&self, cluster: &MetaStoreCluster) {
        let mut memory = self.0.lock();
        match &cluster.status {
            Some(status) if !status.stranded_volumes.is_empty() => {
                memory.insert(key(cluster), status.stranded_volumes.clone());
            }
            _ => drop(memory.remove(&key(cluster))),
        }
    }

    /// Adds the field to a cluster that was read without it.
    pub(super) fn complete(&self, cluster: &mut MetaStoreCluster) {
        let remembered = self.0.lock().get(&key(cluster)).cloned();
        if let Some(remembered) = remembered
            && let Some(status) = &mut cluster.status
            && status.stranded_volumes.is_empty()
        {
            status.stranded_volumes = remembered;
        }
    }

    pub(super) fn forget(&self, namespace: &str, name: &str) {
        self.0.lock().remove(&(namespace.into(), name.into()));
    }
}

fn key(cluster: &MetaStoreCluster) -> (String, String) {
    (cluster.namespace().unwrap_or_default(), cluster.name_any())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::orders;

    #[test]
    fn a_field_that_the_api_server_has_dropped_returns_until_it_is_written_empty() {
        let volume = json!({
            "ordinal": 1,
            "claim": "data-orders-1",
            "claimUid": "7",
            "cause": "NodeDown",
            "since": "2027-01-01T00:00:00Z",
        });
        let written = orders(json!({ "status": { "strandedVolumes": [volume] } }));
        let stored = orders(json!({ "status": {} }));
        let memory = CountdownMemory::default();
        let read = || {
            let mut cluster = stored.clone();
            memory.complete(&mut cluster);
            cluster.status
        };

        memory.record(&written);
        assert_eq!(read(), written.status);

        memory.record(&stored);
        assert_eq!(read(), stored.status);
    }
}
