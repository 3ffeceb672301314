//! The queue on which both the mutex and the election are built. It consists of the keys under one
//! prefix, in the order of their creation. The session that owns the first key holds the lock or
//! the leadership.
//!
//! A session's key is the prefix followed by its lease in hexadecimal, as in etcd's Go package, so
//! that clients of both can use the same queue.
//!
//! Guarantees: the key of a dropped [`QueueKey`] is deleted, at the latest with its lease. A
//! waiting session watches only its own key and the previous one.
//!
//! The server's Lock and Election services repeat this recipe in
//! `server/api/src/services/lock_queue.rs`. They cannot share the code: they call the member that
//! they run in, not a client, and this crate must not depend on the server's crates.

use etcd_client::{
    Client, Compare, CompareOp, Error as ClientError, EventType, GetOptions, GetResponse, KeyValue,
    PutOptions, SortOrder, SortTarget, Txn, TxnOp, TxnOpResponse, WatchOptions,
};
use tokio::task::AbortHandle;
use tokio::time::sleep;

use crate::error::{RETRY_INTERVAL, execute_txn, recover};
use crate::{Error, Session};

/// A key in the queue. If this value is dropped, the key is deleted in the background.
#[derive(Debug)]
pub(crate) struct QueueKey {
    session: Session,
    prefix: Vec<u8>,
    key: Vec<u8>,
    /// Create revision of the key; 0 until it is known.
    revision: i64,
    is_released: bool,
    /// The task that notices when this key is deleted without a release, for example together with
    /// its lease.
    watcher: Option<AbortHandle>,
    /// The guard of a lock within this process, of which the session has one for each queue. It
    /// keeps the session's other tasks out of the queue, because they would use the same key.
    turn: Option<tokio::sync::OwnedMutexGuard<()>>,
}

/// The result of joining the queue.
pub(crate) struct JoinedQueue {
    pub(crate) queue_key: QueueKey,
    /// Whether the key is the first one.
    pub(crate) is_first: bool,
    /// The value of the key, if the session was already in the queue.
    pub(crate) value: Option<Vec<u8>>,
}

impl QueueKey {
    /// Joins the end of the queue, or returns the existing key of the session.
    pub(crate) async fn join(
        session: &Session,
        prefix: &[u8],
        value: &[u8],
        turn: tokio::sync::OwnedMutexGuard<()>,
    ) -> Result<JoinedQueue, Error> {
        let session = session.clone();
        let prefix = prefix.to_vec();
        let value = value.to_vec();
        // The request runs in its own task, so that it completes even if the caller is cancelled.
        // Only its response tells which key has to be deleted then.
        let task = tokio::spawn(async move {
            let joined = Self::join_now(&session, &prefix, &value, turn);
            session.unless_lost(joined).await
        });
        // The task does not panic. So it can only fail because the runtime was shut down, which has
        // ended the session, too.
        task.await.unwrap_or(Err(Error::SessionLost))
    }

    /// Creates the session's key unless it exists, and finds out whether it is the first one.
    async fn join_now(
        session: &Session,
        prefix: &[u8],
        value: &[u8],
        turn: tokio::sync::OwnedMutexGuard<()>,
    ) -> Result<JoinedQueue, Error> {
        let key = [prefix, hexadecimal(session.lease()).as_bytes()].concat();
        let mut queue_key = Self {
            session: session.clone(),
            prefix: prefix.to_vec(),
            key: key.clone(),
            revision: 0,
            // From here on, a drop deletes the key. The following request may be executed even if
            // no response arrives.
            is_released: false,
            watcher: None,
            turn: Some(turn),
        };

        // The transaction creates the key, or reads it if it exists. Its second operation reads the
        // first key of the queue in both cases.
        let put = PutOptions::new().with_lease(session.lease());
        let first = TxnOp::get(prefix, Some(oldest()));
        let txn = Txn::new()
            .when([Compare::create_revision(key.clone(), CompareOp::Equal, 0)])
            .and_then([TxnOp::put(key.clone(), value, Some(put)), first.clone()])
            .or_else([TxnOp::get(key, None), first]);
        let response = execute_txn(session.client(), txn).await?;

        let mut responses = response.op_responses().into_iter();
        let existing = responses.next();
        let first = responses.next();
        let revision = response.header().map_or(0, |header| header.revision());
        let existing = match existing {
            Some(TxnOpResponse::Get(existing)) => existing.kvs().first().cloned(),
            _ => None,
        };
        // A key that has just been created has the revision of this transaction.
        queue_key.revision = existing
            .as_ref()
            .map_or(revision, KeyValue::create_revision);

        let deletion = watch_for_deletion(session.clone(), queue_key.key.clone(), revision);
        queue_key.watcher = Some(tokio::spawn(deletion).abort_handle());

        let first = match first {
            Some(TxnOpResponse::Get(first)) => first.kvs().first().map(KeyValue::create_revision),
            _ => None,
        };
        let is_first = first.is_none_or(|first| first == queue_key.revision);
        let value = existing.map(|existing| existing.value().to_vec());
        Ok(JoinedQueue {
            queue_key,
            is_first,
            value,
        })
    }

