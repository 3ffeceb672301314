//! The requests of this member that wait until their log entry is applied here.
//!
//! Regardless of the leader, a client gets its response when this member has applied the entry. So a serializable read
//! on the same endpoint returns its write. Batches are identified by their sequence number, which no other run of this
//! member uses.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use metastore_state_machine::Outcome;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::error::ProposeError;

pub(crate) type OutcomeSender = oneshot::Sender<Result<Outcome, ProposeError>>;
pub(crate) type OutcomeReceiver = oneshot::Receiver<Result<Outcome, ProposeError>>;

struct Batch {
    sequence: u64,
    since: Instant,
    senders: Vec<OutcomeSender>,
}

/// The batches in flight, oldest first.
#[derive(Default)]
pub(crate) struct ProposalWaiters {
    batches: Mutex<VecDeque<Batch>>,
    waiting: AtomicUsize,
}

impl ProposalWaiters {
    /// Registers a batch before it is proposed. The sequence numbers must be ascending.
    pub(crate) fn register(&self, sequence: u64, since: Instant, senders: Vec<OutcomeSender>) {
        self.waiting.fetch_add(senders.len(), Ordering::Relaxed);
        self.batches.lock().push_back(Batch {
            sequence,
            since,
            senders,
        });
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
        let Some(senders) = self.withdraw(sequence) else {
            return;
        };
        for (sender, outcome) in senders.into_iter().zip(outcomes) {
            // The client may have been disconnected.
            let _ = sender.send(Ok(outcome));
        }
    }

    pub(crate) fn fail(&self, sequence: u64, error: ProposeError) {
        for sender in self.withdraw(sequence).into_iter().flatten() {
            let _ = sender.send(Err(error));
        }
    }

    /// Removes a batch that was certainly not appended, so that it can be proposed again.
    pub(crate) fn withdraw(&self, sequence: u64) -> Option<Vec<OutcomeSender>> {
        let mut batches = self.batches.lock();
        let index = batches
            .binary_search_by_key(&sequence, |batch| batch.sequence)
            .ok()?;
        let batch = batches.remove(index)?;
        self.waiting
            .fetch_sub(batch.senders.len(), Ordering::Relaxed);
        Some(batch.senders)
    }

    pub(crate) fn fail_all(&self, error: ProposeError) {
        let batches = std::mem::take(&mut *self.batches.lock());
        for batch in batches {
            self.fail_removed(batch, error);
        }
    }

    /// Fails the batches that have waited for longer than `limit`.
    pub(crate) fn expire(
        &self,
        now: Instant,
        limit: Duration,
        error: impl Fn(Instant) -> ProposeError,
    ) {
        let is_expired = |oldest: &mut Batch| now.saturating_duration_since(oldest.since) > limit;
        let pop_expired = || self.batches.lock().pop_front_if(is_expired);
        while let Some(batch) = pop_expired() {
            let error = error(batch.since);
            self.fail_removed(batch, error);
        }
    }

    fn fail_removed(&self, batch: Batch, error: ProposeError) {
        self.waiting
            .fetch_sub(batch.senders.len(), Ordering::Relaxed);
        for sender in batch.senders {
            let _ = sender.send(Err(error));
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
        let (sender, receiver) = oneshot::channel();
        waiters.register(sequence, since, vec![sender]);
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
    fn only_batches_past_the_limit_expire() {
        let waiters = ProposalWaiters::default();
        let start = Instant::now();
        let mut first = batch(&waiters, 1, start);
        let mut second = batch(&waiters, 2, start + Duration::from_secs(4));
        waiters.expire(
            start + Duration::from_secs(6),
            Duration::from_secs(5),
            |_| ProposeError::Timeout,
        );
        assert!(matches!(first.try_recv(), Ok(Err(ProposeError::Timeout))));
        assert!(second.try_recv().is_err());
        assert_eq!(waiters.len(), 1);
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
