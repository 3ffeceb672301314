//! The `metastore` binary: etcd's flags, environment and configuration file, the log, TLS, signals
//! and exit codes, and the wiring of all other crates.
//!
//! Guarantees that MetaStore can be started, monitored and stopped like etcd.

pub mod command;
pub mod config;
pub mod discovery;
pub mod file_budget;
pub mod flag;
mod freed_memory;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod init_daemon;
pub mod jwt;
pub mod logging;
pub mod memory_limit;
pub mod process;
pub mod profiles;
pub mod serve;
pub mod signal;
pub mod tcp_proxy;
pub mod trace_export;
pub mod version;

pub use metastore_time::{duration, moment};
