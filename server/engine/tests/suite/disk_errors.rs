//! Tests a full disk with a small file system in a mount namespace, and other write errors with a limit of the file
//! size.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use metastore_child_process::{child_argument, wrapped_child_command};
use metastore_engine::{Engine, Error, Keyspace, Kind};

use super::support::{all, number, open, pseudorandom_bytes, revision};

const MIB: usize = 1 << 20;

/// The first rows are small.
fn value(main: u64) -> Vec<u8> {
    pseudorandom_bytes(main, if main <= 2 { 1000 } else { MIB / 2 })
}

/// Mounts a file system of 64 MiB for one command.
const MOUNT: &str = "mount -t tmpfs -o size=64m tmpfs \"$0\" || exit 77; exec \"$@\"";
const NOT_MOUNTED: i32 = 77;

pub(crate) fn full_disk_is_reported_without_data_loss(kind: Kind) {
    if let Some(directory) = child_argument() {
        return fill_the_disk(kind, Path::new(&directory));
    }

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

fn append(engine: &dyn Engine, main: u64) -> Result<(), Error> {
    let mut batch = metastore_engine::Batch::new();
    batch.put(Keyspace::Record, &revision(main, 0), &value(main));
    batch.put(Keyspace::System, b"applied", &main.to_le_bytes());
    engine.write(&batch)
}

fn check(engine: &dyn Engine, expected: u64) {
    assert_eq!(
        number(engine.get(Keyspace::System, b"applied").unwrap()),
        expected
    );
    let rows = all(engine, Keyspace::Record);
    assert_eq!(rows.len() as u64, expected);
    for (main, (key, actual)) in (1..).zip(rows) {
        assert!(key == revision(main, 0) && actual == value(main));
    }
}

/// Repeats a call until it succeeds. RocksDB checks the free disk space every five seconds.
fn retry(mut call: impl FnMut() -> Result<(), Error>) {
    let start = Instant::now();
    while let Err(error) = call() {
        assert!(error.is_out_of_space(), "{error:?}");
        assert!(start.elapsed() < Duration::from_secs(60), "{error:?}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// The role of the child process.
fn fill_the_disk(kind: Kind, directory: &Path) {
    let filler = directory.join("filler");
    let directory = directory.join("engine");
    let engine = open(kind, &directory);
    let mut applied = 0;
    for _ in 0..4 {
        applied += 1;
        append(&*engine, applied).unwrap();
    }
    engine.flush().unwrap();
    fs::write(&filler, vec![0; 56 * MIB]).unwrap();
    let error = loop {
        match append(&*engine, applied + 1).and_then(|()| {
            applied += 1;
            engine.flush()
        }) {
            Ok(()) => assert!(applied < 1000),
            Err(error) => break error,
        }
    };
    assert!(error.is_out_of_space(), "{error:?}");
    // Reads still work, and writes still return an error.
    check(&*engine, applied);
    assert!(engine.flush().unwrap_err().is_out_of_space());
    check(&*engine, applied);

    fs::remove_file(&filler).unwrap();
    retry(|| engine.flush());
    for _ in 0..4 {
        retry(|| append(&*engine, applied + 1));
        applied += 1;
    }
    retry(|| engine.flush());
    check(&*engine, applied);
    drop(engine);
    check(&*open(kind, &directory), applied);
    println!("lost nothing");
}

/// Ignores the signal that would kill the process, and limits files to 400 KiB.
const LIMIT: &str = "trap '' XFSZ; ulimit -f 800; exec \"$@\"";

pub(crate) fn failed_writes_are_never_reported_as_durable(kind: Kind) {
    if let Some(directory) = child_argument() {
        return exceed_the_file_size_limit(kind, Path::new(&directory));
    }

    let directory = tempfile::tempdir().unwrap();
    let mut shell = Command::new("sh");
    shell.args(["-c", LIMIT, "sh"]);
    let mut command = wrapped_child_command(shell, directory.path());
    let output = command.output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stdout}\n{stderr}");
    let durable = stdout.split_once("durable ").unwrap().1;
    let durable: u64 = durable.lines().next().unwrap().parse().unwrap();
    let engine = open(kind, directory.path());
    let applied = number(engine.get(Keyspace::System, b"applied").unwrap());
    assert!(applied >= durable, "{applied} of {durable}");
    check(&*engine, applied);
}

/// The role of the child process.
fn exceed_the_file_size_limit(kind: Kind, directory: &Path) {
    let engine = open(kind, directory);
    append(&*engine, 1).unwrap();
    append(&*engine, 2).unwrap();
    engine.flush().unwrap();
    let mut applied = 2;
    while applied < 100 && append(&*engine, applied + 1).is_ok() {
        applied += 1;
    }
    for _ in 0..3 {
        let error = engine.flush().unwrap_err();
        assert!(!error.is_out_of_space(), "{error:?}");
        check(&*engine, applied);
    }
    println!("\ndurable 2");
}
