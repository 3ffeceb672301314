//! A full disk: a small file system in a separate mount namespace.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use metastore_child_process::{child_argument, wrapped_child_command};
use metastore_member_id::MemberId;
use metastore_wal::{Error, LogSpace, Options, Vote};

use crate::disk_space::eventually;
use crate::support::{
    Log, TestEntry, append, at, directory, item, items, open, options, read_all, segments, start,
};

const MOUNT: &str = "mount -t tmpfs -o size=16m tmpfs \"$0\" || exit 77; exec \"$@\"";
const NOT_MOUNTED: i32 = 77;
const LEN: usize = 60_000;

/// Runs the current test in a child process, with a small file system.
fn run_on_small_disk() {
    let directory = tempfile::tempdir().unwrap();
    let mut unshare = Command::new("unshare");
    unshare.args(["--user", "--map-root-user", "--mount", "sh", "-c", MOUNT]);
    unshare.arg(directory.path());
    let output = wrapped_child_command(unshare, directory.path())
        .output()
        .expect("this test needs `unshare` of util-linux");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() != Some(NOT_MOUNTED) && !stderr.contains("unshare:"),
        "this test needs to mount a tmpfs in a user namespace: {stderr}"
    );
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{stdout}\n{stderr}");
    assert!(stdout.contains("lost nothing"), "{stdout}\n{stderr}");
}

/// Returns the path of the small file system, in the process that has one.
fn small_disk() -> Option<PathBuf> {
    child_argument().map(PathBuf::from)
}

fn small_options(directory: &Path) -> Options {
    let mut options = options(directory);
    options.segment_bytes = 2 << 20;
    options.first_segment_bytes = 1 << 20;
    options.reserve_bytes = 1 << 20;
    options
}

fn expect_blocked(result: &Receiver<Result<(), Error>>) {
    let error = result.recv_timeout(Duration::from_secs(3)).unwrap_err();
    assert_eq!(error, RecvTimeoutError::Timeout);
}

fn expect_durable(result: &Receiver<Result<(), Error>>) {
    let result = result.recv_timeout(Duration::from_secs(60));
    result.unwrap().unwrap();
}

fn wait_for_space(log: &Log, space: LogSpace) {
    eventually(&format!("the log is {space:?}"), || log.space() == space);
}

fn start_append(log: &Log, items: Vec<TestEntry>) -> Receiver<Result<(), Error>> {
    start(|done| log.append(items, done))
}

#[test]
fn full_log_waits_until_it_is_purged() {
    let Some(directory) = small_disk() else {
        return run_on_small_disk();
    };
    let log = open(&small_options(&directory));
    // Segments of 15 MiB fit on the disk. The last one is in use after 13 MiB.
    let mut next = (13 << 20) / LEN as u64 + 1;
    for index in 0..next {
        append(&log, vec![item(1, index, LEN)]);
    }
    wait_for_space(&log, LogSpace::Full);
    // The log reported it while there was space for more than a few entries.
    let reported_at = next;
    append(&log, items(1, next..next + 10, LEN));
    next += 10;
    let receiver = start_append(&log, items(1, next..next + 80, LEN));
    next += 80;
    expect_blocked(&receiver);
    assert_eq!(log.read(0..next).unwrap(), items(1, 0..next, LEN));
    log.purge(at(1, reported_at / 2)).unwrap();
    expect_durable(&receiver);
    log.purge(at(1, reported_at)).unwrap();
    wait_for_space(&log, LogSpace::Available);
    drop(log);
    let log = open(&small_options(&directory));
    assert_eq!(
        log.read(0..next).unwrap(),
        items(1, reported_at + 1..next, LEN)
    );
    append(&log, vec![item(1, next, LEN)]);
    println!("lost nothing");
}

