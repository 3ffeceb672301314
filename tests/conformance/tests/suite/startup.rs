//! Command lines, start and end of the process.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_conformance::{
    Setup, check, check_with, expect, repeat_if_etcd, targets, time_limit,
};
use metastore_harness::{Exit, Port, Process, Target, retry};
use tokio::net::TcpStream;

struct Run {
    exit: Exit,
    lines: Vec<String>,
}

/// Runs the binary with these arguments in an empty directory until it exits.
fn run(target: Target, arguments: &[&str], environment: &[(&str, &str)]) -> Result<Run> {
    let directory = tempfile::tempdir()?;
    let mut command = Command::new(target.binary()?);
    command
        .args(arguments)
        .envs(environment.iter().copied())
        .current_dir(directory.path());
    let log = directory.path().join("log");
    metastore_conformance::runtime()?.block_on(async {
        let mut process = Process::spawn(&target.to_string(), &mut command, &log)?;
        let exit = process.wait(Duration::from_secs(60)).await?;
        Ok(Run {
            exit,
            lines: process.lines(),
        })
    })
}

impl Run {
    /// Returns the first line that is not a log entry, which is the message for the user.
    fn message(&self) -> &str {
        self.lines
            .iter()
            .find(|line| !line.starts_with('{'))
            .map_or("", String::as_str)
    }
}

fn compare(arguments: &[&str]) -> Result<Option<String>> {
    let expected = run(Target::Etcd, arguments, &[])?;
    for target in targets()? {
        let actual = run(target, arguments, &[])?;
        if actual.exit != expected.exit || actual.message() != expected.message() {
            let (exit, message) = (expected.exit, expected.message());
            return Ok(Some(format!(
                "{target} {arguments:?}: wanted {exit:?} {message:?}, got {:?} {:?}",
                actual.exit,
                actual.message()
            )));
        }
    }
    Ok(None)
}

#[test]
fn invalid_command_lines_have_the_errors_of_etcd() -> Result<()> {
    let mut differences = Vec::new();
    for argument in [
        "--no-such-flag",
        "-no-such-flag=1",
        "---name",
        "--=x",
        "--name",
        "stray",
        "--heartbeat-interval=x",
        "--heartbeat-interval=-5",
        "--max-txn-ops=-1",
        "--quota-backend-bytes=1e6",
        "--snapshot-count=abc",
        "--auto-tls=maybe",
        "--initial-cluster-state=nope",
        "--listen-client-urls=http://127.0.0.1:1x",
        "--listen-client-urls=ftp://127.0.0.1:99",
        "--listen-peer-urls=127.0.0.1:99",
        "--watch-progress-notify-interval=5",
        "--auto-compaction-mode=nope",
        "--auto-compaction-retention=x",
        "--election-timeout=10",
        "--initial-cluster=other=http://127.0.0.1:2380",
        "--config-file=/nonexistent",
        "--feature-gates=Nope=true",
        "--logger=nope",
    ] {
        differences.extend(compare(&[argument])?);
    }
    ensure!(differences.is_empty(), "{}", differences.join("\n"));
    Ok(())
}

#[test]
fn the_version_output_contains_the_line_of_etcd() -> Result<()> {
    for target in targets()? {
        let run = run(target, &["--version"], &[])?;
        expect("ending", run.exit, Exit::Code(0))?;
        ensure!(
            run.lines.iter().any(|line| line == "etcd Version: 3.7.5"),
            "{:?}",
            run.lines
        );
    }
    Ok(())
}

/// Flags that etcd still documents but no longer accepts.
const GONE: [&str; 2] = ["discovery", "discovery-proxy"];

#[test]
fn every_documented_flag_of_etcd_is_documented() -> Result<()> {
    let flags = |run: &Run| -> std::collections::BTreeSet<String> {
        let words = run
            .lines
            .iter()
            .filter_map(|line| line.split_whitespace().next());
        let flags = words.filter_map(|word| word.strip_prefix("--"));
        flags
            .map(|flag| flag.split(['=', ')']).next().unwrap_or_default().to_owned())
            .collect()
    };
    let expected = run(Target::Etcd, &["--help"], &[])?;
    expect("ending", expected.exit, Exit::Code(0))?;
    let expected = flags(&expected);
    ensure!(
        expected.len() > 80,
        "{} flags found in etcd's help",
        expected.len()
    );
    for target in targets()? {
        let actual = run(target, &["--help"], &[])?;
        expect("ending", actual.exit, Exit::Code(0))?;
        let actual = flags(&actual);
        let missing: Vec<_> = expected
            .difference(&actual)
            .filter(|flag| !GONE.contains(&flag.as_str()))
            .collect();
        ensure!(missing.is_empty(), "{target}'s help lacks {missing:?}");
    }
    Ok(())
}

#[test]
fn a_member_exits_soon_after_sigterm_and_frees_its_ports() -> Result<()> {
    check(async |t| {
        let url = t.url().to_owned();
        let start = Instant::now();
        let exit = t.cluster().await.member(t.index()).stop().await?;
        expect("ending", exit, Exit::Signal(15))?;
        ensure!(
            start.elapsed() < time_limit(Duration::from_secs(8)),
            "it took {:?}",
            start.elapsed()
        );
        let address = url.trim_start_matches("http://").to_owned();
        std::net::TcpListener::bind(address).context("the port is free")?;
        Ok(())
    })
}

