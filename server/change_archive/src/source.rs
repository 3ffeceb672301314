//! The requests that an archiver makes of a cluster. This file implements them for a cluster that
//! is reached through the network. The crate `backup` also implements them for the member in whose
//! process the archiver runs.

use anyhow::Context;
use metastore_proto::etcdserverpb::{HashKvResponse, WatchResponse};
use metastore_state_machine::Lease;
use tonic::Streaming;

use metastore_migration::SourceCluster;

pub trait ChangeSource {
    type Watch: ChangeWatch;

    /// Watches all changes from a revision on. Large responses arrive in fragments.
    fn watch(&self, revision: i64) -> impl Future<Output = anyhow::Result<Self::Watch>>;

    /// Returns the compact revision and the newest revision, by a linearizable read. `compacted` is
    /// the last known compact revision, or 0.
    fn revision_range(&self, compacted: i64) -> impl Future<Output = anyhow::Result<(i64, i64)>>;

    /// Returns the leases among `ids` that exist, with their granted TTL.
    fn existing_leases(&self, ids: &[i64]) -> impl Future<Output = anyhow::Result<Vec<Lease>>>;

    /// Returns the hash of everything up to a revision. With 0, that is the member's newest
    /// revision.
    fn hash_kv(&self, revision: i64) -> impl Future<Output = anyhow::Result<HashKvResponse>>;

    /// Is called before each watch, with the revision at which the archive ends. The archiver
    /// itself only compares the last change. A source that has better evidence fails with
    /// `HistoryLost` if the cluster does not continue the archive.
    fn confirm_history(&self, _archived: i64) -> impl Future<Output = anyhow::Result<()>> {
        async { Ok(()) }
    }

    /// Returns a hash for the end of the archive, if the source wants one when the archiver stops.
    fn final_hash(&self) -> impl Future<Output = Option<HashKvResponse>> {
        async { None }
    }

    /// Is called after an error, so that the next attempt can use another member.
    fn use_next_endpoint(&mut self) {}
}

pub trait ChangeWatch {
    /// Returns the next response. The future can be dropped without losing one.
    fn next(&mut self) -> impl Future<Output = anyhow::Result<WatchResponse>>;
}

impl ChangeSource for SourceCluster {
    type Watch = Streaming<WatchResponse>;

    async fn watch(&self, revision: i64) -> anyhow::Result<Self::Watch> {
        SourceCluster::watch(self, revision).await
    }

    async fn revision_range(&self, compacted: i64) -> anyhow::Result<(i64, i64)> {
        SourceCluster::revision_range(self, compacted).await
    }

    async fn existing_leases(&self, ids: &[i64]) -> anyhow::Result<Vec<Lease>> {
        SourceCluster::existing_leases(self, ids.iter().copied()).await
    }

    async fn hash_kv(&self, revision: i64) -> anyhow::Result<HashKvResponse> {
        SourceCluster::hash_kv(self, revision).await
    }

    fn use_next_endpoint(&mut self) {
        SourceCluster::use_next_endpoint(self);
    }
}

impl ChangeWatch for Streaming<WatchResponse> {
    async fn next(&mut self) -> anyhow::Result<WatchResponse> {
        self.message().await?.context("the watch has ended")
    }
}
