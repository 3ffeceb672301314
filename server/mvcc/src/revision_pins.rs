//! Pins protect the data that readers at older revisions need from compaction. A range read pins
//! its revision, and watchers that are behind pin the events that they still need. The compaction
//! thread waits for the pins below its revision before it removes anything.
//!
//! While a pin of revision R exists, no data that a read at R needs and no event from R on is
//! removed. The exception is a compaction that has waited for its whole timeout. It makes the pin
//! invalid, and the reader then fails.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use metastore_blocking::Condvar;
use parking_lot::Mutex;

/// The kind of request that waits for a compaction. As long as such a request waits, the compaction
/// waits for pins of events only for a part of its timeout.
#[derive(Debug, Clone, Copy)]
pub enum CompactionWaiter {
    /// A write to a full store, which waits for free space.
    Write,
    /// The client of a physical compaction, which is answered only after the data is removed.
    /// etcdctl gives up after five seconds.
    Client,
}

impl CompactionWaiter {
    const ALL: [Self; 2] = [Self::Write, Self::Client];

    fn shorten(self, timeout: Duration) -> Duration {
        match self {
            Self::Write => timeout / 10,
            Self::Client => timeout / 4,
        }
    }
}

/// The revision and the kind of a pin.
type PinKey = (i64, PinKind);

/// All pins of a store.
#[derive(Debug)]
pub(crate) struct Pins {
    /// The number of pins of each kind at each revision.
    pinned: Mutex<BTreeMap<PinKey, usize>>,
    released: Condvar,
    /// Pins below this revision are invalid, because a compaction may have removed data before it.
    revoked_below: AtomicI64,
    /// For each kind of waiter, the store's revision at the last time that such a request reported
    /// that it waits. Pins of events up to that revision get the shorter timeout.
    hurried_through: [AtomicI64; CompactionWaiter::ALL.len()],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum PinKind {
    /// A read at the revision.
    Read,
    /// Watches that still need the events from the revision on.
    Events,
}

/// Protects what one reader needs, until it is dropped or a compaction has waited long enough.
#[derive(Debug)]
pub struct Pin {
    pins: Arc<Pins>,
    at: PinKey,
}

impl Pins {
    /// Creates the pins of a store that may already be compacted at `compact_revision`.
    pub(crate) fn new(compact_revision: i64) -> Self {
        Self {
            pinned: Mutex::default(),
            released: Condvar::new(),
            revoked_below: AtomicI64::new(compact_revision),
            hurried_through: CompactionWaiter::ALL.map(|_| AtomicI64::new(-1)),
        }
    }

    /// Pins a revision for a read. The caller must hold the lock of the index, which prevents
    /// changes of the compaction revision.
    pub(crate) fn pin(self: &Arc<Self>, at: i64) -> Pin {
        self.add((at, PinKind::Read))
    }

    /// Pins the events from a revision on. This needs no lock: if a compaction has already started
    /// to remove them, the pin is invalid.
    pub(crate) fn pin_events(self: &Arc<Self>, from: i64) -> Pin {
        self.add((from, PinKind::Events))
    }

    fn add(self: &Arc<Self>, at: PinKey) -> Pin {
        *self.pinned.lock().entry(at).or_default() += 1;
        Pin {
            pins: Arc::clone(self),
            at,
        }
    }

    pub(crate) fn count_reads(&self) -> usize {
        let pinned = self.pinned.lock();
        let reads = pinned
            .iter()
            .filter(|((_, kind), _)| *kind == PinKind::Read);
        reads.map(|(_, count)| count).sum()
    }

    /// Returns the lowest revision whose reads and events no compaction has affected yet.
    pub(crate) fn complete_from(&self) -> i64 {
        self.revoked_below.load(Ordering::SeqCst)
    }

    /// Shortens the timeout for the pins of events up to `revision`.
    pub(crate) fn hurry(&self, waiter: CompactionWaiter, revision: i64) {
        self.hurried_through[waiter as usize].fetch_max(revision, Ordering::Relaxed);
    }

