//! Writes the state of a member as a snapshot file in etcd's format, for the request `Snapshot` and
//! for backups. The input is an mvcc [`Snapshot`], an immutable view of the engine.
//!
//! The first pages of the file describe where the others are, so there are two passes: the first
//! counts the pages, and the second writes them. This needs no temporary file, and memory for only
//! one leaf.

use std::io::{self, Write};
use std::ops::ControlFlow;

use metastore_bbolt::{FileHeader, Writer};
use metastore_mvcc::{Revision, Snapshot, is_deletion};
use metastore_proto::etcdserverpb::Member;
use metastore_state_machine::exported_state::{AuthState, ClusterState, for_each_lease};
use prost::Message;
use sha2::{Digest, Sha256};

use crate::schema::{self, bucket};
use crate::{Error, STORAGE_VERSION};

/// The state of a member whose pages are counted, so that it can be written as a file.
pub struct Export {
    snapshot: Snapshot,
    /// The first two pages of the file, as the count has determined them.
    head: FileHeader,
    /// The storage version that the file names. A file for etcd 3.5 names none.
    storage_version: Option<String>,
}

/// Receives the entries of a bucket in the order of their keys.
type EntrySink<'p> = dyn FnMut(&[u8], &[u8]) -> io::Result<()> + 'p;
/// Writes all entries of a bucket to a sink.
type BucketSource<'f> = dyn Fn(&mut EntrySink<'_>) -> Result<(), Error> + 'f;
/// Receives the buckets, ordered by name.
type BucketSink<'t> = dyn FnMut(&'static str, &BucketSource<'_>) -> Result<(), Error> + 't;
/// Writes the entries of the bucket `key`: [`put_records`] or [`put_placeholders`].
type RecordSource = fn(&Snapshot, &mut EntrySink<'_>) -> Result<(), Error>;

impl Export {
    /// Counts the pages of the file. Reads all data, and can block on the disk.
    ///
    /// # Errors
    /// Fails if the data cannot be read, or when `should_continue` returns false.
    pub fn new(snapshot: Snapshot, should_continue: &dyn Fn() -> bool) -> Result<Self, Error> {
        let version = storage_version(&ClusterState::read_from(&snapshot)?);
        Self::with_storage_version(snapshot, Some(&version), should_continue)
    }

    /// Does the same as [`Self::new`], for a file that names `version` as its storage version, or
    /// none like those of etcd 3.5. The supported versions have the same schema, but etcd 3.6
    /// refuses a file that names a later one.
    pub fn with_storage_version(
        snapshot: Snapshot,
        version: Option<&str>,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<Self, Error> {
        let head = count_pages(&snapshot, version, put_records, should_continue)?;
        Ok(Self {
            snapshot,
            head,
            storage_version: version.map(str::to_owned),
        })
    }

    /// Does the same as [`Self::new`] much faster, because it reads the sizes of the records
    /// instead of the records. So a damaged record is found only by [`Self::write`].
    pub fn from_record_sizes(
        snapshot: Snapshot,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<Self, Error> {
        let version = storage_version(&ClusterState::read_from(&snapshot)?);
        match count_pages(&snapshot, Some(&version), put_placeholders, should_continue) {
            Ok(head) => Ok(Self {
                snapshot,
                head,
                storage_version: Some(version),
            }),
            // The file needs only the records, so damage to the rows with their sizes must not
            // prevent it.
            Err(Error::Store(error)) if error.is_corruption() => {
                Self::new(snapshot, should_continue)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the size of the file without its checksum.
    pub fn bytes(&self) -> u64 {
        self.head.file_bytes()
    }

    /// Returns the version of etcd's storage format in the file.
    pub fn storage_version(&self) -> String {
        self.storage_version.clone().unwrap_or_default()
    }

    /// Writes the file and returns the checksum that the caller must append. Can block on the disk.
    pub fn write(&self, out: impl Write) -> Result<[u8; 32], Error> {
        let mut out = HashingWriter {
            out,
            sum: Sha256::new(),
        };

        out.write_all(&self.head.encode())?;
        let version = self.storage_version.as_deref();
        let (out, head) = write_pages(&self.snapshot, version, put_records, out)?;
        if head != self.head {
            // A snapshot is immutable, and each record is written together with its size.
            let cause = "the records do not have the sizes that their index rows name";
            return Err(metastore_mvcc::Error::Corrupt(cause.to_owned()).into());
        }
        Ok(out.sum.finalize().into())
    }
}

/// Returns the hash that etcd computes for the same file (`Hash` in
/// `server/storage/backend/backend.go`). It includes all buckets, except the position in the log
/// and the storage version. Can block on the disk.
pub fn hash(snapshot: &Snapshot) -> Result<u32, Error> {
    let ignored = [schema::CONSISTENT_INDEX, schema::TERM];
    let mut hash = 0;
    for_each_bucket(snapshot, None, put_records, &mut |name, fill| {
        hash = crc32c::crc32c_append(hash, name.as_bytes());
        fill(&mut |key, value| {
            if name != bucket::META || !ignored.contains(&key) {
                hash = crc32c::crc32c_append(hash, key);
                hash = crc32c::crc32c_append(hash, value);
            }
            Ok(())
        })
    })?;
    Ok(hash)
}

/// Returns the first two pages of the file, without writing the others.
fn count_pages(
    snapshot: &Snapshot,
    version: Option<&str>,
    records: RecordSource,
    should_continue: &dyn Fn() -> bool,
) -> Result<FileHeader, Error> {
    let (_, head) = write_pages(snapshot, version, records, NullWriter { should_continue })?;
    Ok(head)
}

/// Writes all pages except the first two.
fn write_pages<W: Write>(
    snapshot: &Snapshot,
    version: Option<&str>,
    records: RecordSource,
    out: W,
) -> Result<(W, FileHeader), Error> {
    let mut writer = Writer::new(out)?;
    for_each_bucket(snapshot, version, records, &mut |name, fill| {
        writer.bucket(name.as_bytes(), |entries| {
            if name == bucket::KEY {
                // This room is for the empty record that `put_placeholders` does not find.
                entries.reserve_entry_without_value(schema::REVISION_BYTES);
            }
            fill(&mut |key, value| entries.put(key, value))
        })
    })?;
    Ok(writer.finish()?)
}

/// Passes each bucket of etcd's schema to `put_bucket`, in the order of their names.
fn for_each_bucket(
    snapshot: &Snapshot,
    storage_version: Option<&str>,
    records: RecordSource,
    put_bucket: &mut BucketSink<'_>,
) -> Result<(), Error> {
    let cluster = ClusterState::read_from(snapshot)?;
    put_bucket(bucket::ALARM, &|put| {
        let alarms = cluster.alarms.iter();
        put_sorted(alarms.map(|alarm| (alarm.encode_to_vec(), Vec::new())), put)
    })?;

    let auth = AuthState::of(snapshot)?;
    put_bucket(bucket::AUTH, &|put| {
        let revision = auth.revision.to_be_bytes().to_vec();
        let revision = (schema::AUTH_REVISION.to_vec(), revision);
        let enabled = auth
            .enabled
            .then(|| (schema::AUTH_ENABLED.to_vec(), vec![1]));
        put_sorted([revision].into_iter().chain(enabled), put)
    })?;
    put_bucket(bucket::AUTH_ROLES, &|put| {
        put_sorted(auth.roles.iter().cloned(), put)
    })?;
    put_bucket(bucket::AUTH_USERS, &|put| {
        put_sorted(auth.users.iter().cloned(), put)
    })?;

    put_bucket(bucket::CLUSTER, &|put| {
        let version = cluster.cluster_version.iter();
        let row = |version: &String| (schema::CLUSTER_VERSION.to_vec(), version.clone().into());
        put_sorted(version.map(row), put)
    })?;
    put_bucket(bucket::KEY, &|put| records(snapshot, put))?;
    put_bucket(bucket::LEASE, &|put| put_leases(snapshot, put))?;

    put_bucket(bucket::MEMBERS, &|put| {
        let members = cluster.members.iter();
        let row = |member: &Member| (schema::member_key(member.id), schema::member_row(member));
        put_sorted(members.map(row), put)
    })?;
    put_bucket(bucket::MEMBERS_REMOVED, &|put| {
        let removed = cluster.removed.iter();
        let row = |id: &u64| (schema::member_key(*id), schema::REMOVED.to_vec());
        put_sorted(removed.map(row), put)
    })?;

    let meta = meta_rows(snapshot, &cluster, storage_version)?;
    put_bucket(bucket::META, &|put| put_sorted(meta.iter().cloned(), put))
}

fn put_sorted(
    rows: impl Iterator<Item = (Vec<u8>, Vec<u8>)>,
    put: &mut EntrySink<'_>,
) -> Result<(), Error> {
    let mut rows: Vec<_> = rows.collect();
    rows.sort();
    for (key, value) in rows {
        put(&key, &value)?;
    }
    Ok(())
}

fn put_records(snapshot: &Snapshot, put: &mut EntrySink<'_>) -> Result<(), Error> {
    let mut put_all = Ok(());
    snapshot.records(&mut |revision, record| {
        let key = schema::record_key(revision, is_deletion(record));
        put_all = put(&key, record);
        continue_if(&put_all)
    })?;
    Ok(put_all?)
}

/// Writes the keys of the records with zeros in place of their content, which fill the same pages.
///
/// A store whose revision was raised also has one empty record, which only a read of all records
/// could find. It is left out, because each leaf has room for it. That room is not for the first
/// entry of a bucket, so the first record is read.
fn put_placeholders(snapshot: &Snapshot, put: &mut EntrySink<'_>) -> Result<(), Error> {
    let mut put_all = Ok(());
    snapshot.records(&mut |revision, record| {
        if record.is_empty() {
            put_all = put(&schema::record_key(revision, false), record);
        }
        ControlFlow::Break(())
    })?;
    put_all?;

    let mut zeros = Vec::new();
    let mut put_all = Ok(());
    snapshot.record_sizes(&mut |size| {
        if zeros.len() < size.bytes {
            zeros.resize(size.bytes, 0);
        }
        let key = schema::record_key(size.revision, size.is_deletion);
        put_all = put(&key, &zeros[..size.bytes]);
        continue_if(&put_all)
    })?;
    Ok(put_all?)
}

fn put_leases(snapshot: &Snapshot, put: &mut EntrySink<'_>) -> Result<(), Error> {
    let mut put_all = Ok(());
    for_each_lease(snapshot, &mut |lease| {
        let row = schema::LeaseRow {
            id: lease.id,
            ttl: lease.ttl,
            remaining: lease.remaining,
        };
        put_all = put(&lease.id.to_be_bytes(), &row.encode_to_vec());
        continue_if(&put_all)
    })?;
    Ok(put_all?)
}

fn continue_if(result: &io::Result<()>) -> ControlFlow<()> {
    match result {
        Ok(()) => ControlFlow::Continue(()),
        Err(_) => ControlFlow::Break(()),
    }
}

type Row = (Vec<u8>, Vec<u8>);

/// Returns the entries of the bucket `meta`.
fn meta_rows(
    snapshot: &Snapshot,
    cluster: &ClusterState,
    storage_version: Option<&str>,
) -> Result<Vec<Row>, Error> {
    let mut rows = vec![(
        schema::CONF_STATE.to_vec(),
        schema::conf_state(&cluster.members),
    )];
    if let Some(version) = storage_version {
        rows.push((schema::STORAGE_VERSION.to_vec(), version.into()));
    }

    if let Some(applied) = cluster.applied {
        // The first index of etcd's log is 1, and that of MetaStore's is 0.
        let index = (applied.index + 1).to_be_bytes();
        rows.push((schema::CONSISTENT_INDEX.to_vec(), index.to_vec()));
        rows.push((schema::TERM.to_vec(), applied.term.to_be_bytes().to_vec()));
    }

    let compactions = snapshot.compactions()?;
    for (name, main) in [
        (schema::SCHEDULED_COMPACTION, compactions.scheduled),
        (schema::FINISHED_COMPACTION, compactions.finished),
    ] {
        // The revision is -1 if there has been no such compaction.
        if main >= 0 {
            let revision = Revision::start_of(main);
            rows.push((name.to_vec(), schema::record_key(revision, false)));
        }
    }
    Ok(rows)
}

/// Returns the storage version for the file: the newest supported one. If the cluster version is
/// the previous minor version, as during a downgrade, the file names that one, as in etcd. It has
/// the same schema.
fn storage_version(cluster: &ClusterState) -> String {
    let (major, minor) = STORAGE_VERSION;
    let previous = format!("{major}.{}.0", minor - 1);
    if cluster.cluster_version.as_ref() == Some(&previous) {
        previous
    } else {
        format!("{major}.{minor}.0")
    }
}

/// A writer that discards all data, for counting the pages. It fails once the export is cancelled.
struct NullWriter<'w> {
    should_continue: &'w dyn Fn() -> bool,
}

impl Write for NullWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if (self.should_continue)() {
            Ok(bytes.len())
        } else {
            Err(io::ErrorKind::BrokenPipe.into())
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A writer that computes the SHA-256 checksum of the data that it passes on.
struct HashingWriter<W> {
    out: W,
    sum: Sha256,
}

impl<W: Write> Write for HashingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.out.write(bytes)?;
        self.sum.update(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
