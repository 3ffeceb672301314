//! The thread that prepares the next segment before the writer needs it, deletes purged segments,
//! and monitors the free disk space. To prepare a segment, the thread fills its file with zeros.
//! That makes the later syncs of records faster, because they need not change the file's metadata.
//!
//! Guarantees that a lack of disk space is reported early. The thread tries to prepare the next
//! segment as soon as the writer has begun the current one. So if that fails, it reports
//! [`LogSpace::Full`] while the current segment can still take the entries that are in flight.
//!
//! A file system that copies on write, such as btrfs or ZFS, needs free space even to overwrite a
//! segment. When a write finds no space there, the prepared segment is deleted to make room for it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use metastore_blocking::Condvar;
use parking_lot::Mutex;

use super::disk::{Directory, FillStep, SegmentFile};
use super::error::Error;
use super::options::{LogSpace, Options};

/// Interval between two checks of the disk, and between retries.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a write waits for a file descriptor for the next segment. Other processes may have used
/// up the descriptors of the host for a moment.
const DESCRIPTOR_WAIT: Duration = Duration::from_secs(5);
/// Each segment is this many times as long as the previous one, up to the configured length.
const SEGMENT_GROWTH_FACTOR: u64 = 4;

/// The state that the log shares with the thread that manages its segments.
pub(super) struct SegmentManager {
    options: Options,
    state: Mutex<ManagerState>,
    changed: Condvar,
}

struct ManagerState {
    /// The next segment, which is filled with zeros and ready for the writer.
    prepared: Option<SegmentFile>,
    next_id: u64,
    next_bytes: u64,
    /// The writer waits for a segment of at least this length.
    needed_bytes: Option<u64>,
    /// The writer waits for disk space within its current segment.
    is_write_blocked: bool,
    /// Segments to be deleted, oldest first.
    removals: VecDeque<Arc<SegmentFile>>,
    space: LogSpace,
    /// Why the last attempt to prepare a segment failed, unless the disk was full.
    failed: Option<Error>,
    /// The log is being closed, so no caller may wait for disk space any more.
    closing: bool,
    /// The thread must end.
    stopping: bool,
}

enum Creation {
    Done,
    /// The thread is being stopped.
    Cancelled,
}

impl SegmentManager {
    /// `current` is the segment in use.
    pub(super) fn new(options: Options, current: &SegmentFile) -> Self {
        let next_bytes = next_segment_bytes(current.bytes, &options);
        let state = ManagerState {
            prepared: None,
            next_id: current.id + 1,
            next_bytes,
            needed_bytes: None,
            is_write_blocked: false,
            removals: VecDeque::new(),
            space: LogSpace::Available,
            failed: None,
            closing: false,
            stopping: false,
        };
        Self {
            options,
            state: Mutex::new(state),
            changed: Condvar::new(),
        }
    }

    pub(super) fn space(&self) -> LogSpace {
        self.state.lock().space
    }

    /// Returns the next segment, of at least `bytes`. Waits while the disk is full, and up to
    /// [`DESCRIPTOR_WAIT`] for a file descriptor.
    pub(super) fn next_segment(&self, bytes: u64) -> Result<SegmentFile, Error> {
        let since = Instant::now();
        let mut state = self.state.lock();
        state.needed_bytes = Some(bytes);
        self.changed.notify_all();
        loop {
            if let Some(file) = state.prepared.take_if(|prepared| prepared.bytes >= bytes) {
                state.needed_bytes = None;
                state.next_id = file.id + 1;
                state.next_bytes = next_segment_bytes(file.bytes, &self.options);
                self.changed.notify_all();
                return Ok(file);
            }

            // A failure to prepare the segment ends the wait, unless only a file descriptor is
            // lacking.
            if let Some(error) = &state.failed {
                let is_temporary = error.lacks_descriptor() && !state.closing;
                if !is_temporary || since.elapsed() > DESCRIPTOR_WAIT {
                    return Err(error.clone());
                }
            }
            if state.stopping || (state.closing && state.space == LogSpace::Full) {
                return Err(Error::Closed);
            }
            self.changed.wait(&mut state);
        }
    }

