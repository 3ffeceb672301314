//! A value that is loaded from files, and reloaded when one of them changes. TLS uses it for
//! certificates, keys and revocation lists, so that these can be renewed without a restart.
//!
//! The files are checked at each access, which needs only a few `stat` calls. After a failed
//! reload, the last valid value stays in use.

use std::fmt::{self, Debug, Display, Formatter};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Interval of retries after a failure, even if the files look unchanged, because one of them may
/// have been partially written.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Identifies a version of a file by its device, inode, time of modification (seconds and
/// nanoseconds) and size. It is `None` if the file is missing. Links are followed, so that a
/// replaced link is detected.
type Stamp = Option<(u64, u64, i64, i64, u64)>;

type LoadFn<T, E> = Box<dyn Fn() -> Result<T, E> + Send + Sync>;

/// The value and its files.
pub struct ReloadedFiles<T, E> {
    what: &'static str,
    paths: Vec<PathBuf>,
    load: LoadFn<T, E>,
    state: Mutex<LoadedValue<T>>,
}

struct LoadedValue<T> {
    stamps: Vec<Stamp>,
    value: Arc<T>,
    /// When the last reload has failed, if it has.
    failed: Option<Instant>,
}

impl<T, E> Debug for ReloadedFiles<T, E> {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("ReloadedFiles")
            .field("paths", &self.paths)
            .finish_non_exhaustive()
    }
}

impl<T, E: Display> ReloadedFiles<T, E> {
    /// Loads the value for the first time; `what` names it in the log.
    pub fn new(what: &'static str, paths: Vec<PathBuf>, load: LoadFn<T, E>) -> Result<Self, E> {
        let stamps = stamps(&paths);
        let value = Arc::new(load()?);
        Ok(Self {
            what,
            paths,
            load,
            state: Mutex::new(LoadedValue {
                stamps,
                value,
                failed: None,
            }),
        })
    }

    /// Returns the value from the current files, or the last valid one.
    pub fn current(&self) -> Arc<T> {
        // The stamps are read before the files, so that a change in between is detected the next
        // time.
        let stamps = stamps(&self.paths);
        let mut state = self.state.lock();
        let retry = state
            .failed
            .is_some_and(|at| at.elapsed() >= RETRY_INTERVAL);

        if state.stamps != stamps || retry {
            state.stamps = stamps;
            match (self.load)() {
                Ok(value) => {
                    state.value = Arc::new(value);
                    state.failed = None;
                    tracing::info!(of = self.what, files = ?self.names(), "files have changed and are in use");
                }
                Err(error) => {
                    state.failed = Some(Instant::now());
                    tracing::warn!(
                        of = self.what, files = ?self.names(), %error,
                        "files have changed and cannot be used; the old ones stay in use"
                    );
                }
            }
        }

        Arc::clone(&state.value)
    }

    fn names(&self) -> Vec<String> {
        self.paths
            .iter()
            .map(|path| path.display().to_string())
            .collect()
    }
}

fn stamps(paths: &[PathBuf]) -> Vec<Stamp> {
    paths
        .iter()
        .map(|path| {
            let metadata = fs::metadata(path).ok()?;
            Some((
                metadata.dev(),
                metadata.ino(),
                metadata.mtime(),
                metadata.mtime_nsec(),
                metadata.size(),
            ))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reloads_changed_files_and_ignores_invalid_ones() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("number");
        fs::write(&path, "1").expect("written");
        let file = path.clone();
        let load = move || {
            let text = fs::read_to_string(&file).expect("the file");
            text.parse::<u32>()
        };
        let number =
            ReloadedFiles::new("test", vec![path.clone()], Box::new(load)).expect("a number");
        let first = number.current();
        assert!(Arc::ptr_eq(&first, &number.current()), "nothing changed");
        fs::write(&path, "22").expect("written");
        assert_eq!(*number.current(), 22);
        fs::write(&path, "x").expect("written");
        assert_eq!(*number.current(), 22);
        // Kubernetes updates a Secret in the same way: another file under the same name.
        fs::write(directory.path().join("new"), "33").expect("written");
        fs::rename(directory.path().join("new"), &path).expect("renamed");
        assert_eq!(*number.current(), 33);
    }
}
