//! The instruction counter of a process that runs under callgrind.

use std::ffi::OsString;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// When the instructions of a binary are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CountingStart {
    /// From its start on.
    Always,
    /// After [`begin`]. Until then the binary is several times faster.
    Later,
}

/// Returns the command before a binary that runs under callgrind. At the end of the binary, callgrind writes a profile to
/// `profile`.
pub(crate) fn command(profile: &Path, start: CountingStart) -> Vec<OsString> {
    let mut file = OsString::from("--callgrind-out-file=");
    file.push(profile);
    let at_start = match start {
        CountingStart::Always => "--instr-atstart=yes",
        CountingStart::Later => "--instr-atstart=no",
    };
    vec![
        "valgrind".into(),
        "--tool=callgrind".into(),
        // Valgrind runs one thread at a time. By default it may leave one waiting for seconds.
        "--fair-sched=yes".into(),
        at_start.into(),
        file,
    ]
}

/// Begins to count the instructions of a process.
pub(crate) fn begin(process: u32) -> Result<()> {
    send_command(process, &["instrumentation", "on"]).map(drop)
}

/// Returns how many instructions of a process have been counted.
pub(crate) fn instructions(process: u32) -> Result<u64> {
    let status = send_command(process, &["status", "internal"])?;
    sum_of_threads(&status).with_context(|| format!("callgrind does not report counters: {status}"))
}

/// Returns callgrind's response to a command.
fn send_command(process: u32, command: &[&str]) -> Result<String> {
    let output = Command::new("vgdb")
        .arg(format!("--pid={process}"))
        // By default, a process that waits for requests responds after 100 ms.
        .arg("--max-invoke-ms=1")
        .args(command)
        .output()
        .context("running vgdb, which is a part of valgrind")?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "vgdb failed: {error}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Adds the counters of all threads, which are in lines such as `events-3: 1234`. The lines `events-3-0: 1234` are about
/// single functions.
fn sum_of_threads(status: &str) -> Option<u64> {
    let counters = status.lines().filter_map(|line| {
        let (thread, events) = line.strip_prefix("events-")?.split_once(": ")?;
        thread.parse::<u32>().ok()?;
        events.trim().parse::<u64>().ok()
    });
    counters.reduce(|sum, events| sum + events)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_of_threads_are_added() {
        let status = "events: Ir\nthreads: 1 12\nevents-1: 500\nevents-1-0: 400\nevents-12: 7\n";
        assert_eq!(sum_of_threads(status), Some(507));
        assert_eq!(sum_of_threads("no callgrind here\n"), None);
    }
}
