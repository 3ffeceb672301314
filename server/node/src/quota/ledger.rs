//! Decides whether a write fits into the limits of its scopes, together with the writes *in
//! flight*: those that this member has admitted and not yet applied. The admission calls the ledger
//! for each write that is near a limit. A write's *growth* is what it adds to a scope.
//!
//! Guarantees: a write is rejected only because of applied data. The writes in flight may turn out
//! to add nothing, for example if a transaction's compare fails, so they can only make a write
//! wait. The writes in flight of other members are not known.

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
    /// Creates a level. Without a limit, it gets `u64::MAX`, which no usage reaches.
    pub(super) fn new(used: u64, limit: Option<u64>) -> Self {
        let limit = limit.unwrap_or(u64::MAX);
        Self { used, limit }
    }

    /// Returns whether `growth` fits beside the usage and the growth that is `in_flight`. A growth
    /// of 0 always fits, even above the limit.
    fn has_room(self, growth: u64, in_flight: u64) -> bool {
        growth == 0 || self.used + in_flight + growth <= self.limit
    }
}

/// The limits of one scope, and their usage.
pub(super) struct Levels {
    pub(super) keys: Level,
    pub(super) bytes: Level,
    /// Whether small updates may exceed the limit of bytes, by using the scope's reserve.
    pub(super) has_reserve: bool,
}

/// A limit that a write would exceed.
pub(super) struct Excess {
    pub(super) scope: Scope,
    pub(super) unit: &'static str,
    pub(super) level: Level,
}

pub(super) enum Fit {
    /// The write can be admitted. The value has the reserves that the write uses, in their state
    /// after the write.
    Fits(BTreeMap<Scope, Reserve>),
    /// The write must wait for this scope. Either it fits only if writes in flight add nothing, or
    /// earlier writes already wait for the scope.
    Waits(Scope),
    /// The write does not fit beside the applied data.
    Exceeds(Excess),
}

#[derive(Default)]
pub(super) struct Ledger {
    /// The sum of the growths of the writes in flight, for each scope.
    in_flight: BTreeMap<Scope, Growth>,
    /// The reserves of the scopes that have reached their limit.
    reserves: BTreeMap<Scope, Reserve>,
}

impl Ledger {
    /// Checks a write with these `growths`, without changing the ledger. `levels` returns the
    /// limits and the usage of a scope, and `is_behind` returns whether earlier writes wait for
    /// room in a scope.
    pub(super) fn check(
        &self,
        growths: &Growths,
        levels: impl Fn(&Scope) -> Levels,
        is_behind: impl Fn(&Scope) -> bool,
    ) -> Fit {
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

            // A small update may use the reserve, and then need not wait for other writes.
            let mut reserve = self.reserves.get(scope).copied().unwrap_or_default();
            if has_reserve && reserve.spend(bytes.limit, bytes.used, *growth) {
                reserves.insert(scope.clone(), reserve);
                continue;
            }

            // Reject the write if it would not fit even without the writes in flight.
            for (unit, level, added) in
                [("keys", keys, growth.keys), ("bytes", bytes, growth.bytes)]
            {
                if !level.has_room(added, 0) {
                    let scope = scope.clone();
                    return Fit::Exceeds(Excess { scope, unit, level });
                }
            }

            // The write has to wait, unless it exceeds the limit of a later scope.
            contended.get_or_insert(scope);
        }

        match contended {
            Some(scope) => Fit::Waits(scope.clone()),
            None => Fit::Fits(reserves),
        }
    }

    /// Counts a write that fits as in flight, and stores the `reserves` of its [`Fit`]. In its
    /// other scopes the write fits without a reserve, which shows that they have room again. So
    /// their reserves are reset to the full amount.
    pub(super) fn add(&mut self, growths: &Growths, reserves: BTreeMap<Scope, Reserve>) {
        for (scope, growth) in growths {
            *self.in_flight.entry(scope.clone()).or_default() += *growth;
            self.reserves.remove(scope);
        }
        self.reserves.extend(reserves);
    }

    /// Stops counting a write as in flight.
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
