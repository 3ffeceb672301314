//! A condition variable for threads and coroutines.

use std::fmt;
use std::time::{Duration, Instant};

use parking_lot::MutexGuard;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::{coroutine, is_entered};

/// As parking_lot's condition variable. In a simulation, a wait can end without a notification, which std's allows too.
#[derive(Default)]
pub struct Condvar {
    threads: parking_lot::Condvar,
    coroutines: Notify,
}

/// Whether a wait has ended because its time was over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WaitTimeoutResult(bool);

impl WaitTimeoutResult {
    /// Returns whether the time was over.
    #[must_use]
    pub fn timed_out(self) -> bool {
        self.0
    }
}

impl fmt::Debug for Condvar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Condvar").finish_non_exhaustive()
    }
}

impl Condvar {
    /// Creates a condition variable.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            threads: parking_lot::Condvar::new(),
            coroutines: Notify::const_new(),
        }
    }

    /// Wakes one waiting thread.
    pub fn notify_one(&self) {
        if is_entered() {
            self.coroutines.notify_waiters()
        } else {
            self.threads.notify_one();
        }
    }

    /// Wakes all waiting threads.
    pub fn notify_all(&self) {
        if is_entered() {
            self.coroutines.notify_waiters()
        } else {
            self.threads.notify_all();
        }
    }

    /// Releases the lock until the thread is woken.
    pub fn wait<T: ?Sized>(&self, guard: &mut MutexGuard<'_, T>) {
        if !is_entered() {
            return self.threads.wait(guard);
        }
        // Created before the lock is released, so that it receives each notification from then on.
        let notified = self.coroutines.notified();
        MutexGuard::unlocked(guard, || coroutine::wait(notified));
    }

    /// Releases the lock until the thread is woken, but at most for `limit`.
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

    /// Releases the lock until the thread is woken, but at most until `deadline`.
    pub fn wait_until<T: ?Sized>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        deadline: Instant,
    ) -> WaitTimeoutResult {
        self.wait_for(guard, deadline.saturating_duration_since(Instant::now()))
    }
}
