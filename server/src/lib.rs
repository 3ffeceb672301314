//! The library behind the `metastore` binary. It reads etcd's flags, variables and configuration
//! file, sets up the log, TLS and signals, chooses the exit codes, and connects all other crates.
//!
//! `serve` runs a member, and `command` has the subcommands, such as `snapshot` and `status`.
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
