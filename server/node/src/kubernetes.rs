//! How a store of Kubernetes is recognized. Some defaults differ for it.

use metastore_mvcc::Store;
use metastore_proto::commandpb::RevisionBump;

/// kube-apiserver creates the first key at its first start. The second follows five minutes later,
/// unless it does not compact. With another `--etcd-prefix`, [`Store::has_system_namespace`] finds
/// the first one.
const MARKER_KEYS: [&str; 2] = ["/registry/namespaces/kube-system", "compact_rev_key"];
/// More revisions than a member misses in a day at 10,000 writes per second.
const DEFAULT_REVISION_BUMP: u64 = 1_000_000_000;

pub(crate) fn is_kubernetes_store(store: &Store) -> bool {
    let exists = |key: &&str| store.count_keys(key.as_bytes(), &[]) > 0;
    store.has_system_namespace() || MARKER_KEYS.iter().any(exists)
}

/// Returns how a forced cluster raises its revision. The keys may be in entries that are not
/// applied yet, so raft looks for them.
pub(crate) fn revision_bump(configured: Option<u64>) -> RevisionBump {
    let (amount, if_any_key) = match configured {
        Some(amount) => (amount, Vec::new()),
        None => (DEFAULT_REVISION_BUMP, MARKER_KEYS.map(String::from).into()),
    };
    RevisionBump { amount, if_any_key }
}
