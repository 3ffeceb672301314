//! Software transactional memory: an application passes [`transact`] a function that reads and
//! writes many keys, and these accesses take effect atomically.
//!
//! The function's reads are recorded and its writes are buffered. Then one transaction commits the
//! writes. If a key that was read has changed in the meantime, the transaction fails and the
//! function runs again. The design follows `client/v3/concurrency/stm.go` of etcd.

use std::collections::BTreeMap;

use etcd_client::{
    Client, Compare, CompareOp, GetOptions, GetResponse, KeyValue, PutOptions, Txn, TxnOp,
    TxnOpResponse, TxnResponse,
};

use futures::future::BoxFuture;

use crate::Error;
use crate::error::{execute_txn, get_keys};

/// The isolation level of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Isolation {
    /// Like [`Isolation::Serializable`], and the written keys must not have changed since the first
    /// read either.
    #[default]
    SerializableSnapshot,
    /// All reads use one revision, and the keys that were read must not have changed.
    Serializable,
    /// Repeated reads return the same value, and the keys that were read must not have changed.
    RepeatableReads,
    /// Each read returns the committed value. The transaction is never repeated.
    ReadCommitted,
}

/// A transaction in progress. The function that is passed to [`transact`] reads and writes keys
/// through it.
pub struct Stm {
    client: Client,
    isolation: Isolation,
    /// The value of each key that was read; `None` for a missing key.
    reads: BTreeMap<Vec<u8>, Option<KeyValue>>,
    /// The current values, at `revision`, of the keys that the previous attempt had read. Its
    /// failed commit has returned them, so this attempt needs no request for these keys.
    previous_reads: BTreeMap<Vec<u8>, Option<KeyValue>>,
    writes: BTreeMap<Vec<u8>, Write>,
    /// The revision of the first read, or of `previous_reads` in a repeated attempt; 0 before any
    /// read.
    revision: i64,
}

#[derive(Debug, Clone)]
enum Write {
    Put(Vec<u8>, Option<PutOptions>),
    Delete,
}

/// Runs `apply` until its reads and writes are committed atomically. Returns its result and the
/// response of the transaction.
///
/// `apply` can run several times, so it must not have other side effects. If it returns an error,
/// nothing is written.
///
/// # Errors
/// Errors of `apply`, and of the requests to the cluster.
///
/// ```no_run
/// use etcd_client::Client;
/// use metastore_concurrency::{Isolation, transact};
///
/// # async fn example(client: &Client) -> Result<(), metastore_concurrency::Error> {
/// let visit = transact(client, Isolation::default(), |stm| {
///     Box::pin(async move {
///         let count = stm.get("visits").await?.map_or(0, |count| count.len());
///         stm.put("visits", vec![b'|'; count + 1]);
///         Ok(count + 1)
///     })
/// });
/// let (count, _) = visit.await?;
/// # let _ = count;
/// # Ok(())
/// # }
/// ```
pub async fn transact<T>(
    client: &Client,
    isolation: Isolation,
    mut apply: impl for<'s> FnMut(&'s mut Stm) -> BoxFuture<'s, Result<T, Error>>,
) -> Result<(T, TxnResponse), Error> {
    let mut previous = ReadValues::default();
    loop {
        let mut stm = Stm {
            client: client.clone(),
            isolation,
            reads: BTreeMap::new(),
            previous_reads: previous.values,
            writes: BTreeMap::new(),
            revision: previous.revision,
        };

        let value = apply(&mut stm).await?;
        match stm.commit().await? {
            Commit::Succeeded(response) => return Ok((value, response)),
            Commit::Conflict(current) => previous = current,
        }
    }
}

impl std::fmt::Debug for Stm {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut text = f.debug_struct("Stm");
        let text = text.field("reads", &self.reads.len());
        text.field("writes", &self.writes.len())
            .finish_non_exhaustive()
    }
}

