//! The disk of each member: syncs take time, a power failure loses what was not synced, and the disk can be full, slow or
//! broken.
//!
//! The files are real, in a directory with the name of the process. A model receives all changes, and determines what a
//! power failure leaves of them.

mod files;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::BorrowedFd;
use std::time::Duration;

use anyhow::{Context as _, Result};
use metastore_blocking::Condvar;
use metastore_disk_model::Loss;
use parking_lot::Mutex;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use rustix::io::Errno;

use crate::{clock, trace};
use files::Files;
pub(crate) use files::{Accident, FileChange};

/// The maximum time that a sync takes on a disk that is not slow. After this time, each sync notices a failure.
pub(crate) const MAX_SYNC_TIME: Duration = Duration::from_millis(20);
const USUAL_SYNC_TIME: Duration = Duration::from_millis(4);
/// One of so many syncs takes longer.
const SLOW_SYNC_INTERVAL: u32 = 20;

thread_local! {
    /// By the name of the process.
    static DISKS: RefCell<BTreeMap<&'static str, Disk>> = const { RefCell::new(BTreeMap::new()) };
}

struct Disk {
    files: Files,
    faults: DiskFaults,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct DiskFaults {
    /// Files cannot grow.
    pub(crate) is_full: bool,
    /// The maximum additional time of a sync.
    pub(crate) sync_delay: Duration,
    /// The minimum time of a sync.
    pub(crate) min_sync_time: Duration,
    /// No sync returns.
    pub(crate) hangs: bool,
    /// The disk fails after so many more names were created, changed or removed, or directories were synced. With zero, all
    /// changes and syncs fail.
    pub(crate) steps_until_failure: Option<u64>,
    /// Syncs succeed without an effect: an error on purpose.
    pub(crate) ignores_syncs: bool,
}

impl DiskFaults {
    /// Returns whether all changes and syncs fail.
    pub(crate) fn has_failed(self) -> bool {
        self.steps_until_failure == Some(0)
    }
}

/// Calls a function with the disk of a process, if it has one. The function must not change files.
fn with_disk<T>(process: &str, work: impl FnOnce(&mut Disk) -> T) -> Option<T> {
    DISKS.with_borrow_mut(|disks| disks.get_mut(process).map(work))
}

/// Gives a process an empty disk, which is as slow as the previous one.
pub(crate) fn create(process: &'static str) -> Result<()> {
    let disk = Disk {
        files: Files::create(process.as_ref())?,
        faults: DiskFaults {
            sync_delay: faults(process).sync_delay,
            ..DiskFaults::default()
        },
    };
    DISKS.with_borrow_mut(|disks| disks.insert(process, disk));
    Ok(())
}

pub(crate) fn faults(process: &str) -> DiskFaults {
    with_disk(process, |disk| disk.faults).unwrap_or_default()
}

pub(crate) fn change_faults(process: &str, change: impl FnOnce(&mut DiskFaults)) {
    with_disk(process, |disk| change(&mut disk.faults));
}

/// Lets the disk of a process that has ended work again. After a power failure, a part of the unsynced changes is lost.
/// Otherwise, the next power failure can still lose them.
pub(crate) fn end_process(process: &'static str, has_power_failure: bool) -> Result<()> {
    let Some(mut disk) = DISKS.with_borrow_mut(|disks| disks.remove(process)) else {
        return Ok(());
    };
    let compared = disk.files.compare_with_model();
    compared.context("a file was changed with a function that is not simulated")?;
    if has_power_failure {
        let loss = Loss::ALL.choose(&mut rand::rng()).copied();
        disk.files.lose(loss.unwrap_or(Loss::Random))?;
    }
    disk.faults.steps_until_failure = None;
    DISKS.with_borrow_mut(|disks| disks.insert(process, disk));
    Ok(())
}

pub(crate) fn copy(process: &str) -> Accident {
    with_disk(process, |disk| disk.files.copy()).unwrap_or(Accident::Emptied)
}

pub(crate) fn damage(process: &'static str, accident: Accident) -> Result<()> {
    let mut disk = DISKS
        .with_borrow_mut(|disks| disks.remove(process))
        .context("the process has no disk")?;
    disk.files.damage(accident)?;
    DISKS.with_borrow_mut(|disks| disks.insert(process, disk));
    Ok(())
}

/// Returns an error if the disk of the running process has failed.
pub(crate) fn check_works() -> io::Result<()> {
    if faults(trace::process()).has_failed() {
        Err(Errno::IO.into())
    } else {
        Ok(())
    }
}

/// Returns an error if the files of the running process cannot grow.
pub(crate) fn check_space() -> io::Result<()> {
    if faults(trace::process()).is_full {
        Err(Errno::NOSPC.into())
    } else {
        check_works()
    }
}

/// Returns whether a file of the running process has these bytes already.
pub(crate) fn contains(file: BorrowedFd<'_>, offset: u64, bytes: &[u8]) -> io::Result<bool> {
    let contains = |disk: &mut Disk| disk.files.contains(file, offset, bytes);
    with_disk(trace::process(), contains).unwrap_or(Ok(false))
}

/// Records a change that the running process has made.
pub(crate) fn record(change: FileChange<'_>) -> io::Result<()> {
    let record = |disk: &mut Disk| {
        let is_step = disk.files.record(change)?;
        if is_step && let Some(steps) = &mut disk.faults.steps_until_failure {
            *steps = steps.saturating_sub(1);
        }
        Ok(())
    };
    with_disk(trace::process(), record).unwrap_or(Ok(()))
}

/// Waits as long as a sync takes. Afterwards, the previous changes of this file or directory are durable.
pub(crate) fn sync(file: BorrowedFd<'_>) -> io::Result<()> {
    check_works()?;
    let faults = faults(trace::process());
    // Only threads can wait. A task that syncs a file blocks its runtime, so nothing else happens meanwhile.
    if generator::is_generator() {
        let (lock, never) = (Mutex::new(()), Condvar::new());
        // The disk works while its process waits for the processor.
        let earliest_end = clock::now() + faults.min_sync_time;
        while clock::now() < earliest_end || self::faults(trace::process()).hangs {
            never.wait_for(&mut lock.lock(), MAX_SYNC_TIME);
            check_works()?;
        }
        let mut remaining = sync_time(faults.sync_delay);
        while !remaining.is_zero() {
            let time = remaining.min(MAX_SYNC_TIME);
            never.wait_for(&mut lock.lock(), time);
            remaining -= time;
            check_works()?;
        }
    }
    if faults.ignores_syncs {
        Ok(())
    } else {
        record(FileChange::Synced(file))
    }
}

fn sync_time(max_delay: Duration) -> Duration {
    let mut random = rand::rng();
    let limit = if random.random_ratio(1, SLOW_SYNC_INTERVAL) {
        MAX_SYNC_TIME
    } else {
        USUAL_SYNC_TIME
    };
    random.random_range(Duration::ZERO..limit + max_delay)
}
