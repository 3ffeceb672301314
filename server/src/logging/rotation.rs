//! A log file that is renamed when it is full, as the library lumberjack does for etcd. The log
//! writes to such a file if `--enable-log-rotation` is set.
//!
//! `etcd.log` becomes `etcd-2026-11-23T20-40-52.419.log`. Old files are deleted if there are too
//! many or if they are too old. The remaining ones are compressed to `.log.gz` in the background,
//! if that is enabled. This module guarantees that later files have the permissions of the first,
//! and that no line is lost when an operation on old files fails.

use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime};

use flate2::Compression;
use flate2::write::GzEncoder;

use super::options::RotationOptions;
use super::timestamp;

const DAY: Duration = Duration::from_secs(86_400);

/// The suffix of a compressed file.
const COMPRESSED: &str = ".gz";

pub(super) struct RotatingFile {
    path: PathBuf,
    options: RotationOptions,
    file: File,
    bytes: u64,
    /// The thread that compresses old files.
    compressing: Option<JoinHandle<()>>,
}

impl RotatingFile {
    /// Opens the file for appending, and creates its directory if necessary.
    pub(super) fn open(path: &Path, options: RotationOptions) -> io::Result<Self> {
        create_parent(path)?;
        let file = append_to(path)?;
        let bytes = file.metadata()?.len();
        Ok(Self {
            path: path.to_owned(),
            options,
            file,
            bytes,
            compressing: None,
        })
    }

    /// Writes a line. Starts a new file if the line does not fit.
    pub(super) fn write(&mut self, line: &[u8]) -> io::Result<()> {
        if self.bytes > 0 && self.bytes + line.len() as u64 > self.options.max_bytes {
            // If no new file can be created, the line is appended to the full one.
            let _ = self.rotate(SystemTime::now());
        }
        self.file.write_all(line)?;
        self.bytes += line.len() as u64;
        Ok(())
    }

    /// Renames the full file, starts a new one, and tidies the old files.
    fn rotate(&mut self, now: SystemTime) -> io::Result<()> {
        match fs::rename(&self.path, self.free_name(now)) {
            // The file or its directory was deleted from outside.
            Err(error) if error.kind() == ErrorKind::NotFound => create_parent(&self.path)?,
            renamed => renamed?,
        }
        self.file = append_like(&self.path, &self.file.metadata()?)?;
        self.bytes = 0;

        // If the deletion or the compression fails, the next rotation tries again.
        let _ = self.remove_old(now);
        if self.options.compress {
            let _ = self.compress_old();
        }
        Ok(())
    }

    /// Returns the new path for a file that has become full at `time`. If that path is taken, the
    /// name gets a slightly later time.
    fn free_name(&self, mut time: SystemTime) -> PathBuf {
        let (stem, extension) = self.name_parts();
        loop {
            let name = format!("{stem}-{}{extension}", timestamp::of_file(time));
            let path = self.path.with_file_name(name);
            if !path.exists() && !compressed(&path).exists() {
                return path;
            }
            time += Duration::from_millis(1);
        }
    }

    /// Starts a thread that compresses the old files, unless the previous one is still running.
    fn compress_old(&mut self) -> io::Result<()> {
        if self
            .compressing
            .as_ref()
            .is_some_and(|old| !old.is_finished())
        {
            return Ok(());
        }

        let mut old = self.old_files()?;
        old.retain(|path| !path.to_string_lossy().ends_with(COMPRESSED));
        let compressing = thread::Builder::new().name("log-compression".to_owned());
        self.compressing = Some(compressing.spawn(move || {
            // A file whose compression fails stays unchanged, and the next rotation retries it.
            old.iter().for_each(|path| drop(compress(path)));
        })?);
        Ok(())
    }

    /// Deletes the old files that exceed the maximum number or the maximum age.
    fn remove_old(&self, now: SystemTime) -> io::Result<()> {
        let mut old = self.old_files()?;
        // The names contain the time, so this puts the newest file first.
        old.sort();
        old.reverse();

        let max_age = DAY * u32::try_from(self.options.max_age_days).unwrap_or(u32::MAX);
        let is_old = |path: &Path| {
            let modified = fs::metadata(path).and_then(|file| file.modified());
            modified.is_ok_and(|modified| modified < now - max_age)
        };

        for (index, path) in old.iter().enumerate() {
            let too_many = self.options.max_backups > 0 && index >= self.options.max_backups;
            if too_many || (self.options.max_age_days > 0 && is_old(path)) {
                // A failure for one file must not prevent the deletion of others.
                let _ = fs::remove_file(path);
            }
        }
        Ok(())
    }

