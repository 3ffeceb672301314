//! The proxy's cache of the responses to ranges.
//!
//! The KV service of the proxy adds the response of each range, answers serializable ranges from
//! the cache, and invalidates entries after each write that it has forwarded.
//!
//! Guarantees: after this proxy has answered a write of the KV service, no response from before
//! that write is returned. Other changes are seen after [`MAX_AGE`] at the latest: those that
//! bypass this proxy, that a client has cancelled, or that leases, locks and elections make. A
//! client gets only responses to requests with the same token. The number and the size of the
//! entries are limited.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use metastore_proto::KeyRange;
use metastore_proto::etcdserverpb::{RangeRequest, RangeResponse};
use metastore_proto::mvccpb::KeyValue;
use parking_lot::Mutex;
use prost::Message;
use tokio::time::Instant;
use tonic::Status;

use crate::caller::Caller;

/// Maximum number of entries, the same as in etcd's proxy. Each write compares its keys with all
/// entries.
const MAX_ENTRIES: usize = 2048;
const MAX_BYTES: usize = 64 << 20;
const MAX_ENTRY_BYTES: usize = 1 << 20;
/// Maximum number of ranges of a write that are compared with all entries. A longer comparison
/// would block other requests, so a write with more ranges counts as changing all keys.
const MAX_COMPARED_RANGES: usize = 1024;
/// After this time a response is no longer used, because other clients may have changed the keys.
const MAX_AGE: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct Cache(Mutex<CacheContent>);

/// A request, and the user who has sent it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct CacheKey {
    caller: Caller,
    request: RangeRequest,
}

#[derive(Default)]
struct CacheContent {
    entries: HashMap<CacheKey, CachedResponse>,
    bytes: usize,
    /// Counts the uses of the cache. Each entry has the count of its last use, which shows the
    /// least recently used one.
    uses: u64,
    /// The revision of the last write through this proxy.
    last_write: i64,
    /// The revision of the last compaction through this proxy.
    compacted: i64,
}

struct CachedResponse {
    response: RangeResponse,
    bytes: usize,
    added: Instant,
    last_use: u64,
}

impl CacheKey {
    /// Creates the key of a request. It is the same for a linearizable and a serializable request,
    /// so that the response to the first can answer the second.
    pub(crate) fn new(caller: Caller, request: &RangeRequest) -> Self {
        let mut request = request.clone();
        request.serializable = true;
        Self { caller, request }
    }
}

impl Cache {
    /// Returns the response to a request, if it is cached.
    ///
    /// # Errors
    /// The requested revision was compacted.
    pub(crate) fn get(&self, key: &CacheKey) -> Result<Option<RangeResponse>, Status> {
        let mut state = self.0.lock();
        if key.request.revision > 0 && key.request.revision < state.compacted {
            state.remove(key);
            let text = "etcdserver: mvcc: required revision has been compacted";
            return Err(Status::out_of_range(text));
        }

        state.uses += 1;
        let uses = state.uses;
        let Some(entry) = state.entries.get_mut(key) else {
            return Ok(None);
        };
        if entry.added.elapsed() < MAX_AGE {
            entry.last_use = uses;
            return Ok(Some(entry.response.clone()));
        }
        state.remove(key);
        Ok(None)
    }

    /// Adds a response, unless it is too large or older than the last write. A read that was in
    /// progress during a write can return after that write has invalidated the cache.
    pub(crate) fn add(&self, mut key: CacheKey, response: &RangeResponse) {
        let record_bytes = response.kvs.len() * size_of::<KeyValue>();
        let bytes = response.encoded_len() + record_bytes + key.request.encoded_len();
        let revision = response.header.map_or(0, |header| header.revision);

        let mut state = self.0.lock();
        if bytes > MAX_ENTRY_BYTES || revision < state.last_write {
            return;
        }

        state.remove(&key);
        // The keys are copied, because a slice of a received message would keep all of it in
        // memory.
        key.request.key = Bytes::copy_from_slice(&key.request.key);
        key.request.range_end = Bytes::copy_from_slice(&key.request.range_end);
        while state.entries.len() >= MAX_ENTRIES || state.bytes + bytes > MAX_BYTES {
            state.remove_least_recently_used();
        }

        state.uses += 1;
        let entry = CachedResponse {
            response: response.clone(),
            bytes,
            added: Instant::now(),
            last_use: state.uses,
        };
        state.bytes += bytes;
        state.entries.insert(key, entry);
    }

    /// Removes the responses with keys that a write may have changed. `revision` is the revision of
    /// the write, or 0 if it is unknown.
    pub(crate) fn invalidate(&self, ranges: &[KeyRange], revision: i64) {
        let is_comparable = ranges.len() <= MAX_COMPARED_RANGES;
        let mut state = self.0.lock();
        state.last_write = state.last_write.max(revision);

        let mut removed = 0;
        state.entries.retain(|key, entry| {
            let request = &key.request;
            let range = KeyRange::new(&request.key, &request.range_end);
            let is_written =
                || !is_comparable || ranges.iter().any(|written| written.overlaps(&range));
            // A response at a given revision never changes.
            let is_valid = request.revision > 0 || !is_written();
            if !is_valid {
                removed += entry.bytes;
            }
            is_valid
        });
        state.bytes -= removed;
    }

