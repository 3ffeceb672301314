//! The commands that wait for a log entry.
//!
//! Their number and size are limited, and so is the size of a batch. The proposer is woken once for many commands.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use metastore_proto::commandpb::Command;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::Notify;

use crate::error::ProposeError;
use crate::shared_state::waiters::OutcomeSender;

/// Maximum number of waiting commands. More are rejected.
pub(crate) const MAX_QUEUED_COMMANDS: usize = 50_000;
/// Maximum encoded size of the waiting commands, so that a client that never waits for a response cannot exhaust the
/// memory. It is enough for 50,000 commands of 5 KiB, which is more than the disk writes in a second. An empty queue
/// accepts a command of any size.
pub(crate) const MAX_QUEUED_BYTES: usize = 256 << 20;

#[derive(Default)]
struct QueuedCommands {
    commands: VecDeque<QueuedCommand>,
    /// Encoded size of all commands.
    bytes: usize,
}

impl QueuedCommands {
    fn pop_front(&mut self) -> Option<QueuedCommand> {
        let first = self.commands.pop_front()?;
        self.bytes -= first.bytes;
        Some(first)
    }
}

struct QueuedCommand {
    command: Command,
    bytes: usize,
    sender: OutcomeSender,
    since: Instant,
    term: Option<u64>,
}

/// The commands for one entry.
pub(crate) struct Batch {
    pub(crate) commands: Vec<Command>,
    pub(crate) senders: Vec<OutcomeSender>,
    /// When the oldest command was queued.
    pub(crate) since: Instant,
    /// The only term in which this member may append them as the leader; none for the commands of clients.
    pub(crate) term: Option<u64>,
}

#[derive(Default)]
pub(crate) struct Queue {
    queued: Mutex<QueuedCommands>,
    filled: Notify,
}

impl Queue {
    /// Adds a command, or returns an error if the queue is full. With a `term`, the command is valid only in that term.
    pub(crate) fn push(
        &self,
        command: Command,
        sender: OutcomeSender,
        since: Instant,
        term: Option<u64>,
    ) -> Result<(), ProposeError> {
        let bytes = command.encoded_len();
        let was_empty = {
            let mut queued = self.queued.lock();
            let was_empty = queued.commands.is_empty();
            let is_full = queued.commands.len() >= MAX_QUEUED_COMMANDS
                || queued.bytes + bytes > MAX_QUEUED_BYTES;
            if is_full && !was_empty {
                return Err(ProposeError::TooManyRequests);
            }
            queued.bytes += bytes;
            queued.commands.push_back(QueuedCommand {
                command,
                bytes,
                sender,
                since,
                term,
            });
            was_empty
        };
        if was_empty {
            self.filled.notify_one();
        }
        Ok(())
    }

    /// Returns commands that were certainly not appended to the front. The limits do not apply to them again.
    pub(crate) fn put_back(&self, batch: Batch) {
        let Batch { since, term, .. } = batch;
        let mut queued = self.queued.lock();
        for (command, sender) in batch.commands.into_iter().zip(batch.senders).rev() {
            let bytes = command.encoded_len();
            queued.bytes += bytes;
            queued.commands.push_front(QueuedCommand {
                command,
                bytes,
                sender,
                since,
                term,
            });
        }
        drop(queued);
        self.wake();
    }

    /// Wakes the proposer because there may be a leader now.
    pub(crate) fn wake(&self) {
        self.filled.notify_one();
    }

    /// Resolves when a command has been added to an empty queue, or after [`Self::wake`].
    pub(crate) async fn wait_non_empty(&self) {
        self.filled.notified().await;
    }

    /// Takes up to `max_bytes` of commands, but at least one if there is any. All commands of a batch are bound to the
    /// same term, or to none.
    pub(crate) fn take_batch(&self, max_bytes: usize) -> Option<Batch> {
        let mut queued = self.queued.lock();
        let first = queued.commands.front()?;
        let (since, term) = (first.since, first.term);
        let count = queued.commands.len().min(4096);
        let mut batch = Batch {
            commands: Vec::with_capacity(count),
            senders: Vec::with_capacity(count),
            since,
            term,
        };
        let mut bytes = 0;
        while let Some(next) = queued.commands.front() {
            if batch.commands.is_empty() {
                batch.term = next.term;
            }
            bytes += next.bytes;
            let is_full = bytes > max_bytes || batch.commands.len() == count;
            if !batch.commands.is_empty() && (is_full || next.term != batch.term) {
                break;
            }
            let Some(next) = queued.pop_front() else {
                break;
            };
            // The client has given up before the command was proposed, so it is dropped.
            if next.sender.is_closed() {
                continue;
            }
            batch.commands.push(next.command);
            batch.senders.push(next.sender);
        }
        (!batch.commands.is_empty()).then_some(batch)
    }

    /// Drops the commands that are bound to another term than `term`, in which this member leads.
    pub(crate) fn drop_other_terms(&self, term: Option<u64>) {
        let is_outdated = |command: &QueuedCommand| command.term.is_some() && command.term != term;
        let outdated: VecDeque<QueuedCommand> = {
            let mut queued = self.queued.lock();
            if !queued.commands.iter().any(is_outdated) {
                return;
            }
            let all = std::mem::take(&mut queued.commands).into_iter();
            let (outdated, remaining) = all.partition(is_outdated);
            queued.commands = remaining;
            queued.bytes = queued.commands.iter().map(|command| command.bytes).sum();
            outdated
        };
        for command in outdated {
            let _ = command.sender.send(Err(ProposeError::TermEnded));
        }
    }

