//! Opens a snapshot file, and checks that it is complete and has a supported version. All functions
//! of this crate that read a file take the resulting [`SnapshotFile`].

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt;
use std::path::Path;

use metastore_bbolt::{Bucket, Database};
use sha2::{Digest, Sha256};

use crate::schema::{self, bucket};
use crate::{Error, STORAGE_VERSION};

/// Length of the checksum after the database.
const CHECKSUM_BYTES: u64 = 32;
/// The size of a database is a multiple of this number. So a file that is longer by the length of a
/// checksum ends with one; etcd decides in the same way.
const SECTOR_BYTES: u64 = 512;
/// The first bytes of compressed files, with the tool that unpacks each kind. A database begins
/// with zeros, so it matches none of them.
const COMPRESSIONS: [(&[u8], &str); 4] = [
    (b"\x1f\x8b", "gzip"),
    (b"\x28\xb5\x2f\xfd", "zstd"),
    (b"\xfd7zXZ\0", "xz"),
    (b"BZh", "bzip2"),
];
/// The number of bytes that are hashed at once, and between two reports of progress.
const STEP_BYTES: usize = 1 << 20;

/// How strictly the checksum at the end of a file is checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Integrity {
    /// The file must have a checksum, and it must match.
    Required,
    /// The checksum must match if it exists. A database that was copied from a data directory has
    /// none.
    IfPresent,
    Ignored,
}

#[derive(Debug)]
pub struct SnapshotFile {
    pub(crate) database: Database,
    has_checksum: bool,
    pub(crate) storage_version: Option<String>,
}

/// A function that is called regularly with the number of bytes that were read so far. It can
/// cancel the operation.
pub type ProgressCallback<'p> = &'p dyn Fn(u64) -> ControlFlow<()>;

/// Counts the bytes that were read and reports them.
pub(crate) struct ReadProgress<'p> {
    progress: ProgressCallback<'p>,
    bytes: u64,
    reported: u64,
}

impl<'p> ReadProgress<'p> {
    pub(crate) fn begin(progress: ProgressCallback<'p>) -> Self {
        Self {
            progress,
            bytes: 0,
            reported: 0,
        }
    }

    /// Adds the number of bytes that were read. Fails if the operation was cancelled.
    pub(crate) fn add(&mut self, bytes: usize) -> Result<(), Error> {
        self.bytes += bytes as u64;
        if self.bytes - self.reported < STEP_BYTES as u64 {
            return Ok(());
        }
        self.reported = self.bytes;
        match (self.progress)(self.bytes) {
            ControlFlow::Continue(()) => Ok(()),
            ControlFlow::Break(()) => Err(Error::cancelled()),
        }
    }
}

type EntryVisitor<'v> = &'v mut dyn FnMut(&[u8], &[u8]) -> Result<(), Error>;

impl SnapshotFile {
    /// Opens a file. Reads it completely if its checksum must be checked, and reports the
    /// `progress`.
    ///
    /// # Errors
    /// Fails if the file cannot be read, is corrupt, or is not a snapshot of a supported version.
    pub fn open(
        path: &Path,
        integrity: Integrity,
        progress: ProgressCallback<'_>,
    ) -> Result<Self, Error> {
        let mut file = File::open(path)?;
        let length = file.metadata()?.len();
        let has_checksum = length % SECTOR_BYTES == CHECKSUM_BYTES;

        let database = match Database::open(file.try_clone()?) {
            // A truncated or compressed file is reported at once, because that explains why its
            // checksum is missing or wrong. Other errors of the database wait until the checksum is
            // checked.
            Err(error @ metastore_bbolt::Error::Truncated { .. }) => return Err(error.into()),
            Err(error @ metastore_bbolt::Error::NotBbolt(_)) => match compression(&file) {
                Some(tool) => {
                    let path = path.to_owned();
                    return Err(Error::Compressed { tool, path });
                }
                None => Err(error),
            },
            result => result,
        };

        match integrity {
            Integrity::Required if !has_checksum => {
                // If the file is no database at all, that is the better error.
                database?;
                return Err(Error::NoChecksum);
            }
            Integrity::Required | Integrity::IfPresent if has_checksum => {
                verify_checksum(&mut file, length - CHECKSUM_BYTES, progress)?;
            }
            _ => {}
        }

        let mut source = Self {
            database: database?,
            has_checksum,
            storage_version: None,
        };
        source
            .bucket(bucket::KEY)?
            .ok_or(Error::NotASnapshot(bucket::KEY))?;
        let meta = source
            .bucket(bucket::META)?
            .ok_or(Error::NotASnapshot(bucket::META))?;
        let version = meta.get(schema::STORAGE_VERSION)?;
        let version = version.and_then(|text| String::from_utf8(text).ok());
        source.storage_version = version.filter(|text| !text.is_empty());

        match &source.storage_version {
            Some(version) if is_unsupported(version) => {
                Err(Error::UnsupportedVersion(version.clone()))
            }
            _ => Ok(source),
        }
    }

    pub fn has_checksum(&self) -> bool {
        self.has_checksum
    }

    /// Returns the version of etcd's storage format as `major.minor.patch`; none before version
    /// 3.6.
    pub fn storage_version(&self) -> Option<&str> {
        self.storage_version.as_deref()
    }

