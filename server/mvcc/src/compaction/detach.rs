//! Lets slow range reads continue while a compaction passes their revision. A cursor returns a long
//! result in parts, and normally reads from the index. Before the compaction thread removes
//! anything, it *detaches* each cursor below the compaction revision: it lists the revisions of the
//! cursor's whole result, and gives the cursor a snapshot of the engine to read them from.
//!
//! A detached cursor returns the same result, and does not delay the compaction. The memory and the
//! disk space of all detached cursors are limited.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use metastore_proto::KeyRange;

use crate::Error;
use crate::read::range_size::RangeSize;
use crate::read::scan::Scan;
use crate::shared::StoreInner;
use crate::shared::open_cursors::{CursorSource, DetachedResult, OpenCursor, RetainedSnapshot};

/// An open snapshot keeps the engine from freeing compacted revisions. The snapshots of all
/// detached cursors may retain this multiple of the store's size, or [`MIN_RETAINED_BYTES`] if that
/// is more.
const RETAINED_FACTOR: u64 = 4;
const MIN_RETAINED_BYTES: u64 = 256 << 20;
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The cursors whose result had more keys than the limit for all detached cursors still allowed,
/// each with the number that was allowed at that attempt. Such a cursor is tried again only when
/// more keys are allowed.
type Oversized = BTreeMap<*const OpenCursor, usize>;

/// Detaches the cursors below `revision`. The engine must already have all changes up to that
/// revision. If a limit is reached, this waits for other cursors to end, but no longer than until
/// `deadline`.
pub(super) fn detach_cursors(shared: &StoreInner, revision: i64, deadline: Instant) {
    let mut oversized = Oversized::new();
    loop {
        match detach_within_limits(shared, revision, &mut oversized) {
            Ok(true) => break,
            // This flag tells the store's users that slow readers should be dropped.
            Ok(false) => shared.cursors.is_at_limit.store(true, Relaxed),
            Err(error) => {
                tracing::warn!(%error, "failed to retain data for open lists; slow ones fail");
                break;
            }
        }
        if Instant::now() >= deadline || !shared.compaction.sleep_unless_stopped(RETRY_INTERVAL) {
            break;
        }
    }
    shared.cursors.is_at_limit.store(false, Relaxed);
}

/// Detaches as many of the cursors below `revision` as the limits allow. Returns whether none is
/// left.
fn detach_within_limits(
    shared: &StoreInner,
    revision: i64,
    oversized: &mut Oversized,
) -> Result<bool, Error> {
    let (bytes, keys) = {
        let index = shared.index.read();
        (index.logical_bytes(), index.size().keys as usize)
    };

    // The cursors that are already detached count towards both limits: `free_keys` is the number of
    // keys that further results may still have, and `retained` has their snapshots. `passed`
    // collects the cursors that must be detached. A cursor whose pin is invalid is left out,
    // because an earlier compaction has already given up waiting for it.
    let mut free_keys = keys.max(shared.options.detached_keys);
    let mut passed = Vec::new();
    let mut retained = Vec::new();
    for cursor in shared.cursors.list() {
        match cursor.source() {
            Some(CursorSource::Index(pin)) if cursor.at < revision && pin.is_valid() => {
                passed.push(cursor)
            }
            Some(CursorSource::Detached(result)) => {
                free_keys = free_keys.saturating_sub(result.revisions.len());
                retained.push(result.snapshot.retention.clone());
            }
            _ => {}
        }
    }

    let max_bytes = MIN_RETAINED_BYTES.max(RETAINED_FACTOR * bytes);
    // No snapshot is taken in two cases. If no cursor must be detached, the work is done. If one
    // more snapshot could retain too much together with the existing ones, all of `passed` are left
    // for a later attempt.
    if passed.is_empty() || shared.snapshots.combined_bytes(&retained, bytes) > max_bytes {
        return Ok(passed.is_empty());
    }

    let rows = shared.engine.snapshot()?;
    let retention = shared.snapshots.add(&shared.engine, bytes);
    let snapshot = Arc::new(RetainedSnapshot { rows, retention });
    let mut remaining = passed.len();
    for cursor in passed {
        let id = Arc::as_ptr(&cursor);
        if oversized.get(&id).is_some_and(|&tried| free_keys <= tried) {
            continue;
        }
        let Some(result) = list_records(shared, &cursor, &snapshot, free_keys)? else {
            oversized.insert(id, free_keys);
            continue;
        };

        remaining -= 1;
        free_keys -= result.revisions.len();
        // The cursor has no source if it has ended meanwhile.
        if let Some(source) = &mut *cursor.source.lock() {
            *source = CursorSource::Detached(Arc::new(result));
        }
    }
    Ok(remaining == 0)
}

/// Lists the revisions of a cursor's whole result. Returns `None` if there are more than
/// `max_keys`.
fn list_records(
    shared: &StoreInner,
    OpenCursor { query, at, .. }: &OpenCursor,
    snapshot: &Arc<RetainedSnapshot>,
    max_keys: usize,
) -> Result<Option<DetachedResult>, Error> {
    let mut scan = Scan::new(
        KeyRange::decode(&query.key, &query.end),
        *at,
        query.direction(),
    );
    let mut size = RangeSize::default();
    let mut revisions = Vec::new();

    while !scan.is_done() {
        scan.step(shared, usize::MAX, &mut |scanned| {
            let control = size.add(query, query.max_keys(), &scanned);
            // `size` has counted the key only if it belongs to the result.
            if size.kv_count > revisions.len() {
                revisions.push(scanned.version.revision());
            }
            control
        })?;
        if revisions.len() > max_keys {
            return Ok(None);
        }
    }

    revisions.shrink_to_fit();
    Ok(Some(DetachedResult {
        snapshot: snapshot.clone(),
        revisions,
        bytes: size.bytes,
        more: size.more,
    }))
}
