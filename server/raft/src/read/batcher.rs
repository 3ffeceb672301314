//! Lets all waiting linearizable reads of a member share one ReadIndex round, which asks the leader
//! for its commit index. The reads are woken at the end of the round. Lease renewals share their
//! confirmations of the leader in the same way.
//!
//! A read that arrives during a round waits for the next one, because the current round may have
//! fixed its log index before the read started (as etcd's linearizableReadLoop,
//! server/etcdserver/read/read.go). So raft handles one request per round trip, regardless of the
//! number of reads. If a round needs messages and there are many readers, it waits briefly for the
//! readers that have just been served. Otherwise the readers would split into two groups that
//! alternate, and would need twice as many rounds.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use crate::error::ReadError;

type Waiter = oneshot::Sender<Result<(), ReadError>>;

/// With fewer readers in a round, the next one starts without waiting.
const MIN_READERS_TO_WAIT: usize = 8;
const MAX_BATCH_WAIT: Duration = Duration::from_millis(1);

/// What a round costs, which decides whether it is worth waiting for more readers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RoundCost {
    /// The round needs no other member, so it starts at once.
    Local,
    /// The round needs messages to other members, so it may wait for more readers first.
    Messages,
}

impl RoundCost {
    pub(crate) fn with_voters(voters: usize) -> Self {
        if voters > 1 {
            Self::Messages
        } else {
            Self::Local
        }
    }
}

#[derive(Default)]
struct WaitingReaders {
    /// The readers of the next round.
    next: Vec<Waiter>,
    /// Whether a task runs rounds.
    running: bool,
    is_stopped: bool,
    /// The number of readers at which a waiting round starts; 0 if none waits.
    awaited: usize,
}

#[derive(Clone, Default)]
pub(crate) struct ReadIndexBatcher {
    state: Arc<Mutex<WaitingReaders>>,
    /// Notified when the awaited number of readers is reached.
    gathered: Arc<Notify>,
}

impl ReadIndexBatcher {
    /// Waits until a round that started after this call has succeeded.
    ///
    /// The first reader starts a task on `runtime`, which runs `round` for all readers, one round
    /// at a time.
    pub(crate) async fn wait_for_round<R, F>(
        &self,
        runtime: &tokio::runtime::Handle,
        cost: RoundCost,
        round: R,
    ) -> Result<(), ReadError>
    where
        R: Fn() -> F + Send + 'static,
        F: Future<Output = Result<(), ReadError>> + Send + 'static,
    {
        let (sender, receiver) = oneshot::channel();
        let was_running = {
            let mut state = self.state.lock();
            if state.is_stopped {
                return Err(ReadError::Stopped);
            }
            state.next.push(sender);
            if state.next.len() == state.awaited {
                self.gathered.notify_one();
            }
            std::mem::replace(&mut state.running, true)
        };

        if !was_running {
            runtime.spawn(self.clone().run(cost, round));
        }
        receiver.await.unwrap_or(Err(ReadError::Stopped))
    }

    /// Fails the waiting readers and all later ones, because the runtime may run no further round.
    pub(crate) fn stop(&self) {
        let mut state = self.state.lock();
        state.is_stopped = true;
        state.next.clear();
    }

    /// Runs rounds until no reader waits.
    async fn run<R, F>(self, cost: RoundCost, round: R)
    where
        R: Fn() -> F,
        F: Future<Output = Result<(), ReadError>>,
    {
        let mut served = 0;
        loop {
            if cost == RoundCost::Messages && served >= MIN_READERS_TO_WAIT {
                self.wait_for_readers(served, MAX_BATCH_WAIT).await;
            }

            let waiters = {
                let mut state = self.state.lock();
                state.awaited = 0;
                if state.next.is_empty() {
                    state.running = false;
                    return;
                }
                std::mem::take(&mut state.next)
            };

            served = waiters.len();
            let result = round().await;
            for waiter in waiters {
                // The reader may have been cancelled.
                let _ = waiter.send(result);
            }
        }
    }

    /// Waits until three quarters of the known readers want to read again, but at most for `limit`.
    /// The known readers are those that were just `served`, and those that wait.
    async fn wait_for_readers(&self, served: usize, limit: Duration) {
        {
            let mut state = self.state.lock();
            let expected = (served + state.next.len()) * 3 / 4;
            if state.next.len() >= expected {
                return;
            }
            state.awaited = expected;
        }
        // Readers that do not return in time are ignored.
        let _ = tokio::time::timeout(limit, self.gathered.notified()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use tokio::sync::Semaphore;

    #[tokio::test]
    async fn reads_that_arrive_during_a_round_share_the_next_one() {
        let batcher = ReadIndexBatcher::default();
        let rounds = Arc::new(AtomicUsize::new(0));
        let permits = Arc::new(Semaphore::new(0));
        let runtime = tokio::runtime::Handle::current();
        let round = {
            let (rounds, permits) = (rounds.clone(), permits.clone());
            move || {
                let (rounds, permits) = (rounds.clone(), permits.clone());
                async move {
                    rounds.fetch_add(1, Ordering::SeqCst);
                    permits.acquire().await.expect("open").forget();
                    Ok(())
                }
            }
        };
        let mut reads = Vec::new();
        for _ in 0..10 {
            let (batcher, runtime, round) = (batcher.clone(), runtime.clone(), round.clone());
            reads.push(tokio::spawn(async move {
                batcher
                    .wait_for_round(&runtime, RoundCost::Local, round)
                    .await
            }));
            tokio::task::yield_now().await;
        }
        permits.add_permits(2);
        for read in reads {
            assert_eq!(read.await.expect("joined"), Ok(()));
        }
        assert_eq!(rounds.load(Ordering::SeqCst), 2);
    }

    #[tokio::test]
    async fn a_waiting_round_starts_when_most_readers_have_returned() {
        let batcher = ReadIndexBatcher::default();
        batcher.state.lock().running = true;
        let waiting = {
            let batcher = batcher.clone();
            tokio::spawn(async move { batcher.wait_for_readers(12, Duration::from_secs(60)).await })
        };
        while batcher.state.lock().awaited == 0 {
            tokio::task::yield_now().await;
        }
        let runtime = tokio::runtime::Handle::current();
        for _ in 0..9 {
            let (batcher, runtime) = (batcher.clone(), runtime.clone());
            tokio::spawn(async move {
                batcher
                    .wait_for_round(&runtime, RoundCost::Messages, async || Ok(()))
                    .await
            });
        }
        waiting
            .await
            .expect("it does not wait for the last quarter");
        assert!(batcher.state.lock().next.len() >= 9);
    }

    #[tokio::test]
    async fn a_round_waits_only_briefly_for_expected_readers() {
        let batcher = ReadIndexBatcher::default();
        batcher
            .wait_for_readers(100, Duration::from_millis(1))
            .await;
        assert!(batcher.state.lock().next.is_empty());
        let runtime = tokio::runtime::Handle::current();
        let read = batcher.wait_for_round(&runtime, RoundCost::Messages, async || Ok(()));
        assert_eq!(read.await, Ok(()));
    }
}
