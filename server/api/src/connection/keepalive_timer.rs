//! The timer that each client connection gives to hyper for the keepalive pings of HTTP/2.
//!
//! A ping to a slow client waits behind the responses. With an ordinary timer, hyper would close
//! the connection because the ping is not acknowledged in time. As in grpc-go, any data from the
//! client shows that it is alive: with this timer, such data restarts the current wait.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper::rt::{Sleep, Timer};
use parking_lot::Mutex;
use tokio::time::Instant;

#[derive(Clone)]
pub(crate) struct KeepaliveTimer {
    last_read: Arc<Mutex<Instant>>,
}

impl KeepaliveTimer {
    pub(crate) fn new() -> Self {
        let last_read = Arc::new(Mutex::new(Instant::now()));
        Self { last_read }
    }

    /// Records that data has arrived. The connection must call this after each read.
    pub(crate) fn received(&self) {
        *self.last_read.lock() = Instant::now();
    }
}

impl Timer for KeepaliveTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        Box::pin(Silence {
            sleep: Box::pin(tokio::time::sleep(duration)),
            duration,
            last_read: self.last_read.clone(),
        })
    }

    fn sleep_until(&self, deadline: std::time::Instant) -> Pin<Box<dyn Sleep>> {
        self.sleep(deadline.saturating_duration_since(self.now()))
    }

    fn now(&self) -> std::time::Instant {
        Instant::now().into_std()
    }
}

/// A future that resolves when nothing has been received for `duration`.
struct Silence {
    sleep: Pin<Box<tokio::time::Sleep>>,
    duration: Duration,
    last_read: Arc<Mutex<Instant>>,
}

impl Sleep for Silence {}

impl Future for Silence {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        loop {
            ready!(self.sleep.as_mut().poll(context));
            let deadline = *self.last_read.lock() + self.duration;
            if deadline <= self.sleep.deadline() {
                return Poll::Ready(());
            }
            self.sleep.as_mut().reset(deadline);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn received_data_restarts_the_wait() {
        let (timer, start) = (KeepaliveTimer::new(), Instant::now());
        let silence = timer.sleep_until(timer.now() + Duration::from_secs(10));
        let client = async {
            for _ in 0..3 {
                tokio::time::sleep(Duration::from_secs(8)).await;
                timer.received();
            }
        };
        tokio::join!(silence, client);
        assert_eq!(start.elapsed().as_secs(), 34);
    }
}