    /// Records a compaction. From now on, reads before `revision` are rejected.
    pub(crate) fn compact(&self, revision: i64) {
        let mut state = self.0.lock();
        state.compacted = state.compacted.max(revision);
    }

    pub(crate) fn len(&self) -> usize {
        self.0.lock().entries.len()
    }
}

impl CacheContent {
    fn remove(&mut self, key: &CacheKey) {
        if let Some(entry) = self.entries.remove(key) {
            self.bytes -= entry.bytes;
        }
    }

    fn remove_least_recently_used(&mut self) {
        let oldest = self.entries.iter().min_by_key(|(_, entry)| entry.last_use);
        if let Some(key) = oldest.map(|(key, _)| key.clone()) {
            self.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use metastore_proto::etcdserverpb::ResponseHeader;

    use super::*;

    fn key(key: &str) -> CacheKey {
        at_revision(key, 0)
    }

    fn at_revision(key: &str, revision: i64) -> CacheKey {
        let request = RangeRequest {
            key: Bytes::copy_from_slice(key.as_bytes()),
            revision,
            ..RangeRequest::default()
        };
        CacheKey::new(Caller::default(), &request)
    }

    fn response(revision: i64, value_bytes: usize) -> RangeResponse {
        let header = ResponseHeader {
            revision,
            ..ResponseHeader::default()
        };
        let kv = KeyValue {
            value: vec![0; value_bytes].into(),
            ..KeyValue::default()
        };
        RangeResponse {
            header: Some(header),
            kvs: vec![kv],
            ..RangeResponse::default()
        }
    }

    fn is_cached(cache: &Cache, key: &CacheKey) -> bool {
        cache.get(key).expect("not compacted").is_some()
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_is_used_for_a_limited_time() {
        let cache = Cache::default();
        cache.add(key("a"), &response(5, 1));
        assert_eq!(cache.get(&key("a")).expect("valid"), Some(response(5, 1)));
        assert!(!is_cached(&cache, &key("b")));
        tokio::time::advance(MAX_AGE).await;
        assert!(!is_cached(&cache, &key("a")));
        assert_eq!((cache.len(), cache.0.lock().bytes), (0, 0));
    }

    #[test]
    fn writes_remove_older_responses_with_their_keys() {
        let cache = Cache::default();
        for key in [key("a"), key("b"), at_revision("a", 3)] {
            cache.add(key, &response(5, 1));
        }
        cache.invalidate(&[KeyRange::single(&"a".into())], 6);
        assert!(!is_cached(&cache, &key("a")));
        assert!(is_cached(&cache, &key("b")) && is_cached(&cache, &at_revision("a", 3)));
        // This response was on its way during the write.
        cache.add(key("a"), &response(5, 1));
        assert!(!is_cached(&cache, &key("a")));
        cache.add(key("a"), &response(6, 1));
        assert!(is_cached(&cache, &key("a")));
        let ranges = vec![KeyRange::single(&"c".into()); MAX_COMPARED_RANGES + 1];
        cache.invalidate(&ranges, 7);
        assert!(!is_cached(&cache, &key("a")) && is_cached(&cache, &at_revision("a", 3)));
    }

    #[test]
    fn rejects_compacted_revisions() {
        let cache = Cache::default();
        cache.add(at_revision("a", 3), &response(5, 1));
        cache.compact(4);
        let status = cache.get(&at_revision("a", 3)).expect_err("compacted");
        assert_eq!(status.code(), tonic::Code::OutOfRange);
        cache.add(key("a"), &response(5, 1));
        assert!(is_cached(&cache, &key("a")));
    }

    #[test]
    fn the_size_is_limited() {
        let cache = Cache::default();
        for number in 0..=MAX_ENTRIES {
            cache.add(key(&number.to_string()), &response(5, 1));
            assert!(is_cached(&cache, &key("0")) || number == MAX_ENTRIES);
        }
        assert_eq!(cache.len(), MAX_ENTRIES);
        // The entry that is read all the time stays.
        assert!(is_cached(&cache, &key("0")) && !is_cached(&cache, &key("1")));
        cache.add(key("large"), &response(5, MAX_ENTRY_BYTES));
        assert!(!is_cached(&cache, &key("large")));
        for number in 0..70 {
            cache.add(
                key(&format!("half {number}")),
                &response(5, MAX_ENTRY_BYTES / 2),
            );
        }
        for number in 0..140 {
            cache.add(
                key(&format!("large {number}")),
                &response(5, MAX_ENTRY_BYTES - 200),
            );
        }
        assert!(cache.0.lock().bytes <= MAX_BYTES);
    }

    #[test]
    fn separates_the_responses_of_users() {
        let cache = Cache::default();
        cache.add(key("a"), &response(5, 1));
        let mut metadata = tonic::metadata::MetadataMap::new();
        metadata.insert("token", tonic::metadata::MetadataValue::from_static("t.1"));
        let other = CacheKey {
            caller: Caller::new(&metadata),
            request: key("a").request,
        };
        assert!(!is_cached(&cache, &other));
    }
}
