//! Implements the proxy's `--namespace`: a prefix that all keys have at the members, and that
//! clients do not see. The services of the proxy add it to each request, and remove it from each
//! response, like etcd's `client/v3/namespace`.
//!
//! Guarantees: a request reaches only keys with the prefix.

use bytes::{Bytes, BytesMut};
use metastore_proto::KeyRange;
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::response_op::Response;
use metastore_proto::etcdserverpb::{
    DeleteRangeResponse, PutResponse, RangeResponse, RequestOp, TxnRequest, TxnResponse,
};
use metastore_proto::mvccpb::KeyValue;
use metastore_proto::requests::prefix_end;
use tonic::Status;

/// The prefix, which is empty if there is no namespace.
#[derive(Clone, Debug, Default)]
pub(crate) struct Namespace(Bytes);

impl Namespace {
    pub(crate) fn new(prefix: &str) -> Self {
        Self(Bytes::copy_from_slice(prefix.as_bytes()))
    }

    /// Adds the prefix to a key.
    ///
    /// # Errors
    /// The key is empty. A member would reject that, but could no longer detect it after the prefix
    /// was added.
    pub(crate) fn add_to_key(&self, key: &mut Bytes) -> Result<(), Status> {
        if self.0.is_empty() {
            return Ok(());
        }
        if key.is_empty() {
            return Err(Status::invalid_argument("etcdserver: key is not provided"));
        }
        *key = self.prefixed(key);
        Ok(())
    }

    /// Adds the prefix to a range. A range without an upper bound ends where the namespace ends.
    ///
    /// # Errors
    /// As for [`Self::add_to_key`].
    pub(crate) fn add_to_range(&self, key: &mut Bytes, end: &mut Bytes) -> Result<(), Status> {
        self.add_to_key(key)?;
        if self.0.is_empty() || end.is_empty() {
            return Ok(());
        }

        *end = match end.as_ref() {
            b"\0" => prefix_end(&self.0),
            _ => self.prefixed(end),
        };
        Ok(())
    }

    /// Returns the range that a client's watch has at the members.
    pub(crate) fn range(&self, range: &KeyRange) -> Result<KeyRange, Status> {
        let mut key = range.from.clone();
        let mut end = range.range_end();
        self.add_to_range(&mut key, &mut end)?;
        Ok(KeyRange::new(&key, &end))
    }

    /// Adds the prefix to all keys of a transaction.
    ///
    /// # Errors
    /// As for [`Self::add_to_key`].
    pub(crate) fn add_to_txn(&self, txn: &mut TxnRequest) -> Result<(), Status> {
        if self.0.is_empty() {
            return Ok(());
        }

        for compare in &mut txn.compare {
            self.add_to_range(&mut compare.key, &mut compare.range_end)?;
        }
        let operations = txn.success.iter_mut().chain(&mut txn.failure);
        operations
            .filter_map(|operation| operation.request.as_mut())
            .try_for_each(|request| match request {
                Request::RequestRange(range) => {
                    self.add_to_range(&mut range.key, &mut range.range_end)
                }
                Request::RequestPut(put) => self.add_to_key(&mut put.key),
                Request::RequestDeleteRange(delete) => {
                    self.add_to_range(&mut delete.key, &mut delete.range_end)
                }
                Request::RequestTxn(txn) => self.add_to_txn(txn),
            })
    }

    /// Removes the prefix from the key of a record.
    pub(crate) fn remove_from(&self, record: &mut KeyValue) {
        record.key = self.without_prefix(&record.key);
    }

    pub(crate) fn remove_from_range(&self, response: &mut RangeResponse) {
        response.kvs.iter_mut().for_each(|kv| self.remove_from(kv));
    }

    pub(crate) fn remove_from_put(&self, response: &mut PutResponse) {
        response
            .prev_kv
            .iter_mut()
            .for_each(|kv| self.remove_from(kv));
    }

    pub(crate) fn remove_from_delete(&self, response: &mut DeleteRangeResponse) {
        response
            .prev_kvs
            .iter_mut()
            .for_each(|kv| self.remove_from(kv));
    }

    pub(crate) fn remove_from_txn(&self, response: &mut TxnResponse) {
        let responses = response.responses.iter_mut();
        for response in responses.filter_map(|response| response.response.as_mut()) {
            match response {
                Response::ResponseRange(range) => self.remove_from_range(range),
                Response::ResponsePut(put) => self.remove_from_put(put),
                Response::ResponseDeleteRange(delete) => self.remove_from_delete(delete),
                Response::ResponseTxn(txn) => self.remove_from_txn(txn),
            }
        }
    }

