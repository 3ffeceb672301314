//! The queue of the commands that wait for a log entry. Requests push their commands, and the
//! proposal sender takes them in batches, one batch for each entry.
//!
//! The member's own commands go first. The commands of clients are in two lanes, cheap and
//! expensive, which take turns. So a cheap command never shares an entry with an expensive one, and
//! at most two expensive entries are ahead of it.
//!
//! In each lane the connections get equal shares of the cost (start-time fair queueing). For that,
//! a lane has a virtual time, which is measured in cost, and commands are taken in the order of
//! their *start* in that time. Each command moves the start of its connection's next command on by
//! an amount that is called its *charge*. This delays the next command at most until the commands
//! that wait now have been taken, and not at all if the first command is never proposed.
//!
//! The number and size of the commands are limited, and so is the cost of a batch. The proposal
//! sender is woken once for many commands.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use metastore_proto::commandpb::Command;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::Notify;

use crate::error::ProposeError;
use crate::shared_state::waiters::Waiter;

/// Maximum number of waiting commands. More are rejected.
const MAX_QUEUED_COMMANDS: usize = 50_000;
/// A full queue has a reserve, which is its limits divided by this number. Only connections that
/// have little in the queue, and the member itself, may use it.
const RESERVE_SHARE: usize = 8;
/// A connection may use the reserve while its waiting commands cost less than this.
const MAX_RESERVE_BACKLOG: u64 = 1 << 20;
/// Cost from which a command is expensive.
const EXPENSIVE_COST: u64 = 64 << 10;
/// The fixed part of a command's charge, which is added to its cost.
const COMMAND_COST: u64 = 256;
/// Maximum cost of the commands in one entry. A command of a client counts as at most this cost,
/// because it then has an entry of its own anyway.
pub(crate) const MAX_ENTRY_COST: u64 = 1 << 20;
const MAX_BATCH_COMMANDS: usize = 4096;

/// Indexes of the lanes.
const CHEAP: usize = 0;
const EXPENSIVE: usize = 1;
const OWN: usize = 2;

/// The position of one client connection in the queue. Each connection has its own.
#[derive(Debug, Default)]
pub struct ProposalFlow {
    /// For each lane of clients, the virtual time at which the connection's last command ends.
    ends: [Arc<AtomicU64>; 2],
}

/// On whose behalf a command is proposed.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Submitter<'a> {
    /// This member itself, under any leader.
    Member,
    /// This member as the leader of a term. The command is valid only in that term.
    Leader(u64),
    /// A client, with the cost of applying the command in addition to its bytes.
    Client(&'a ProposalFlow, u64),
}

struct QueuedCommand {
    command: Command,
    waiter: Waiter,
    bytes: usize,
    /// The bytes of the command plus the work to apply it, in bytes that take as long to write.
    cost: u64,
    /// The virtual time at which the command's turn comes.
    start: u64,
    /// The virtual time by which the command has delayed the later commands of its connection.
    charge: u64,
    /// The virtual end time of the command's connection, if more than one batch was waiting in the
    /// lane, so that the order matters. That time is reduced by the charge if the command is
    /// removed without being proposed.
    payer: Option<Arc<AtomicU64>>,
    /// The only term in which this member may append the command as the leader; none for other
    /// commands.
    term: Option<u64>,
}

#[derive(Default)]
struct Lane {
    commands: VecDeque<QueuedCommand>,
    /// The virtual time: the start of the last command that was taken, or the end of that command
    /// if it was the last one in the lane.
    now: u64,
    /// The sum of the costs of the commands.
    cost: u64,
}

impl Lane {
    /// Returns whether all waiting commands fit into one batch.
    fn is_one_batch(&self, max_cost: u64) -> bool {
        self.cost <= max_cost && self.commands.len() <= MAX_BATCH_COMMANDS
    }

    /// Returns the charge for a new command. Each other connection is served that much before the
    /// next command of the same connection. The charge is therefore limited to the average cost of
    /// the waiting commands, so that the delay is at most what waits now.
    fn charge(&self, cost: u64) -> u64 {
        COMMAND_COST + cost.min(self.cost / self.commands.len().max(1) as u64)
    }

