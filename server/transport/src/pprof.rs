//! Serves the endpoints below `/debug/pprof/`, with the same URLs as Go's `net/http/pprof`. They
//! return profiles of the process for `go tool pprof`. The binary supplies the [`Profiler`] that
//! takes them.
//!
//! Guarantees: CPU and memory profiles have pprof's format. Endpoints that only apply to Go's
//! runtime say so in plain text.

use std::fs;
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_DISPOSITION, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use http::{Response, StatusCode};

use crate::http_response::{document, http_error, plain};
use crate::query;

pub const PATH: &str = "/debug/pprof";

/// The default duration of a CPU profile in Go.
const DEFAULT_SECONDS: u64 = 30;

/// Maximum duration of a CPU profile.
const MAX_SECONDS: u64 = 3600;

const BINARY: &str = "application/octet-stream";

const INDEX: &str = "\
profile       where the processor's time goes; ?seconds=30
heap          memory in use, by who asked for it
allocs        the same
goroutine     threads: there are no goroutines
threadcreate  threads
cmdline       the command line
";

/// Resolves with a profile in pprof's format, or with an error.
pub type Profile = Pin<Box<dyn Future<Output = Result<Vec<u8>, String>> + Send>>;

/// Creates profiles of the process (`--enable-pprof`).
pub trait Profiler: Send + Sync {
    /// Takes a CPU profile for the duration `time`. Dropping the future stops the profiling.
    fn cpu_profile(&self, time: Duration) -> Profile;

    fn heap_profile(&self) -> Profile;
}

/// Returns the response of the endpoint at `path`, if there is one.
pub async fn respond<B: From<Bytes>>(
    profiler: &dyn Profiler,
    command_line: &[String],
    path: &str,
    query: &str,
) -> Option<Response<B>> {
    let name = path.strip_prefix(PATH)?.strip_prefix('/')?;
    Some(match name {
        "" => plain(INDEX.to_owned()),
        "profile" => download("profile", profiler.cpu_profile(time(query)).await),
        "heap" | "allocs" if query::values(query, "seconds").next().is_some() => http_error(
            StatusCode::BAD_REQUEST,
            "memory is shown as it is, not over a time",
        ),
        "heap" => download("heap", profiler.heap_profile().await),
        "allocs" => download("allocs", profiler.heap_profile().await),
        "goroutine" | "threadcreate" => plain(threads()),
        "cmdline" => plain(command_line.join("\0")),
        // pprof requests this endpoint, but the profiles already contain the names.
        "symbol" => plain("num_symbols: 0\n".to_owned()),
        "block" | "mutex" | "trace" => http_error(
            StatusCode::NOT_IMPLEMENTED,
            "only Go's runtime has this profile",
        ),
        _ => http_error(StatusCode::NOT_FOUND, "Unknown profile"),
    })
}

/// Returns the duration of a CPU profile that the query asks for.
fn time(query: &str) -> Duration {
    let seconds = query::values(query, "seconds").next();
    let seconds = seconds.and_then(|seconds| seconds.parse().ok());
    let seconds = seconds
        .filter(|seconds| *seconds > 0)
        .unwrap_or(DEFAULT_SECONDS);
    Duration::from_secs(seconds.min(MAX_SECONDS))
}

/// Returns a profile as a file to download, or the error why it could not be taken.
fn download<B: From<Bytes>>(name: &str, profile: Result<Vec<u8>, String>) -> Response<B> {
    match profile {
        Ok(profile) => {
            let mut response = document(BINARY, profile);
            let disposition = format!("attachment; filename=\"{name}\"");
            if let Ok(disposition) = HeaderValue::try_from(disposition) {
                let headers = response.headers_mut();
                headers.insert(CONTENT_DISPOSITION, disposition);
                headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
            }
            response
        }
        Err(reason) => http_error(
            StatusCode::INTERNAL_SERVER_ERROR,
            &format!("Could not take the profile: {reason}"),
        ),
    }
}

/// Returns the names of the threads, and the number of threads with each name.
fn threads() -> String {
    let tasks = fs::read_dir("/proc/self/task").into_iter().flatten();
    let name = |task: std::io::Result<fs::DirEntry>| {
        fs::read_to_string(task.ok()?.path().join("comm")).ok()
    };
    let mut names: Vec<_> = tasks.filter_map(name).collect();
    names.sort();

    let mut text = format!("threads: total {}\n", names.len());
    for group in names.chunk_by(|a, b| a == b) {
        text.push_str(&format!("{} {}", group.len(), group[0]));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_and_limits_the_duration_as_go() {
        for (query, seconds) in [
            ("", 30),
            ("seconds=5", 5),
            ("seconds=0", 30),
            ("seconds=-1", 30),
            ("seconds=x", 30),
            ("seconds=99999999", 3600),
        ] {
            assert_eq!(time(query), Duration::from_secs(seconds), "{query}");
        }
    }

    #[test]
    fn threads_are_counted_by_name() {
        let builder = std::thread::Builder::new().name("a-thread".to_owned());
        let (end, ended) = std::sync::mpsc::channel::<()>();
        // The name of a thread is set when it starts to run.
        let (begin, started) = std::sync::mpsc::channel::<()>();
        let run = move || {
            drop(begin);
            ended.recv()
        };
        let thread = builder.spawn(run).expect("a thread");
        let _ = started.recv();
        let text = threads();
        drop(end);
        let _ = thread.join().expect("the thread ends");
        assert!(text.starts_with("threads: total "), "{text}");
        assert!(text.contains("1 a-thread\n"), "{text}");
    }
}
