//! Further commands of etcdctl: locks, elections, mirrors, checks and downgrades.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_conformance::build::{prefix, put};
use metastore_conformance::{Session, Setup, check, check_with, expect};
use metastore_harness::eventually;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout};
use tokio::time::timeout;

use crate::downgrade::wait_for_cluster_version;
use crate::etcdctl::{command, etcdctl};

const TIMEOUT: Duration = Duration::from_secs(60);
/// How long the tests wait for something that must not happen.
const MOMENT: Duration = Duration::from_millis(300);

/// A command that runs until it is stopped.
struct Running {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Running {
    fn start(t: &Session, arguments: &[&str]) -> Result<Self> {
        let mut command = command(t, arguments)?;
        let mut child = command.stderr(Stdio::null()).spawn()?;
        let output = child.stdout.take().context("its output")?;
        Ok(Self {
            child,
            lines: BufReader::new(output).lines(),
        })
    }

    /// Returns the next line. In a key, the lease is masked.
    async fn line(&mut self) -> Result<String> {
        let line = timeout(TIMEOUT, self.lines.next_line()).await;
        let line = line
            .context("it prints nothing")??
            .context("it has ended")?;
        let name = line.split_once('/').map(|(name, _)| format!("{name}/*"));
        Ok(name.unwrap_or(line))
    }

    async fn expect_no_output(&mut self) -> Result<()> {
        let line = timeout(MOMENT, self.lines.next_line()).await;
        ensure!(line.is_err(), "it says {line:?}");
        Ok(())
    }

    /// Interrupts the command as Ctrl-C does, and waits until it exits.
    async fn interrupt(mut self) -> Result<String> {
        let id = i32::try_from(self.child.id().context("it runs")?)?;
        kill_process(Pid::from_raw(id).context("an id")?, Signal::INT)?;
        let status = timeout(TIMEOUT, self.child.wait()).await;
        Ok(status.context("it goes on")??.to_string())
    }
}

#[test]
fn a_lock_is_held_until_the_command_is_interrupted() -> Result<()> {
    check(async |t| {
        let mut first = Running::start(t, &["lock", "l"])?;
        t.record("the first has", first.line().await?);
        let mut second = Running::start(t, &["lock", "l"])?;
        second.expect_no_output().await?;
        t.record("the first ends with", first.interrupt().await?);
        t.record("the second has", second.line().await?);
        t.record("the second ends with", second.interrupt().await?);
        t.range(prefix("l/")).await?;
        Ok(())
    })
}

#[test]
fn a_candidate_waits_until_the_leader_exits() -> Result<()> {
    check(async |t| {
        let mut first = Running::start(t, &["elect", "e", "one"])?;
        let lines = [first.line().await?, first.line().await?];
        t.record("the first says", lines.join(" "));
        let mut observer = Running::start(t, &["elect", "--listen", "e"])?;
        let lines = [observer.line().await?, observer.line().await?];
        t.record("the observer says", lines.join(" "));
        let mut second = Running::start(t, &["elect", "e", "two"])?;
        second.expect_no_output().await?;
        t.record("the first ends with", first.interrupt().await?);
        let lines = [second.line().await?, second.line().await?];
        t.record("the second says", lines.join(" "));
        let lines = [observer.line().await?, observer.line().await?];
        t.record("the observer says", lines.join(" "));
        t.record("the observer ends with", observer.interrupt().await?);
        t.record("the second ends with", second.interrupt().await?);
        Ok(())
    })
}

#[test]
fn a_mirror_copies_existing_and_new_keys() -> Result<()> {
    check(async |t| {
        t.put(put("from/a", "1")).await?;
        t.put(put("from/b", "2")).await?;
        let url = t.url().to_owned();
        let arguments = ["--prefix", "from/", "--dest-prefix", "to/", &url];
        let mirror = Running::start(t, &[&["make-mirror"], &arguments[..]].concat())?;
        let unrecorded = t.unrecorded();
        let wait_until_copied = async |expected: &[(&str, &str)]| {
            eventually(&format!("never copied: {expected:?}"), async || {
                let kvs = unrecorded.range(prefix("to/")).await?.kvs;
                let mut pairs = kvs.iter().zip(expected);
                let is_equal = pairs.all(|(kv, (key, value))| kv.key == key && kv.value == value);
                Ok(is_equal && kvs.len() == expected.len())
            })
            .await
        };
        wait_until_copied(&[("to/a", "1"), ("to/b", "2")]).await?;
        etcdctl(&unrecorded, &["put", "from/c", "3"]).await?;
        etcdctl(&unrecorded, &["del", "from/a"]).await?;
        wait_until_copied(&[("to/b", "2"), ("to/c", "3")]).await?;
        drop(mirror);
        Ok(())
    })
}

#[test]
fn downgrades_are_validated_enabled_and_cancelled() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for arguments in [
            &["downgrade", "validate", "3.6"][..],
            &["downgrade", "validate", "3.6.0", "-w", "json"],
            &["downgrade", "validate", "3.5"],
            &["downgrade", "validate", "old"],
            &["downgrade", "validate"],
            &["downgrade", "cancel"],
            &["downgrade", "enable", "3.7"],
            &["downgrade", "enable", "3.6"],
        ] {
            etcdctl(t, arguments).await?;
        }
        wait_for_cluster_version(t, "3.6.0").await?;
        etcdctl(t, &["endpoint", "status", "-w", "json"]).await?;
        etcdctl(t, &["downgrade", "cancel"]).await?;
        wait_for_cluster_version(t, "3.7.0").await
    })
}

/// Returns the subject of each check result. The results depend on the machine, and some bad ones do not begin with `FAIL`.
fn subjects(text: &str) -> String {
    let lines = text.lines().filter(|line| line.contains(": "));
    let subjects = lines.filter_map(|line| {
        let mut words = line.split_whitespace();
        words.find(|word| !matches!(*word, "PASS:" | "FAIL:"))
    });
    subjects.collect::<Vec<_>>().join(", ")
}

#[test]
#[ignore = "writes for more than a minute; make soak runs it"]
fn the_checks_of_load_and_memory_finish() -> Result<()> {
    let setup = Setup::single().with_timeout(Duration::from_secs(300));
    check_with(&setup, async |t| {
        for check in ["datascale", "perf"] {
            let arguments = [
                "check",
                check,
                "--load=s",
                "--auto-compact",
                "--auto-defrag",
            ];
            let child = command(t, &arguments)?.spawn()?;
            // The load of `perf` always lasts a minute.
            let output = timeout(Duration::from_secs(180), child.wait_with_output()).await;
            let text = String::from_utf8(output.context("it goes on")??.stdout)?;
            ensure!(!text.contains("ERROR"), "{text}");
            t.record(format!("check {check} is about"), subjects(&text));
        }
        let remaining = t.unrecorded().range(prefix("/etcdctl-check")).await?;
        expect("keys left", remaining.count, 0)
    })
}

#[test]
fn completions_are_printed() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for shell in ["bash", "zsh"] {
            let output = etcdctl(&t.unrecorded(), &["completion", shell]).await?;
            expect("exit code", output.code, Some(0))?;
            ensure!(output.text.contains("etcdctl"), "{}", output.text);
        }
        Ok(())
    })
}
