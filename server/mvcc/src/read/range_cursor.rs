//! Returns a long result in several parts, all at one revision.

use std::sync::Arc;

use metastore_proto::KeyRange;

use crate::read::count::count_from_index;
use crate::read::range::{RangeResultBuilder, ReadRevision, TAG_RANGE_KVS};
use crate::read::range_size::RangeSize;
use crate::read::scan::Scan;
use crate::revision_pins::Pin;
use crate::shared::StoreInner;
use crate::{Error, Query, RangeResult, SortTarget};

/// A long result at one revision. It holds no lock between two calls, but it delays compactions beyond its revision.
/// Drop it when it is not needed.
pub struct RangeCursor {
    shared: Arc<StoreInner>,
    query: Query,
    read_revision: ReadRevision,
    count: i64,
    sent: usize,
    resume: Option<Vec<u8>>,
    pin: Option<Pin>,
    done: bool,
}

impl RangeCursor {
    pub(crate) fn new(shared: Arc<StoreInner>, query: Query) -> Result<Self, Error> {
        let key_range = KeyRange::decode(&query.key, &query.end);
        let index = shared.index.read();
        let read_revision = shared.resolve_read_revision(query.revision, None)?;
        let pin = shared.pins.pin(read_revision.at);
        let count = count_from_index(&index, key_range, read_revision.at);
        drop(index);
        let count = match count {
            Some(count) => count,
            None => shared.count_at(key_range, read_revision.at, &pin)?,
        };
        Ok(Self {
            shared,
            query,
            read_revision,
            count,
            sent: 0,
            resume: None,
            pin: Some(pin),
            done: false,
        })
    }

    /// Returns the next part, of about `byte_budget` bytes. It has at least one key, unless there are none. Returns
    /// `None` after the last part. Every part contains the range's `count` and the `revision` for the header; the last
    /// one also has `more`.
    pub fn next(&mut self, byte_budget: usize) -> Result<Option<RangeResult>, Error> {
        if self.done {
            return Ok(None);
        }
        if self.query.count_only || self.query.target != SortTarget::Key {
            self.done = true;
            let query = Query {
                revision: self.read_revision.at,
                ..self.query.clone()
            };
            let page = self.shared.range(&query, None)?;
            return Ok(Some(RangeResult {
                revision: self.read_revision.current,
                ..page
            }));
        }
        self.next_by_key(byte_budget).map(Some)
    }

    /// Returns the size of the parts that [`RangeCursor::next`] has not returned yet. The keys must be sorted by key.
    pub fn remaining(&mut self) -> Result<RangeSize, Error> {
        if self.done {
            return Ok(RangeSize::default());
        }
        let query = &self.query;
        let mut scan = Scan::resumed(
            KeyRange::decode(&query.key, &query.end),
            self.read_revision.at,
            query.direction(),
            (self.resume.clone(), self.pin.take()),
            usize::MAX,
        );
        let size = self
            .shared
            .measure(query, &mut scan, query.max_keys() - self.sent, usize::MAX);
        self.pin = scan.suspend().1;
        size
    }

    pub fn is_done(&self) -> bool {
        self.done
    }

    fn next_by_key(&mut self, byte_budget: usize) -> Result<RangeResult, Error> {
        let key_range = KeyRange::decode(&self.query.key, &self.query.end);
        let mut builder = RangeResultBuilder::after(&self.query, TAG_RANGE_KVS, self.sent);
        let mut scan = Scan::resumed(
            key_range,
            self.read_revision.at,
            self.query.direction(),
            (self.resume.take(), self.pin.take()),
            byte_budget,
        );
        // After the limit is reached, one more step determines whether there are more keys.
        while !scan.is_done() && (builder.out.len() < byte_budget || builder.is_full()) {
            scan.step(&self.shared, builder.keys_to_scan(), &mut |scanned| {
                builder.push_key(&scanned)
            })?;
            builder.fetch_missing_values(&self.shared, &scan)?;
        }
        let page = RangeResult {
            kvs: builder.out,
            kv_count: builder.kv_count,
            more: builder.more,
            count: self.count,
            revision: self.read_revision.current,
        };
        self.sent += page.kv_count;
        self.done = scan.is_done();
        let (resume, pin) = scan.suspend();
        self.resume = resume;
        self.pin = pin.filter(|_| !self.done);
        Ok(page)
    }
}