/// Values of keys, and the revision at which they were read.
#[derive(Default)]
struct ReadValues {
    values: BTreeMap<Vec<u8>, Option<KeyValue>>,
    revision: i64,
}

/// The result of an attempt to commit.
enum Commit {
    Succeeded(TxnResponse),
    /// A key has changed, so nothing was written. These are the current values of the keys that
    /// were read.
    Conflict(ReadValues),
}

impl Stm {
    /// Returns the value of a key: the one that this transaction has written, or else that of the
    /// cluster. Returns `None` if the key does not exist.
    ///
    /// # Errors
    /// Errors of the request.
    pub async fn get(&mut self, key: impl Into<Vec<u8>>) -> Result<Option<Vec<u8>>, Error> {
        let key = key.into();
        match self.writes.get(&key) {
            Some(Write::Put(value, _)) => return Ok(Some(value.clone())),
            Some(Write::Delete) => return Ok(None),
            None => {}
        }
        let kv = self.read(key).await?;
        Ok(kv.map(|kv| kv.value().to_vec()))
    }

    /// Returns the mod revision of a key, without the writes of this transaction; 0 if the key does
    /// not exist.
    ///
    /// # Errors
    /// Errors of the request.
    pub async fn revision(&mut self, key: impl Into<Vec<u8>>) -> Result<i64, Error> {
        let kv = self.read(key.into()).await?;
        Ok(kv.map_or(0, |kv| kv.mod_revision()))
    }

    /// Writes a key.
    pub fn put(&mut self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) {
        self.writes
            .insert(key.into(), Write::Put(value.into(), None));
    }

    /// Writes a key with a lease or other options.
    pub fn put_with(
        &mut self,
        key: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
        options: PutOptions,
    ) {
        let put = Write::Put(value.into(), Some(options));
        self.writes.insert(key.into(), put);
    }

    /// Deletes a key.
    pub fn delete(&mut self, key: impl Into<Vec<u8>>) {
        self.writes.insert(key.into(), Write::Delete);
    }

    /// Returns a key as the cluster has it, and records the read. If the isolation allows it, a
    /// value that was read before is used again.
    async fn read(&mut self, key: Vec<u8>) -> Result<Option<KeyValue>, Error> {
        if self.isolation != Isolation::ReadCommitted {
            if let Some(kv) = self.reads.get(&key) {
                return Ok(kv.clone());
            }
            if let Some(kv) = self.previous_reads.remove(&key) {
                self.reads.insert(key, kv.clone());
                return Ok(kv);
            }
        }

        let one_revision = matches!(
            self.isolation,
            Isolation::Serializable | Isolation::SerializableSnapshot
        );
        let mut options = GetOptions::new();
        if one_revision && self.revision != 0 {
            options = options.with_revision(self.revision);
        }
        let response = get_keys(&self.client, &key, options).await?;

        if self.revision == 0 {
            self.revision = response.header().map_or(0, |header| header.revision());
        }
        let kv = response.kvs().first().cloned();
        self.reads.insert(key, kv.clone());
        Ok(kv)
    }

    /// Commits the writes in one transaction, if the keys are unchanged as far as the isolation
    /// requires it. Otherwise the same transaction reads the keys again, for the next attempt.
    async fn commit(self) -> Result<Commit, Error> {
        let reads: Vec<Vec<u8>> = self.reads.keys().cloned().collect();
        let rereads = reads.iter().map(|key| TxnOp::get(key.clone(), None));
        let rereads: Vec<_> = rereads.collect();
        let revisions = self.reads.iter().map(|(key, kv)| {
            let revision = kv.as_ref().map_or(0, KeyValue::mod_revision);
            (key, revision)
        });
        let conditions = conditions(self.isolation, revisions, self.writes.keys(), self.revision);
        let writes = self.writes.into_iter().map(|(key, write)| match write {
            Write::Put(value, options) => TxnOp::put(key, value, options),
            Write::Delete => TxnOp::delete(key, None),
        });
        let txn = Txn::new()
            .when(conditions)
            .and_then(writes.collect::<Vec<_>>())
            .or_else(rereads);

        let response = execute_txn(&self.client, txn).await?;
        if response.succeeded() {
            return Ok(Commit::Succeeded(response));
        }

        let revision = response.header().map_or(0, |header| header.revision());
        let current = response
            .op_responses()
            .into_iter()
            .map(|response| match response {
                TxnOpResponse::Get(response) => first(&response),
                _ => None,
            });
        Ok(Commit::Conflict(ReadValues {
            values: reads.into_iter().zip(current).collect(),
            revision,
        }))
    }
}

