//! A test suite for etcd and MetaStore. Each case runs against both, and their complete responses are compared.
//!
//! A case is a function over a [`Session`], a connection that records requests and responses as a transcript.
//! [`check`] runs it on a new etcd and on a new MetaStore of each engine and size, and compares the transcripts under
//! [`mask::MASK`], the only list of fields that may differ. A case asserts additional rules itself, so that etcd is
//! tested against them too.
//!
//! Depends on etcd's API and rules, but not on MetaStore's implementation.

mod bug;
pub mod coverage;
pub mod differential;
pub mod errors;
mod generate;
mod keepalive;
pub mod mask;
mod reference;
mod render;
mod responses;
mod runner;
mod server_stream;
mod session;
mod slow_reader;
mod transcript;
mod watch_stream;
mod wire;

pub use bug::Bug;
pub use keepalive::KeepAlive;
pub use metastore_harness::requests as build;
pub use reference::{repeat_if_etcd, start_cluster};
pub use runner::{
    Endpoint, SHORT_TTL, Setup, check, check_with, runtime, sizes, targets, time_limit,
};
pub use server_stream::ServerStream;
pub use session::{Session, expect, fails};
pub use transcript::{Difference, Entry, Transcript};
pub use watch_stream::{WatchStream, labelled};
pub use wire::{method_messages, methods};