    /// Returns the files that earlier rotations have left, whether compressed or not.
    fn old_files(&self) -> io::Result<Vec<PathBuf>> {
        let (stem, extension) = self.name_parts();
        let start = format!("{stem}-");
        let directory = self
            .path
            .parent()
            .filter(|directory| !directory.as_os_str().is_empty())
            .unwrap_or(Path::new("."));

        let mut old = Vec::new();
        for entry in fs::read_dir(directory)? {
            let path = entry?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let middle = name
                .strip_suffix(COMPRESSED)
                .unwrap_or(&name)
                .strip_prefix(&start)
                .and_then(|suffix| suffix.strip_suffix(&extension));
            // A file counts only if its name has a time in the format of this module, such as
            // 2026-11-23T20-40-52.419.
            if middle.is_some_and(|time| time.len() == 23 && time.as_bytes()[10] == b'T') {
                old.push(path);
            }
        }
        Ok(old)
    }

    /// Returns the stem of the file's name, and its extension with the dot.
    fn name_parts(&self) -> (String, String) {
        let part = |part: Option<&std::ffi::OsStr>| {
            part.unwrap_or_default().to_string_lossy().into_owned()
        };
        let extension = part(self.path.extension());
        let dot = if extension.is_empty() { "" } else { "." };
        (part(self.path.file_stem()), format!("{dot}{extension}"))
    }
}

fn create_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)
}

/// Replaces a file with its compressed form.
fn compress(path: &Path) -> io::Result<()> {
    let partial = path.with_extension("half");
    // A crashed process may have left a partial file, which is written again.
    drop(fs::remove_file(&partial));

    let mut file = File::open(path)?;
    let compressing = append_like(&partial, &file.metadata()?)?;
    let mut encoder = GzEncoder::new(compressing, Compression::default());
    let written = io::copy(&mut file, &mut encoder).and_then(|_| encoder.finish());

    // The compressed file is synced before the original is deleted.
    match written.and_then(|written| written.sync_all()) {
        Ok(()) => {
            fs::rename(&partial, compressed(path))?;
            fs::remove_file(path)
        }
        Err(error) => {
            fs::remove_file(&partial)?;
            Err(error)
        }
    }
}

fn compressed(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(COMPRESSED);
    name.into()
}

fn append_to(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .create(true)
        .append(true)
        .mode(0o600)
        .open(path)
}

