//! The clock, the random numbers and the disk of the operating system, for the thread that runs a simulation.
//!
//! This binary defines the functions of libc that return the time and random bytes, and change files. So everything
//! on the thread uses them, also std, tokio and openraft: the order of the elements of a `HashMap`, for example, follows
//! from the seed. Other threads still call the kernel, except for the free space of a disk. So does the allocator for its
//! clock.

#![allow(unsafe_code)]

mod files;

use std::cell::Cell;
use std::time::Duration;

use libc::{c_int, c_uint, c_void, clockid_t, size_t, ssize_t, time_t, timespec};

use crate::clock;
use crate::virtual_time::{self, FIRST_UPTIME, is_simulated, uptime};

/// The Unix time of the system's start: a day in 2026.
const BOOT_TIME: Duration = Duration::from_secs(1_780_000_000);

/// The clocks that are not simulated. Only the allocator reads the coarse one, and it must not call tokio.
const REAL_CLOCKS: [clockid_t; 3] = [
    libc::CLOCK_PROCESS_CPUTIME_ID,
    libc::CLOCK_THREAD_CPUTIME_ID,
    libc::CLOCK_MONOTONIC_COARSE,
];

thread_local! {
    /// The state of the random numbers.
    static RANDOM: Cell<u64> = const { Cell::new(0) };
}

/// Makes the calling thread use virtual time, and random numbers that follow from `seed`. The thread must be new,
/// because std and rand store random numbers for each thread.
pub(crate) fn simulate(seed: u64) {
    RANDOM.set(seed);
    virtual_time::simulate();
}

/// Returns the processor time of this binary, and of its children that have ended.
pub(crate) fn processor_time() -> Duration {
    let time_of = |processes| {
        // SAFETY: all fields are numbers.
        let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
        // SAFETY: the pointer is valid.
        unsafe { libc::getrusage(processes, &raw mut usage) };
        [usage.ru_utime, usage.ru_stime].map(|time| {
            let micros = Duration::from_micros(time.tv_usec.unsigned_abs());
            Duration::from_secs(time.tv_sec.unsigned_abs()) + micros
        })
    };
    let times = [libc::RUSAGE_SELF, libc::RUSAGE_CHILDREN].map(time_of);
    times.into_iter().flatten().sum()
}

/// Returns the next random number (SplitMix64).
fn next_random() -> u64 {
    let state = RANDOM.get().wrapping_add(0x9e37_79b9_7f4a_7c15);
    RANDOM.set(state);
    let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// Replaces libc's function.
///
/// # Safety
/// `time` must point to a writable value.
#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
    let uptime = (!REAL_CLOCKS.contains(&clock)).then(uptime);
    let Some(uptime) = uptime.flatten() else {
        // SAFETY: the caller fulfils the conditions of the system call.
        return unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) as c_int };
    };
    let is_wall_clock = [libc::CLOCK_REALTIME, libc::CLOCK_REALTIME_COARSE].contains(&clock);
    let now = if is_wall_clock {
        clock::wall_clock(BOOT_TIME + FIRST_UPTIME, uptime - FIRST_UPTIME)
    } else {
        uptime
    };
    let now = timespec {
        tv_sec: now.as_secs() as time_t,
        tv_nsec: now.subsec_nanos().into(),
    };
    // SAFETY: the caller passes a pointer to a writable value.
    unsafe { time.write(now) };
    0
}

/// Replaces libc's function.
///
/// # Safety
/// `buffer` must point to `length` writable bytes.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, length: size_t, flags: c_uint) -> ssize_t {
    if !is_simulated() {
        // SAFETY: the caller fulfils the conditions of the system call.
        return unsafe { libc::syscall(libc::SYS_getrandom, buffer, length, flags) as ssize_t };
    }
    for at in 0..length {
        // SAFETY: the caller passes a pointer to `length` writable bytes.
        unsafe { buffer.cast::<u8>().add(at).write(next_random() as u8) };
    }
    length as ssize_t
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher as _, RandomState};
    use std::thread;
    use std::time::SystemTime;

    use std::time::Instant;

    use super::*;

    /// Returns values of std and rand on a new thread.
    fn values(seed: u64) -> (u64, u64, SystemTime) {
        let simulated = thread::spawn(move || {
            simulate(seed);
            let hash = RandomState::new().hash_one(1);
            (hash, rand::random(), SystemTime::now())
        });
        simulated.join().expect("no panic")
    }

    #[test]
    fn time_and_random_numbers_follow_from_the_seed() {
        assert_eq!(values(1), values(1));
        let ((hash, random, now), (other_hash, other_random, _)) = (values(1), values(2));
        assert!(hash != other_hash && random != other_random);
        assert_ne!(now, SystemTime::now(), "other threads use the real time");
    }

    #[test]
    fn std_uses_the_clock_of_the_runtime() {
        let simulated = thread::spawn(|| {
            simulate(1);
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_time()
                .start_paused(true)
                .build()
                .expect("a runtime");
            let (since, hour) = (Instant::now(), Duration::from_secs(3600));
            runtime.block_on(async {
                tokio::time::sleep(hour).await;
                assert_eq!(since.elapsed(), hour);
            });
            assert_eq!(since.elapsed(), Duration::ZERO);
            virtual_time::set_elapsed(hour);
            assert_eq!(since.elapsed(), hour);
        });
        simulated.join().expect("no panic");
    }
}