    /// Takes the commands for one batch. Adds their encoded size to `bytes`.
    fn take(&mut self, max_cost: u64, bytes: &mut usize) -> Batch {
        // If all commands fit, they keep the order of their arrival.
        if !self.is_one_batch(max_cost) {
            self.commands
                .make_contiguous()
                .sort_by_key(|queued| queued.start);
        }

        let count = self.commands.len().min(MAX_BATCH_COMMANDS);
        let mut batch = Batch {
            commands: Vec::with_capacity(count),
            waiters: Vec::with_capacity(count),
            term: None,
            cost: 0,
        };
        let mut end = self.now;
        // The first command is always taken. Further ones must fit, and be bound to the same term.
        while let Some(next) = self.commands.pop_front_if(|next| {
            let fits = batch.cost + next.cost <= max_cost && batch.commands.len() < count;
            batch.commands.is_empty() || fits && next.term == batch.term
        }) {
            *bytes += next.bytes;
            self.cost -= next.cost;
            self.now = self.now.max(next.start);
            end = end.max(next.start + next.charge);
            // If the client has given up before the command was proposed, it is dropped.
            if next.waiter.is_waiting() {
                batch.term = next.term;
                batch.cost += next.cost;
                batch.commands.push(next.command);
                batch.waiters.push(next.waiter);
            }
        }

        if self.commands.is_empty() {
            self.now = end;
        }
        batch
    }
}

#[derive(Default)]
struct Lanes {
    lanes: [Lane; 3],
    /// Encoded size of all commands.
    bytes: usize,
    /// Whether the expensive lane has the next turn, because the last batch of clients was cheap.
    is_expensive_next: bool,
    is_closed: bool,
}

impl Lanes {
    fn len(&self) -> usize {
        self.lanes.iter().map(|lane| lane.commands.len()).sum()
    }

    /// Removes each command for which `take` returns its waiter, and returns these waiters.
    fn remove(
        &mut self,
        mut take: impl FnMut(&mut QueuedCommand) -> Option<Waiter>,
    ) -> Vec<Waiter> {
        let mut removed = Vec::new();
        for lane in &mut self.lanes {
            lane.commands.retain_mut(|queued| {
                let Some(waiter) = take(queued) else {
                    return true;
                };
                self.bytes -= queued.bytes;
                lane.cost -= queued.cost;
                if let Some(end) = &queued.payer {
                    end.fetch_sub(queued.charge, Relaxed);
                }
                removed.push(waiter);
                false
            });
        }
        removed
    }
}

/// The commands for one entry.
pub(crate) struct Batch {
    pub(crate) commands: Vec<Command>,
    pub(crate) waiters: Vec<Waiter>,
    /// The only term in which this member may append the commands as the leader; none for other
    /// commands.
    pub(crate) term: Option<u64>,
    pub(crate) cost: u64,
}

pub(crate) struct Queue {
    queued: Mutex<Lanes>,
    filled: Notify,
    /// Maximum encoded size of the waiting commands. An empty queue accepts a command of any size.
    max_bytes: AtomicUsize,
}

impl Queue {
    pub(crate) fn new(max_bytes: usize) -> Self {
        Self {
            queued: Mutex::default(),
            filled: Notify::new(),
            max_bytes: AtomicUsize::new(max_bytes),
        }
    }

    pub(crate) fn set_max_bytes(&self, bytes: usize) {
        self.max_bytes.store(bytes, Relaxed);
    }

    /// Adds a command, or returns an error if the queue is full or closed.
    pub(crate) fn push(
        &self,
        command: Command,
        waiter: Waiter,
        submitter: Submitter<'_>,
    ) -> Result<(), ProposeError> {
        let bytes = command.encoded_len();
        let (flow, cost, term) = match submitter {
            Submitter::Member => (None, bytes as u64, None),
            Submitter::Leader(term) => (None, bytes as u64, Some(term)),
            Submitter::Client(flow, work) => {
                (Some(flow), MAX_ENTRY_COST.min(bytes as u64 + work), None)
            }
        };
        let lane = match flow {
            None => OWN,
            Some(_) if cost < EXPENSIVE_COST => CHEAP,
            Some(_) => EXPENSIVE,
        };
        let end = flow.map(|flow| &flow.ends[lane]);

        let mut queued = self.queued.lock();
        if queued.is_closed {
            return Err(ProposeError::Stopped);
        }

        let count = queued.len();
        let now = queued.lanes[lane].now;
        let start = end.map_or(0, |end| end.load(Relaxed).max(now));
        // The distance of `start` from the lane's time is what the connection has waiting already.
        let may_use_reserve = start.saturating_sub(now) < MAX_RESERVE_BACKLOG;
        let limit = |max: usize| {
            if may_use_reserve {
                max + max / RESERVE_SHARE
            } else {
                max
            }
        };
        if count > 0
            && (count >= limit(MAX_QUEUED_COMMANDS)
                || queued.bytes + bytes > limit(self.max_bytes.load(Relaxed)))
        {
            return Err(ProposeError::TooManyRequests);
        }

        queued.bytes += bytes;
        let lane = &mut queued.lanes[lane];
        let charge = lane.charge(cost);
        if let Some(end) = end {
            end.store(start + charge, Relaxed);
        }
        let payer = if lane.is_one_batch(MAX_ENTRY_COST) {
            None
        } else {
            end.cloned()
        };
        lane.cost += cost;
        lane.commands.push_back(QueuedCommand {
            command,
            waiter,
            bytes,
            cost,
            start,
            charge,
            payer,
            term,
        });

        drop(queued);
        if count == 0 {
            self.filled.notify_one();
        }
        Ok(())
    }

