//! The task that sends the events of one watch to a client of the proxy. The client's stream spawns
//! it when the watch is created.
//!
//! The task normally selects its events from the watch that all clients of this range share. If the
//! shared watch no longer has the events that the client needs next, the task opens a watch of its
//! own at a member until it has caught up.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use metastore_proto::KeyRange;
use metastore_proto::etcdserverpb::watch_create_request::FilterType;
use metastore_proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use metastore_proto::mvccpb::Event;
use metastore_proto::mvccpb::event::EventType;
use tokio::time::timeout;
use tonic::{Code, Status};

use super::queue::{Closed, ResponseQueue};
use super::resuming::next_revision;
use super::shared::SharedWatch;
use super::watches::Watches;
use crate::caller::Caller;

/// A new shared watch starts at most this many revisions in the past, so that clients that join it
/// are not delayed.
const MAX_REPLAYED_REVISIONS: i64 = 1000;
/// If a client has not taken a response after this time, its own watch at the member is closed
/// until the client has taken it. Otherwise the unread events of slow clients would use up the
/// memory for the queues of all watches.
const STALL_TIMEOUT: Duration = Duration::from_millis(100);

pub(super) struct ClientWatch {
    pub(super) watches: Watches,
    pub(super) caller: Caller,
    pub(super) range: KeyRange,
    pub(super) request: WatchCreateRequest,
    pub(super) id: i64,
    /// The client has received all its events before this revision.
    pub(super) revision: i64,
    /// The revision after the highest one that the members are known to have reached.
    pub(super) next_revision: i64,
    pub(super) responses: ResponseQueue,
}

/// The watch has ended, or the client has disconnected.
struct Ended;

impl From<Closed> for Ended {
    fn from(_: Closed) -> Self {
        Self
    }
}

impl ClientWatch {
    /// Sends responses until the watch ends.
    pub(super) async fn run(mut self) {
        let Err(Ended) = self.follow().await;
    }

    /// Alternates between the shared watch and a watch of its own, until the watch ends.
    async fn follow(&mut self) -> Result<Infallible, Ended> {
        loop {
            // If the shared watch does not exist yet, it starts at the client's revision, but
            // neither in the future nor too far in the past.
            let oldest = self.next_revision.saturating_sub(MAX_REPLAYED_REVISIONS);
            let start = self.revision.clamp(oldest, self.next_revision);
            let shared = self.watches.shared(&self.range, start, &self.caller);
            let shared = match shared {
                Ok(shared) => shared,
                Err(status) => return self.fail(status).await,
            };

            self.read(&shared).await?;
            self.catch_up(&shared).await?;
        }
    }

    /// Sends the responses of the shared watch. Returns when that watch cannot provide the next
    /// response, because it no longer keeps that response or has ended.
    async fn read(&mut self, shared: &SharedWatch) -> Result<(), Ended> {
        let Some(mut number) = shared.recent.position_of(self.revision) else {
            return Ok(());
        };
        // This counts the client in the metrics of shared watches.
        let _reader = shared.reader();
        while let Some(response) = shared.recent.wait(number).await {
            self.send(&response).await?;
            number += 1;
        }
        Ok(())
    }

    /// Sends the responses of a separate watch, until the shared watch has all following events or
    /// has ended.
    async fn catch_up(&mut self, shared: &SharedWatch) -> Result<(), Ended> {
        let watch = self.watches.open(&self.range, self.revision, &self.caller);
        let mut watch = match watch {
            Ok(watch) => watch,
            Err(status) => return self.fail(status).await,
        };

        loop {
            let response = match watch.next().await {
                Ok(response) => response,
                Err(status) => return self.fail(status).await,
            };

            {
                let mut sending = pin!(self.send(&response));
                match timeout(STALL_TIMEOUT, sending.as_mut()).await {
                    Ok(result) => result?,
                    Err(_) => {
                        watch.suspend();
                        sending.await?;
                    }
                }
            }

            if shared.recent.has_ended() || shared.recent.position_of(self.revision).is_some() {
                return Ok(());
            }
        }
    }

    /// Sends those events of `response` that the client has requested and not received yet. Passes
    /// on a cancellation, which ends the watch.
    async fn send(&mut self, response: &WatchResponse) -> Result<(), Ended> {
        if response.canceled {
            let response = WatchResponse {
                watch_id: self.id,
                created: false,
                ..response.clone()
            };
            self.responses.send(response).await?;
            return Err(Ended);
        }

        let events = selected(&response.events, &self.request, self.revision);
        self.revision = self.revision.max(next_revision(response));
        self.next_revision = self.next_revision.max(next_revision(response));
        // A response without events is a progress notification.
        let reports_progress = response.events.is_empty() && self.request.progress_notify;
        if events.is_empty() && !reports_progress {
            return Ok(());
        }

        let response = WatchResponse {
            header: response.header,
            watch_id: self.id,
            events,
            ..WatchResponse::default()
        };
        Ok(self.responses.send(response).await?)
    }

    /// Ends the client's stream with a status. `Unauthenticated` becomes `Unavailable`, because
    /// etcd's client requests a new token and resumes its watches only after the latter.
    async fn fail<T>(&self, status: Status) -> Result<T, Ended> {
        let status = match status.code() {
            Code::Unauthenticated => Status::unavailable(status.message()),
            _ => status,
        };
        Err(self.responses.fail(status).await.into())
    }
}

/// Returns the events from `revision` on that pass the filters of `request`. They keep their
/// previous key-value only if it was requested.
fn selected(events: &[Event], request: &WatchCreateRequest, revision: i64) -> Vec<Event> {
    let is_filtered = |event: &Event| {
        let filter = match event.r#type() {
            EventType::Put => FilterType::Noput,
            EventType::Delete => FilterType::Nodelete,
        };
        request.filters.contains(&(filter as i32))
    };
    let is_new = |event: &Event| {
        let record = event.kv.as_ref();
        record.is_some_and(|record| record.mod_revision >= revision)
    };

    let selected = events
        .iter()
        .filter(|event| is_new(event) && !is_filtered(event));
    selected
        .map(|event| Event {
            prev_kv: event.prev_kv.clone().filter(|_| request.prev_kv),
            ..event.clone()
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use metastore_proto::mvccpb::KeyValue;

    use super::*;

    fn event(kind: EventType, mod_revision: i64) -> Event {
        let record = KeyValue {
            mod_revision,
            ..KeyValue::default()
        };
        Event {
            r#type: kind as i32,
            kv: Some(record.clone()),
            prev_kv: Some(record),
        }
    }

    #[test]
    fn clients_receive_only_requested_events() {
        let events = [
            event(EventType::Put, 3),
            event(EventType::Delete, 4),
            event(EventType::Put, 5),
        ];
        let select = |filters: &[FilterType], prev_kv, revision| {
            let request = WatchCreateRequest {
                filters: filters.iter().map(|filter| *filter as i32).collect(),
                prev_kv,
                ..WatchCreateRequest::default()
            };
            selected(&events, &request, revision)
        };
        assert_eq!(select(&[], true, 0), events);
        assert_eq!(select(&[], true, 5), events[2..]);
        assert_eq!(select(&[FilterType::Noput], true, 0), events[1..2]);
        assert_eq!(select(&[FilterType::Nodelete], true, 4), events[2..]);
        let without_prev_kv = select(&[], false, 0);
        assert!(without_prev_kv.iter().all(|event| event.prev_kv.is_none()));
    }
}
