//! Checks that a transaction does not write a key twice. This is the last step of the validation of
//! a transaction, and runs once for each of its two branches.
//!
//! The module follows `checkIntervals` in `server/etcdserver/api/v3rpc/key.go`, including the order
//! of the checks. Only one branch of a nested transaction is executed, so both of its branches may
//! write the same key. As in etcd, the deletions of a nested transaction are not compared with the
//! puts of the nested transactions before it.

use std::collections::{BTreeMap, HashSet};

use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::{DeleteRangeRequest, RequestOp};

use crate::error::{self, RpcError};

/// In a branch with at most this many operations, the puts are compared in pairs, and no set is
/// built.
const MAX_PAIRWISE_PUTS: usize = 8;

/// Rejects a branch that puts a key twice, or puts a key that it deletes.
pub(super) fn check_branch(operations: &[RequestOp]) -> Result<(), RpcError> {
    if is_simple(operations) {
        return check_distinct_puts(operations);
    }
    writes(operations).map(|_| ())
}

/// Returns whether a branch is short, and has only ranges and puts.
fn is_simple(operations: &[RequestOp]) -> bool {
    let plain = |operation: &RequestOp| {
        matches!(
            operation.request,
            Some(Request::RequestRange(_) | Request::RequestPut(_))
        )
    };
    operations.len() <= MAX_PAIRWISE_PUTS && operations.iter().all(plain)
}

fn check_distinct_puts(operations: &[RequestOp]) -> Result<(), RpcError> {
    let mut rest = operations;
    while let [first, tail @ ..] = rest {
        rest = tail;
        let Some(key) = put_key(first) else { continue };
        if tail.iter().any(|other| put_key(other) == Some(key)) {
            return Err(error::DUPLICATE_KEY);
        }
    }
    Ok(())
}

fn put_key(operation: &RequestOp) -> Option<&[u8]> {
    match &operation.request {
        Some(Request::RequestPut(put)) => Some(&put.key),
        _ => None,
    }
}

/// All writes of a branch, including nested transactions.
#[derive(Default)]
struct Writes<'a> {
    puts: HashSet<&'a [u8]>,
    deletes: Deletes<'a>,
}

/// Collects the writes of a branch, and rejects the branch at the first conflict between them.
fn writes(operations: &[RequestOp]) -> Result<Writes<'_>, RpcError> {
    let mut all = Writes::default();
    for operation in operations {
        if let Some(Request::RequestDeleteRange(delete)) = &operation.request {
            all.deletes.add(delete);
        }
    }

    for operation in operations {
        let Some(Request::RequestTxn(nested)) = &operation.request else {
            continue;
        };
        let success = writes(&nested.success)?;
        let failure = writes(&nested.failure)?;
        for &key in &success.puts {
            all.put(key)?;
        }
        for &key in &failure.puts {
            // Only one of the two branches is executed, so both may put the same key.
            if success.puts.contains(key) {
                continue;
            }
            all.put(key)?;
        }
        all.deletes.merge(success.deletes);
        all.deletes.merge(failure.deletes);
    }

    for operation in operations {
        if let Some(key) = put_key(operation) {
            all.put(key)?;
        }
    }
    Ok(all)
}

impl<'a> Writes<'a> {
    /// Adds a put. Fails if the key is already put or deleted.
    fn put(&mut self, key: &'a [u8]) -> Result<(), RpcError> {
        if self.deletes.contains(key) || !self.puts.insert(key) {
            return Err(error::DUPLICATE_KEY);
        }
        Ok(())
    }
}

/// The keys that a branch deletes.
#[derive(Default)]
struct Deletes<'a> {
    /// The keys that are deleted one by one.
    keys: HashSet<&'a [u8]>,
    /// The deleted ranges as disjoint intervals. The map leads from the start of each to its end.
    ranges: BTreeMap<&'a [u8], &'a [u8]>,
}

impl<'a> Deletes<'a> {
    fn add(&mut self, delete: &'a DeleteRangeRequest) {
        if delete.range_end.is_empty() {
            self.keys.insert(&delete.key);
        } else {
            self.add_range(&delete.key, &delete.range_end);
        }
    }

