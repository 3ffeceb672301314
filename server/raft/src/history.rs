//! Tells whether two members have applied the same entries. After a data directory was emptied or
//! rolled back, their ids, terms and indexes can be equal although the entries differ
//! (docs/decisions/0072-one-history.md).
//!
//! `chain` records what a member applies, `difference` compares two such records, and `verdict`
//! decides which member must stop. `known` makes the comparison for a repair. These modules do no
//! I/O. `marker` is the file that keeps a stopped member from starting again. `check` and
//! `restore_check` keep what a running member has found out. The module `peer_check` applies all
//! this to the messages of other members.
//!
//! Guarantees: entries that only one of the members has recorded never count as a difference.

pub(crate) mod chain;
pub(crate) mod check;
pub(crate) mod difference;
pub(crate) mod known;
pub(crate) mod marker;
pub(crate) mod restore_check;
#[cfg(test)]
mod tests;
pub(crate) mod verdict;