#[test]
fn each_log_line_is_a_json_object_with_the_keys_of_etcd() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let lines = t.cluster().await.member(0).process()?.lines();
        let is_etcd = t.is_etcd().await;
        ensure!(lines.len() > 5, "{} lines", lines.len());
        for line in &lines {
            let keys = ["{\"level\":\"", "\"ts\":\"", "\"caller\":\"", "\"msg\":\""];
            ensure!(
                keys.iter().all(|key| line.contains(key)) && line.ends_with('}'),
                "{line}"
            );
            // The first attempt of a new etcd can be too early.
            if is_etcd && line.contains("failed to update storage version") {
                continue;
            }
            ensure!(
                !line.starts_with("{\"level\":\"error\"")
                    && !line.starts_with("{\"level\":\"fatal\""),
                "{line}"
            );
        }
        let ready = lines
            .iter()
            .filter(|line| line.contains("ready to serve client requests"))
            .count();
        ensure!(ready >= 1, "no member reported that it is ready");
        Ok(())
    })
}

#[test]
fn a_restart_with_the_same_arguments_keeps_the_data() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        use metastore_conformance::build::{all, put};
        t.put(put("a", "1")).await?;
        for _ in 0..3 {
            let t = &t.restart().await?;
            t.range(all()).await?;
            t.put(put("a", "2")).await?;
        }
        Ok(())
    })
}

#[test]
fn invalid_variables_and_files_prevent_the_start() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("etcd");
    std::fs::write(&file, "# Debian\nETCD_NAME=\"a\"\nETCD_CORS=\"*\"\n")?;
    let file = format!("--config-file={}", file.display());
    for (arguments, environment) in [
        // systemd removes the quotes of an EnvironmentFile, and Docker does not.
        (&[][..], ("ETCD_HEARTBEAT_INTERVAL", "\"50\"")),
        (&[], ("ETCD_LISTEN_PEER_URLS", "\"http://127.0.0.1:1\"")),
        (&["--name=a"], ("ETCD_NAME", "")),
        (&[&*file], ("ETCD_NAME", "a")),
    ] {
        let expected = run(Target::Etcd, arguments, &[environment])?.exit;
        expect("ending", expected, Exit::Code(1))?;
        for target in targets()? {
            let actual = run(target, arguments, &[environment])?.exit;
            expect(&format!("{target} {environment:?}"), actual, expected)?;
        }
    }
    Ok(())
}

#[test]
fn unknown_environment_variables_cause_a_warning() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let mut cluster = t.cluster().await;
        let member = cluster.member(0);
        member.stop().await?;
        let environment = member.environment_mut();
        environment.push(("ETCD_NO_SUCH_THING".into(), "1".into()));
        environment.push(("ETCD_MAX_TXN_OPS".into(), "2".into()));
        // Debian's /etc/default/etcd has these from earlier releases.
        environment.push(("ETCD_ENABLE_V2".into(), "true".into()));
        environment.push(("ETCD_PROXY".into(), "off".into()));
        environment.push(("ETCD_CORS".into(), String::new()));
        member.start().await?;
        let has_warned = member
            .process()?
            .lines()
            .iter()
            .any(|line| line.contains("ETCD_NO_SUCH_THING"));
        drop(cluster);
        expect("warned", has_warned, true)?;
        use metastore_conformance::build::{IntoOp, put, txn};
        let t = &t.reconnect().await?;
        let ops = ["a", "b", "c"].map(|key| put(key, "1").op());
        let rejection = t.txn(txn([], ops, [])).await;
        expect("the limit of two counts", rejection.is_err(), true)
    })
}

/// Starts one of two members, and waits until a client can connect to it.
fn connect_without_a_quorum(target: Target) -> Result<()> {
    let ports = [Port::reserve()?, Port::reserve()?, Port::reserve()?];
    let [client, peer, unstarted] = ports.each_ref().map(Port::url);
    let flags = [
        "--name=m1".to_owned(),
        format!("--listen-client-urls={client}"),
        format!("--advertise-client-urls={client}"),
        format!("--listen-peer-urls={peer}"),
        format!("--initial-advertise-peer-urls={peer}"),
        format!("--initial-cluster=m1={peer},m2={unstarted}"),
    ];
    let address = ("127.0.0.1", ports[0].number());
    metastore_conformance::runtime()?.block_on(repeat_if_etcd(target, async || {
        let directory = tempfile::tempdir()?;
        let mut command = Command::new(target.binary()?);
        command.current_dir(directory.path()).args(&flags);
        let _member = Process::spawn(
            &target.to_string(),
            &mut command,
            &directory.path().join("log"),
        )?;
        let connect = async || Ok(TcpStream::connect(address).await.map(drop)?);
        retry(Duration::from_secs(60), connect)
            .await
            .context(target)
    }))
}

#[test]
fn clients_can_connect_before_there_is_a_quorum() -> Result<()> {
    connect_without_a_quorum(Target::Etcd)?;
    targets()?
        .into_iter()
        .try_for_each(connect_without_a_quorum)
}