    /// Puts commands that were certainly not appended back at the front of the queue. That is the
    /// lane of the member's own commands, even for those of clients. The limits do not apply to
    /// them again.
    pub(crate) fn put_back(&self, batch: Batch) {
        let cost = batch.cost / batch.commands.len().max(1) as u64;
        let mut queued = self.queued.lock();
        if queued.is_closed {
            return;
        }

        for (command, waiter) in batch.commands.into_iter().zip(batch.waiters).rev() {
            let bytes = command.encoded_len();
            queued.bytes += bytes;
            let lane = &mut queued.lanes[OWN];
            lane.cost += cost;
            lane.commands.push_front(QueuedCommand {
                command,
                waiter,
                bytes,
                cost,
                start: 0,
                charge: 0,
                payer: None,
                term: batch.term,
            });
        }
        drop(queued);
        self.wake();
    }

    /// Drops all commands, and rejects later ones. Their callers get [`ProposeError::Stopped`].
    pub(crate) fn close(&self) {
        *self.queued.lock() = Lanes {
            is_closed: true,
            ..Lanes::default()
        };
        self.wake();
    }

    /// Wakes the proposal sender because there may be a leader now.
    pub(crate) fn wake(&self) {
        self.filled.notify_one();
    }

    /// Resolves when a command has been added to an empty queue, or after [`Self::wake`].
    pub(crate) async fn wait_non_empty(&self) {
        self.filled.notified().await;
    }

    /// Takes commands of up to `max_cost`, but at least one if there is any. All commands of a
    /// batch are bound to the same term, or to none.
    pub(crate) fn take_batch(&self, max_cost: u64) -> Option<Batch> {
        let queued = &mut *self.queued.lock();
        let order = if queued.is_expensive_next {
            [OWN, EXPENSIVE, CHEAP]
        } else {
            [OWN, CHEAP, EXPENSIVE]
        };

        for lane in order {
            if queued.lanes[lane].commands.is_empty() {
                continue;
            }
            let mut bytes = 0;
            let batch = queued.lanes[lane].take(max_cost, &mut bytes);
            queued.bytes -= bytes;
            if !batch.commands.is_empty() {
                if lane != OWN {
                    queued.is_expensive_next = lane == CHEAP;
                }
                return Some(batch);
            }
        }
        None
    }

    /// Fails the commands that are bound to a term other than `term`. That is the term in which
    /// this member leads, or none if it does not lead.
    pub(crate) fn drop_other_terms(&self, term: Option<u64>) {
        let outdated = self.queued.lock().remove(|queued| {
            let is_outdated = queued.term.is_some() && queued.term != term;
            is_outdated.then(|| queued.waiter.take())
        });
        for mut waiter in outdated {
            waiter.send(Err(ProposeError::TermEnded));
        }
    }

    /// Fails the commands that have waited for longer than `limit`, and drops the cancelled ones.
    /// `error` returns the error for the time at which a command was queued.
    pub(crate) fn expire(
        &self,
        now: Instant,
        limit: Duration,
        error: impl Fn(Instant) -> ProposeError,
    ) {
        let expired = self.queued.lock().remove(|queued| {
            let is_expired = queued.waiter.is_expired(now, limit) || !queued.waiter.is_waiting();
            is_expired.then(|| queued.waiter.take())
        });
        for mut waiter in expired {
            waiter.send(Err(error(waiter.since)));
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.queued.lock().len()
    }
}

#[cfg(test)]
mod tests;