/// Returns the conditions of the transaction. `reads` contains the mod revision of each key that
/// was read, 0 for a missing key; `first_read` is the revision of the first read, 0 without reads.
fn conditions<'k>(
    isolation: Isolation,
    reads: impl Iterator<Item = (&'k Vec<u8>, i64)>,
    writes: impl Iterator<Item = &'k Vec<u8>>,
    first_read: i64,
) -> Vec<Compare> {
    let unchanged =
        reads.map(|(key, revision)| Compare::mod_revision(key.clone(), CompareOp::Equal, revision));
    let unwritten =
        writes.map(|key| Compare::mod_revision(key.clone(), CompareOp::Less, first_read + 1));
    match isolation {
        Isolation::ReadCommitted => Vec::new(),
        // Without a read there is no revision to compare with.
        Isolation::SerializableSnapshot if first_read != 0 => unchanged.chain(unwritten).collect(),
        _ => unchanged.collect(),
    }
}

fn first(response: &GetResponse) -> Option<KeyValue> {
    response.kvs().first().cloned()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;
    use crate::unresponsive_server;

    #[test]
    fn each_isolation_level_has_its_conditions() {
        let key = |name: &str| name.as_bytes().to_vec();
        let (read, missing, written) = (key("read"), key("missing"), key("written"));
        let unchanged = [
            Compare::mod_revision("read", CompareOp::Equal, 5),
            Compare::mod_revision("missing", CompareOp::Equal, 0),
        ];
        let unwritten = Compare::mod_revision("written", CompareOp::Less, 10);
        let all = [&unchanged[..], &[unwritten]].concat();
        for (isolation, expected) in [
            (Isolation::SerializableSnapshot, &all[..]),
            (Isolation::Serializable, &unchanged[..]),
            (Isolation::RepeatableReads, &unchanged[..]),
            (Isolation::ReadCommitted, &all[..0]),
        ] {
            let reads = [(&read, 5), (&missing, 0)].into_iter();
            let actual = conditions(isolation, reads, [&written].into_iter(), 9);
            // The client's conditions do not implement `PartialEq`.
            let (actual, expected) = (format!("{actual:?}"), format!("{expected:?}"));
            assert_eq!(actual, expected, "{isolation:?}");
        }
        let writes = [&written].into_iter();
        let actual = conditions(Isolation::default(), std::iter::empty(), writes, 0);
        assert!(actual.is_empty(), "nothing was read: {actual:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_transaction_reads_its_own_writes_without_a_request() {
        let (_server, client) = unresponsive_server::client().await;
        let transaction = transact(&client, Isolation::default(), |stm| {
            Box::pin(async move {
                stm.put("a", "1");
                stm.put("b", "1");
                stm.delete("b");
                assert_eq!(stm.get("a").await?, Some(b"1".to_vec()));
                assert_eq!(stm.get("b").await?, None);
                // An error of the function is not retried.
                Err::<(), _>(Error::NotLeader)
            })
        });
        let result = timeout(Duration::from_secs(60), transaction).await;
        let result = result.expect("the cluster is asked");
        assert!(matches!(result, Err(Error::NotLeader)), "{result:?}");
    }
}
