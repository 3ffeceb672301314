//! A wall clock that steps, for single processes and without privileges.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use metastore_harness::cache_directory;

const SOURCE: &str = include_str!("clock.c");

/// The wall clock of the processes that have its environment. Their monotonic clocks are unchanged.
pub struct SteppedClock {
    path: PathBuf,
    file: File,
}

impl SteppedClock {
    /// Creates a clock that shows the real time, and keeps its offset in this new file.
    pub fn new(path: PathBuf) -> Result<Self> {
        let file = File::create_new(&path).with_context(|| path.display().to_string())?;
        let clock = Self { path, file };
        clock.set_offset(0)?;
        Ok(clock)
    }

    /// Returns the variables that let a process use this clock.
    pub fn environment(&self) -> Result<[(String, String); 2]> {
        let library = build_library()?.display().to_string();
        let offset = self.path.display().to_string();
        Ok([
            ("LD_PRELOAD".to_owned(), library),
            ("METASTORE_CLOCK_OFFSET".to_owned(), offset),
        ])
    }

    /// Sets how far the clock is ahead of the real time, also for processes that run.
    pub fn set_offset(&self, seconds: i64) -> Result<()> {
        Ok(self.file.write_all_at(&seconds.to_ne_bytes(), 0)?)
    }
}

/// Compiles the library once for each version of its source, and returns its path.
fn build_library() -> Result<PathBuf> {
    let mut hasher = DefaultHasher::new();
    SOURCE.hash(&mut hasher);
    let cache = cache_directory()?;
    let library = cache.join(format!("clock-{:x}.so", hasher.finish()));
    if library.is_file() {
        return Ok(library);
    }

    // Other tests may compile it at the same time.
    fs::create_dir_all(&cache)?;
    let scratch = tempfile::tempdir_in(&cache)?;
    fs::write(scratch.path().join("clock.c"), SOURCE)?;
    let output = Command::new("cc")
        .args(["-shared", "-fPIC", "-O2", "-o", "clock.so", "clock.c"])
        .current_dir(scratch.path())
        .output()
        .context("starting cc")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "cc: {errors}");

    fs::rename(scratch.path().join("clock.so"), &library)?;
    Ok(library)
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    fn unix_time() -> Result<i64> {
        Ok(SystemTime::UNIX_EPOCH.elapsed()?.as_secs().try_into()?)
    }

    #[test]
    fn a_process_sees_the_offset() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let clock = SteppedClock::new(directory.path().join("clock"))?;
        for offset in [1_000_000, -1_000_000] {
            clock.set_offset(offset)?;
            let mut date = Command::new("date");
            date.arg("+%s").envs(clock.environment()?);

            let before = unix_time()?;
            let shown: i64 = String::from_utf8(date.output()?.stdout)?.trim().parse()?;
            ensure!((before..=unix_time()?).contains(&(shown - offset)));
        }
        Ok(())
    }
}
