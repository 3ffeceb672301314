//! Tests the public interface of the store.
#![allow(clippy::unwrap_used, reason = "in a test a panic is the verdict")]

mod basics;
mod concurrency;
mod engine_errors;
mod etcd_hash;
mod large_deletion;
mod model;
mod naive;
mod recording;
mod slow_cursors;
mod support;
mod usage;
