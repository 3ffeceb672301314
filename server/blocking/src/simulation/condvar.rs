//! The condition variable that a member's crates get with the feature `simulation`. It blocks a
//! real thread as usual. Within a simulation, where threads are coroutines, it only suspends the
//! calling coroutine.

use std::time::{Duration, Instant};

use parking_lot::MutexGuard;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::{coroutine, is_entered};

/// A condition variable with the methods of parking_lot's. In a simulation, a wait can end without
/// a notification for this waiter, which std's condition variable allows too.
#[derive(Debug, Default)]
pub struct Condvar {
    threads: parking_lot::Condvar,
    coroutines: Notify,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WaitTimeoutResult(bool);

impl WaitTimeoutResult {
    #[must_use]
    pub fn timed_out(self) -> bool {
        self.0
    }
}

impl Condvar {
    #[must_use]
    pub const fn new() -> Self {
        Self {
            threads: parking_lot::Condvar::new(),
            coroutines: Notify::const_new(),
        }
    }

    pub fn notify_one(&self) {
        if is_entered() {
            self.coroutines.notify_waiters()
        } else {
            self.threads.notify_one();
        }
    }

    pub fn notify_all(&self) {
        if is_entered() {
            self.coroutines.notify_waiters()
        } else {
            self.threads.notify_all();
        }
    }

    pub fn wait<T: ?Sized>(&self, guard: &mut MutexGuard<'_, T>) {
        if !is_entered() {
            return self.threads.wait(guard);
        }
        // The future is created before the lock is released, so that it receives each notification
        // from then on.
        let notified = self.coroutines.notified();
        MutexGuard::unlocked(guard, || coroutine::wait(notified));
    }

    pub fn wait_for<T: ?Sized>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        limit: Duration,
    ) -> WaitTimeoutResult {
        if !is_entered() {
            return WaitTimeoutResult(self.threads.wait_for(guard, limit).timed_out());
        }
        let notified = timeout(limit, self.coroutines.notified());
        let result = MutexGuard::unlocked(guard, || coroutine::wait(notified));
        WaitTimeoutResult(result.is_err())
    }

    pub fn wait_until<T: ?Sized>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        deadline: Instant,
    ) -> WaitTimeoutResult {
        self.wait_for(guard, deadline.saturating_duration_since(Instant::now()))
    }
}
