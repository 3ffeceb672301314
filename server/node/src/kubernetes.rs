//! Recognizes a store that holds the data of Kubernetes. Two defaults differ for such a store: it
//! recovers by itself at its quota, and `--force-new-cluster` raises its revision.

use metastore_mvcc::Store;
use metastore_proto::commandpb::RevisionBump;

/// Keys that show that kube-apiserver uses the store. It creates the first key at its first start.
/// The second follows five minutes later, unless its compaction is disabled. With another
/// `--etcd-prefix`, the first key has another name, which [`Store::has_system_namespace`] finds.
const MARKER_KEYS: [&str; 2] = ["/registry/namespaces/kube-system", "compact_rev_key"];
/// The default amount by which `--force-new-cluster` raises the revision of a store of Kubernetes.
/// It is more than the revisions that the surviving member has missed if it is a day behind at
/// 10,000 writes per second.
const DEFAULT_REVISION_BUMP: u64 = 1_000_000_000;

pub(crate) fn is_kubernetes_store(store: &Store) -> bool {
    let exists = |key: &&str| store.count_keys(key.as_bytes(), &[]) > 0;
    store.has_system_namespace() || MARKER_KEYS.iter().any(exists)
}

/// Returns how `--force-new-cluster` raises the revision. A configured amount applies to any store,
/// and the default only to a store of Kubernetes: one with the namespace `kube-system`, or with one
/// of the [`MARKER_KEYS`].
///
/// These keys may be in log entries that are not applied yet. So this function does not look for
/// them. It lists them in `if_any_key`, the condition under which the revision is raised later.
pub(crate) fn revision_bump(configured: Option<u64>) -> RevisionBump {
    match configured {
        Some(amount) => RevisionBump {
            amount,
            if_any_key: Vec::new(),
        },
        None => RevisionBump {
            amount: DEFAULT_REVISION_BUMP,
            if_any_key: MARKER_KEYS.map(String::from).into(),
        },
    }
}
