//! Tests of the write-ahead log: against a model, with corrupt files, killed processes, concurrent readers and a full
//! disk.

#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "in a test a panic is the verdict"
)]

mod corruption;
mod crash;
mod disk_space;
mod full_disk;
mod invariants;
mod model;
mod readers;
mod support;
