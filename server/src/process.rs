//! Operations on the process as a whole: the limit of open files and the locking of memory, which
//! are set at the start, and the ways to exit or to restart.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::mm::{MlockAllFlags, mlockall};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The maximum number of worker threads in the runtime of a member or a proxy. More would not help,
/// because a few workers already saturate raft's thread, and large reads run on other threads.
pub(crate) const MAX_WORKERS: usize = 16;

/// Raises the limit of open files to the allowed maximum, as Go does for every program. Returns the
/// new limit, or none if it is unlimited.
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

/// Returns the current limit of open files, or none if it is unlimited.
pub fn file_limit() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Locks all current and future memory of the process into RAM (--memory-mlock).
///
/// # Errors
/// The process is not allowed to lock enough memory.
pub fn lock_memory() -> io::Result<()> {
    mlockall(MlockAllFlags::CURRENT)?;
    // Without `ONFAULT` the whole stack of each thread would be resident.
    Ok(mlockall(MlockAllFlags::FUTURE | MlockAllFlags::ONFAULT)?)
}

/// Replaces this process by a new one with the same PID, arguments and environment. A member does
/// this after a repair.
pub fn restart() -> ! {
    crate::logging::close();

    // `/proc/self/exe` works even if the binary was deleted. It is only the fallback, because the
    // new process would be named after that link.
    let binary = std::env::current_exe().ok().filter(|path| path.exists());
    let mut arguments = std::env::args_os();
    let error = Command::new(binary.unwrap_or_else(|| "/proc/self/exe".into()))
        .arg0(arguments.next().unwrap_or_default())
        .args(arguments)
        .exec();

    crate::logging::close_with_error(&format!("failed to restart: {error}\n"));
    signal_hook::low_level::exit(1)
}

/// Writes the last lines of the log, and exits without running destructors. Threads of RocksDB may
/// still run, and must not access destroyed objects.
pub fn exit(code: i32) -> ! {
    crate::logging::close();
    signal_hook::low_level::exit(code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_open_file_limit_is_raised_to_the_hard_limit() {
        let limit = raise_file_limit().expect("raised");
        assert_eq!(file_limit(), limit);
    }
}
