//! The timeout for the headers of an HTTP/1.1 request on the client port.
//!
//! hyper starts its timeout as soon as a connection waits for a request. Each connection therefore
//! gives hyper a [`HeaderTimer`], which counts only from the first byte of a request. So clients
//! may keep idle connections open, as with etcd.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use hyper::rt::{Sleep, Timer};

/// Timeout for the headers of an HTTP/1.1 request, as in etcd.
pub(crate) const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(300);

/// The timer with which hyper starts the timeout of each request.
#[derive(Clone, Default)]
pub(crate) struct HeaderTimer {
    /// Whether data has arrived since the connection began to wait for the current request.
    has_received: Arc<AtomicBool>,
}

impl HeaderTimer {
    /// Records that data has arrived. The connection must call this after each read.
    pub(crate) fn received(&self) {
        self.has_received.store(true, Relaxed);
    }
}

impl Timer for HeaderTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(Instant::now() + duration)
    }

    /// hyper calls this when the connection starts to wait for a request.
    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        self.has_received.store(false, Relaxed);
        Box::pin(HeaderTimeout {
            sleep: Box::pin(tokio::time::sleep_until(deadline.into())),
            has_received: self.has_received.clone(),
            has_begun: false,
        })
    }
}

/// A future that checks once in each period of [`HEADER_READ_TIMEOUT`] whether a request has begun.
/// It resolves between one and two periods after the first byte of the request. hyper drops it when
/// the headers are complete, and otherwise closes the connection when it resolves.
struct HeaderTimeout {
    sleep: Pin<Box<tokio::time::Sleep>>,
    has_received: Arc<AtomicBool>,
    /// Whether the request had begun at the end of the last period.
    has_begun: bool,
}

impl Sleep for HeaderTimeout {}

impl Future for HeaderTimeout {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        loop {
            ready!(self.sleep.as_mut().poll(context));
            if self.has_begun {
                return Poll::Ready(());
            }
            self.has_begun = self.has_received.load(Relaxed);
            let next = tokio::time::Instant::now() + HEADER_READ_TIMEOUT;
            self.sleep.as_mut().reset(next);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_partially_received_requests_time_out() {
        let timer = HeaderTimer::default();
        let mut timeout = timer.sleep(HEADER_READ_TIMEOUT);
        let hour = Duration::from_secs(3600);
        assert!(tokio::time::timeout(hour, timeout.as_mut()).await.is_err());
        timer.received();
        let since = tokio::time::Instant::now();
        timeout.await;
        let waited = since.elapsed();
        assert!((HEADER_READ_TIMEOUT..=2 * HEADER_READ_TIMEOUT).contains(&waited));
        // The next request has a separate timeout.
        assert!(timer.sleep(Duration::ZERO).now_or_never().is_none());
    }
}
