//! The queues in which writes wait for their admission, when a quota has no room for them now but
//! may have room soon. `quota.rs` puts a write here, and wakes the queues whenever space may have
//! become free.
//!
//! Guarantees: writes that wait for the same reason form a queue, and leave it in the order of
//! their arrival. An event wakes only the first write of each queue. The total size of the waiting
//! writes is limited.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::growth::Scope;

/// Maximum time for which a write waits. It is this long because slow readers can delay a
/// compaction by ten seconds.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum total size of the waiting writes. Large writes get only half of it, so that they
/// cannot take the place of small ones.
const MAX_WAITING_BYTES: u64 = 128 << 20;
/// The size from which a write is large. A smaller write that waits counts with this size, because
/// its call needs about as much memory.
pub(super) const LARGE_WRITE_BYTES: u64 = 4 << 10;

/// What a write waits for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason {
    /// The write waits for the end of the alarm NOSPACE.
    Alarm,
    /// The write waits for a compaction of old revisions. The fields split these writes into four
    /// queues, so that no write waits behind those of a group with many more old revisions, or
    /// behind much larger writes.
    Compaction {
        /// Whether the write puts a key into a group that has a large part of all old revisions.
        has_much_old_data: bool,
        /// Whether the write has at least `LARGE_WRITE_BYTES`.
        is_large: bool,
    },
    /// The write waits for the outcome of the admitted writes in this scope, which may use the rest
    /// of its limit.
    InFlight(Scope),
}

/// A queue is a lock that is granted in the order of arrival. The first write of the queue holds
/// it.
type Queue = tokio::sync::Mutex<()>;

#[derive(Default)]
pub(super) struct WaitingWrites {
    queues: Mutex<BTreeMap<Reason, Weak<Queue>>>,
    /// The total size of the waiting writes.
    bytes: AtomicU64,
    changed: Notify,
}

impl WaitingWrites {
    /// Lets the first write of each queue try again. The caller must call this after every change
    /// that can end a wait.
    pub(super) fn wake(&self) {
        if self.bytes.load(SeqCst) > 0 {
            self.changed.notify_waiters();
        }
    }

    pub(super) fn has_queue(&self, reason: &Reason) -> bool {
        let is_used = |queue: &Weak<Queue>| queue.strong_count() > 0;
        self.bytes.load(SeqCst) > 0 && self.queues.lock().get(reason).is_some_and(is_used)
    }

    /// Lets a write of `bytes` wait in the queue for `reason` until `attempt` succeeds. `attempt`
    /// is called only while the write is the first of its queue; if it returns another reason, the
    /// write moves to that queue.
    ///
    /// Fails with the last reason after the timeout, or if too many writes are waiting.
    pub(super) async fn wait<T>(
        &self,
        mut reason: Reason,
        bytes: u64,
        attempt: impl Fn() -> Result<T, Reason>,
    ) -> Result<T, Reason> {
        let Some(_room) = self.take_room(bytes) else {
            return Err(reason);
        };

        let outcome = tokio::time::timeout(WAIT_TIMEOUT, async {
            loop {
                let _first = self.queue(&reason).lock_owned().await;
                reason = loop {
                    let changed = self.changed.notified();
                    match attempt() {
                        Ok(outcome) => return outcome,
                        Err(same) if same == reason => changed.await,
                        Err(other) => break other,
                    }
                };
            }
        })
        .await;
        outcome.or(Err(reason))
    }

    /// Counts a write as waiting, unless the waiting writes have reached their maximum size.
    fn take_room(&self, bytes: u64) -> Option<Room<'_>> {
        let limit = if bytes < LARGE_WRITE_BYTES {
            MAX_WAITING_BYTES
        } else {
            MAX_WAITING_BYTES / 2
        };
        let room = Room {
            sum: &self.bytes,
            bytes: bytes.max(LARGE_WRITE_BYTES),
        };
        // Above the limit, `room` is dropped here, which subtracts its bytes again.
        (self.bytes.fetch_add(room.bytes, SeqCst) < limit).then_some(room)
    }

    fn queue(&self, reason: &Reason) -> Arc<Queue> {
        let mut queues = self.queues.lock();
        if let Some(queue) = queues.get(reason).and_then(Weak::upgrade) {
            return queue;
        }

        queues.retain(|_, queue| queue.strong_count() > 0);
        let queue = Arc::default();
        queues.insert(reason.clone(), Arc::downgrade(&queue));
        queue
    }
}

/// Counts the bytes of a waiting write until it is dropped.
struct Room<'a> {
    sum: &'a AtomicU64,
    bytes: u64,
}

impl Drop for Room<'_> {
    fn drop(&mut self) {
        self.sum.fetch_sub(self.bytes, SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::task::Poll::{Pending, Ready};

    use futures::poll;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_an_event_wakes_a_write_and_only_the_first_of_each_queue() {
        let waiting = WaitingWrites::default();
        let attempts = Cell::new(0);
        let outcome = Cell::new(None);
        let attempt = || {
            attempts.set(attempts.get() + 1);
            outcome.get().ok_or(Reason::Alarm)
        };
        let [mut first, mut cancelled, mut last] =
            [(); 3].map(|()| Box::pin(waiting.wait(Reason::Alarm, 1, attempt)));
        for _ in 0..2 {
            for write in [&mut first, &mut cancelled, &mut last] {
                assert_eq!(poll!(write), Pending);
            }
            tokio::time::advance(WAIT_TIMEOUT / 4).await;
        }
        assert_eq!(attempts.get(), 1);
        let other = waiting.wait(Reason::InFlight(Scope::Store), 1, || Ok(()));
        assert_eq!(other.await, Ok(()));

        drop(cancelled);
        outcome.set(Some(()));
        waiting.wake();
        assert_eq!(poll!(&mut last), Pending);
        assert_eq!(poll!(first), Ready(Ok(())));
        assert_eq!(poll!(last), Ready(Ok(())));
        assert!(!waiting.has_queue(&Reason::Alarm));
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_is_limited_in_bytes_and_time() {
        let waiting = WaitingWrites::default();
        let wait =
            |bytes| Box::pin(waiting.wait(Reason::Alarm, bytes, || Err::<(), _>(Reason::Alarm)));
        let mut large = wait(MAX_WAITING_BYTES / 2);
        assert_eq!(poll!(&mut large), Pending);
        assert_eq!(poll!(wait(LARGE_WRITE_BYTES)), Ready(Err(Reason::Alarm)));
        assert_eq!(poll!(wait(1)), Pending);
        assert_eq!(large.await, Err(Reason::Alarm));
        assert_eq!(waiting.bytes.load(SeqCst), 0);
    }
}