    /// Repeats `write` while it finds no disk space. A write that fails in this way has left at
    /// most a part of its bytes, like a crash.
    pub(super) fn write_when_space(
        &self,
        write: impl Fn() -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut result = write();
        match &result {
            Err(error) if error.is_out_of_space() => {
                self.set_write_blocked(true);
                tracing::warn!(%error, "failed to write the raft log; waiting for disk space");
            }
            _ => return result,
        }

        while result.as_ref().is_err_and(Error::is_out_of_space) {
            let mut state = self.state.lock();
            if state.closing {
                return result;
            }
            self.changed.wait_for(&mut state, POLL_INTERVAL);
            drop(state);
            result = write();
        }
        self.set_write_blocked(false);
        result
    }

    fn set_write_blocked(&self, is_blocked: bool) {
        self.state.lock().is_write_blocked = is_blocked;
        self.changed.notify_all();
    }

    /// Makes [`Self::next_segment`] and [`Self::write_when_space`] fail while the disk is full.
    pub(super) fn close(&self) {
        self.state.lock().closing = true;
        self.changed.notify_all();
    }

    /// Schedules the deletion of `segments`, which are ordered from the oldest.
    pub(super) fn remove(&self, segments: impl IntoIterator<Item = Arc<SegmentFile>>) {
        self.state.lock().removals.extend(segments);
        self.changed.notify_all();
    }

    pub(super) fn stop(&self) {
        self.state.lock().stopping = true;
        self.changed.notify_all();
    }

    /// Runs the thread until [`Self::stop`] is called.
    pub(super) fn run(&self, directory: &Directory) {
        let mut last_succeeded = true;
        loop {
            let result = self.remove_next(directory);
            if last_succeeded && let Err(error) = &result {
                tracing::warn!(%error, "failed to delete a segment of the raft log; retrying");
            }
            last_succeeded = result.is_ok();

            if self.state.lock().is_write_blocked {
                self.release_prepared_segment(directory);
            } else {
                self.prepare_next_segment(directory);
            }

            let mut state = self.state.lock();
            if state.stopping {
                return;
            }
            // After a failure or with a full disk, the thread pauses even if it has work, because
            // an immediate retry would fail again.
            let has_work = !state.removals.is_empty() || needs_segment(&state);
            let failed = !last_succeeded || state.failed.is_some() || state.space == LogSpace::Full;
            if !has_work || failed {
                self.changed.wait_for(&mut state, POLL_INTERVAL);
            }
        }
    }

    /// Deletes all scheduled segments, oldest first. Stops at the first failure, because deleting
    /// newer ones would leave a gap in the log.
    fn remove_next(&self, directory: &Directory) -> Result<(), Error> {
        loop {
            let Some(file) = self.state.lock().removals.front().cloned() else {
                return Ok(());
            };
            directory.remove(file.id)?;
            self.state.lock().removals.pop_front();
        }
    }

    /// Deletes the prepared segment, so that a blocked write gets its disk space.
    fn release_prepared_segment(&self, directory: &Directory) {
        // The log reports a full disk first, so that new commands do not use up the space.
        self.report_space(LogSpace::Full);
        let prepared = self.state.lock().prepared.take();
        // The file is closed first, because an open one would keep its space.
        if let Some(id) = prepared.map(|file| file.id) {
            // An error is ignored, because the next segment replaces a file that remains.
            let _ = directory.remove(id);
            self.changed.notify_all();
        }
    }

    /// Creates the next segment if none is prepared, and reports whether there is disk space.
    fn prepare_next_segment(&self, directory: &Directory) {
        let state = self.state.lock();
        let id = state.next_id;
        let bytes = state.next_bytes.max(state.needed_bytes.unwrap_or(0));
        let needs_new_segment = needs_segment(&state);
        drop(state);

        let needed = if needs_new_segment { bytes } else { 0 };
        match self.has_free_space(directory, needed) {
            Ok(true) => {}
            Ok(false) => return self.report_space(LogSpace::Full),
            Err(error) => return self.fail(error),
        }
        if !needs_new_segment {
            return self.report_space(LogSpace::Available);
        }

        match self.create_segment(directory, id, bytes) {
            Ok(Creation::Done) => self.report_space(LogSpace::Available),
            Ok(Creation::Cancelled) => {}
            Err(error) if error.is_out_of_space() => self.report_space(LogSpace::Full),
            Err(error) => self.fail(error),
        }
    }

    /// Returns whether the file system has space for `bytes`, in addition to the bytes that the
    /// options require to stay free.
    fn has_free_space(&self, directory: &Directory, bytes: u64) -> Result<bool, Error> {
        Ok(directory.free_bytes()? >= bytes.saturating_add(self.options.reserve_bytes))
    }