    /// Returns the keys that are in the namespace, without the prefix.
    pub(crate) fn keys_within(&self, keys: Vec<Bytes>) -> Vec<Bytes> {
        let prefixed_keys = keys.into_iter().filter(|key| key.starts_with(&self.0));
        prefixed_keys.map(|key| self.without_prefix(&key)).collect()
    }

    fn prefixed(&self, key: &Bytes) -> Bytes {
        let mut prefixed = BytesMut::with_capacity(self.0.len() + key.len());
        prefixed.extend_from_slice(&self.0);
        prefixed.extend_from_slice(key);
        prefixed.freeze()
    }

    fn without_prefix(&self, key: &Bytes) -> Bytes {
        key.slice(self.0.len().min(key.len())..)
    }
}

/// Adds each range that a transaction compares, or may write, to `ranges`. The cache drops its
/// responses for these ranges.
pub(crate) fn ranges_of_txn(txn: &TxnRequest, ranges: &mut Vec<KeyRange>) {
    let compared = txn.compare.iter();
    ranges.extend(compared.map(|compare| KeyRange::new(&compare.key, &compare.range_end)));
    for RequestOp { request } in txn.success.iter().chain(&txn.failure) {
        match request {
            Some(Request::RequestPut(put)) => ranges.push(KeyRange::single(&put.key)),
            Some(Request::RequestDeleteRange(delete)) => {
                ranges.push(KeyRange::new(&delete.key, &delete.range_end));
            }
            Some(Request::RequestTxn(txn)) => ranges_of_txn(txn, ranges),
            Some(Request::RequestRange(_)) | None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use metastore_proto::etcdserverpb::Compare;
    use metastore_proto::requests::{IntoOp, get, put, txn};

    use super::*;

    fn added(prefix: &str, key: &'static [u8], end: &'static [u8]) -> (Bytes, Bytes) {
        let (mut key, mut end) = (Bytes::from_static(key), Bytes::from_static(end));
        let namespace = Namespace::new(prefix);
        namespace.add_to_range(&mut key, &mut end).expect("a key");
        (key, end)
    }

    #[test]
    fn a_range_stays_within_the_namespace() {
        for (prefix, range, expected) in [
            ("", ("a", "\0"), ("a", "\0")),
            ("ns/", ("a", ""), ("ns/a", "")),
            ("ns/", ("a", "b"), ("ns/a", "ns/b")),
            ("ns/", ("\0", "\0"), ("ns/\0", "ns0")),
        ] {
            let (key, end) = added(prefix, range.0.as_bytes(), range.1.as_bytes());
            assert_eq!(
                (key.as_ref(), end.as_ref()),
                (expected.0.as_bytes(), expected.1.as_bytes())
            );
        }
    }

    #[test]
    fn an_empty_key_is_rejected() {
        let mut key = Bytes::new();
        let status = Namespace::new("ns/")
            .add_to_key(&mut key)
            .expect_err("empty");
        assert_eq!(status.message(), "etcdserver: key is not provided");
        assert!(Namespace::default().add_to_key(&mut key).is_ok());
    }

    #[test]
    fn adds_the_prefix_to_all_keys_of_a_transaction() {
        let compare = Compare {
            key: "a".into(),
            ..Compare::default()
        };
        let inner = txn([], [put("b", "").op()], []);
        let mut txn = txn([compare], [inner.op()], [get("c").op()]);
        let mut ranges = Vec::new();
        ranges_of_txn(&txn, &mut ranges);
        let expected = ["a", "b"].map(|key| KeyRange::single(&key.into()));
        assert_eq!(ranges, expected);

        Namespace::new("ns/").add_to_txn(&mut txn).expect("keys");
        ranges.clear();
        ranges_of_txn(&txn, &mut ranges);
        let expected = ["ns/a", "ns/b"].map(|key| KeyRange::single(&key.into()));
        assert_eq!(ranges, expected);
    }

    #[test]
    fn omits_keys_outside_the_namespace() {
        let keys = ["ns/a", "n", "other", "ns/"].map(Bytes::from);
        let keys = Namespace::new("ns/").keys_within(keys.to_vec());
        assert_eq!(keys, [Bytes::from("a"), Bytes::new()]);
    }
}
