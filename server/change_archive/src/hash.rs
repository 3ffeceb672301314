//! Computes the `HashKV` of a snapshot with its archive, without restoring them, so that a backup
//! can be compared with a member. It writes nothing, and keeps only the names of the keys in
//! memory.

use anyhow::ensure;
use metastore_migration::record_of;
use metastore_mvcc::Revision;
use metastore_proto::etcdserverpb::HashKvResponse;
use metastore_snapshot::{
    ProgressCallback, RecordVisitor, SnapshotFile, hash_kv_with_later_records, read_revision,
};

use crate::files::ArchiveReader;
use crate::pieces::{events, revision};

/// Returns the hash of the snapshot and its archive, at the same revision and compact revision as
/// the hash `other`, which a member has computed.
///
/// # Errors
/// The files are damaged, lack those revisions or have one twice, or `progress` has cancelled the
/// computation.
pub fn hash_archived(
    snapshot: &SnapshotFile,
    archive: &ArchiveReader,
    other: &HashKvResponse,
    progress: ProgressCallback<'_>,
) -> anyhow::Result<u32> {
    let after = read_revision(snapshot)?;
    let read_later = |visit: &mut RecordVisitor<'_>| read_changes(archive, after, progress, visit);
    let hash = hash_kv_with_later_records(
        snapshot,
        &read_later,
        other.hash_revision,
        other.compact_revision,
        progress,
    )?;
    Ok(hash.hash)
}

/// Calls `visit` with the record of each change after the revision `after`. Fails unless the
/// revisions are consecutive.
fn read_changes(
    archive: &ArchiveReader,
    after: i64,
    progress: ProgressCallback<'_>,
    visit: &mut RecordVisitor<'_>,
) -> anyhow::Result<()> {
    // The position of a change is its revision (`main`) and its number within that revision
    // (`sub`). `last` is the position of the last visited change, and `complete` the newest
    // revision whose transaction has ended.
    let mut last = Revision::start_of(after);
    let mut complete = after;

    for piece in archive.pieces() {
        let piece = piece?;
        ensure!(progress(0).is_continue(), "interrupted");

        for event in events(&piece) {
            let main = revision(event);
            if main <= after {
                continue;
            }
            ensure!(
                main > complete && (main == last.main || main - 1 == last.main),
                "revision {main} follows revision {}",
                last.main
            );

            if main == last.main {
                last.sub += 1;
            } else {
                last = Revision::start_of(main);
            }
            visit(last, record_of(event)?);
        }

        if piece.changes.is_some_and(|changes| !changes.fragment) {
            complete = last.main;
        }
    }
    Ok(())
}
