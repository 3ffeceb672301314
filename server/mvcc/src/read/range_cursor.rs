//! A cursor returns the result of a range request in several parts, all at one revision. The API
//! uses it for long lists, so that they need not be in memory at once.
//!
//! A cursor reads its parts in one of three ways:
//!
//! - Normally each part continues a scan of the index.
//! - When a compaction passes the cursor's revision, the compaction thread *detaches* the cursor.
//!   The remaining parts are then read from a snapshot of the engine.
//! - A count, or a result that is not sorted by key, is read at once and then split.

use std::sync::Arc;

use metastore_engine::{Keyspace, Locality};
use metastore_proto::KeyRange;
use parking_lot::Mutex;

use crate::read::count::count_from_index;
use crate::read::range::{RangeResultBuilder, TAG_RANGE_KVS};
use crate::read::range_size::RangeSize;
use crate::read::scan::Scan;
use crate::record::{KeyValue, put_element, take_element};
use crate::revision_pins::Pin;
use crate::shared::StoreInner;
use crate::shared::open_cursors::{CursorSource, DetachedResult, OpenCursor};
use crate::{Error, Query, RangeResult, SortTarget};

/// A long result at one revision. It holds no lock between two calls. If a compaction passes its
/// revision, it continues on a snapshot of the engine, so drop it when it is not needed.
pub struct RangeCursor {
    shared: Arc<StoreInner>,
    /// The query and the source of its keys, which the compaction thread can replace. The source is
    /// `None` once nothing more has to be read from the store.
    open: Arc<OpenCursor>,
    /// The revision for the header.
    revision: i64,
    count: i64,
    /// The number and the size of the key-values that were already returned.
    sent: usize,
    sent_bytes: u64,
    /// The key at which the scan of the index continues.
    resume: Option<Vec<u8>>,
    locality: Locality,
    /// A result that had to be read at once, until its last part is returned.
    whole: Option<RangeResult>,
}

impl RangeCursor {
    pub(crate) fn new(shared: Arc<StoreInner>, query: Query) -> Result<Self, Error> {
        let index = shared.index.read();
        let read_revision = shared.resolve_read_revision(query.revision, None)?;
        let at = read_revision.at;
        // The pin keeps compactions from removing the revision as long as the cursor reads the
        // index.
        let pin = shared.pins.pin(at);
        let source = Mutex::new(Some(CursorSource::Index(pin.clone())));
        let open = Arc::new(OpenCursor { query, at, source });
        // The compaction thread can detach only the cursors in this list.
        if !is_read_at_once(&open.query) {
            shared.cursors.add(&open);
        }

        let key_range = KeyRange::decode(&open.query.key, &open.query.end);
        let count = count_from_index(&index, key_range, at);
        drop(index);

        let count = match count {
            Some(count) => count,
            None => shared.count_at(key_range, at, &pin)?,
        };
        Ok(Self {
            shared,
            open,
            revision: read_revision.current,
            count,
            sent: 0,
            sent_bytes: 0,
            resume: None,
            locality: Locality::default(),
            whole: None,
        })
    }

    /// Returns the next part, of about `byte_budget` bytes. It has at least one key, unless there
    /// are none. Returns `None` after the last part. Every part contains the range's `count` and
    /// the `revision` for the header; the last one also has `more`.
    pub fn next(&mut self, byte_budget: usize) -> Result<Option<RangeResult>, Error> {
        let (part, is_last) = match self.open.source() {
            None => match self.whole.take() {
                Some(whole) => self.split(whole, byte_budget),
                None => return Ok(None),
            },
            Some(_) if is_read_at_once(&self.open.query) => {
                let query = Query {
                    revision: self.open.at,
                    ..self.open.query.clone()
                };
                let whole = self.shared.range(&query, None)?;
                self.open.source.lock().take();
                self.split(whole, byte_budget)
            }
            Some(CursorSource::Index(pin)) => self.read_index(pin, byte_budget)?,
            Some(CursorSource::Detached(result)) => self.read_detached(&result, byte_budget)?,
        };

        self.sent += part.kv_count;
        self.sent_bytes += part.kvs.len() as u64;
        if is_last {
            // The binding keeps the source alive until the lock is released, so that a snapshot is
            // not dropped under the lock.
            let _source = self.open.source.lock().take();
        }
        Ok(Some(RangeResult {
            count: self.count,
            revision: self.revision,
            ..part
        }))
    }