    /// Returns whether a compaction must go on waiting for `pin`, after it has waited for the time
    /// `waited`.
    fn must_wait(&self, pin: PinKey, waited: Duration, timeout: Duration) -> bool {
        let (at, kind) = pin;
        let is_overdue = |waiter: CompactionWaiter| {
            kind == PinKind::Events
                && at <= self.hurried_through[waiter as usize].load(Ordering::Relaxed)
                && waited >= waiter.shorten(timeout)
        };
        waited < timeout && !CompactionWaiter::ALL.into_iter().any(is_overdue)
    }

    /// Waits until there are no pins below `revision`, or until `timeout` has passed, and then
    /// invalidates the remaining ones. No new read can pin such a revision, because the compaction
    /// revision was raised before. Pins that are already invalid are ignored. The wait also ends if
    /// `stopped` returns true.
    pub(crate) fn wait_until_unpinned(
        &self,
        revision: i64,
        timeout: Duration,
        stopped: impl Fn() -> bool,
    ) {
        let since = Instant::now();
        let deadline = since + timeout;
        let first = self.complete_from().min(revision);
        let valid = (first, PinKind::Read)..(revision, PinKind::Read);

        let mut pinned = self.pinned.lock();
        while pinned
            .range(valid.clone())
            .any(|(&pin, _)| self.must_wait(pin, since.elapsed(), timeout))
            && !stopped()
        {
            // The thread wakes regularly, because neither `hurry` nor a stop notifies it.
            let tick = deadline.min(Instant::now() + Duration::from_millis(100));
            self.released.wait_until(&mut pinned, tick);
        }

        self.revoked_below.fetch_max(revision, Ordering::SeqCst);
    }
}

impl Pin {
    pub(crate) fn is_valid(&self) -> bool {
        self.at.0 >= self.pins.complete_from()
    }
}

impl Clone for Pin {
    fn clone(&self) -> Self {
        self.pins.add(self.at)
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        let mut pinned = self.pins.pinned.lock();
        if let Some(count) = pinned.get_mut(&self.at) {
            *count -= 1;
            if *count == 0 {
                pinned.remove(&self.at);
                self.pins.released.notify_all();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalidates_only_pins_below_the_revision_after_the_timeout() {
        let pins = Arc::new(Pins::new(-1));
        let old = pins.pin(5);
        let new = pins.pin(10);
        pins.wait_until_unpinned(10, Duration::ZERO, || false);
        assert!(!old.is_valid());
        assert!(new.is_valid());
    }

    #[test]
    fn invalidated_pin_does_not_delay_the_next_compaction() {
        let pins = Arc::new(Pins::new(-1));
        let old = pins.pin_events(5);
        assert_eq!(pins.count_reads(), 0);
        pins.wait_until_unpinned(10, Duration::ZERO, || false);
        let since = Instant::now();
        pins.wait_until_unpinned(20, Duration::from_secs(60), || false);
        assert!(since.elapsed() < Duration::from_secs(60));
        assert!(!old.is_valid());
    }

    #[test]
    fn a_waiter_shortens_the_timeout_only_for_earlier_events() {
        let pins = Pins::new(-1);
        let must_wait = |seconds| {
            [
                (5, PinKind::Events),
                (6, PinKind::Events),
                (5, PinKind::Read),
            ]
            .map(|pin| pins.must_wait(pin, Duration::from_secs(seconds), Duration::from_secs(10)))
        };
        assert_eq!(must_wait(9), [true; 3]);
        pins.hurry(CompactionWaiter::Client, 5);
        assert_eq!(must_wait(2), [true; 3]);
        assert_eq!(must_wait(3), [false, true, true]);
        pins.hurry(CompactionWaiter::Write, 5);
        assert_eq!(must_wait(0), [true; 3]);
        assert_eq!(must_wait(1), [false, true, true]);
        assert_eq!(must_wait(10), [false; 3]);
    }

    #[test]
    fn waits_until_pins_are_released() {
        let pins = Arc::new(Pins::new(-1));
        let pin = pins.pin(5);
        let waiting = {
            let pins = Arc::clone(&pins);
            std::thread::spawn(move || {
                pins.wait_until_unpinned(6, Duration::from_secs(60), || false);
            })
        };
        assert!(pin.is_valid());
        drop(pin);
        waiting.join().unwrap();
    }
}
