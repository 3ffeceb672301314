//! Tells whether two members have applied the same entries. Their ids, terms and indexes can be
//! equal if they have not (docs/decisions/0072-one-history.md).
//!
//! `chain` records what a member applies, `difference` compares two such records, and `verdict`
//! decides which member must stop. They do no I/O. Guarantees: what only one member has recorded is
//! never a difference.

pub(crate) mod chain;
pub(crate) mod difference;
pub(crate) mod known;
pub(crate) mod marker;
#[cfg(test)]
mod tests;
pub(crate) mod verdict;
