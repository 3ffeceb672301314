//! Reads the raft log of a stopped etcd, and converts its entries to commands. An import needs the
//! log, because etcd's database may lack the newest entries.
//!
//! Guarantees: a log is read exactly as etcd reads it at its next start, including entries that
//! were replaced and a last record that was not written completely. Any other invalid data is an
//! error. Each entry is converted to at most one command, which depends only on the entry and on
//! the minimum TTL of leases. No file is changed. The crate reads neither etcd's database, nor does
//! it know which members continue the log.
//!
//! The formats are those of `server/storage/wal` and of `InternalRaftRequest` in etcd 3.5 to 3.7.

mod command;
mod configuration;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod log;
mod member_change;
mod message;
mod record;
mod segment;

#[cfg(any(test, feature = "testing"))]
pub mod testing;

pub use command::to_command;
pub use configuration::Configuration;
pub use error::Error;
pub use log::{LogEnd, Position, RaftLog};
pub use message::{HardState, RaftEntry};
pub use segment::last_segment;
