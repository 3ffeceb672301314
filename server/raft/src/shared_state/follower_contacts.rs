//! The responses to this leader's heartbeats.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// When each follower last responded to this member, in the last term that it led.
#[derive(Default)]
pub(crate) struct FollowerContacts {
    last: Mutex<(u64, BTreeMap<u64, Instant>)>,
    /// Notified at the first response of each follower, which may complete the quorum of a new leader.
    pub(crate) first_response: Notify,
}

impl FollowerContacts {
    pub(crate) fn record(&self, term: u64, follower: u64, time: Instant) {
        let (led_term, contacts) = &mut *self.last.lock();
        if term > *led_term {
            *led_term = term;
            contacts.clear();
        }
        if term == *led_term {
            let last = contacts.entry(follower).or_insert_with(|| {
                self.first_response.notify_one();
                time
            });
            *last = time.max(*last);
        }
    }

    /// Returns whether a follower has responded to the leader of `term` within `limit`.
    pub(crate) fn is_recent(&self, term: u64, follower: u64, limit: Duration) -> bool {
        let (led_term, contacts) = &*self.last.lock();
        let last = contacts.get(&follower).filter(|_| term == *led_term);
        last.is_some_and(|last| last.elapsed() <= limit)
    }
}
