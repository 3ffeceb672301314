//! The input that is being decoded, and input that consists of several files.

use std::fs::{self, DirEntry, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{env, io, process, thread};

use tempfile::TempDir;

/// A decoder that needs more time for one input does not end. This is long, because the host may be busy.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum length of an input in the output of a failed test.
const MAX_SHOWN_BYTES: usize = 8 << 10;
/// Bytes of the length before each part.
const LENGTH_BYTES: usize = 4;

/// Creates a directory for a decoder that reads files, in memory if possible.
///
/// # Panics
/// The directory cannot be created.
pub fn directory() -> TempDir {
    TempDir::new_in(parent()).expect("a directory for the input can be created")
}

/// Creates a file without a name for a decoder that reads one.
///
/// # Panics
/// The file cannot be written.
pub fn file(content: &[u8]) -> File {
    let file = tempfile::tempfile_in(parent()).expect("a file for the input can be created");
    file.write_all_at(content, 0)
        .expect("the input can be written");
    file
}

fn parent() -> PathBuf {
    let memory = Path::new("/dev/shm");
    if memory.is_dir() {
        memory.to_owned()
    } else {
        env::temp_dir()
    }
}

/// Returns the inputs of a decoder that failed once.
pub(crate) fn regressions(decoder: &str) -> Vec<Vec<u8>> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("regressions");
    let Ok(files) = fs::read_dir(directory.join(decoder)) else {
        // Most decoders have none.
        return Vec::new();
    };
    let path = |file: io::Result<DirEntry>| file.expect("the directory can be read").path();
    let mut paths: Vec<_> = files.map(path).collect();
    paths.sort();
    let read = |path| fs::read(path).expect("the input can be read");
    paths.into_iter().map(read).collect()
}

/// Returns the path of the file with the current input.
pub(crate) fn path_for(decoder: &str) -> PathBuf {
    parent().join(format!("metastore-fuzz-{decoder}-{}", process::id()))
}

/// Creates the input of a decoder that reads several files. [`split_parts`] returns the files.
///
/// # Panics
/// A part has 4 GiB or more.
pub fn join_parts(parts: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut input = Vec::new();
    for part in parts {
        let part = part.as_ref();
        let length = u32::try_from(part.len()).expect("a part is short");
        input.extend_from_slice(&length.to_le_bytes());
        input.extend_from_slice(part);
    }
    input
}

/// Splits any input into parts. A part that is longer than the rest of the input is the last one.
#[must_use]
pub fn split_parts(mut input: &[u8]) -> Vec<&[u8]> {
    let mut parts = Vec::new();
    while let Some((length, rest)) = input.split_first_chunk::<LENGTH_BYTES>() {
        let length = u32::from_le_bytes(*length) as usize;
        let (part, rest) = rest.split_at(length.min(rest.len()));
        parts.push(part);
        input = rest;
    }
    parts
}

/// A file with the input that is being decoded. It remains if the decoder fails in any way.
pub(crate) struct CurrentInput {
    path: PathBuf,
    file: File,
    /// Number of inputs so far.
    number: Arc<AtomicU64>,
    /// Closed when the test ends, which ends the watchdog.
    _running: mpsc::Sender<()>,
}

impl CurrentInput {
    pub(crate) fn new(decoder: &str) -> Self {
        let path = path_for(decoder);
        let file = File::create(&path).expect("a file for the input can be created");
        let number = Arc::new(AtomicU64::new(0));
        let (running, ended) = mpsc::channel();
        let (counter, input_path) = (number.clone(), path.clone());
        thread::spawn(move || abort_on_timeout(&counter, &ended, &input_path));
        Self {
            path,
            file,
            number,
            _running: running,
        }
    }

    pub(crate) fn set(&mut self, input: &[u8]) {
        let written = self.file.set_len(0);
        written
            .and_then(|()| self.file.write_all_at(input, 0))
            .expect("the input can be saved");
        self.number.fetch_add(1, Relaxed);
    }
}

impl Drop for CurrentInput {
    fn drop(&mut self) {
        if !thread::panicking() {
            let _ = fs::remove_file(&self.path);
            return;
        }
        let path = self.path.display();
        eprintln!("METASTORE_FUZZ_INPUT={path} decodes this input again:");
        if let Ok(input) = fs::read(&self.path) {
            let shown = &input[..input.len().min(MAX_SHOWN_BYTES)];
            let digits: String = shown.iter().map(|byte| format!("{byte:02x}")).collect();
            eprintln!("{digits} ({} bytes)", input.len());
        }
    }
}

/// Ends the process if the number does not change any more.
fn abort_on_timeout(number: &AtomicU64, ended: &mpsc::Receiver<()>, input: &Path) {
    let mut last = None;
    while let Err(RecvTimeoutError::Timeout) = ended.recv_timeout(TIMEOUT) {
        let current = number.load(Relaxed);
        if last.replace(current) == Some(current) {
            eprintln!(
                "a decoder does not end; its input is in {}",
                input.display()
            );
            process::abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_split_as_they_were_joined() {
        let parts = [&b"one"[..], b"", &[7; 300]];
        let input = join_parts(&parts);
        assert_eq!(split_parts(&input), parts);
        assert_eq!(split_parts(&input[..5]), [b"o"]);
        assert!(split_parts(&input[..3]).is_empty());
    }
}