    /// Returns the size of the database without the checksum.
    pub fn bytes(&self) -> u64 {
        self.database.bytes()
    }

    pub(crate) fn bucket(&self, name: &str) -> Result<Option<Bucket<'_>>, Error> {
        Ok(self.database.bucket(name.as_bytes())?)
    }

    /// Visits the entries of a bucket in order. Does nothing if the bucket does not exist.
    pub(crate) fn for_each(&self, name: &str, visit: EntryVisitor<'_>) -> Result<(), Error> {
        let Some(bucket) = self.bucket(name)? else {
            return Ok(());
        };

        let mut result = Ok(());
        bucket.for_each(&mut |key, value| {
            result = visit(key, value);
            match result {
                Ok(()) => ControlFlow::Continue(()),
                Err(_) => ControlFlow::Break(()),
            }
        })?;
        result
    }
}

/// Returns the tool that unpacks the file, if it is compressed.
fn compression(file: &File) -> Option<&'static str> {
    let mut start = [0; 6];
    file.read_exact_at(&mut start, 0).ok()?;
    let compression = COMPRESSIONS
        .iter()
        .find(|(magic, _)| start.starts_with(magic));
    compression.map(|(_, tool)| *tool)
}

/// Returns whether a version is newer than the newest supported one. Invalid versions are accepted,
/// as in etcd.
fn is_unsupported(version: &str) -> bool {
    let mut numbers = version.split('.').map(str::parse::<u32>);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(major)), Some(Ok(minor))) => (major, minor) > STORAGE_VERSION,
        _ => false,
    }
}

/// Hashes the first `bytes` of the file, and compares the result with the checksum that follows
/// them.
fn verify_checksum(
    file: &mut File,
    bytes: u64,
    progress: ProgressCallback<'_>,
) -> Result<(), Error> {
    let mut content = (&mut *file).take(bytes);
    let mut sum = Sha256::new();
    let mut reading = ReadProgress::begin(progress);
    let mut step = vec![0; STEP_BYTES];
    loop {
        let read = content.read(&mut step)?;
        if read == 0 {
            break;
        }
        sum.update(&step[..read]);
        reading.add(read)?;
    }

    let mut expected = [0; CHECKSUM_BYTES as usize];
    file.seek(SeekFrom::Start(bytes))?;
    file.read_exact(&mut expected)?;
    let actual: [u8; CHECKSUM_BYTES as usize] = sum.finalize().into();
    if expected == actual {
        return Ok(());
    }

    let hex = |bytes: [u8; 32]| bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    Err(Error::Checksum {
        expected: hex(expected),
        found: hex(actual),
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Returns the content of a snapshot file without a checksum.
    fn database() -> Vec<u8> {
        let mut writer = metastore_bbolt::Writer::new(Vec::new()).expect("written");
        for name in [bucket::KEY, bucket::META] {
            let result = writer.bucket(name.as_bytes(), |bucket| bucket.put(b"a", &[7; 9_000]));
            let _: () = result.expect("written");
        }
        let (pages, head) = writer.finish().expect("written");
        [head.encode(), pages].concat()
    }

    fn open(name: &str, bytes: &[u8], integrity: Integrity) -> Result<SnapshotFile, Error> {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join(name);
        fs::write(&path, bytes).expect("written");
        SnapshotFile::open(&path, integrity, &|_| ControlFlow::Continue(()))
    }

    #[test]
    fn truncated_file_is_reported() {
        let database = database();
        let end = database.len();
        for integrity in [
            Integrity::Required,
            Integrity::IfPresent,
            Integrity::Ignored,
        ] {
            // The second length is that of a shorter file with a checksum.
            for length in [end - 1, end - 512 + 32, end / 2] {
                let error = open("a.db", &database[..length], integrity).expect_err("cut off");
                let text = format!("it has {length} bytes, and the database alone has {end}");
                assert!(error.to_string().contains(&text), "{integrity:?}: {error}");
            }
        }
    }

    #[test]
    fn detects_whether_a_file_has_a_checksum() {
        let mut file = database();
        let has_checksum =
            |file: &[u8]| open("a.db", file, Integrity::IfPresent).map(|f| f.has_checksum());
        assert!(matches!(has_checksum(&file), Ok(false)));
        file.extend(Sha256::digest(&file));
        assert!(matches!(has_checksum(&file), Ok(true)));
        // The last byte of the checksum is missing.
        assert!(matches!(has_checksum(&file[..file.len() - 1]), Ok(false)));
    }

    #[test]
    fn error_for_a_compressed_file_names_the_decompressor() {
        for (magic, tool) in COMPRESSIONS {
            // This is the size of a file with a checksum.
            let file = [magic, &[1; 1_000]].concat();
            for integrity in [
                Integrity::Required,
                Integrity::IfPresent,
                Integrity::Ignored,
            ] {
                let error = open("a.db.packed", &file[..544], integrity).expect_err("compressed");
                let error = error.to_string();
                assert!(error.contains(&format!("`{tool} -dc /")), "{error}");
                assert!(error.contains("a.db.packed > snapshot.db`"), "{error}");
            }
        }
    }
}
