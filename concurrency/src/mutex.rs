//! A distributed mutex, which the sessions of an application acquire in the order of their
//! requests. Each request has a key in a queue (`queue_key.rs`), and the owner of the oldest key
//! holds the lock.

use etcd_client::Compare;

use crate::queue_key::QueueKey;
use crate::{Error, Session};

/// A distributed mutex with a name.
///
/// ```no_run
/// use etcd_client::{Txn, TxnOp};
/// use metastore_concurrency::{Error, Mutex, Session};
///
/// # async fn example(session: &Session) -> Result<(), Error> {
/// let mutex = Mutex::new(session, "jobs/cleanup");
/// let Some(guard) = mutex.try_lock().await? else {
///     return Ok(()); // Another session holds the lock.
/// };
/// // The transaction succeeds only while the lock is held.
/// let report = TxnOp::put("last-cleanup", "today", None);
/// let report = Txn::new().when([guard.is_owner()]).and_then([report]);
/// let written = session.client().kv_client().txn(report).await?;
/// assert!(written.succeeded(), "the lock was lost");
/// guard.unlock().await
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Mutex {
    session: Session,
    /// Prefix of the waiters' keys: the name and a slash.
    prefix: Vec<u8>,
}

/// The proof that a session holds a [`Mutex`]. If the guard is dropped, the lock is released in the
/// background. Call [`MutexGuard::unlock`] to wait for the release.
#[derive(Debug)]
#[must_use = "the lock is released when the guard is dropped"]
pub struct MutexGuard {
    queue_key: QueueKey,
}

impl Mutex {
    /// Creates the mutex of this name for a session.
    pub fn new(session: &Session, name: impl AsRef<[u8]>) -> Self {
        Self {
            session: session.clone(),
            prefix: [name.as_ref(), b"/"].concat(),
        }
    }

    /// Acquires the lock, after all earlier requests, including those of other tasks with the same
    /// session.
    ///
    /// Dropping the future cancels the request.
    ///
    /// # Errors
    /// [`Error::SessionLost`] if the session ends first; errors of the requests to the cluster.
    pub async fn lock(&self) -> Result<MutexGuard, Error> {
        let acquisition = async {
            // All tasks of a session would use the same key, so they take turns within this process
            // before one of them joins the queue.
            let turn = self.session.turn(&self.prefix).await;
            let joined = QueueKey::join(&self.session, &self.prefix, b"", turn).await?;
            if !joined.is_first {
                joined.queue_key.wait().await?;
            }
            Ok(MutexGuard {
                queue_key: joined.queue_key,
            })
        };
        self.session.unless_lost(acquisition).await
    }

    /// Acquires the lock if it is free; returns `None` otherwise.
    ///
    /// # Errors
    /// Errors of the requests to the cluster.
    pub async fn try_lock(&self) -> Result<Option<MutexGuard>, Error> {
        let Some(turn) = self.session.try_turn(&self.prefix) else {
            return Ok(None);
        };

        let joined = QueueKey::join(&self.session, &self.prefix, b"", turn).await?;
        if joined.is_first {
            return Ok(Some(MutexGuard {
                queue_key: joined.queue_key,
            }));
        }
        joined.queue_key.release().await?;
        Ok(None)
    }
}

/// Former name of [`MutexGuard`].
pub type Guard = MutexGuard;

impl MutexGuard {
    /// Releases the lock.
    ///
    /// # Errors
    /// Errors of the request. After an error, the request is repeated in the background until the
    /// session ends.
    pub async fn unlock(self) -> Result<(), Error> {
        self.queue_key.release().await
    }

    /// Returns the condition for transactions that must succeed only while the lock is held.
    pub fn is_owner(&self) -> Compare {
        self.queue_key.is_held()
    }

    /// Returns the session that holds the lock.
    pub fn session(&self) -> &Session {
        self.queue_key.session()
    }

    /// Returns the key of the lock.
    pub fn key(&self) -> &[u8] {
        self.queue_key.key()
    }

    /// Returns the create revision of the key, which increases from holder to holder.
    pub fn revision(&self) -> i64 {
        self.queue_key.revision()
    }
}
