//! Returns freed memory to the kernel early if the process approaches its memory limit. A member or
//! a gRPC proxy runs a [`Purger`] for this while it serves its clients. To purge means here that
//! the allocator, jemalloc, releases its unused pages.
//!
//! The allocator keeps freed pages for two seconds, in the arena that they came from. During a
//! burst of large messages, these pages can amount to as much as the memory in use. None of the
//! member's budgets includes them, but they count towards the memory limit of the process.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::memory_limit::MemoryLimit;

/// The resident memory is read often enough for a process that grows at most at this rate.
const MAX_GROWTH_BYTES_PER_SECOND: f64 = (2_u64 << 30) as f64;
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(10);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(3);
/// The process must have grown by this much since the last purge, so that a process at its limit
/// does not purge for each new page.
const MIN_GROWTH_BYTES: u64 = 1 << 20;

/// Purges the allocator in a thread of its own. The thread ends when the purger is dropped.
pub(crate) struct Purger {
    limit_bytes: Arc<AtomicU64>,
}

impl Purger {
    /// Starts the thread. If the resident memory cannot be read, this logs a warning, and the
    /// purger does nothing.
    pub(crate) fn start(limit: MemoryLimit) -> Self {
        let purger = Self {
            limit_bytes: Arc::default(),
        };
        purger.set_limit(limit);

        if let Err(error) = spawn(Arc::downgrade(&purger.limit_bytes)) {
            tracing::warn!(
                error = %error,
                "failed to monitor the resident memory; freed memory counts against the memory \
                 limit for two seconds"
            );
        }
        purger
    }

    pub(crate) fn set_limit(&self, limit: MemoryLimit) {
        let bytes = limit.bytes().unwrap_or(u64::MAX);
        self.limit_bytes.store(bytes, Relaxed);
    }
}

fn spawn(limit_bytes: Weak<AtomicU64>) -> io::Result<()> {
    // The file stays open, because the process may have run out of descriptors by the time that
    // memory is scarce.
    let statm = File::open("/proc/self/statm")?;
    let thread = std::thread::Builder::new().name("memory-purger".to_owned());
    thread.spawn(move || run(&statm, &limit_bytes))?;
    Ok(())
}

fn run(statm: &File, limit_bytes: &Weak<AtomicU64>) {
    let mut growth = Growth::default();
    while let Some(limit) = limit_bytes.upgrade().map(|bytes| bytes.load(Relaxed)) {
        let mut resident = read_anonymous_bytes(statm);
        if growth.needs_purge(resident, limit) {
            purge_arenas();
            resident = read_anonymous_bytes(statm);
            growth = Growth::since(resident);
        }

        std::thread::sleep(poll_interval(resident, limit));
    }
}

/// The growth of the resident memory since the last purge.
#[derive(Default)]
struct Growth {
    /// The lowest resident memory since the last purge.
    lowest_bytes: u64,
}

impl Growth {
    fn since(resident: u64) -> Self {
        Self {
            lowest_bytes: resident,
        }
    }

    /// Notes the current resident memory, and returns whether the process has used up a quarter of
    /// the room between its lowest resident memory and the limit. So a load that reuses its memory
    /// well within the limit causes no purge.
    fn needs_purge(&mut self, resident: u64, limit: u64) -> bool {
        self.lowest_bytes = self.lowest_bytes.min(resident);
        let room = limit.saturating_sub(self.lowest_bytes);
        resident - self.lowest_bytes >= (room / 4).max(MIN_GROWTH_BYTES)
    }
}

/// Returns the time in which the process can use up half of the memory that is left below the
/// limit.
fn poll_interval(resident: u64, limit: u64) -> Duration {
    let room = limit.saturating_sub(resident);
    let seconds = (room / 2) as f64 / MAX_GROWTH_BYTES_PER_SECOND;
    Duration::from_secs_f64(seconds).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)
}

/// Returns the resident memory without the pages of files, which the kernel can evict. Returns 0 if
/// `statm` cannot be read.
fn read_anonymous_bytes(statm: &File) -> u64 {
    let mut buffer = [0; 160];
    let length = statm.read_at(&mut buffer, 0).unwrap_or(0);
    let text = String::from_utf8_lossy(&buffer[..length]);
    parse_anonymous_pages(&text).unwrap_or(0) * rustix::param::page_size() as u64
}

fn parse_anonymous_pages(statm: &str) -> Option<u64> {
    let mut fields = statm.split(' ').skip(1);
    let resident: u64 = fields.next()?.parse().ok()?;
    let of_files: u64 = fields.next()?.parse().ok()?;
    resident.checked_sub(of_files)
}

#[allow(unsafe_code, reason = "jemalloc's wrapper has no commands")]
fn purge_arenas() {
    // In jemalloc, the number 4096 selects all arenas.
    let command = c"arena.4096.purge";
    // SAFETY: the name is terminated, and this command neither reads nor writes a value.
    unsafe { tikv_jemalloc_sys::mallctl(command.as_ptr(), null_mut(), null_mut(), null_mut(), 0) };
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_purge_is_due_when_a_quarter_of_the_room_is_used_up() {
        let mut growth = Growth::since(96 * MIB);
        let mut needs_purge = |mib| growth.needs_purge(mib * MIB, 256 * MIB);
        assert!(!needs_purge(135));
        assert!(needs_purge(136));

        assert!(!needs_purge(16));
        assert!(needs_purge(76), "the growth counts from the lowest size");
    }

    #[test]
    fn a_process_above_a_lowered_limit_purges_only_while_it_grows() {
        let mut growth = Growth::since(300 * MIB);
        assert!(!growth.needs_purge(300 * MIB, 256 * MIB));
        assert!(growth.needs_purge(301 * MIB, 256 * MIB));
    }

    #[test]
    fn polls_become_more_frequent_near_the_limit() {
        let milliseconds = |limit| poll_interval(200 * MIB, limit).as_millis();
        let limits = [100 * MIB, 256 * MIB, 1224 * MIB, u64::MAX];
        assert_eq!(limits.map(milliseconds), [10, 13, 250, 3_000]);
    }

    #[test]
    fn the_pages_of_files_do_not_count() {
        assert_eq!(parse_anonymous_pages("9000 700 200 5 0 88 0\n"), Some(500));
        assert_eq!(parse_anonymous_pages(""), None);
    }
}
