//! Chooses the number of tokio's worker threads when a binary starts. The number is limited,
//! because each worker has a stack and a cache in the allocator, which need memory.

use std::ffi::OsStr;
use std::io;
use std::num::NonZero;

use tokio::runtime::Builder;

/// The environment variable that tokio reads if a runtime sets no number of workers.
const WORKERS_VARIABLE: &str = "TOKIO_WORKER_THREADS";

/// Returns the builder of a runtime with I/O, timers, and a worker for each available core up to
/// `max_workers`. If `TOKIO_WORKER_THREADS` is set, it determines the number instead, also above
/// `max_workers`.
///
/// # Errors
/// Fails if `TOKIO_WORKER_THREADS` is set to anything but a positive number.
pub fn runtime_builder(max_workers: usize) -> io::Result<Builder> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let selected = std::env::var_os(WORKERS_VARIABLE);
    let workers = count_workers(selected.as_deref(), cores, max_workers)?;

    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(workers).enable_all();
    Ok(builder)
}

fn count_workers(selected: Option<&OsStr>, cores: usize, max_workers: usize) -> io::Result<usize> {
    let Some(text) = selected.map(OsStr::to_string_lossy) else {
        return Ok(cores.min(max_workers));
    };
    text.parse().map(NonZero::<usize>::get).map_err(|_| {
        io::Error::other(format!(
            "{WORKERS_VARIABLE} is {text:?}; set it to a positive number, or remove it"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workers_follow_the_cores_up_to_a_limit_that_the_variable_overrides() {
        let count = |text: Option<&str>, cores| count_workers(text.map(OsStr::new), cores, 16);
        assert_eq!(
            [2, 16, 256].map(|cores| count(None, cores).unwrap()),
            [2, 16, 16]
        );
        assert_eq!(count(Some("64"), 2).unwrap(), 64);
        for invalid in ["0", "", "500m"] {
            let error = count(Some(invalid), 2).unwrap_err().to_string();
            assert!(error.contains(WORKERS_VARIABLE), "{error}");
        }
    }
}