    /// Adds a range, and merges it with the ranges that it touches.
    ///
    /// A range whose end is not greater than its start is empty. In this check etcd also takes the
    /// end "\0" literally, although it stands for "no upper bound".
    fn add_range(&mut self, begin: &'a [u8], end: &'a [u8]) {
        if begin >= end {
            return;
        }

        let mut begin = begin;
        let mut end = end;
        // If the previous range reaches the new one, the merged range starts with the previous one.
        // The loop below then removes it, and all further ranges that the merged one touches.
        if let Some((&previous_start, &previous_end)) = self.ranges.range(..=begin).next_back()
            && previous_end >= begin
        {
            begin = previous_start;
            end = end.max(previous_end);
        }

        while let Some((&next, &next_end)) = self.ranges.range(begin..=end).next() {
            end = end.max(next_end);
            self.ranges.remove(next);
        }
        self.ranges.insert(begin, end);
    }

    fn merge(&mut self, other: Self) {
        self.keys.extend(other.keys);
        for (begin, end) in other.ranges {
            self.add_range(begin, end);
        }
    }

    fn contains(&self, key: &[u8]) -> bool {
        let previous = self.ranges.range(..=key).next_back();
        self.keys.contains(key) || previous.is_some_and(|(_, &end)| key < end)
    }
}

#[cfg(test)]
mod tests {
    use metastore_proto::requests::{self, IntoOp};

    use super::*;

    fn put(key: &'static str) -> RequestOp {
        requests::put(key, "").op()
    }

    fn delete(key: &'static str, end: &'static str) -> RequestOp {
        requests::delete_range(key, end).op()
    }

    fn nested(success: &[RequestOp], failure: &[RequestOp]) -> RequestOp {
        requests::txn([], success.to_vec(), failure.to_vec()).op()
    }

    fn is_rejected(operations: &[RequestOp]) -> bool {
        check_branch(operations).is_err()
    }

    #[test]
    fn rejects_two_puts_of_a_key() {
        assert!(!is_rejected(&[put("a"), put("b")]));
        assert!(is_rejected(&[put("a"), put("b"), put("a")]));
        let many: Vec<_> = (0..20).map(|_| put("a")).collect();
        assert!(is_rejected(&many));
    }

    #[test]
    fn rejects_a_put_and_a_delete_of_a_key() {
        assert!(is_rejected(&[put("a"), delete("a", "")]));
        assert!(!is_rejected(&[put("b"), delete("a", "")]));
        assert!(is_rejected(&[delete("a", "c"), put("b")]));
        assert!(!is_rejected(&[delete("a", "c"), put("c")]));
        let overlapping = [delete("a", "c"), delete("b", "f"), delete("e", "k")];
        assert!(is_rejected(&[&overlapping[..], &[put("j")]].concat()));
    }

    #[test]
    fn accepts_overlapping_deletes() {
        let deletes = [delete("a", "c"), delete("b", ""), delete("a", "c")];
        assert!(!is_rejected(&deletes));
    }

    #[test]
    fn ignores_deletes_without_an_end() {
        assert!(!is_rejected(&[delete("a", "\0"), put("b")]));
        assert!(!is_rejected(&[delete("c", "a"), put("b")]));
    }

    #[test]
    fn accepts_the_same_key_in_both_branches() {
        let put_a = &[put("a")];
        assert!(!is_rejected(&[nested(put_a, put_a)]));
        assert!(!is_rejected(&[nested(put_a, &[delete("a", "")])]));
        assert!(is_rejected(&[nested(put_a, put_a), put("a")]));
        assert!(is_rejected(&[nested(put_a, &[]), nested(&[], put_a)]));
    }

    #[test]
    fn checks_puts_against_earlier_nested_deletes() {
        let (deleting, putting) = (nested(&[delete("a", "c")], &[]), nested(&[put("b")], &[]));
        assert!(is_rejected(&[deleting.clone(), putting.clone()]));
        assert!(!is_rejected(&[putting, deleting.clone()]));
        assert!(is_rejected(&[deleting, put("b")]));
    }

    #[test]
    fn checks_nested_puts_against_outer_deletes() {
        let putting = nested(&[put("b")], &[]);
        assert!(is_rejected(&[putting.clone(), delete("a", "c")]));
        assert!(is_rejected(&[nested(&[], &[putting]), delete("b", "")]));
    }
}
