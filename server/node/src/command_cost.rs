//! Estimates the space that a command needs, and the work to apply it. The quota uses the space for
//! the admission of a write, and the queue of proposals uses the work to share its capacity among
//! clients. A command is *slow* if the time to apply it grows with the stored data.
//!
//! Guarantees: every measure of a transaction is that of its compares plus that of its larger
//! branch. This also holds for nested transactions.

use metastore_mvcc::Store;
use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest, request_op};
use metastore_state_machine::{StateView, query_from_request};

/// Bytes that etcd adds for each key and value (kvOverhead).
const KEY_VALUE_OVERHEAD: u64 = 256;
/// Bytes that etcd counts for a lease (leaseOverhead).
const LEASE_OVERHEAD: u64 = 64;
/// The work to visit one key of a range. The unit of all work is the time to write one byte.
const KEY_WORK: u64 = 64;
/// Reading this number of bytes takes as long as writing one byte.
const READ_BYTES_PER_WORK: u64 = 4;

/// A part of a command that needs space or work.
#[derive(Clone, Copy)]
pub(crate) enum Operation<'a> {
    Put(&'a PutRequest),
    Range(&'a RangeRequest),
    /// A deletion or a compare, with its key and the end of its range.
    Visit(&'a [u8], &'a [u8]),
    LeaseGrant,
    LeaseRevoke(i64),
}

/// A quantity that the operations of a command add up to.
pub(crate) trait Measure: Default {
    /// Returns the measure of two parts that are both executed.
    fn both(self, other: Self) -> Self;
    /// Returns an upper bound for two parts of which one is executed.
    fn either(self, other: Self) -> Self;
}

impl Measure for u64 {
    fn both(self, other: Self) -> Self {
        self + other
    }

    fn either(self, other: Self) -> Self {
        self.max(other)
    }
}

/// A `bool` measures whether any operation of a command has a property.
impl Measure for bool {
    fn both(self, other: Self) -> Self {
        self || other
    }

    fn either(self, other: Self) -> Self {
        self || other
    }
}

/// Returns the measure of a command. The function `of` returns the measure of a single operation.
#[inline]
pub(crate) fn measure<M: Measure>(command: &Command, of: impl Fn(Operation<'_>) -> M) -> M {
    match &command.request {
        Some(Request::Put(put)) => of(Operation::Put(put)),
        Some(Request::DeleteRange(delete)) => of(Operation::Visit(&delete.key, &delete.range_end)),
        Some(Request::Txn(txn)) => measure_txn(txn, &of),
        Some(Request::LeaseGrant(_)) => of(Operation::LeaseGrant),
        Some(Request::LeaseRevoke(revoke)) => of(Operation::LeaseRevoke(revoke.id)),
        _ => M::default(),
    }
}

fn measure_txn<M: Measure>(txn: &TxnRequest, of: &impl Fn(Operation<'_>) -> M) -> M {
    let of_op = |op: &RequestOp| match &op.request {
        Some(request_op::Request::RequestPut(put)) => of(Operation::Put(put)),
        Some(request_op::Request::RequestRange(range)) => of(Operation::Range(range)),
        Some(request_op::Request::RequestDeleteRange(delete)) => {
            of(Operation::Visit(&delete.key, &delete.range_end))
        }
        // Nested transactions count, unlike in etcd, where they can fill the disk despite the
        // quota.
        Some(request_op::Request::RequestTxn(nested)) => measure_txn(nested, of),
        None => M::default(),
    };

    let branch = |ops: &[RequestOp]| ops.iter().map(of_op).fold(M::default(), M::both);
    txn.compare
        .iter()
        .map(|compare| of(Operation::Visit(&compare.key, &compare.range_end)))
        .fold(branch(&txn.success).either(branch(&txn.failure)), M::both)
}

/// The part of a command's cost that is known without a look at the stored data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    /// etcd's estimate of the bytes that the command adds to the store.
    pub(crate) bytes: u64,
    /// Whether the time to apply the command grows with the stored data.
    pub(crate) is_slow: bool,
}

impl Summary {
    #[inline]
    pub(crate) fn of(command: &Command) -> Self {
        measure(command, |operation| Self {
            bytes: match operation {
                Operation::Put(put) => {
                    KEY_VALUE_OVERHEAD + (put.key.len() + put.value.len()) as u64
                }
                Operation::LeaseGrant => LEASE_OVERHEAD,
                _ => 0,
            },
            is_slow: match operation {
                Operation::Range(range) => !range.range_end.is_empty(),
                Operation::Visit(_, end) => !end.is_empty(),
                // A lease can have any number of keys.
                Operation::LeaseRevoke(_) => true,
                Operation::Put(_) | Operation::LeaseGrant => false,
            },
        })
    }
}

impl Measure for Summary {
    fn both(self, other: Self) -> Self {
        Self {
            bytes: self.bytes + other.bytes,
            is_slow: self.is_slow || other.is_slow,
        }
    }

    fn either(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.max(other.bytes),
            is_slow: self.is_slow || other.is_slow,
        }
    }
}

pub(crate) fn is_slow_command(command: &Command) -> bool {
    Summary::of(command).is_slow
}

/// Returns whether a command is rejected if the disk is full. The same commands are rejected if the
/// quota is exceeded. Compactions and deletions are accepted, because they release space.
pub(crate) fn needs_space(command: &Command) -> bool {
    Summary::of(command).bytes > 0
}

/// Returns the work to apply a slow command to the current data, as the number of bytes that take
/// as long to write.
pub(crate) fn work(command: &Command, store: &Store, view: &StateView) -> u64 {
    measure(command, |operation| match operation {
        Operation::Range(range) if !range.count_only => {
            let query = query_from_request(range.clone());
            // The limit reduces the work only if the scan can stop there. A range that is filtered,
            // or sorted by something other than the key, visits all its keys.
            let limit = if query.stops_at_limit() {
                query.max_keys() as u64
            } else {
                u64::MAX
            };
            range_work(&range.key, &range.range_end, limit, store)
        }
        Operation::Visit(key, end) => range_work(key, end, u64::MAX, store),
        Operation::LeaseRevoke(id) => view.lease_key_count(id) as u64 * KEY_WORK,
        _ => 0,
    })
}

/// Returns the work for up to `limit` keys of a range. The values are assumed to have the average
/// size of the group in which the range starts, or that of the whole store if the group is empty.
fn range_work(key: &[u8], end: &[u8], limit: u64, store: &Store) -> u64 {
    let group = store.group_usage(store.grouping().prefix(key));
    let average = group
        .bytes
        .checked_div(group.keys)
        .unwrap_or_else(|| store.in_use_bytes() / store.key_count().max(1) as u64);
    store.count_keys(key, end).min(limit) * (KEY_WORK + average / READ_BYTES_PER_WORK)
}

#[cfg(test)]
mod tests {
    use metastore_proto::requests::{IntoOp, command, delete_range, put, txn};

    use super::*;

    #[test]
    fn a_transaction_costs_its_more_expensive_branch() {
        let bytes = |request| Summary::of(&command(request)).bytes;
        let put = |bytes| put("k", vec![0; bytes]);
        let nested = txn([], [put(10).op()], []);
        let txn = txn([], [put(1).op()], [put(10).op(), nested.op()]);
        assert_eq!(bytes(Request::Txn(txn)), 2 * (256 + 1 + 10));
        assert_eq!(bytes(Request::Put(put(1))), 258);
    }

    #[test]
    fn only_range_deletions_are_slow_commands() {
        let is_slow = |request| is_slow_command(&command(request));
        assert!(!is_slow(Request::Put(put("", ""))));
        for (end, expected) in [("", false), ("b", true)] {
            let deletion = delete_range("a", end);
            let inner = txn([], [], [deletion.clone().op()]);
            let outer = txn([], [], [inner.clone().op()]);
            assert_eq!(is_slow(Request::DeleteRange(deletion)), expected);
            assert_eq!(is_slow(Request::Txn(inner)), expected);
            assert_eq!(is_slow(Request::Txn(outer)), expected);
        }
    }
}
