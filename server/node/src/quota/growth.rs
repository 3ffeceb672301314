//! Determines how much a request adds, and whether that may exceed a limit.

use std::collections::BTreeMap;

use metastore_mvcc::{Growth, Store};
use metastore_proto::commandpb::command::Request;
use metastore_proto::etcdserverpb::{PutRequest, TxnRequest, request_op};

/// The key that kube-apiserver writes before each compaction. No quota applies to it while it is small.
pub(super) const COMPACTOR_KEY: &[u8] = b"compact_rev_key";
/// Maximum growth of an update that may use a reserve. The deletion of an object with a finalizer starts with such an update.
const MAX_SMALL_GROWTH_BYTES: u64 = 1 << 10;
/// A reserve has this fraction of its limit, and at least [`MIN_RESERVE_BYTES`].
const RESERVE_SHARE: u64 = 20;
const MIN_RESERVE_BYTES: u64 = 16 << 10;

/// Returns the puts of a request, from all branches. Of several puts of a key, it returns the largest one.
pub(super) fn puts(request: &Request) -> Vec<&PutRequest> {
    fn collect<'r>(txn: &'r TxnRequest, puts: &mut BTreeMap<&'r [u8], &'r PutRequest>) {
        for op in txn.success.iter().chain(&txn.failure) {
            match &op.request {
                Some(request_op::Request::RequestPut(put)) => {
                    let largest = puts.entry(&put.key).or_insert(put);
                    *largest = std::cmp::max_by_key(*largest, put, |put| put.value.len());
                }
                Some(request_op::Request::RequestTxn(nested)) => collect(nested, puts),
                _ => {}
            }
        }
    }
    match request {
        Request::Put(put) => vec![put],
        Request::Txn(txn) => {
            let mut puts = BTreeMap::new();
            collect(txn, &mut puts);
            puts.into_values().collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the puts of a request to which quotas apply.
pub(super) fn limited_puts(request: &Request) -> impl Iterator<Item = &PutRequest> {
    let is_exempt = |put: &PutRequest| {
        put.key == COMPACTOR_KEY && put.value.len() as u64 <= MAX_SMALL_GROWTH_BYTES
    };
    puts(request).into_iter().filter(move |put| !is_exempt(put))
}

pub(super) fn growth_of(put: &PutRequest, store: &Store) -> Growth {
    if put.ignore_value {
        return Growth::default();
    }
    store.growth(&put.key, put.value.len(), put.lease)
}

/// Lets small updates exceed a limit, by a bounded amount in total. It does not depend on how far other writes have
/// exceeded the limit, which may also have been lowered.
#[derive(Debug, Default)]
pub(super) struct Reserve {
    spent: u64,
    last_used: u64,
}

impl Reserve {
    /// Returns whether the reserve covers a growth beyond `limit`, of which `used` bytes are used, and spends it.
    pub(super) fn spend(&mut self, limit: u64, used: u64, growth: Growth) -> bool {
        let freed = self.last_used.saturating_sub(used);
        self.spent = self
            .spent
            .saturating_sub(freed)
            .min(used.saturating_sub(limit));
        self.last_used = used;
        let is_small = growth.keys == 0 && growth.bytes <= MAX_SMALL_GROWTH_BYTES;
        let is_covered =
            is_small && self.spent + growth.bytes <= (limit / RESERVE_SHARE).max(MIN_RESERVE_BYTES);
        if is_covered {
            self.spent += growth.bytes;
        }
        is_covered
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reserve_covers_a_bounded_sum_of_small_updates_and_is_refunded() {
        let update = |bytes| Growth { keys: 0, bytes };
        // The limit was lowered to half of what is used.
        let (mut reserve, limit, mut used) = (Reserve::default(), 1_000_000, 2_000_000);
        assert!(!reserve.spend(limit, used, update(1025)));
        assert!(!reserve.spend(limit, used, Growth { keys: 1, bytes: 50 }));
        let mut grow = |used: &mut u64| {
            while reserve.spend(limit, *used, update(1000)) {
                *used += 1000;
            }
        };
        grow(&mut used);
        assert_eq!(used, 2_050_000);
        used -= 3000;
        grow(&mut used);
        assert_eq!(used, 2_050_000);
    }
}
