//! Computes which keys and groups fill the store in a snapshot file, for `metastore top`. The
//! figures are those that a member with the same revisions would report.
//!
//! Guarantees: the memory does not depend on the size of the file. The file is ordered by revision
//! and not by key, so it is read in several *passes*: once for each range of keys that fits into
//! the memory.

use std::collections::BTreeMap;

use metastore_mvcc::{
    EMPTY_STORE_BYTES, Group, Grouping, KeyValue, LargestGroups, Usage, revision_bytes,
};
use metastore_proto::etcdserverpb::ResponseHeader;
use metastore_proto::metastorepb::{GroupUsage, KeyUsage, UsageResponse};

use crate::import::compactions;
use crate::schema::{self, bucket};
use crate::source::ReadProgress;
use crate::{Error, ProgressCallback, SnapshotFile};

/// Memory for the keys of one pass: enough for 700,000 keys of Kubernetes.
const MAX_PASS_BYTES: usize = 128 << 20;
/// Memory for an entry in a half-full node of the map, without its key.
const ENTRY_BYTES: usize = 112;

/// Returns the size, the groups, and up to `key_count` of the largest and of the most rewritten
/// keys. A file does not show how many writes a group has had, so its `writes` are the number of
/// its versions in the file. Reports the `progress` of each pass over the file.
///
/// # Errors
/// Fails if the file is corrupt, or if `progress` cancels.
pub fn usage(
    source: &SnapshotFile,
    grouping: Grouping,
    key_count: usize,
    progress: ProgressCallback<'_>,
) -> Result<UsageResponse, Error> {
    usage_within(MAX_PASS_BYTES, source, grouping, key_count, progress)
}

/// Does the same as [`usage`], with at most `max_bytes` of memory for the keys of a pass.
pub(crate) fn usage_within(
    max_bytes: usize,
    source: &SnapshotFile,
    grouping: Grouping,
    key_count: usize,
    progress: ProgressCallback<'_>,
) -> Result<UsageResponse, Error> {
    let mut response = UsageResponse {
        size: EMPTY_STORE_BYTES,
        ..UsageResponse::default()
    };
    let mut groups = LargestGroups::new(grouping);

    // The first pass starts at the empty key, and each further one where the previous has ended.
    let mut next = Some(Box::default());
    while let Some(from) = next {
        let mut pass = Pass {
            from,
            max_bytes,
            ..Pass::default()
        };
        let revision = read_keys(source, &mut pass, progress)?;
        response.header = Some(ResponseHeader {
            revision,
            ..ResponseHeader::default()
        });

        for (key, usage) in pass.keys {
            response.size += usage.total_bytes();
            groups.add(&key, usage);
            let key = KeyUsage {
                key: key.into(),
                bytes: usage.bytes,
                history_bytes: usage.history_bytes,
                revisions: usage.writes,
            };
            let rewrites = |key: &KeyUsage| key.revisions - 1;
            rank(&mut response.largest_keys, key_count, &key, |key| key.bytes);
            rank(&mut response.most_rewritten_keys, key_count, &key, rewrites);
        }
        next = pass.end;
    }

    response.groups = groups.finish().into_iter().map(describe).collect();
    Ok(response)
}

/// The usage of each key in the range that one pass over the file covers. The range has no end at
/// first. Whenever its keys need more than `max_bytes`, the last of them is left to the next pass.
#[derive(Default)]
struct Pass {
    from: Box<[u8]>,
    end: Option<Box<[u8]>>,
    /// The keys of the range. The field `writes` of each is the number of its revisions.
    keys: BTreeMap<Box<[u8]>, Usage>,
    /// The estimated memory of `keys`.
    bytes: usize,
    max_bytes: usize,
}

impl Pass {
    /// Counts a revision of `key` with a size of `bytes`, if the key is in the range. The revisions
    /// of a key must arrive oldest first.
    fn count_revision(&mut self, key: &[u8], bytes: u64, is_deletion: bool) {
        if key < &*self.from || self.end.as_deref().is_some_and(|end| key >= end) {
            return;
        }

        let usage = self.keys.entry(key.into()).or_insert_with(|| {
            self.bytes += ENTRY_BYTES + key.len();
            Usage::default()
        });
        let total = usage.total_bytes() + bytes;
        if is_deletion {
            usage.keys = 0;
            usage.bytes = 0;
        } else {
            usage.keys = 1;
            usage.bytes = bytes;
        }
        usage.history_bytes = total - usage.bytes;
        usage.writes += 1;

        while self.bytes > self.max_bytes
            && self.keys.len() > 1
            && let Some((last, _)) = self.keys.pop_last()
        {
            self.bytes -= ENTRY_BYTES + last.len();
            self.end = Some(last);
        }
    }
}

/// Reads all records of the file into `pass`, and returns the newest revision.
fn read_keys(
    source: &SnapshotFile,
    pass: &mut Pass,
    progress: ProgressCallback<'_>,
) -> Result<i64, Error> {
    let mut newest = compactions(source)?.scheduled.max(1);
    let mut reading = ReadProgress::begin(progress);

    source.for_each(bucket::KEY, &mut |row, record| {
        reading.add(row.len() + record.len())?;
        let corrupt = || Error::corrupt(bucket::KEY, row);
        let (revision, is_deletion) = schema::read_record_key(row).ok_or_else(corrupt)?;
        newest = newest.max(revision.main);
        // A restore has raised the revision with this record, which belongs to no key.
        if record.is_empty() {
            return Ok(());
        }
        let key = KeyValue::decode(record).ok_or_else(corrupt)?.key;
        let bytes = revision_bytes(u32::try_from(record.len()).map_err(|_| corrupt())?);
        pass.count_revision(key, bytes, is_deletion);
        Ok(())
    })?;
    Ok(newest)
}

fn describe(Group { prefix, usage }: Group) -> GroupUsage {
    GroupUsage {
        is_other: prefix.is_none(),
        prefix: prefix.unwrap_or_default().into(),
        keys: usage.keys,
        bytes: usage.bytes,
        history_bytes: usage.history_bytes,
        writes: usage.writes,
        watchers: 0,
    }
}

/// Inserts a key into a ranking, which keeps the `count` keys with the highest positive scores,
/// highest first. Keys with the same score stay in the order of their insertion.
fn rank(ranking: &mut Vec<KeyUsage>, count: usize, key: &KeyUsage, score: fn(&KeyUsage) -> u64) {
    let rank = ranking.partition_point(|other| score(other) >= score(key));
    if rank < count && score(key) > 0 {
        ranking.insert(rank, key.clone());
        ranking.truncate(count);
    }
}
