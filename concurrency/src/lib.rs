//! Coordination among processes that share a cluster of MetaStore or etcd: sessions, mutexes,
//! elections, and software transactional memory.
//!
//! The crate uses the same keys as etcd's Go package `client/v3/concurrency`. So a lock or an
//! election of this crate excludes one of the same name in that package, or in `etcdctl lock` and
//! `etcdctl elect`.
//!
//! Guarantees:
//!
//! - A lock or leadership ends on the server at the latest when the lease of its session expires,
//!   and [`Session::lost`] resolves no later than that.
//! - Of the other sessions in a queue, a waiting session watches only its predecessor.
//! - A dropped `MutexGuard` releases its lock. `Guard` is a former name of that type.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use etcd_client::Client;
//! use metastore_concurrency::{Mutex, Session};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::connect(["http://127.0.0.1:2379"], None).await?;
//! let session = Session::open(client, Duration::from_secs(10)).await?;
//! let guard = Mutex::new(&session, "jobs/cleanup").lock().await?;
//! // No other session holds the lock now.
//! guard.unlock().await?;
//! session.close().await?;
//! # Ok(())
//! # }
//! ```

#![warn(missing_docs)]

mod election;
mod error;
mod mutex;
mod queue_key;
mod session;
mod stm;
#[cfg(test)]
mod unresponsive_server;

pub use election::{Election, Leadership};
pub use error::Error;
pub use mutex::{Guard, Mutex, MutexGuard};
pub use session::Session;
pub use stm::{Isolation, Stm, transact};
