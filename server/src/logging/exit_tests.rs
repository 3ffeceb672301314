//! Each kind of exit, in a process that has logged more than its standard error takes.

use std::io::{self, BufRead, BufReader, Write};
use std::process::{Child, Stdio};

use metastore_child_process::{child_argument, child_command};
use metastore_harness::eventually;
use rustix::process::{DumpableBehavior, set_dumpable_behavior};

use super::*;
use crate::process::exit;
use crate::signal::{Signal, exit_by_signal};

const LAST_LINE: &str = "the last line";
const EXITS: [fn(); 4] = [
    || {
        DeferredEvent::fatal(LAST_LINE).log();
        exit(1)
    },
    || {
        tracing::info!("{LAST_LINE}");
        exit_by_signal(Signal::Terminate)
    },
    || {
        close_with_error(LAST_LINE);
        exit(1)
    },
    || panic!("{LAST_LINE}"),
];

/// The role of the child process. `index` selects one of [`EXITS`].
fn log_and_exit(index: &str) {
    set_dumpable_behavior(DumpableBehavior::NotDumpable).unwrap();
    end_process_on_panic();
    start(&LogOptions::default()).unwrap();
    for number in 0..1000 {
        tracing::info!("{number:2000}");
    }
    writeln!(io::stdout(), "\nexiting").unwrap();
    EXITS[index.parse::<usize>().unwrap()]();
}

/// Returns a process that is about to exit.
fn start_child(index: usize) -> Child {
    let mut child = child_command(index.to_string())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.as_mut().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap() == "exiting"));
    child
}

#[test]
fn a_late_reader_gets_the_last_line() {
    if let Some(index) = child_argument() {
        return log_and_exit(&index);
    }

    for index in 0..EXITS.len() {
        let log = start_child(index).wait_with_output().unwrap().stderr;
        let log = String::from_utf8(log).unwrap();
        assert!(log.contains("dropped log lines"), "exit {index}");
        let last = log.lines().last().unwrap();
        assert!(last.contains(LAST_LINE), "exit {index}: {last}");
    }
}

#[tokio::test]
async fn the_process_exits_without_a_reader() {
    if let Some(index) = child_argument() {
        return log_and_exit(&index);
    }

    let children: Vec<_> = (0..EXITS.len()).map(start_child).collect();
    for (index, mut child) in children.into_iter().enumerate() {
        let has_exited = async || Ok(child.try_wait()?.is_some());
        let message = format!("exit {index} hangs");
        eventually(&message, has_exited).await.unwrap();
    }
}
