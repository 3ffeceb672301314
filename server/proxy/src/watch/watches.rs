//! The place where the proxy opens all its watches at the members.
//!
//! The task of a client's watch asks [`Watches`] for the watch that it shares with other clients,
//! or for one of its own. The health check and the list of proxies open their watches here, too.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use metastore_proto::KeyRange;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::{RangeRequest, ResponseHeader};
use parking_lot::Mutex;
use tonic::{Code, Status};

use super::member_stream::MemberStreams;
use super::recent::TotalBytes;
use super::resuming::ResumingWatch;
use super::shared::SharedWatch;
use crate::caller::Caller;
use crate::member_channel::MemberChannel;
use crate::metrics::Metrics;
use crate::namespace::Namespace;
use crate::status::plain;

/// Opens the proxy's watches at the members, and keeps track of the shared ones. Clones share the
/// same state.
#[derive(Clone)]
pub(crate) struct Watches(Arc<WatchesInner>);

struct WatchesInner {
    streams: MemberStreams,
    kv: KvClient<MemberChannel>,
    namespace: Namespace,
    metrics: Arc<Metrics>,
    /// The watches that clients share. Each exists as long as a client uses it. A member cancels a
    /// watch when its user loses the permission, so clients with different tokens do not share a
    /// watch.
    shared: Mutex<HashMap<(Caller, KeyRange), Weak<SharedWatch>>>,
    /// The size of the recent responses that all shared watches keep.
    total_bytes: Arc<TotalBytes>,
}

impl Watches {
    pub(crate) fn new(
        members: &MemberChannel,
        max_response_bytes: usize,
        namespace: Namespace,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self(Arc::new(WatchesInner {
            streams: MemberStreams::new(members.clone(), max_response_bytes),
            kv: KvClient::new(members.clone()),
            namespace,
            metrics,
            shared: Mutex::default(),
            total_bytes: Arc::default(),
        }))
    }

    /// Opens a watch of a client's `range` at a member, for the events from `revision` on.
    ///
    /// # Errors
    /// The key is empty.
    pub(crate) fn open(
        &self,
        range: &KeyRange,
        revision: i64,
        caller: &Caller,
    ) -> Result<ResumingWatch, Status> {
        let WatchesInner {
            streams, namespace, ..
        } = &*self.0;
        let range = namespace.range(range)?;
        let streams = streams.clone();
        let namespace = namespace.clone();
        Ok(ResumingWatch::new(
            streams,
            namespace,
            range,
            revision,
            caller.clone(),
        ))
    }

    /// Returns the shared watch of a range for the client's token. If there is none, a new one is
    /// started at `revision`.
    pub(super) fn shared(
        &self,
        range: &KeyRange,
        revision: i64,
        caller: &Caller,
    ) -> Result<Arc<SharedWatch>, Status> {
        let key = (caller.clone(), range.clone());
        let mut watches = self.0.shared.lock();
        let existing = watches.get(&key).and_then(Weak::upgrade);
        if let Some(shared) = existing.filter(|shared| !shared.recent.has_ended()) {
            return Ok(shared);
        }

        // The entries of ended watches are removed before the map has to grow.
        if watches.len() == watches.capacity() {
            watches.retain(|_, shared| shared.strong_count() > 0);
        }

        let watch = self.open(range, revision, caller)?;
        let total_bytes = self.0.total_bytes.clone();
        let metrics = self.0.metrics.clone();
        let shared = SharedWatch::start(watch, revision, total_bytes, metrics);
        watches.insert(key, Arc::downgrade(&shared));
        Ok(shared)
    }

    /// Checks that a user may read a range, by reading it at a member. Returns the header of the
    /// member's response, which has the current revision.
    pub(super) async fn check_permission(
        &self,
        range: &KeyRange,
        caller: &Caller,
    ) -> Result<ResponseHeader, Status> {
        let range = self.0.namespace.range(range)?;
        let request = RangeRequest {
            range_end: range.range_end(),
            key: range.from,
            serializable: true,
            count_only: true,
            limit: 1,
            ..RangeRequest::default()
        };

        let mut kv = self.0.kv.clone();
        // The read does not require a leader, so that a member without one answers it, too.
        let mut result = kv.range(caller.local_request(request.clone())).await;
        if matches!(&result, Err(status) if status.code() == Code::Unavailable) {
            // The read is tried once more. Otherwise a change of the current member would end all
            // watches of the client's stream.
            result = kv.range(caller.local_request(request)).await;
        }

        let response = result.map_err(plain)?.into_inner();
        Ok(response.header.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_clients_with_the_same_token_share_a_watch() {
        let members = MemberChannel::unreachable();
        let watches = Watches::new(
            &members,
            usize::MAX,
            Namespace::default(),
            Arc::new(Metrics::default()),
        );
        let range = KeyRange::single(&"a".into());
        let shared = |token| {
            let shared = watches.shared(&range, 1, &Caller::with_token(token));
            shared.expect("a valid key")
        };
        let (first, second, other) = (shared("t.1"), shared("t.1"), shared("t.2"));
        assert!(Arc::ptr_eq(&first, &second));
        assert!(!Arc::ptr_eq(&first, &other));
    }
}
