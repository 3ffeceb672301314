//! Turns the current batch of a watch stream into responses, one watch after the other. A commit is
//! all changes of one revision, and a batch is a bounded number of commits whose changes are
//! assigned to watches. The events of a watch are created only when the client asks for the next
//! response, and are split into fragments if they are large and the watch allows it.
//!
//! A watch is *synced* if it has caught up. An *unsynced* one reads older commits.

use std::task::{Context, Poll};

use super::WatchStream;
use crate::event_batch::{MissingData, NextWatch};
use crate::event_encoding::EventList;
use crate::event_source::PastReadError;
use crate::response::WatchResponse;
use crate::watches::{Mode, WatchKey};

/// The rest of a response that is sent in fragments.
#[derive(Debug)]
pub(super) struct Fragments {
    pub(super) watch: WatchKey,
    watch_id: i64,
    revision: i64,
    remaining: EventList,
}

impl WatchStream {
    /// Returns the next response of the batch, or `None` if all were delivered.
    pub(super) fn poll_next_response(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<WatchResponse>> {
        if let Some(fragments) = self.fragments.take() {
            return Poll::Ready(Some(self.next_fragment(fragments)));
        }

        // A read of previous key-values must finish before the next watch can be delivered.
        if let Some(reading) = &mut self.prevs {
            let Poll::Ready(read) = reading.as_mut().poll(cx) else {
                return Poll::Pending;
            };
            self.prevs = None;
            if let (Err(error), Some(ready)) = (read, self.batch.next_watch()) {
                self.cancel_after_error(ready.watch, &error);
            }
        }

        while let Some(ready) = self.batch.next_watch() {
            match self.event_list(ready) {
                Ok(event_list) => {
                    let pending = self.batch.finish_watch();
                    self.tally_pending(-(pending as i64));
                    if let Some(event_list) = event_list {
                        return Poll::Ready(self.events(ready.watch, event_list));
                    }
                }
                Err(MissingData::CommitsEvicted(revision)) => {
                    let pending = self.batch.finish_watch();
                    self.tally_pending(-(pending as i64));
                    self.mark_unsynced(ready.watch, revision);
                }
                Err(MissingData::PrevKvsNotLoaded(changes)) => {
                    // The same watch is tried again when the read has finished.
                    self.prevs = Some(self.core.load_prev_kvs(changes));
                    return self.poll_next_response(cx);
                }
            }
        }
        Poll::Ready(None)
    }

    /// Returns the events of a watch in the batch. Returns `None` if it has ended meanwhile, or if
    /// its filters exclude all events.
    fn event_list(&mut self, ready: NextWatch) -> Result<Option<EventList>, MissingData> {
        let Some(watch) = self.watches.get(ready.watch) else {
            return Ok(None);
        };
        if watch.mode == Mode::Compacted {
            return Ok(None);
        }

        // Another watch with the same range and options may have received these events already.
        if let Some(shared) = self.batch.shared_event_list(ready, watch) {
            return Ok(shared);
        }

        // Previous key-values are omitted for the revisions up to `compact_revision`. For a synced
        // watch that is 0, so that it gets them even if they are compacted by now. In etcd, a
        // synced watch has its events before a client can compact them. Here a store at its quota
        // compacts at once, and the watch would otherwise lack previous key-values that etcd
        // delivers.
        let compact_revision = match watch.mode {
            Mode::Synced => 0,
            _ => self.core.source.compact_revision(),
        };
        self.batch
            .make_event_list(ready, watch, compact_revision, &self.core.ring())
    }

    /// Returns the response with these events, or its first fragment.
    fn events(&mut self, key: WatchKey, event_list: EventList) -> Option<WatchResponse> {
        let revision = self.batch.last_revision();
        self.progress.record_sent_revision(revision);

        let watch = self.watches.get_mut(key)?;
        watch.record_events(event_list.first_revision(), revision);
        // A watch that has got events needs no progress notification in this interval.
        if let Some(is_due) = &mut watch.progress_due {
            *is_due = false;
        }
        let watch_id = watch.id;

        let limit = self.options.fragment_limit();
        if watch.fragment && event_list.encoded_len() >= limit {
            return Some(self.next_fragment(Fragments {
                watch: key,
                watch_id,
                revision,
                remaining: event_list,
            }));
        }

        self.tally_events(event_list.count());
        Some(WatchResponse::Events {
            watch_id,
            revision,
            events: event_list,
            fragment: false,
        })
    }

    fn next_fragment(&mut self, fragments: Fragments) -> WatchResponse {
        let limit = self.options.fragment_limit();
        let (events, remaining) = fragments.remaining.split(limit);
        let watch_id = fragments.watch_id;
        let revision = fragments.revision;

        let fragment = remaining.is_some();
        self.fragments = remaining.map(|remaining| Fragments {
            remaining,
            ..fragments
        });

        self.tally_events(events.count());
        WatchResponse::Events {
            watch_id,
            revision,
            events,
            fragment,
        }
    }

    /// Makes a watch unsynced, because the dispatcher's cache (the ring) no longer contains its
    /// commits from `revision` on. The watch then reads them from the store.
    fn mark_unsynced(&mut self, key: WatchKey, revision: i64) {
        let Some(watch) = self.watches.get_mut(key) else {
            return;
        };
        watch.next = revision;
        if watch.mode == Mode::Synced {
            self.watches.set_mode(key, Mode::Unsynced);
            self.unsynced.push_back(key);
        }
    }

    /// Removes a watch whose events cannot be read, and queues the response that tells the client.
    pub(super) fn cancel_after_error(&mut self, key: WatchKey, error: &PastReadError) {
        let Some(watch_id) = self.watches.get(key).map(|watch| watch.id) else {
            return;
        };
        let reason = match error {
            PastReadError::LargeCommit => "a revision has too many events".to_owned(),
            PastReadError::Failed(reason) => reason.clone(),
            PastReadError::Compacted(revision) => format!("compacted at revision {revision}"),
        };
        self.remove(key);
        self.end_responses.push_back(WatchResponse::Cancelled {
            watch_id,
            revision: self.core.source.revision(),
            reason,
        });
    }
}
