//! Decides whether a write fits into the limits of its scopes, beside the writes in flight.
//!
//! Guarantees: only applied data rejects a write. The writes in flight may add nothing, so they can
//! only make it wait. Those of other members are not known.

use std::collections::BTreeMap;

use metastore_mvcc::Growth;

use super::growth::{Growths, Reserve, Scope};

/// A limit of keys or bytes, and how much of it the applied data uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Level {
    pub(super) used: u64,
    pub(super) limit: u64,
}

impl Level {
    pub(super) fn new(used: u64, limit: Option<u64>) -> Self {
        let limit = limit.unwrap_or(u64::MAX);
        Self { used, limit }
    }

    fn has_room(self, growth: u64, in_flight: u64) -> bool {
        growth == 0 || self.used + in_flight + growth <= self.limit
    }
}

/// The state of one scope.
pub(super) struct Levels {
    pub(super) keys: Level,
    pub(super) bytes: Level,
    /// Whether small updates can exceed the limit of bytes.
    pub(super) has_reserve: bool,
}

/// A limit that a write would exceed.
pub(super) struct Excess {
    pub(super) scope: Scope,
    pub(super) unit: &'static str,
    pub(super) level: Level,
}

pub(super) enum Verdict {
    /// With the reserves that the write uses, as they are afterwards.
    Fits(BTreeMap<Scope, Reserve>),
    Waits(Scope),
    Exceeds(Excess),
}

#[derive(Default)]
pub(super) struct Ledger {
    in_flight: BTreeMap<Scope, Growth>,
    /// The reserves of the scopes that have reached their limit.
    reserves: BTreeMap<Scope, Reserve>,
}

impl Ledger {
    /// `is_behind` returns whether earlier writes wait for the room in a scope.
    pub(super) fn check(
        &self,
        growths: &Growths,
        levels: impl Fn(&Scope) -> Levels,
        is_behind: impl Fn(&Scope) -> bool,
    ) -> Verdict {
        let mut reserves = BTreeMap::new();
        let mut contended = None;
        for (scope, growth) in growths {
            let Levels {
                keys,
                bytes,
                has_reserve,
            } = levels(scope);
            let in_flight = self.in_flight.get(scope).copied().unwrap_or_default();
            if keys.has_room(growth.keys, in_flight.keys)
                && bytes.has_room(growth.bytes, in_flight.bytes)
                && !is_behind(scope)
            {
                continue;
            }
            let mut reserve = self.reserves.get(scope).copied().unwrap_or_default();
            if has_reserve && reserve.spend(bytes.limit, bytes.used, *growth) {
                reserves.insert(scope.clone(), reserve);
                continue;
            }
            for (unit, level, added) in
                [("keys", keys, growth.keys), ("bytes", bytes, growth.bytes)]
            {
                if !level.has_room(added, 0) {
                    let scope = scope.clone();
                    return Verdict::Exceeds(Excess { scope, unit, level });
                }
            }
            contended.get_or_insert(scope);
        }
        contended
            .cloned()
            .map_or(Verdict::Fits(reserves), Verdict::Waits)
    }

    /// Counts a write that fits as in flight.
    pub(super) fn add(&mut self, growths: &Growths, reserves: BTreeMap<Scope, Reserve>) {
        for (scope, growth) in growths {
            *self.in_flight.entry(scope.clone()).or_default() += *growth;
            self.reserves.remove(scope);
        }
        self.reserves.extend(reserves);
    }

    pub(super) fn remove(&mut self, growths: &Growths) {
        for (scope, growth) in growths {
            if let Some(sum) = self.in_flight.get_mut(scope) {
                sum.keys -= growth.keys;
                sum.bytes -= growth.bytes;
                if *sum == Growth::default() {
                    self.in_flight.remove(scope);
                }
            }
        }
    }
}
