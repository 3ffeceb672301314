//! A limit on the open connections of one kind, such as those of clients, which all listeners of
//! that kind share. It keeps these connections from using up the file descriptors of the process.
//!
//! Guarantees: at the limit, new connections wait in the kernel's queue until others are closed, as
//! with etcd's `LimitListener`. Connections that are already open are not affected. Each change of
//! state is logged once, however many clients try to connect.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep};

/// Pause after a failed accept.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Once the limit was reached, it counts as reached until two conditions hold: more than a tenth of
/// it (1 / `FREE_SHARE`) is free, and the last wait of a connection is [`RECOVERY_TIME`] ago.
/// Without them the state would change, and be logged, with each client that connects or
/// disconnects at the limit.
const FREE_SHARE: usize = 10;
/// See [`FREE_SHARE`].
const RECOVERY_TIME: Duration = Duration::from_secs(1);

pub struct ConnectionLimit {
    /// The kind of connections, for the log.
    kind: &'static str,
    max: usize,
    /// A semaphore with one permit for each of the `max` connections.
    free: Arc<Semaphore>,
    /// Permits for connections above `max`, shared by several limits.
    spare: Arc<Semaphore>,
    /// When a connection last had to wait, or `None` while the limit does not count as reached.
    last_wait: Mutex<Option<Instant>>,
    /// Whether accepting has failed, and that was logged.
    is_failing: AtomicBool,
}

impl ConnectionLimit {
    /// Allows `max` open connections. The log names them by `kind`.
    #[must_use]
    pub fn new(kind: &'static str, max: usize) -> Arc<Self> {
        Self::with_spare(kind, max, Arc::new(Semaphore::new(0)))
    }

    /// Like [`Self::new`], but connections above `max` are accepted as long as `spare` has free
    /// permits.
    #[must_use]
    pub fn with_spare(kind: &'static str, max: usize, spare: Arc<Semaphore>) -> Arc<Self> {
        let max = max.clamp(1, Semaphore::MAX_PERMITS);
        Arc::new(Self {
            kind,
            max,
            free: Arc::new(Semaphore::new(max)),
            spare,
            last_wait: Mutex::default(),
            is_failing: AtomicBool::new(false),
        })
    }

    /// Returns how many connections are always allowed.
    #[must_use]
    pub fn max(&self) -> usize {
        self.max
    }

    /// Returns whether new connections have to wait, or had to until recently.
    #[must_use]
    pub fn is_reached(&self) -> bool {
        self.check_recovery();
        self.last_wait.lock().is_some()
    }

    /// Resets the state if the limit no longer counts as reached.
    fn check_recovery(&self) {
        let mut last_wait = self.last_wait.lock();
        let has_space = self.free.available_permits() > self.max / FREE_SHARE;
        if has_space && last_wait.is_some_and(|at| at.elapsed() >= RECOVERY_TIME) {
            *last_wait = None;
            tracing::info!(kind = self.kind, "accepting connections again");
        }
    }

    /// Waits until the limit allows another connection, and then accepts one with `poll_accept`.
    /// That function is called again if it fails. The future may be dropped at any time.
    pub async fn accept<T>(
        self: &Arc<Self>,
        mut poll_accept: impl FnMut(&mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Limited<T> {
        let slot = self.reserve().await;
        loop {
            match poll_fn(&mut poll_accept).await {
                Ok(stream) => {
                    if self.is_failing.swap(false, Relaxed) {
                        tracing::info!(kind = self.kind, "accepting connections again");
                    }
                    return Limited { stream, slot };
                }
                Err(error) => {
                    if is_lasting(&error) && !self.is_failing.swap(true, Relaxed) {
                        tracing::warn!(kind = self.kind, %error, "failed to accept connections; trying again");
                    }
                    sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }

    /// Counts a further connection, unless the limit is reached.
    pub fn try_reserve(self: &Arc<Self>) -> Option<Slot> {
        let acquire = |semaphore: &Arc<Semaphore>| semaphore.clone().try_acquire_owned().ok();
        let permit = acquire(&self.free).or_else(|| acquire(&self.spare))?;
        Some(self.slot(permit))
    }

    /// Waits until the limit allows another connection, and counts that connection.
    async fn reserve(self: &Arc<Self>) -> Slot {
        if let Some(slot) = self.try_reserve() {
            return slot;
        }

        if self.last_wait.lock().replace(Instant::now()).is_none() {
            tracing::warn!(
                kind = self.kind,
                limit = self.max,
                "too many open connections for the limit of open files; new connections wait until others are closed"
            );
        }

        let permit = tokio::select! {
            permit = self.free.clone().acquire_owned() => permit,
            permit = self.spare.clone().acquire_owned() => permit,
        };
        *self.last_wait.lock() = Some(Instant::now());
        self.slot(permit.expect("the semaphore is never closed"))
    }

    fn slot(self: &Arc<Self>, permit: OwnedSemaphorePermit) -> Slot {
        Slot {
            permit: Some(permit),
            limit: self.clone(),
        }
    }
}

/// Returns whether an error of `accept` may persist. It does not if a single client has
/// disconnected before its connection was accepted.
fn is_lasting(error: &io::Error) -> bool {
    !matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset
    )
}

/// The place of one connection within the limit. It is released when it is dropped.
pub struct Slot {
    permit: Option<OwnedSemaphorePermit>,
    limit: Arc<ConnectionLimit>,
}

impl Drop for Slot {
    fn drop(&mut self) {
        drop(self.permit.take());
        self.limit.check_recovery();
    }
}

/// A connection that counts towards its limit until it is dropped.
pub struct Limited<T> {
    stream: T,
    slot: Slot,
}

impl<T> Limited<T> {
    pub fn get_ref(&self) -> &T {
        &self.stream
    }

    /// Converts the connection, which keeps its slot.
    pub fn map<U>(self, change: impl FnOnce(T) -> U) -> Limited<U> {
        Limited {
            stream: change(self.stream),
            slot: self.slot,
        }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Limited<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Limited<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    async fn accept(limit: &Arc<ConnectionLimit>) -> Limited<()> {
        limit.accept(|_| Poll::Ready(Ok(()))).await
    }

    #[tokio::test(start_paused = true)]
    async fn connections_wait_at_the_limit_until_others_are_closed() {
        let limit = ConnectionLimit::new("test", 20);
        let mut open = Vec::new();
        for _ in 0..20 {
            open.push(accept(&limit).await);
        }
        assert!(!limit.is_reached());
        assert!(accept(&limit).now_or_never().is_none());
        assert!(limit.is_reached());
        open.pop();
        open.push(accept(&limit).now_or_never().expect("a free slot"));
        // One closed connection does not end the state; a tenth of the limit does.
        open.pop();
        assert!(limit.is_reached());
        open.truncate(17);
        assert!(limit.is_reached(), "a connection has just waited");
        sleep(RECOVERY_TIME).await;
        assert!(!limit.is_reached());
    }

    #[tokio::test(start_paused = true)]
    async fn retries_a_failed_accept() {
        let limit = ConnectionLimit::new("test", 1);
        let mut attempts = 0;
        let accepted = limit.accept(|_| {
            attempts += 1;
            Poll::Ready(match attempts {
                // EMFILE
                1..=3 => Err(io::Error::from_raw_os_error(24)),
                _ => Ok(()),
            })
        });
        let _open = accepted.await;
        assert_eq!(attempts, 4);
        assert!(!limit.is_failing.load(Relaxed));
    }
}
