//! Coordination among processes that share a cluster of MetaStore or etcd: sessions, mutexes,
//! elections, and software transactional memory.
//!
//! Uses the same keys as etcd's Go package `client/v3/concurrency`: a lock or an election of this
//! crate and one of the same name in that package, or of `etcdctl lock` and `etcdctl elect`,
//! exclude each other.
//!
//! Guarantees: a lock or leadership ends on the server when the lease of its session expires at the
//! latest, and [`Session::lost`] resolves no later than that. A waiter watches only its
//! predecessor. A dropped guard releases its lock.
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