#[test]
fn disk_filled_by_other_files_is_detected() {
    let Some(directory) = small_disk() else {
        return run_on_small_disk();
    };
    let log = open(&small_options(&directory));
    append(&log, items(1, 0..5, LEN));
    eventually("a segment is prepared", || {
        segments(&small_options(&directory)).len() == 2
    });
    let filler = directory.join("hog");
    // Fills the disk.
    let _ = fs::write(&filler, vec![1; 20 << 20]);
    wait_for_space(&log, LogSpace::Full);
    // The prepared space is still usable: a segment, and most of another.
    append(&log, items(1, 5..30, LEN));
    let receiver = start_append(&log, items(1, 30..100, LEN));
    expect_blocked(&receiver);
    // A restart on the full disk must not lose durable entries either.
    drop(log);
    assert!(matches!(receiver.recv().unwrap(), Err(Error::Closed)));
    let log = open(&small_options(&directory));
    let durable = log.log_summary().last.unwrap().index + 1;
    assert!(durable >= 30);
    assert_eq!(log.read(0..100).unwrap(), items(1, 0..durable, LEN));
    wait_for_space(&log, LogSpace::Full);
    let receiver = start_append(&log, items(1, durable..100, LEN));
    fs::remove_file(&filler).unwrap();
    expect_durable(&receiver);
    wait_for_space(&log, LogSpace::Available);
    assert_eq!(log.read(0..100).unwrap(), items(1, 0..100, LEN));
    println!("lost nothing");
}

/// Ignores the signal and limits files to 16 KiB; dash counts in sectors, other shells in KiB.
const LIMIT: &str = "trap '' XFSZ; ulimit -f 32; exec \"$@\"";

fn limited_options(directory: &Path) -> Options {
    let mut options = options(directory);
    options.segment_bytes = 256 << 10;
    options.first_segment_bytes = 256 << 10;
    options
}

/// The role of the child process, whose files are limited.
fn write_until_failure(directory: &Path) {
    let log = open(&limited_options(directory));
    let next = log.log_summary().last.unwrap().index + 1;
    for index in next.. {
        let result = start_append(&log, vec![item(1, index, 1000)]).recv();
        match result.unwrap() {
            Ok(()) => println!("\ndurable {index}"),
            Err(error) => {
                assert!(matches!(error, Error::Io { what: "write", .. }), "{error}");
                break;
            }
        }
    }
    // From now on every append fails, even a short one. Earlier entries can still be read.
    let last = log.log_summary().last.unwrap().index;
    let result = log.append(
        items(1, last + 1..last + 2, 1),
        Box::new(|_| panic!("not queued")),
    );
    assert!(matches!(result, Err(Error::Io { .. })));
    let vote = Vote {
        term: 9,
        member: Some(MemberId::new(1)),
        granted: false,
    };
    assert!(
        log.save_vote(vote, Box::new(|_| panic!("not queued")))
            .is_err()
    );
    assert!(log.save_committed(at(1, 0)).is_err());
    assert!(log.truncate_after(None).is_err());
    assert!(log.purge(at(1, 1)).is_err());
    assert_eq!(log.read(0..last).unwrap(), items(1, 0..last, 1000));
    println!("\nrejected the rest");
}

#[test]
fn failed_write_stops_the_log_without_data_loss() {
    if let Some(directory) = child_argument() {
        return write_until_failure(Path::new(&directory));
    }

    let directory = directory();
    append(
        &open(&limited_options(directory.path())),
        items(1, 0..2, 1000),
    );
    let mut shell = Command::new("sh");
    shell.args(["-c", LIMIT, "sh"]);
    let output = wrapped_child_command(shell, directory.path())
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && stdout.contains("rejected the rest"),
        "{stdout}\n{stderr}"
    );
    let mut durable_entries = stdout
        .lines()
        .filter_map(|line| line.strip_prefix("durable ")?.parse::<u64>().ok());
    let durable = durable_entries.next_back().unwrap() + 1;
    let log = open(&limited_options(directory.path()));
    assert_eq!(read_all(&log), items(1, 0..durable, 1000));
    append(&log, items(1, durable..durable + 50, 1000));
}