    /// Waits until all earlier keys of the queue are deleted. Fails with `SessionLost` if this key
    /// no longer exists then.
    pub(crate) async fn wait(&self) -> Result<(), Error> {
        let predecessors = newest().with_max_create_revision(self.revision - 1);
        loop {
            let response = self.get(&self.prefix, predecessors.clone()).await?;
            let revision = response.header().map_or(0, |header| header.revision());
            let Some(predecessor) = response.kvs().first() else {
                break;
            };
            let options = WatchOptions::new().with_start_revision(revision + 1);
            let client = self.session.client();
            let deletion = wait_for(client, predecessor.key(), options, EventType::Delete);
            if let Err(error) = deletion.await {
                recover(client, error).await?;
            }
        }

        // The session's own key may have been deleted meanwhile, together with its lease.
        let existing = self.get(&self.key, GetOptions::new()).await?;
        match existing.kvs().first() {
            Some(existing) if existing.create_revision() == self.revision => Ok(()),
            _ => Err(Error::SessionLost),
        }
    }

    /// Reads a range, and retries until a member responds.
    async fn get(&self, key: &[u8], options: GetOptions) -> Result<GetResponse, Error> {
        loop {
            let client = self.session.client();
            match client.kv_client().get(key, Some(options.clone())).await {
                Err(error) => recover(client, error).await?,
                Ok(response) => return Ok(response),
            }
        }
    }

    /// Writes another value if the key still exists. Otherwise it fails with `NotLeader`; only
    /// elections call this.
    pub(crate) async fn set(&self, value: &[u8]) -> Result<(), Error> {
        let put = PutOptions::new().with_lease(self.session.lease());
        let put = TxnOp::put(self.key.clone(), value, Some(put));
        let txn = Txn::new().when([self.is_held()]).and_then([put]);
        let response = execute_txn(self.session.client(), txn).await?;
        if response.succeeded() {
            Ok(())
        } else {
            Err(Error::NotLeader)
        }
    }

    /// Leaves the queue.
    pub(crate) async fn release(mut self) -> Result<(), Error> {
        self.stop_watcher();
        let deletion = delete_key(
            self.session.client().clone(),
            self.key.clone(),
            self.revision,
        );
        deletion.await?;
        self.is_released = true;
        Ok(())
    }

    fn stop_watcher(&mut self) {
        if let Some(watcher) = self.watcher.take() {
            watcher.abort();
        }
    }

    /// Returns the condition that is true in a transaction while the key exists.
    pub(crate) fn is_held(&self) -> Compare {
        Compare::create_revision(self.key.clone(), CompareOp::Equal, self.revision)
    }

    pub(crate) fn session(&self) -> &Session {
        &self.session
    }

    pub(crate) fn key(&self) -> &[u8] {
        &self.key
    }

    pub(crate) fn revision(&self) -> i64 {
        self.revision
    }
}