    /// Returns the size of the parts that [`RangeCursor::next`] has not returned yet. If the result
    /// is not sorted by key, the size is correct only after the first call of `next`.
    pub fn remaining(&self) -> Result<RangeSize, Error> {
        let query = &self.open.query;
        match self.open.source() {
            None => {
                let rest = self.whole.as_ref().map(|whole| RangeSize {
                    bytes: whole.kvs.len() as u64 - self.sent_bytes,
                    kv_count: whole.kv_count - self.sent,
                    more: whole.more,
                    ..RangeSize::default()
                });
                Ok(rest.unwrap_or_default())
            }
            Some(CursorSource::Index(pin)) => {
                let mut scan = self.scan(pin);
                self.shared
                    .measure(query, &mut scan, query.max_keys() - self.sent, usize::MAX)
            }
            Some(CursorSource::Detached(result)) => Ok(RangeSize {
                bytes: result.bytes - self.sent_bytes,
                kv_count: result.revisions.len() - self.sent,
                more: result.more,
                ..RangeSize::default()
            }),
        }
    }

    pub fn is_done(&self) -> bool {
        self.whole.is_none() && self.open.source.lock().is_none()
    }

    /// Returns the next part of a result that was read at once, and whether it is the last one. If
    /// not, the result is kept for the next call.
    fn split(&mut self, whole: RangeResult, byte_budget: usize) -> (RangeResult, bool) {
        let mut part = RangeResult::default();
        let mut rest = &whole.kvs[self.sent_bytes as usize..];
        while part.kvs.len() < byte_budget
            && let Some(record) = take_element(&mut rest)
        {
            put_element(&mut part.kvs, TAG_RANGE_KVS, record);
            part.kv_count += 1;
        }
        let is_last = rest.is_empty();
        part.more = is_last && whole.more;
        self.whole = (!is_last).then_some(whole);
        (part, is_last)
    }

    fn scan(&self, pin: Pin) -> Scan<'_> {
        let OpenCursor { query, at, .. } = &*self.open;
        let key_range = KeyRange::decode(&query.key, &query.end);
        Scan::resumed(key_range, *at, query.direction(), self.resume.clone(), pin)
    }

    /// Reads the next part from the index. Also returns whether it is the last one.
    fn read_index(&mut self, pin: Pin, byte_budget: usize) -> Result<(RangeResult, bool), Error> {
        let mut builder = RangeResultBuilder::after(&self.open.query, TAG_RANGE_KVS, self.sent);
        builder.locality = self.locality;
        let mut scan = self.scan(pin);
        // After the limit is reached, one more step determines whether there are more keys.
        while !scan.is_done() && (builder.out.len() < byte_budget || builder.is_full()) {
            // The engine reads the values of one step together, which costs less in large steps.
            scan.set_step_bytes(byte_budget.saturating_sub(builder.out.len()));
            scan.step(&self.shared, builder.keys_to_scan(), &mut |scanned| {
                builder.push_key(&scanned)
            })?;
            builder.fetch_missing_values(&self.shared, &scan)?;
        }

        let part = RangeResult {
            kvs: builder.out,
            kv_count: builder.kv_count,
            more: builder.more,
            ..RangeResult::default()
        };
        let is_last = scan.is_done();
        self.resume = scan.suspend();
        self.locality = builder.locality;
        Ok((part, is_last))
    }

    /// Reads the next part from the snapshot of a detached cursor. Also returns whether it is the
    /// last one.
    fn read_detached(
        &self,
        result: &DetachedResult,
        byte_budget: usize,
    ) -> Result<(RangeResult, bool), Error> {
        let mut part = RangeResult::default();
        let mut read_bytes = 0;
        for revision in &result.revisions[self.sent..] {
            if read_bytes >= byte_budget {
                return Ok((part, false));
            }

            let missing = || self.shared.missing_value_error(*revision);
            let record = result
                .snapshot
                .rows
                .get(Keyspace::Record, &revision.to_key())?;
            let mut record = record.ok_or_else(missing)?;
            read_bytes += record.len();

            if self.open.query.keys_only {
                let whole = std::mem::take(&mut record);
                let mut kv = KeyValue::decode(&whole).ok_or_else(missing)?;
                kv.value = &[];
                kv.lease = 0;
                kv.encode(&mut record);
            }

            put_element(&mut part.kvs, TAG_RANGE_KVS, &record);
            part.kv_count += 1;
        }
        part.more = result.more;
        Ok((part, true))
    }
}

fn is_read_at_once(query: &Query) -> bool {
    query.count_only || query.target != SortTarget::Key
}
