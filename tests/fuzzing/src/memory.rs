//! Measures the memory that a function uses, and limits it, so that a faulty decoder does not exhaust that of the host.

#![allow(unsafe_code)]

use std::alloc::{GlobalAlloc, Layout, System};
use std::hint::black_box;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

/// Further allocations of a measured function fail, which ends the process.
const MAX_BYTES: usize = 1 << 30;

/// The allocator of the system, with counters for each thread or for the process. Binaries that run a [`crate::Decoder`]
/// need it as their global allocator.
#[derive(Debug)]
pub struct CountingAllocator;

/// The memory of the function that is being measured.
struct Usage {
    is_measured: AtomicBool,
    bytes: AtomicUsize,
    max_bytes: AtomicUsize,
}

/// The memory of all threads.
static PROCESS: Usage = Usage::new();
static COUNTS_ALL_THREADS: AtomicBool = AtomicBool::new(false);

thread_local! {
    static THREAD: Usage = const { Usage::new() };
}

/// Counts the memory of all threads from now on. Then only one decoder can run at a time, and nothing else.
pub fn count_all_threads() {
    COUNTS_ALL_THREADS.store(true, Relaxed);
}

/// Returns whether this binary uses the allocator.
pub(crate) fn is_counted() -> bool {
    let (bytes, used) = measure(|| black_box(vec![1_u8; 100]));
    used >= bytes.len()
}

/// Returns the result of `work`, and the maximum of the memory that has been allocated for it: by this thread, or by all
/// after [`count_all_threads`].
pub(crate) fn measure<T>(work: impl FnOnce() -> T) -> (T, usize) {
    with_usage(Usage::start);
    let result = work();
    let used = with_usage(Usage::stop).expect("this thread is running");
    (result, used)
}

/// Calls a function with the counters for this thread. Returns none if the thread is ending; then it is not measured.
fn with_usage<T>(function: impl FnOnce(&Usage) -> T) -> Option<T> {
    if COUNTS_ALL_THREADS.load(Relaxed) {
        Some(function(&PROCESS))
    } else {
        THREAD.try_with(function).ok()
    }
}

impl Usage {
    const fn new() -> Self {
        Self {
            is_measured: AtomicBool::new(false),
            bytes: AtomicUsize::new(0),
            max_bytes: AtomicUsize::new(0),
        }
    }

    fn start(&self) {
        self.bytes.store(0, Relaxed);
        self.max_bytes.store(0, Relaxed);
        self.is_measured.store(true, Relaxed);
    }

    /// Returns the maximum since the start.
    fn stop(&self) -> usize {
        self.is_measured.store(false, Relaxed);
        self.max_bytes.load(Relaxed)
    }

    /// Counts an allocation. Returns false if it exceeds the limit.
    fn add(&self, bytes: usize) -> bool {
        let sum = self.bytes.fetch_add(bytes, Relaxed).saturating_add(bytes);
        if self.is_measured.load(Relaxed) && sum > MAX_BYTES {
            self.subtract(bytes);
            return false;
        }
        self.max_bytes.fetch_max(sum, Relaxed);
        true
    }

    /// Counts released memory, which may have been allocated before the measurement.
    fn subtract(&self, bytes: usize) {
        let remaining = |sum: usize| Some(sum.saturating_sub(bytes));
        let _ = self.bytes.fetch_update(Relaxed, Relaxed, remaining);
    }
}

fn add(bytes: usize) -> bool {
    with_usage(|usage| usage.add(bytes)).unwrap_or(true)
}

fn subtract(bytes: usize) {
    with_usage(|usage| usage.subtract(bytes));
}

// SAFETY: the memory is the system allocator's, and the counters do not allocate.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if add(layout.size()) {
            // SAFETY: the caller fulfils the conditions of `GlobalAlloc`.
            unsafe { System.alloc(layout) }
        } else {
            null_mut()
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if add(layout.size()) {
            // SAFETY: as above.
            unsafe { System.alloc_zeroed(layout) }
        } else {
            null_mut()
        }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        subtract(layout.size());
        // SAFETY: as above.
        unsafe { System.dealloc(memory, layout) }
    }

    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        if !add(bytes) {
            return null_mut();
        }
        subtract(layout.size());
        // SAFETY: as above.
        unsafe { System.realloc(memory, layout, bytes) }
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;
    use crate::process;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn the_maximum_counts() {
        let (length, used) = measure(|| {
            drop(black_box(vec![1_u8; 5_000]));
            black_box(vec![1_u8; 3_000]).len()
        });
        assert_eq!((length, used), (3_000, 5_000));
    }

    #[test]
    fn memory_from_before_does_not_count() {
        let before = black_box(vec![1_u8; 5_000]);
        let ((), used) = measure(|| {
            drop(before);
            drop(black_box(vec![1_u8; 10]));
        });
        assert_eq!(used, 10);
    }

    #[test]
    fn the_memory_of_all_threads_counts_in_a_process_of_its_own() {
        if !process::has_one_test() {
            return process::run_current_test();
        }
        count_all_threads();
        let allocate = || drop(black_box(vec![1_u8; 1_000_000]));
        let (joined, used) = measure(|| thread::spawn(allocate).join());
        joined.expect("the thread has ended");
        assert!(used >= 1_000_000, "{used} bytes");
    }
}
