//! A bounded queue that tells the node which leases, alarms and members the log has changed. The
//! state machine fills it while it applies entries, and the node reads it for the leader's
//! background tasks, such as the expiry of leases. These are not the events of watches.
//!
//! Events are in the order of the log, and the state that they describe is already visible. If the
//! reader is too slow, the queue is cleared, and the reader is notified that it must read the
//! current tables from the [`crate::StateView`] instead.

use std::sync::Arc;

use parking_lot::Mutex;

/// Maximum number of events in the queue.
const MAX_QUEUED_EVENTS: usize = 1 << 16;

/// A change to which a background task may have to react.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ApplyEvent {
    LeaseGranted {
        id: i64,
        /// Its time to live, in seconds.
        ttl: i64,
    },
    LeaseRevoked {
        id: i64,
    },
    LeaseCheckpointed {
        id: i64,
        /// The remaining TTL in seconds; 0 stands for the full TTL.
        remaining: i64,
    },
    AlarmsChanged,
    /// A member was added, removed or promoted, or its URLs or name changed.
    MembersChanged,
    ClusterVersionChanged,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DrainedEvents {
    /// The events since the last call, oldest first.
    pub events: Vec<ApplyEvent>,
    /// Whether events before these were dropped. If so, the reader must get the current state from
    /// the [`crate::StateView`].
    pub lost: bool,
}

#[derive(Default)]
struct Queue {
    waiting: DrainedEvents,
    waker: Option<Arc<dyn Fn() + Send + Sync>>,
}

/// The receiving end of the queue. Clones share one queue.
#[derive(Clone, Default)]
pub struct ApplyEvents {
    queue: Arc<Mutex<Queue>>,
}

impl ApplyEvents {
    pub fn drain(&self) -> DrainedEvents {
        std::mem::take(&mut self.queue.lock().waiting)
    }

    /// Sets the function that is called when the queue becomes non-empty, and calls it at once if
    /// the queue is not empty now. The function replaces the previous one, and must not block.
    pub fn set_waker(&self, waker: Arc<dyn Fn() + Send + Sync>) {
        let waiting = {
            let mut queue = self.queue.lock();
            queue.waker = Some(waker.clone());
            queue.waiting.lost || !queue.waiting.events.is_empty()
        };
        if waiting {
            waker();
        }
    }

    /// Moves `events` to the queue. If they do not fit, all events are dropped and marked as lost.
    /// Further events are then dropped too, until the reader has drained the queue and so knows of
    /// the loss.
    pub(crate) fn publish(&self, events: &mut Vec<ApplyEvent>) {
        if events.is_empty() {
            return;
        }

        let waker = {
            let mut queue = self.queue.lock();
            let was_empty = queue.waiting.events.is_empty() && !queue.waiting.lost;
            if queue.waiting.events.len() + events.len() > MAX_QUEUED_EVENTS {
                queue.waiting = DrainedEvents {
                    events: Vec::new(),
                    lost: true,
                };
            } else if !(queue.waiting.lost && queue.waiting.events.is_empty()) {
                queue.waiting.events.append(events);
            }
            was_empty.then(|| queue.waker.clone()).flatten()
        };

        events.clear();
        if let Some(waker) = waker {
            waker();
        }
    }

    /// Clears the queue and notifies the reader that events were lost.
    pub(crate) fn drop_and_mark_lost(&self) {
        let waker = {
            let mut queue = self.queue.lock();
            queue.waiting = DrainedEvents {
                events: Vec::new(),
                lost: true,
            };
            queue.waker.clone()
        };
        if let Some(waker) = waker {
            waker();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn events_are_ordered_and_wake_the_reader_once() {
        let events = ApplyEvents::default();
        let wake_count = Arc::new(AtomicUsize::new(0));
        let counter = wake_count.clone();
        events.set_waker(Arc::new(move || {
            counter.fetch_add(1, Ordering::Relaxed);
        }));
        events.publish(&mut Vec::new());
        events.publish(&mut vec![ApplyEvent::LeaseGranted { id: 1, ttl: 5 }]);
        events.publish(&mut vec![ApplyEvent::LeaseRevoked { id: 1 }]);
        assert_eq!(wake_count.load(Ordering::Relaxed), 1);
        let drained = events.drain();
        assert_eq!(
            drained.events,
            [
                ApplyEvent::LeaseGranted { id: 1, ttl: 5 },
                ApplyEvent::LeaseRevoked { id: 1 }
            ]
        );
        assert!(!drained.lost);
        events.publish(&mut vec![ApplyEvent::AlarmsChanged]);
        assert_eq!(wake_count.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn stalled_reader_is_notified_of_lost_events() {
        let events = ApplyEvents::default();
        for id in 0..(2 * MAX_QUEUED_EVENTS as i64) {
            events.publish(&mut vec![ApplyEvent::LeaseRevoked { id }]);
        }
        let drained = events.drain();
        assert!(drained.lost);
        assert!(drained.events.is_empty());
        events.publish(&mut vec![ApplyEvent::AlarmsChanged]);
        assert_eq!(events.drain().events, [ApplyEvent::AlarmsChanged]);
    }

    #[test]
    fn new_reader_is_notified_of_pending_events() {
        let events = ApplyEvents::default();
        events.publish(&mut vec![ApplyEvent::MembersChanged]);
        let wake_count = Arc::new(AtomicUsize::new(0));
        let counter = wake_count.clone();
        events.set_waker(Arc::new(move || {
            counter.fetch_add(1, Ordering::Relaxed);
        }));
        assert_eq!(wake_count.load(Ordering::Relaxed), 1);
    }
}