impl Drop for QueueKey {
    fn drop(&mut self) {
        self.stop_watcher();
        if self.is_released || self.session.is_lost() {
            return;
        }
        // Without a runtime the key cannot be deleted here. But the lease is not renewed either, so
        // it expires with the key.
        let Ok(runtime) = tokio::runtime::Handle::try_current() else {
            return;
        };

        let client = self.session.client().clone();
        let key = std::mem::take(&mut self.key);
        let revision = self.revision;
        let session = self.session.clone();
        let turn = self.turn.take();
        runtime.spawn(async move {
            let deletion = async {
                while let Err(error) = delete_key(client.clone(), key.clone(), revision).await {
                    if recover(&client, error).await.is_err() {
                        break;
                    }
                }
                Ok(())
            };
            // If the session is lost first, the key is deleted with its lease.
            let _ = session.unless_lost(deletion).await;
            // The session's next task may join only now, because it would otherwise find the old
            // key.
            drop(turn);
        });
    }
}

/// Waits until a key that existed at `revision` is deleted, and then lets the session check its
/// lease.
async fn watch_for_deletion(session: Session, key: Vec<u8>, mut revision: i64) {
    // The watch starts only after a pause. Most keys are released during that pause, and so never
    // need a watch.
    sleep(RETRY_INTERVAL).await;

    let client = session.client();
    loop {
        let options = WatchOptions::new().with_start_revision(revision + 1);
        let deletion = wait_for(client, &key, options, EventType::Delete).await;
        let result = match deletion {
            Ok(()) => client.kv_client().get(key.clone(), None).await,
            Err(error) => Err(error),
        };

        match result {
            Ok(result) if result.kvs().is_empty() => return session.check_lease(),
            Ok(result) => revision = result.header().map_or(0, |header| header.revision()),
            Err(error) => {
                // After an error that a retry cannot resolve, such as a missing permission to
                // watch, this task gives up. The session then notices a lost lease at its next
                // renewal.
                if recover(client, error).await.is_err() {
                    return;
                }
            }
        }
    }
}

/// Formats a lease ID in hexadecimal as Go does, with a minus sign if it is negative.
fn hexadecimal(lease: i64) -> String {
    let sign = if lease < 0 { "-" } else { "" };
    format!("{sign}{:x}", lease.unsigned_abs())
}

/// Deletes the key that was created at `revision`. If the revision is unknown (0), deletes the key
/// in any case.
async fn delete_key(client: Client, key: Vec<u8>, revision: i64) -> Result<(), ClientError> {
    if revision == 0 {
        return client.kv_client().delete(key, None).await.map(drop);
    }
    let is_unchanged = Compare::create_revision(key.clone(), CompareOp::Equal, revision);
    let txn = Txn::new()
        .when([is_unchanged])
        .and_then([TxnOp::delete(key, None)]);
    execute_txn(&client, txn).await.map(drop)
}

/// Waits for an event of this type. It also returns if the watch ends, because an event could then
/// have been missed. In both cases the caller reads the key again.
pub(crate) async fn wait_for(
    client: &Client,
    key: &[u8],
    options: WatchOptions,
    event_type: EventType,
) -> Result<(), ClientError> {
    let mut watch = client.watch_client().watch(key, Some(options)).await?;
    while let Some(response) = watch.message().await? {
        let mut events = response.events().iter();
        // The server cancels a watch whose events were compacted.
        if response.canceled() || events.any(|event| event.event_type() == event_type) {
            break;
        }
    }
    Ok(())
}

/// Returns the options of a read that selects the first key of a queue.
pub(crate) fn oldest() -> GetOptions {
    sorted_by_creation(SortOrder::Ascend)
}

fn newest() -> GetOptions {
    sorted_by_creation(SortOrder::Descend)
}

fn sorted_by_creation(order: SortOrder) -> GetOptions {
    let options = GetOptions::new().with_prefix();
    options.with_sort(SortTarget::Create, order).with_limit(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_is_formatted_as_in_go() {
        let leases = [0x7a1, -0x7a3, 0, i64::MIN].map(hexadecimal);
        assert_eq!(leases, ["7a1", "-7a3", "0", "-8000000000000000"]);
    }
}