    /// Fails the commands that have waited for longer than `limit`. `error` returns the error for the time at which a
    /// command was queued.
    pub(crate) fn expire(
        &self,
        now: Instant,
        limit: Duration,
        error: impl Fn(Instant) -> ProposeError,
    ) {
        let pop_expired = || {
            let mut queued = self.queued.lock();
            let waited = now.saturating_duration_since(queued.commands.front()?.since);
            (waited > limit).then(|| queued.pop_front())?
        };
        while let Some(expired) = pop_expired() {
            let _ = expired.sender.send(Err(error(expired.since)));
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.queued.lock().commands.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_state::waiters::OutcomeReceiver;
    use metastore_proto::commandpb::command::Request;
    use metastore_proto::requests;
    use tokio::sync::oneshot;

    fn put(value: &bytes::Bytes) -> Command {
        requests::command(Request::Put(requests::put("", value.clone())))
    }

    #[test]
    fn limits_the_bytes_of_a_batch_but_takes_at_least_one_command() {
        let queue = Queue::default();
        let _waiting = ["1", "2", "3"].map(|value| push(&queue, value, None));
        assert_eq!(queue.take_batch(1).expect("one").commands.len(), 1);
        assert_eq!(queue.take_batch(1000).expect("two").commands.len(), 2);
        assert!(queue.take_batch(1000).is_none());
    }

    /// Adds commands until the queue is full, and returns their number.
    fn fill(queue: &Queue, value: &bytes::Bytes, since: Instant) -> usize {
        for count in 0.. {
            let (sender, _) = oneshot::channel();
            match queue.push(put(value), sender, since, None) {
                Ok(()) => {}
                Err(ProposeError::TooManyRequests) => return count,
                Err(error) => panic!("{error:?}"),
            }
        }
        unreachable!("the queue is unbounded")
    }

    #[test]
    fn the_queue_is_bounded_in_commands_and_bytes() {
        assert_eq!(
            fill(&Queue::default(), &b"short"[..].into(), Instant::now()),
            MAX_QUEUED_COMMANDS
        );
        // The commands share one value, which saves memory.
        let value = vec![0; 1 << 20].into();
        let queue = Queue::default();
        let since = Instant::now();
        let expected = MAX_QUEUED_BYTES / put(&value).encoded_len();
        assert_eq!(fill(&queue, &value, since), expected);
        // However the queue is emptied, it accepts the same number again.
        let limit = Duration::from_secs(1);
        queue.expire(since + limit * 2, limit, |_| ProposeError::Timeout);
        assert_eq!(fill(&queue, &value, since), expected);
        assert!(
            queue.take_batch(1).is_none(),
            "none of them has a waiting caller"
        );
        assert_eq!(fill(&queue, &value, since), expected);
    }

    #[test]
    fn an_empty_queue_accepts_a_command_of_any_size() {
        let value = vec![0; MAX_QUEUED_BYTES].into();
        assert_eq!(fill(&Queue::default(), &value, Instant::now()), 1);
    }

    #[test]
    fn a_cancelled_command_is_removed_from_the_queue() {
        let queue = Queue::default();
        drop(push(&queue, "cancelled", None));
        assert!(queue.take_batch(1000).is_none());
        assert_eq!(queue.len(), 0);
    }

    fn push(queue: &Queue, value: &'static str, term: Option<u64>) -> OutcomeReceiver {
        let (sender, receiver) = oneshot::channel();
        let command = put(&value.into());
        let pushed = queue.push(command, sender, Instant::now(), term);
        pushed.expect("free capacity");
        receiver
    }

    #[test]
    fn decisions_of_a_leader_have_separate_entries() {
        let queue = Queue::default();
        drop(push(&queue, "cancelled", Some(6)));
        let _waiting = [None, None, Some(7), Some(8), None].map(|term| push(&queue, "v", term));
        let batches = std::iter::from_fn(|| queue.take_batch(1000));
        let batches: Vec<_> = batches
            .map(|batch| (batch.term, batch.commands.len()))
            .collect();
        assert_eq!(batches, [(None, 2), (Some(7), 1), (Some(8), 1), (None, 1)]);
    }

    #[test]
    fn drops_only_decisions_of_other_terms() {
        let queue = Queue::default();
        let terms = [Some(7), None, Some(8)];
        let mut queued = terms.map(|term| push(&queue, "v", term));
        let bytes = queue.queued.lock().bytes;
        queue.drop_other_terms(Some(8));
        assert_eq!(queue.len(), 2);
        assert_eq!(queue.queued.lock().bytes, bytes / 3 * 2);
        queue.drop_other_terms(None);
        let results = queued.each_mut().map(|receiver| receiver.try_recv());
        let is_term_ended =
            |result: &Result<Result<_, _>, _>| matches!(result, Ok(Err(ProposeError::TermEnded)));
        assert_eq!(results.each_ref().map(is_term_ended), [true, false, true]);
        let remaining = queue.take_batch(1000).expect("the command of a client");
        assert_eq!((remaining.term, remaining.commands.len()), (None, 1));
    }

    #[test]
    fn commands_that_were_not_appended_are_returned_to_the_front() {
        let queue = Queue::default();
        let _waiting = ["first", "second"].map(|value| push(&queue, value, None));
        let first = queue.take_batch(1).expect("a batch");
        queue.put_back(first);
        let batch = queue.take_batch(1000).expect("a batch");
        let expected = ["first", "second"].map(|value| put(&value.into()));
        assert_eq!(batch.commands, expected);
        assert_eq!(queue.queued.lock().bytes, 0);
    }
}
