//! Settings of the kernel and the allocator at the start of the process, and its exit.

use std::io;

use rustix::mm::{MlockAllFlags, mlockall};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tikv_jemalloc_ctl::{Access, AsName};

/// Time after which freed memory is returned to the kernel. A busy member does not request it again immediately, and a
/// peak is released within seconds.
const DECAY_MILLISECONDS: isize = 2_000;

/// Lets a background thread of jemalloc return freed memory. To be called before other threads start: then there is
/// only one arena, and later ones inherit the setting.
///
/// # Errors
/// jemalloc does not know one of the settings. The process can continue.
pub fn tune_allocator() -> Result<(), tikv_jemalloc_ctl::Error> {
    tikv_jemalloc_ctl::background_thread::write(true)?;
    // A second phase (`muzzy_decay_ms`) would keep the pages resident for longer.
    for name in [&b"arenas.dirty_decay_ms\0"[..], b"arena.0.dirty_decay_ms\0"] {
        name.name().write(DECAY_MILLISECONDS)?;
    }
    Ok(())
}

/// Raises the limit of open files to the allowed maximum, as Go does for every program, and returns it.
///
/// # Errors
/// The kernel rejects the change.
pub fn raise_file_limit() -> io::Result<Option<u64>> {
    let limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        setrlimit(
            Resource::Nofile,
            Rlimit {
                current: limit.maximum,
                maximum: limit.maximum,
            },
        )?;
    }
    Ok(limit.maximum)
}

/// Returns the current limit of open files.
pub fn file_limit() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Locks all current and future memory of the process into RAM (--memory-mlock).
///
/// # Errors
/// The process is not allowed to lock enough memory.
pub fn lock_memory() -> io::Result<()> {
    Ok(mlockall(MlockAllFlags::CURRENT | MlockAllFlags::FUTURE)?)
}

/// Writes the last lines of the log, and exits without destructors: threads of RocksDB may still run, and must not access
/// destroyed objects.
pub fn exit(code: i32) -> ! {
    crate::logging::close();
    signal_hook::low_level::exit(code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn freed_memory_is_returned_by_a_background_thread() {
        tune_allocator().expect("tuned");
        let decay: isize = b"arenas.dirty_decay_ms\0".name().read().expect("a setting");
        assert_eq!(decay, DECAY_MILLISECONDS);
        assert!(tikv_jemalloc_ctl::background_thread::read().expect("a setting"));
    }

    #[test]
    fn the_open_file_limit_is_raised_to_the_hard_limit() {
        let limit = raise_file_limit().expect("raised");
        assert_eq!(file_limit(), limit);
    }
}
