//! What an archiver needs from a cluster, which it reaches through the network or in the process of
//! a member.

use anyhow::Context;
use metastore_proto::etcdserverpb::{HashKvResponse, WatchResponse};
use metastore_state_machine::Lease;
use tonic::Streaming;

use metastore_migration::SourceCluster;

pub trait ChangeSource {
    type Watch: ChangeWatch;

    /// Watches all changes from a revision on, in fragments.
    fn watch(&self, revision: i64) -> impl Future<Output = anyhow::Result<Self::Watch>>;

    /// Returns the compact revision, which was `compacted` or 0 before, and the newest revision by
    /// a linearizable read.
    fn revision_range(&self, compacted: i64) -> impl Future<Output = anyhow::Result<(i64, i64)>>;

    /// Returns those of the leases that exist, with their granted TTL.
    fn existing_leases(&self, ids: &[i64]) -> impl Future<Output = anyhow::Result<Vec<Lease>>>;

    /// Returns the hash of everything up to a revision; with 0, up to the member's newest.
    fn hash_kv(&self, revision: i64) -> impl Future<Output = anyhow::Result<HashKvResponse>>;

    /// Called before each watch, with the revision at which the archive ends. Fails with
    /// `HistoryLost` if the source knows better than by the last change that it does not continue
    /// it.
    fn confirm_history(&self, _archived: i64) -> impl Future<Output = anyhow::Result<()>> {
        async { Ok(()) }
    }

    /// Returns a hash for the end of the archive, if the source wants one when the archiver stops.
    fn final_hash(&self) -> impl Future<Output = Option<HashKvResponse>> {
        async { None }
    }

    /// Called after an error.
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