    /// Creates the prepared segment.
    fn create_segment(
        &self,
        directory: &Directory,
        id: u64,
        bytes: u64,
    ) -> Result<Creation, Error> {
        // If a segment is prepared already, it is too short for the writer's next record.
        let replaced = self.state.lock().prepared.take();
        if replaced.is_some() {
            directory.remove(id)?;
        }

        let mut step_started = Instant::now();
        let mut step = || {
            // Each step waits as long as the previous one took, which leaves half of the disk's
            // time to the log's own writes.
            let delay = step_started.elapsed();
            let mut state = self.state.lock();
            if state.needed_bytes.is_none() && !state.stopping {
                self.changed.wait_for(&mut state, delay.min(POLL_INTERVAL));
            }
            step_started = Instant::now();
            if state.stopping {
                FillStep::Cancel
            } else if state.needed_bytes.is_some() || state.space == LogSpace::Full {
                // Writes wait or are rejected until this segment exists. `Finish` leaves the rest
                // of the file without zeros, and only allocates it. The syncs of records are slower
                // there, but that delays the writes less than waiting for the zeros would.
                FillStep::Finish
            } else {
                FillStep::Continue
            }
        };

        // The segment gets no header here, because the writer adds its first record later.
        let segment = directory.create_segment(id, bytes, &[], &mut step)?;
        let mut state = self.state.lock();
        state.prepared = segment;
        self.changed.notify_all();
        match state.prepared {
            Some(_) => Ok(Creation::Done),
            None => Ok(Creation::Cancelled),
        }
    }

    /// Records why there is no next segment. Disk space is not the reason, so the current segment
    /// can still be filled.
    fn fail(&self, error: Error) {
        let mut state = self.state.lock();
        if state.failed.is_none() {
            tracing::warn!(%error, "failed to prepare the next segment of the raft log; retrying");
        }
        state.failed = Some(error);
        self.changed.notify_all();
    }

    /// Records the result of a successful check, and reports a change to the log's owner.
    fn report_space(&self, space: LogSpace) {
        let mut state = self.state.lock();
        let had_failed = state.failed.take().is_some();
        if had_failed && space == LogSpace::Available {
            tracing::info!("the next segment of the raft log can be prepared again");
        }

        let changed = std::mem::replace(&mut state.space, space) != space;
        self.changed.notify_all();
        drop(state);

        if changed {
            match space {
                LogSpace::Full => {
                    tracing::warn!("not enough disk space for the next segment of the raft log")
                }
                LogSpace::Available => {
                    tracing::info!("disk space for the raft log is available again")
                }
            }
            if let Some(on_space) = &self.options.on_space {
                on_space(space);
            }
        }
    }
}

/// Returns whether no segment is prepared, or only one that is too short for the writer.
fn needs_segment(state: &ManagerState) -> bool {
    let needed = state.needed_bytes.unwrap_or(0);
    state
        .prepared
        .as_ref()
        .is_none_or(|file| file.bytes < needed)
}

fn next_segment_bytes(bytes: u64, options: &Options) -> u64 {
    bytes
        .saturating_mul(SEGMENT_GROWTH_FACTOR)
        .min(options.segment_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_without_space_gets_that_of_the_prepared_segment_and_fails_only_at_the_end() {
        let path = tempfile::tempdir().expect("a directory");
        let directory = Directory::open(path.path()).expect("opened");
        let current = directory.create_segment(1, 4096, &[], &mut || FillStep::Continue);
        let manager =
            SegmentManager::new(Options::new(path.path().into()), &current.unwrap().unwrap());
        manager.prepare_next_segment(&directory);
        let prepared = directory.path_of(2);
        assert!(prepared.exists());
        let no_space = || Err(Error::io("write", path.path(), rustix::io::Errno::NOSPC));
        let is_released = || !prepared.exists() && manager.space() == LogSpace::Full;
        let (written, next) = std::thread::scope(|scope| {
            scope.spawn(|| manager.run(&directory));
            let written =
                manager.write_when_space(|| if is_released() { Ok(()) } else { no_space() });
            let next = manager.next_segment(1);
            manager.stop();
            (written, next)
        });
        written.expect("repeated");
        assert_eq!(next.expect("prepared again").id, 2);
        manager.close();
        assert!(manager.write_when_space(no_space).is_err());
    }
}
