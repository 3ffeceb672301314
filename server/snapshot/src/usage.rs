//! Computes what fills the store in a snapshot file, with the figures of a member that has the same revisions.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use metastore_mvcc::{EMPTY_STORE_BYTES, Grouping, KeyValue, MAX_GROUPS, Usage, revision_bytes};
use metastore_proto::etcdserverpb::ResponseHeader;
use metastore_proto::metastorepb::{GroupUsage, KeyUsage, UsageResponse};

use crate::import::compactions;
use crate::schema::{self, bucket};
use crate::source::ReadProgress;
use crate::{Error, ProgressCallback, SnapshotFile};

/// The usage of each key. `writes` is the number of its revisions.
type Keys = BTreeMap<Box<[u8]>, Usage>;

/// Returns the size, the groups, and up to `key_count` of the largest and of the most rewritten keys. The `writes` of a
/// group are its revisions. Reads the file once and reports the `progress`. Keeps all keys in memory, but no values.
///
/// # Errors
/// Fails if the file is corrupt, or if `progress` cancels.
pub fn usage(
    source: &SnapshotFile,
    grouping: Grouping,
    key_count: usize,
    progress: ProgressCallback<'_>,
) -> Result<UsageResponse, Error> {
    let (keys, revision) = read_keys(source, progress)?;
    let rewrites = |usage: &Usage| usage.writes - 1;
    Ok(UsageResponse {
        header: Some(ResponseHeader {
            revision,
            ..ResponseHeader::default()
        }),
        size: EMPTY_STORE_BYTES + keys.values().map(Usage::total_bytes).sum::<u64>(),
        groups: groups(&keys, grouping),
        largest_keys: top_keys(&keys, key_count, |usage| usage.bytes),
        most_rewritten_keys: top_keys(&keys, key_count, rewrites),
        ..UsageResponse::default()
    })
}

/// Returns the keys and the newest revision.
fn read_keys(source: &SnapshotFile, progress: ProgressCallback<'_>) -> Result<(Keys, i64), Error> {
    let (mut keys, mut newest) = (Keys::new(), compactions(source)?.scheduled.max(1));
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
        let usage = keys.entry(key.into()).or_default();
        let total = usage.total_bytes() + bytes;
        usage.keys = u64::from(!is_deletion);
        usage.bytes = usage.keys * bytes;
        usage.history_bytes = total - usage.bytes;
        usage.writes += 1;
        Ok(())
    })?;
    Ok((keys, newest))
}

/// Returns the groups, largest first.
fn groups(keys: &Keys, grouping: Grouping) -> Vec<GroupUsage> {
    let (mut named, mut other) = (BTreeMap::<&[u8], Usage>::new(), None::<Usage>);
    for (key, usage) in keys {
        let prefix = grouping.prefix(key);
        if named.len() < MAX_GROUPS || named.contains_key(prefix) {
            *named.entry(prefix).or_default() += *usage;
        } else {
            *other.get_or_insert_default() += *usage;
        }
    }
    let group = |prefix: Option<&[u8]>, usage: Usage| GroupUsage {
        prefix: prefix.unwrap_or_default().to_vec().into(),
        is_other: prefix.is_none(),
        keys: usage.keys,
        bytes: usage.bytes,
        history_bytes: usage.history_bytes,
        writes: usage.writes,
        ..GroupUsage::default()
    };
    let named = named.into_iter();
    let named = named.map(|(prefix, usage)| group(Some(prefix), usage));
    let mut groups: Vec<_> = named.chain(other.map(|usage| group(None, usage))).collect();
    groups.sort_by_key(|group| Reverse(group.bytes + group.history_bytes));
    groups
}

/// Returns the keys with the highest positive scores, highest first. Keys with the same score stay in their order.
fn top_keys(keys: &Keys, count: usize, score: impl Fn(&Usage) -> u64) -> Vec<KeyUsage> {
    let mut ranking: Vec<(&[u8], &Usage)> = Vec::new();
    for (key, usage) in keys.iter().filter(|(_, usage)| score(usage) > 0) {
        let rank = ranking.partition_point(|(_, other)| score(other) >= score(usage));
        ranking.insert(rank, (key, usage));
        ranking.truncate(count);
    }
    let key_usage = |(key, usage): (&[u8], &Usage)| KeyUsage {
        key: key.to_vec().into(),
        bytes: usage.bytes,
        history_bytes: usage.history_bytes,
        revisions: usage.writes,
    };
    ranking.into_iter().map(key_usage).collect()
}