/// Opens a file like [`append_to`], and gives it the mode and the owner of `original`.
fn append_like(path: &Path, original: &Metadata) -> io::Result<File> {
    let file = append_to(path)?;
    // Errors are ignored, because only root can change the owner, and some file systems have no
    // modes.
    let _ = fchown(&file, Some(original.uid()), Some(original.gid()));
    let _ = file.set_permissions(original.permissions());
    Ok(file)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, chown};

    use super::*;

    /// Files with room for one line, which are all kept as they are.
    const SMALL: RotationOptions = RotationOptions {
        max_bytes: 8,
        max_age_days: 0,
        max_backups: 0,
        compress: false,
    };

    #[test]
    fn rotated_log_files_keep_the_permissions_of_the_first_one() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("a.log");
        let options = RotationOptions {
            compress: true,
            ..SMALL
        };
        let mut file = RotatingFile::open(&path, options).expect("the file");
        // As root the file now has another owner; otherwise it keeps its own.
        let _ = chown(&path, Some(12), Some(34));
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).expect("its mode");
        let permissions = |path: &Path| {
            let file = fs::metadata(path).expect("the file");
            (file.mode() & 0o7777, file.uid(), file.gid())
        };
        let original = permissions(&path);
        file.write(b"12345\n").expect("written");
        file.write(b"12345\n").expect("written, in a new file");
        let compressing = file.compressing.take().expect("a thread");
        compressing.join().expect("done");
        let old = file.old_files().expect("old files");
        assert!(old[0].to_string_lossy().ends_with(COMPRESSED), "{old:?}");
        assert_eq!(original.0, 0o640);
        assert_eq!([permissions(&path), permissions(&old[0])], [original; 2]);
    }

    #[test]
    fn no_line_is_lost_if_an_old_file_cannot_be_removed() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("a.log");
        let options = RotationOptions {
            max_age_days: 1,
            max_backups: 1,
            compress: true,
            ..SMALL
        };
        let mut file = RotatingFile::open(&path, options).expect("the file");
        let undeletable = directory.path().join("a-2020-01-01T00-00-00.000.log");
        fs::create_dir(&undeletable).expect("a directory with the name of an old file");
        for line in ["first\n", "second\n"] {
            file.write(line.as_bytes()).expect("written");
        }
        assert_eq!(fs::read_to_string(&path).expect("the file"), "second\n");
        fs::remove_file(&path).expect("deleted");
        file.write(b"third\n").expect("written");
        assert_eq!(fs::read_to_string(&path).expect("the file"), "third\n");
    }

    #[test]
    fn a_rotation_creates_a_deleted_directory_again() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("a.log");
        let mut file = RotatingFile::open(&path, SMALL).expect("the file");
        file.write(b"first\n").expect("written");
        fs::remove_dir_all(&directory).expect("deleted");
        file.write(b"second\n").expect("written");
        assert_eq!(fs::read_to_string(&path).expect("the file"), "second\n");
    }

    #[test]
    fn files_that_are_full_at_the_same_time_are_all_kept() {
        let directory = tempfile::tempdir().expect("a directory");
        let mut file =
            RotatingFile::open(&directory.path().join("a.log"), SMALL).expect("the file");
        for _ in 0..3 {
            file.write(b"12345\n").expect("written");
            file.rotate(SystemTime::UNIX_EPOCH).expect("rotated");
        }
        let old = file.old_files().expect("old files");
        let texts = old
            .iter()
            .map(|path| fs::read_to_string(path).expect("text"));
        assert_eq!(texts.collect::<String>(), "12345\n".repeat(3));
    }

    #[test]
    fn a_full_log_file_is_renamed_and_the_oldest_ones_are_deleted() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("logs/a.log");
        let options = RotationOptions {
            max_backups: 2,
            ..SMALL
        };
        let mut file = RotatingFile::open(&path, options).expect("the file");
        fs::write(directory.path().join("logs/a-notes.log"), "kept").expect("another file");
        for second in 0..5 {
            file.write(b"12345\n").expect("written");
            file.rotate(SystemTime::UNIX_EPOCH + Duration::from_secs(second))
                .expect("rotated");
        }
        file.write(b"123456\n").expect("written");
        file.write(b"1\n").expect("written, in a new file");
        assert_eq!(fs::read_to_string(&path).expect("the file"), "1\n");
        assert_eq!(file.old_files().expect("old files").len(), 2);
        assert!(directory.path().join("logs/a-notes.log").exists());
    }

    #[test]
    fn old_files_are_compressed_and_still_counted() {
        let directory = tempfile::tempdir().expect("a directory");
        let options = RotationOptions {
            max_backups: 2,
            compress: true,
            ..SMALL
        };
        let mut file =
            RotatingFile::open(&directory.path().join("a.log"), options).expect("the file");
        for second in 0..4 {
            file.write(b"12345\n").expect("written");
            file.rotate(SystemTime::UNIX_EPOCH + Duration::from_secs(second))
                .expect("rotated");
            let compressing = file.compressing.take().expect("a thread");
            compressing.join().expect("done");
        }
        let old = file.old_files().expect("old files");
        assert_eq!(old.len(), 2, "{old:?}");
        for path in old {
            assert!(path.to_string_lossy().ends_with(".log.gz"), "{path:?}");
            let mut text = String::new();
            let mut decoder = flate2::read::GzDecoder::new(File::open(path).expect("the file"));
            std::io::Read::read_to_string(&mut decoder, &mut text).expect("a compressed text");
            assert_eq!(text, "12345\n");
        }
        let files = fs::read_dir(directory.path())
            .expect("the directory")
            .count();
        assert_eq!(files, 3, "nothing else is left behind");
    }

    #[test]
    fn old_files_are_deleted_by_age() {
        let directory = tempfile::tempdir().expect("a directory");
        let options = RotationOptions {
            max_age_days: 1,
            ..SMALL
        };
        let mut file = RotatingFile::open(&directory.path().join("a"), options).expect("the file");
        let now = SystemTime::now();
        file.rotate(now).expect("rotated");
        assert_eq!(file.old_files().expect("old files").len(), 1);
        file.rotate(now + DAY * 2).expect("rotated");
        assert_eq!(file.old_files().expect("old files").len(), 0);
    }
}
