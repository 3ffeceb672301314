//! What raft needs to know about this member from the node, which implements the trait. Raft tells
//! it to other members in its Hello responses, and compares it with what they respond.

use metastore_member_id::MemberId;

/// Information about this member for its peers.
pub trait LocalMemberInfo: Send + Sync + 'static {
    /// Returns the engine's name, `rocksdb` or `memory`.
    fn engine(&self) -> &str;
    fn version(&self) -> &str;
    /// Returns whether the member has already been part of the running cluster, which means that it
    /// has published its client URLs (etcd: isMemberBootstrapped of
    /// server/etcdserver/cluster_util.go).
    fn has_published(&self, member_id: MemberId) -> bool;
}
