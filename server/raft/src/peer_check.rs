//! Checks the members and processes with which this member exchanges messages, and stops this
//! member if they prove that its data is not that of the cluster. The modules `history` and
//! `process` keep the facts and make the decisions. The functions here apply them to the replica.
//!
//! - `history` checks leaders, candidates and reports against this member's history.
//! - `own_process` stops this process if it runs on a copy of a data directory.
//! - `hello` sends Hello requests, and passes each response through both of these checks.
//! - `admission` decides which process counts as another member.
//! - `twin_search` looks for another process with the ids of this one.

pub(crate) mod admission;
pub(crate) mod hello;
pub(crate) mod history;
pub(crate) mod own_process;
pub(crate) mod twin_search;
