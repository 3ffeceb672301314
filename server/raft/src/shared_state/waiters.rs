//! The requests of this member that wait until their log entry is applied here. The proposal sender
//! registers them, and the task that applies entries completes them.
//!
//! Whichever member leads, a client gets its response when this member has applied the entry. So a
//! serializable read on the same endpoint returns the client's write. A batch of commands is
//! identified by its sequence number, which no other run of this member uses.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use metastore_state_machine::Outcome;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::error::ProposeError;

type OutcomeSender = oneshot::Sender<Result<Outcome, ProposeError>>;
pub(crate) type OutcomeReceiver = oneshot::Receiver<Result<Outcome, ProposeError>>;

/// The caller of one command.
pub(crate) struct Waiter {
    /// `None` after the caller has got its result, or was moved out.
    sender: Option<OutcomeSender>,
    /// When the command was queued.
    pub(crate) since: Instant,
}

impl Waiter {
    pub(crate) fn new(since: Instant) -> (Self, OutcomeReceiver) {
        let (sender, receiver) = oneshot::channel();
        let sender = Some(sender);
        (Self { sender, since }, receiver)
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.sender
            .as_ref()
            .is_some_and(|sender| !sender.is_closed())
    }

    pub(crate) fn send(&mut self, result: Result<Outcome, ProposeError>) {
        if let Some(sender) = self.sender.take() {
            // The client may have been disconnected.
            let _ = sender.send(result);
        }
    }

    pub(crate) fn is_expired(&self, now: Instant, limit: Duration) -> bool {
        now.saturating_duration_since(self.since) > limit
    }

    /// Moves the caller out of a list, so that it can get its error after the list's lock is
    /// released.
    pub(crate) fn take(&mut self) -> Self {
        let sender = self.sender.take();
        let since = self.since;
        Self { sender, since }
    }
}

struct Batch {
    sequence: u64,
    waiters: Vec<Waiter>,
}

/// The batches in flight, oldest first.
#[derive(Default)]
pub(crate) struct ProposalWaiters {
    batches: Mutex<VecDeque<Batch>>,
    /// The number of commands in all batches.
    waiting: AtomicUsize,
}

impl ProposalWaiters {
    /// Registers a batch before it is proposed. The sequence numbers must be ascending.
    pub(crate) fn register(&self, sequence: u64, waiters: Vec<Waiter>) {
        self.waiting.fetch_add(waiters.len(), Ordering::Relaxed);
        self.batches.lock().push_back(Batch { sequence, waiters });
    }

    /// Returns whether a client of this member waits for this batch.
    pub(crate) fn contains(&self, sequence: u64) -> bool {
        let batches = self.batches.lock();
        batches
            .binary_search_by_key(&sequence, |batch| batch.sequence)
            .is_ok()
    }

    /// Completes a batch with the outcomes of its commands, in their order.
    pub(crate) fn complete(&self, sequence: u64, outcomes: Vec<Outcome>) {
        let Some(waiters) = self.withdraw(sequence) else {
            return;
        };
        for (mut waiter, outcome) in waiters.into_iter().zip(outcomes) {
            waiter.send(Ok(outcome));
        }
    }

    pub(crate) fn fail(&self, sequence: u64, error: ProposeError) {
        for mut waiter in self.withdraw(sequence).into_iter().flatten() {
            waiter.send(Err(error));
        }
    }

    /// Removes a batch and returns its waiters, for example to propose its commands again after it
    /// was certainly not appended.
    pub(crate) fn withdraw(&self, sequence: u64) -> Option<Vec<Waiter>> {
        let mut batches = self.batches.lock();
        let index = batches
            .binary_search_by_key(&sequence, |batch| batch.sequence)
            .ok()?;
        let batch = batches.remove(index)?;
        self.waiting
            .fetch_sub(batch.waiters.len(), Ordering::Relaxed);
        Some(batch.waiters)
    }

    pub(crate) fn fail_all(&self, error: ProposeError) {
        let batches = std::mem::take(&mut *self.batches.lock());
        for batch in batches {
            self.fail_removed(batch, error);
        }
    }

    /// Fails the commands that have waited for longer than `limit`. `error` returns the error for
    /// the time at which a command was queued. A batch is removed when all its commands have
    /// failed.
    pub(crate) fn expire(
        &self,
        now: Instant,
        limit: Duration,
        error: impl Fn(Instant) -> ProposeError,
    ) {
        let mut expired = Vec::new();
        self.batches.lock().retain_mut(|batch| {
            let waiters = batch.waiters.iter_mut();
            let waiters =
                waiters.filter(|waiter| waiter.sender.is_some() && waiter.is_expired(now, limit));
            expired.extend(waiters.map(Waiter::take));

            let has_callers = batch.waiters.iter().any(|waiter| waiter.sender.is_some());
            if !has_callers {
                self.waiting
                    .fetch_sub(batch.waiters.len(), Ordering::Relaxed);
            }
            has_callers
        });

        for mut waiter in expired {
            waiter.send(Err(error(waiter.since)));
        }
    }

    fn fail_removed(&self, batch: Batch, error: ProposeError) {
        self.waiting
            .fetch_sub(batch.waiters.len(), Ordering::Relaxed);
        for mut waiter in batch.waiters {
            waiter.send(Err(error));
        }
    }

    /// Returns the number of commands in flight.
    pub(crate) fn len(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(waiters: &ProposalWaiters, sequence: u64, since: Instant) -> OutcomeReceiver {
        let (waiter, receiver) = Waiter::new(since);
        waiters.register(sequence, vec![waiter]);
        receiver
    }

    #[test]
    fn an_unknown_batch_is_ignored() {
        let waiters = ProposalWaiters::default();
        waiters.complete(7, Vec::new());
        waiters.fail(7, ProposeError::Stopped);
        assert!(!waiters.contains(7));
    }

    #[test]
    fn a_failed_batch_notifies_every_waiter_once() {
        let waiters = ProposalWaiters::default();
        let mut receiver = batch(&waiters, 1, Instant::now());
        assert!(waiters.contains(1));
        waiters.fail(1, ProposeError::Timeout);
        assert!(matches!(
            receiver.try_recv(),
            Ok(Err(ProposeError::Timeout))
        ));
        assert_eq!(waiters.len(), 0);
    }

    #[test]
    fn only_commands_past_the_limit_expire() {
        let waiters = ProposalWaiters::default();
        let start = Instant::now();
        let mut first = batch(&waiters, 1, start);
        let (old, mut old_receiver) = Waiter::new(start);
        let (young, mut second) = Waiter::new(start + Duration::from_secs(4));
        waiters.register(2, vec![young, old]);
        waiters.expire(
            start + Duration::from_secs(6),
            Duration::from_secs(5),
            |_| ProposeError::Timeout,
        );
        assert!(matches!(first.try_recv(), Ok(Err(ProposeError::Timeout))));
        assert!(matches!(
            old_receiver.try_recv(),
            Ok(Err(ProposeError::Timeout))
        ));
        assert!(second.try_recv().is_err());
        assert!(!waiters.contains(1) && waiters.contains(2));
    }

    #[test]
    fn fail_all_notifies_all_batches() {
        let waiters = ProposalWaiters::default();
        let receivers = [1, 2].map(|sequence| batch(&waiters, sequence, Instant::now()));
        waiters.fail_all(ProposeError::ConnectionLost);
        for mut receiver in receivers {
            let result = receiver.try_recv();
            assert!(matches!(result, Ok(Err(ProposeError::ConnectionLost))));
        }
        assert_eq!(waiters.len(), 0);
    }
}
