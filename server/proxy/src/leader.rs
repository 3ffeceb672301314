//! Ends the proxy's streams of clients that require a leader (`hasleader`) when the cluster has
//! none (`server/proxy/grpcproxy/leader.go`).
//!
//! The monitor of the members sets the [`LeaderState`]. The services Watch and Lease pass the
//! responses of each stream through [`LeaderState::guard`].
//!
//! Guarantees: the streams of other clients are not affected.

use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use tokio::sync::watch;
use tonic::Status;
use tonic::metadata::MetadataMap;

use crate::caller::REQUIRE_LEADER;

/// The text of etcd's error.
pub(crate) const NO_LEADER: &str = "etcdserver: no leader";

/// Whether the cluster has lost its leader. Clones share the same state.
#[derive(Clone, Default)]
pub(crate) struct LeaderState {
    is_lost: watch::Sender<bool>,
}

impl LeaderState {
    pub(crate) fn set_lost(&self, is_lost: bool) {
        let replace = |state: &mut bool| std::mem::replace(state, is_lost) != is_lost;
        if self.is_lost.send_if_modified(replace) && is_lost {
            tracing::warn!("no member has a leader; streams that require one are ended");
        }
    }

    /// Wraps the responses for a client's stream. If the client requires a leader, the responses
    /// end with an error when the leader is lost.
    ///
    /// # Errors
    /// The client requires a leader, and there is none now.
    pub(crate) fn guard<T: Send + 'static>(
        &self,
        metadata: &MetadataMap,
        responses: BoxStream<'static, Result<T, Status>>,
    ) -> Result<BoxStream<'static, Result<T, Status>>, Status> {
        if metadata
            .get(REQUIRE_LEADER)
            .is_none_or(|value| value != "true")
        {
            return Ok(responses);
        }

        let mut is_lost = self.is_lost.subscribe();
        if *is_lost.borrow_and_update() {
            return Err(Status::unavailable(NO_LEADER));
        }

        // The state is "not lost" now, so any change is a loss, even if there is a leader again by
        // the time that the client reads.
        let lost = Box::pin(async move { is_lost.changed().await });
        let guarded = stream::unfold(Some(responses.take_until(lost)), |responses| async move {
            let mut responses = responses?;
            match responses.next().await {
                Some(response) => Some((response, Some(responses))),
                None if responses.take_result().is_some() => {
                    Some((Err(Status::unavailable(NO_LEADER)), None))
                }
                None => None,
            }
        });
        Ok(guarded.boxed())
    }
}
