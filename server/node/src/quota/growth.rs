//! Determines the *growth* of a command for the admission of writes: the keys and bytes that it
//! adds to the current data of each scope. The file also has the reserve, with which small updates
//! may exceed a limit.

use std::collections::BTreeMap;

use metastore_mvcc::{Growth, Store};
use metastore_proto::commandpb::Command;
use metastore_proto::etcdserverpb::PutRequest;

use crate::command_cost::{Measure, Operation, measure};

/// The key that kube-apiserver writes before each compaction. No quota applies to a put of this key
/// with a small value.
pub(super) const COMPACTOR_KEY: &[u8] = b"compact_rev_key";
/// The maximum growth of an update that may use a reserve. In Kubernetes, the deletion of an object
/// with a finalizer starts with such an update, so it must succeed in a full scope.
const MAX_SMALL_GROWTH_BYTES: u64 = 1 << 10;
/// The size of a scope's reserve is the scope's limit divided by this number, and at least
/// [`MIN_RESERVE_BYTES`].
const RESERVE_SHARE: u64 = 20;
const MIN_RESERVE_BYTES: u64 = 16 << 10;

/// The keys to which one limit applies.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scope {
    /// All current data of the store. This scope is used only if the store recovers at its quota by
    /// compacting.
    Store,
    /// The keys with a configured prefix. The value is the prefix's index in the configuration.
    Prefix(usize),
    /// The keys of the group with this prefix.
    Group(Box<[u8]>),
}

/// The growth of each scope to which a command adds something.
pub(super) type Growths = BTreeMap<Scope, Growth>;

/// Growths are measured scope by scope: `both` adds those of two parts of a command that are both
/// executed, and `either` takes the larger of two branches of a transaction.
impl Measure for Growths {
    fn both(self, other: Self) -> Self {
        merge(self, other, u64::both)
    }

    fn either(self, other: Self) -> Self {
        merge(self, other, u64::either)
    }
}

/// Combines the growths of two parts of a command, scope by scope.
fn merge(mut growths: Growths, others: Growths, combine: fn(u64, u64) -> u64) -> Growths {
    if growths.is_empty() {
        return others;
    }
    for (scope, other) in others {
        let growth = growths.entry(scope).or_default();
        growth.keys = combine(growth.keys, other.keys);
        growth.bytes = combine(growth.bytes, other.bytes);
    }
    growths
}

/// Measures the puts of a command with the function `of`. It skips a put to which no quota applies.
pub(super) fn measure_puts<M: Measure>(command: &Command, of: impl Fn(&PutRequest) -> M) -> M {
    let is_exempt = |put: &PutRequest| {
        put.key == COMPACTOR_KEY && put.value.len() as u64 <= MAX_SMALL_GROWTH_BYTES
    };
    measure(command, |operation| match operation {
        Operation::Put(put) if !is_exempt(put) => of(put),
        _ => M::default(),
    })
}

/// Returns what a put adds to the current data. A put with `ignore_value` keeps the value of an
/// existing key, and counts as adding nothing.
pub(super) fn growth_of(put: &PutRequest, store: &Store) -> Growth {
    if put.ignore_value {
        return Growth::default();
    }
    store.growth(&put.key, put.value.len(), put.lease)
}

/// An allowance with which small updates can exceed a limit, by a bounded amount in total. Only
/// these updates use it up. So it is available even if the scope is far above its limit for another
/// reason, for example because the limit was lowered.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Reserve {
    /// The bytes that small updates have added beyond the limit.
    spent: u64,
    /// The bytes that the scope used at the previous call of [`Self::spend`].
    last_used: u64,
}

impl Reserve {
    /// Returns whether the reserve covers a growth beyond `limit`, and if so, deducts the growth
    /// from the reserve. `used` is the current usage of the scope in bytes.
    pub(super) fn spend(&mut self, limit: u64, used: u64, growth: Growth) -> bool {
        // Space that was freed since the previous call refills the reserve. Also, the spent part is
        // never larger than the amount by which the scope exceeds its limit now.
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
