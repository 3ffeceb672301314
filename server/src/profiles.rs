//! Takes CPU and memory profiles of the running process. With `--enable-pprof`, the endpoints under
//! `/debug/pprof/` call the [`ProcessProfiler`].
//!
//! Profiling costs nothing unless it is used: the CPU is sampled only during such a request, and
//! allocations only if the flag was set at the start.

mod heap;

use std::env;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use metastore_transport::pprof::{Profile, Profiler};
use parking_lot::Mutex;
use pprof::ProfilerGuardBuilder;
use pprof::protos::Message;
use rustix::fs::{MemfdFlags, memfd_create};
use tikv_jemalloc_ctl::{Access, AsName};

/// How often each running thread is sampled. Go uses 100, but 99 is not in step with the process's
/// timers.
const SAMPLES_PER_SECOND: i32 = 99;

/// Libraries in which a signal handler cannot safely walk the stack, because they may be walking it
/// themselves.
const EXCLUDED_LIBRARIES: &[&str] = &["libc.", "libgcc", "pthread", "vdso"];

/// jemalloc reads its options from this variable when the process starts.
const ALLOCATOR_OPTIONS: &str = "MALLOC_CONF";

/// These options of jemalloc sample one allocation per 512 KiB, as Go does.
const SAMPLED: &str = "prof:true,lg_prof_sample:19";

/// Replaces the process with a new one whose allocations are sampled. That is necessary because the
/// allocator reads its options only before its first allocation. If `MALLOC_CONF` already turns
/// sampling on or off, as it does in the new process, this function returns `Ok` and does nothing.
///
/// # Errors
/// The process cannot be replaced. It continues without memory profiles.
pub fn sample_allocations() -> io::Result<()> {
    let options = env::var(ALLOCATOR_OPTIONS).unwrap_or_default();
    if options.contains("prof:") {
        return Ok(());
    }
    let options = match options.as_str() {
        "" => SAMPLED.to_owned(),
        given => format!("{given},{SAMPLED}"),
    };

    let mut arguments = env::args_os();
    let mut command = Command::new(env::current_exe()?);
    command.arg0(arguments.next().unwrap_or_default());
    Err(command
        .args(arguments)
        .env(ALLOCATOR_OPTIONS, options)
        .exec())
}

pub struct ProcessProfiler;

impl Profiler for ProcessProfiler {
    fn cpu_profile(&self, time: Duration) -> Profile {
        Box::pin(async move {
            let text = |error: pprof::Error| error.to_string();
            let builder = ProfilerGuardBuilder::default().frequency(SAMPLES_PER_SECOND);
            let profiler = builder
                .blocklist(EXCLUDED_LIBRARIES)
                .build()
                .map_err(text)?;
            tokio::time::sleep(time).await;

            let encoded = tokio::task::spawn_blocking(move || {
                let profile = profiler.report().build()?.pprof()?;
                Ok(profile.encode_to_vec())
            });
            encoded
                .await
                .map_err(|error| error.to_string())?
                .map_err(text)
        })
    }

    fn heap_profile(&self) -> Profile {
        Box::pin(async {
            let encoded = tokio::task::spawn_blocking(memory_in_use).await;
            encoded
                .map_err(|error| error.to_string())?
                .map_err(|error| error.to_string())
        })
    }
}

/// An in-memory file to which jemalloc writes its heap dumps. It is never closed, because jemalloc
/// requires a permanent name.
struct Dump {
    file: File,
    /// The path of the file. It ends with a zero byte, as C requires.
    name: &'static [u8],
}

static DUMP: Mutex<Option<Dump>> = Mutex::new(None);

impl Dump {
    fn new() -> io::Result<Self> {
        let file = File::from(memfd_create("heap", MemfdFlags::CLOEXEC)?);
        let name = format!("/proc/self/fd/{}\0", file.as_raw_fd());
        let name = name.into_bytes().leak();
        Ok(Self { file, name })
    }
}

/// Returns a profile of the memory that is allocated now, in pprof's format.
fn memory_in_use() -> anyhow::Result<Vec<u8>> {
    let convert_error = anyhow::Error::msg::<tikv_jemalloc_ctl::Error>;
    let sampled: bool = b"opt.prof\0".name().read().map_err(convert_error)?;
    anyhow::ensure!(
        sampled,
        "allocations are not sampled: {ALLOCATOR_OPTIONS} disables it"
    );

    let mut dump = DUMP.lock();
    let dump = match &mut *dump {
        Some(dump) => dump,
        empty => empty.insert(Dump::new()?),
    };
    b"prof.dump\0"
        .name()
        .write(dump.name)
        .map_err(convert_error)?;

    dump.file.rewind()?;
    let mut text = String::new();
    dump.file.read_to_string(&mut text)?;
    dump.file.set_len(0)?;
    heap::to_pprof(&text)
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::Instant;

    use pprof::protos;

    use super::*;

    #[inline(never)]
    fn keep_the_processor_busy(stop: &AtomicBool) {
        let mut sum = 0_u64;
        while !stop.load(Ordering::Relaxed) {
            sum = black_box(sum.wrapping_mul(31).wrapping_add(7));
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_profile_names_what_the_processor_is_busy_with() {
        static DONE: AtomicBool = AtomicBool::new(false);
        let busy = std::thread::spawn(|| keep_the_processor_busy(&DONE));
        let is_busy = |name: &String| name.contains("keep_the_processor_busy");
        // On a busy machine the thread may get too little time for a sample.
        let deadline = Instant::now() + Duration::from_secs(60);
        let mut names = Vec::new();
        while !names.iter().any(is_busy) && Instant::now() < deadline {
            let profile = ProcessProfiler.cpu_profile(Duration::from_millis(500));
            let profile = protos::Profile::decode(&profile.await.expect("a profile")[..]);
            names = profile.expect("pprof's format").string_table;
        }
        DONE.store(true, Ordering::Relaxed);
        busy.join().expect("it ends");
        assert!(names.iter().any(is_busy), "{names:?}");
    }

    #[tokio::test]
    async fn there_is_no_profile_of_memory_that_was_not_sampled() {
        let error = ProcessProfiler
            .heap_profile()
            .await
            .expect_err("no samples");
        assert!(error.contains(ALLOCATOR_OPTIONS), "{error}");
    }
}
