//! A watch of the proxy at a member, which is created again if it fails, at whichever member the
//! proxy uses then. Three parts of the proxy read from such a watch: a watch that several clients
//! share, a client that has fallen behind that one, and the task that follows the list of proxies.
//!
//! Guarantees: each event is returned once and in order.

use std::time::Duration;

use metastore_proto::KeyRange;
use metastore_proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use tonic::Status;

use super::member_stream::{MemberStreams, MemberWatch};
use crate::caller::Caller;
use crate::namespace::Namespace;
use crate::status::{is_permanent, plain};

const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The reasons with which a member rejects a watch whose token has expired.
const INVALID_TOKEN_REASONS: [&str; 2] = [
    "etcdserver: invalid auth token",
    "etcdserver: revision of auth store is old",
];

pub(crate) struct ResumingWatch {
    streams: MemberStreams,
    namespace: Namespace,
    /// The range with the namespace's prefix.
    range: KeyRange,
    /// The first revision whose events were not returned yet. A new watch at a member starts here.
    revision: i64,
    caller: Caller,
    /// The current watch at a member. If there is none, the next read creates one.
    watch: Option<MemberWatch>,
}

impl ResumingWatch {
    pub(super) fn new(
        streams: MemberStreams,
        namespace: Namespace,
        range: KeyRange,
        revision: i64,
        caller: Caller,
    ) -> Self {
        Self {
            streams,
            namespace,
            range,
            revision,
            caller,
            watch: None,
        }
    }

    /// Returns the first revision that the responses so far do not cover.
    pub(crate) fn revision(&self) -> i64 {
        self.revision
    }

    /// Returns the next response with events, with progress, or with the cancellation of the watch.
    ///
    /// # Errors
    /// The members reject the watch, or its token has expired.
    pub(crate) async fn next(&mut self) -> Result<WatchResponse, Status> {
        loop {
            match self.receive().await {
                // The confirmation of a created watch is skipped, because it comes again after each
                // new attempt.
                Ok(Some(response)) if response.created && !response.canceled => {}
                Ok(Some(response)) if has_invalid_token(&response) => {
                    return Err(Status::unauthenticated(response.cancel_reason));
                }
                Ok(Some(response)) => return Ok(self.accept(response)),
                // The stream to the member has ended without an error, so the watch is created
                // again.
                Ok(None) => self.pause().await,
                // The error is permanent if every other member would respond in the same way.
                Err(status) if is_permanent(status.code()) => return Err(plain(status)),
                Err(status) => {
                    tracing::debug!(%status, "a watch at a member has ended; it is created again");
                    self.pause().await;
                }
            }
        }
    }

    /// Closes the watch at the member until the next response is requested.
    pub(super) fn suspend(&mut self) {
        self.watch = None;
    }

    /// Waits until a member has created the watch.
    ///
    /// # Errors
    /// The watch was not created.
    pub(crate) async fn wait_created(&mut self) -> Result<(), Status> {
        match self.receive().await? {
            Some(response) if !response.canceled => Ok(()),
            Some(response) => Err(Status::unknown(response.cancel_reason)),
            None => Err(Status::unavailable("the member has closed the stream")),
        }
    }

    async fn receive(&mut self) -> Result<Option<WatchResponse>, Status> {
        let watch = match &mut self.watch {
            Some(watch) => watch,
            None => self.watch.insert(self.open().await),
        };
        watch.next().await
    }

    /// Creates the watch at a member. It asks for previous key-values and for progress, because any
    /// of the clients behind it may want them.
    async fn open(&self) -> MemberWatch {
        let request = WatchCreateRequest {
            key: self.range.from.clone(),
            range_end: self.range.range_end(),
            start_revision: self.revision,
            progress_notify: true,
            prev_kv: true,
            ..WatchCreateRequest::default()
        };
        self.streams.watch(request, &self.caller).await
    }

    /// Drops the failed watch, and waits before the next attempt.
    async fn pause(&mut self) {
        self.watch = None;
        tokio::time::sleep(RETRY_INTERVAL).await;
    }

    /// Removes the namespace's prefix from a response, and advances the revision past it.
    fn accept(&mut self, mut response: WatchResponse) -> WatchResponse {
        let records = response.events.iter_mut();
        for record in records.flat_map(|event| event.kv.iter_mut().chain(&mut event.prev_kv)) {
            self.namespace.remove_from(record);
        }
        self.revision = self.revision.max(next_revision(&response));
        response
    }
}

/// Returns the first revision that the response does not cover. A response without events reports
/// progress up to the revision in its header.
pub(super) fn next_revision(response: &WatchResponse) -> i64 {
    let last = match response.events.last() {
        Some(event) => event.kv.as_ref().map(|kv| kv.mod_revision),
        None => response.header.map(|header| header.revision),
    };
    last.map_or(0, |revision| revision.saturating_add(1))
}

/// Returns whether the member has rejected the watch because of its token. This can happen after a
/// change of the member: a token can expire on one member while the watch runs at another one.
fn has_invalid_token(response: &WatchResponse) -> bool {
    let reason = &response.cancel_reason;
    let is_reason = |text: &&str| reason.ends_with(text);
    response.canceled && INVALID_TOKEN_REASONS.iter().any(is_reason)
}

#[cfg(test)]
mod tests {
    use metastore_proto::etcdserverpb::ResponseHeader;
    use metastore_proto::mvccpb::{Event, KeyValue};

    use super::*;

    #[test]
    fn a_watch_continues_after_its_last_event_or_progress() {
        let header = ResponseHeader {
            revision: 9,
            ..ResponseHeader::default()
        };
        let event = |mod_revision| Event {
            kv: Some(KeyValue {
                mod_revision,
                ..KeyValue::default()
            }),
            ..Event::default()
        };
        let mut response = WatchResponse {
            header: Some(header),
            ..WatchResponse::default()
        };
        assert_eq!(next_revision(&response), 10);
        response.events = vec![event(4), event(6)];
        assert_eq!(next_revision(&response), 7);
        response.events = vec![event(i64::MAX)];
        assert_eq!(next_revision(&response), i64::MAX);
    }

    #[test]
    fn an_expired_token_is_not_a_cancellation() {
        let canceled = |reason: &str| WatchResponse {
            canceled: true,
            cancel_reason: format!("rpc error: code = Unauthenticated desc = {reason}"),
            ..WatchResponse::default()
        };
        let expired = canceled("etcdserver: invalid auth token");
        let denied = canceled("etcdserver: permission denied");
        assert!(has_invalid_token(&expired) && !has_invalid_token(&denied));
        assert!(!has_invalid_token(&WatchResponse::default()));
    }
}
