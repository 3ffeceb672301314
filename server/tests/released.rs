//! The binary reads the data that each released commit has written, and has all its public names.
//! `tests/released/record.sh` has recorded both with the released binaries.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use flate2::read::GzDecoder;
use metastore_harness::{Cluster, Engine, Spec, Target, metastore_binary, post};
use serde_json::Value;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const ENGINES: [(Engine, &str); 2] = [(Engine::RocksDb, "rocksdb"), (Engine::Memory, "memory")];
/// The flags from which `record.sh` lets the ids be computed. The member listens on other ports.
const IDENTITY: [&str; 3] = [
    "--name=m1",
    "--initial-cluster=m1=http://127.0.0.1:2380",
    "--initial-advertise-peer-urls=http://127.0.0.1:2380",
];

/// Returns the directories of the released commits.
fn releases() -> Result<Vec<PathBuf>> {
    let mut directories = Vec::new();
    for entry in fs::read_dir(Path::new(ROOT).join("tests/released"))? {
        directories.push(entry?.path());
    }
    directories.retain(|path| path.is_dir());
    ensure!(directories.len() >= 2, "only {directories:?} are recorded");
    Ok(directories)
}

fn read(file: &Path) -> Result<String> {
    fs::read_to_string(file).with_context(|| file.display().to_string())
}

/// Returns the output of a command that must succeed.
fn run(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(output.status.success(), "{command:?}: {text}");
    Ok(text)
}

/// Returns a response without what differs between two starts on the same data.
fn comparable(mut response: Value) -> Value {
    for pointer in ["/header/raft_term", "/token", "/members/0/clientURLs"] {
        if let Some(value) = response.pointer_mut(pointer) {
            value.take();
        }
    }
    // Earlier releases lack this field.
    if let Some(Value::Object(header)) = response.get_mut("header") {
        header.remove("leader_id");
    }
    // The remaining time of a lease decreases.
    if response.get("grantedTTL").is_some() {
        response["TTL"].take();
    }
    response
}

/// Starts the only member, repeats the requests in a file, and compares the responses with the recorded ones.
async fn replay(cluster: &mut Cluster, file: &Path) -> Result<()> {
    let member = cluster.member(0);
    let started = member.start().await;
    started.with_context(|| file.display().to_string())?;
    let (text, mut token) = (read(file)?, String::new());
    let lines: Vec<_> = text.lines().collect();
    ensure!(lines.len() > 50, "{} is incomplete", file.display());
    for pair in lines.chunks(2) {
        let (path, body) = pair[0].split_once(' ').context("a request")?;
        let (status, expected) = pair[1].split_once(' ').context("a response")?;
        let authorization = [("authorization", token.as_str())];
        let headers: &[_] = if token.is_empty() {
            &[]
        } else {
            &authorization
        };
        let response = post(member.client_url(), path, headers, body).await?;
        let actual: Value = serde_json::from_str(&response.body)?;
        if let Some(new_token) = actual["token"].as_str() {
            new_token.clone_into(&mut token);
        }
        assert_eq!(
            (response.status, comparable(actual)),
            (
                status.parse::<u16>()?,
                comparable(serde_json::from_str(expected)?)
            ),
            "{}: {path} {body}",
            file.display()
        );
    }
    Ok(())
}

#[tokio::test]
async fn a_member_continues_with_the_data_directories_of_each_release() -> Result<()> {
    for release in releases()? {
        for (engine, name) in ENGINES {
            let mut cluster = Cluster::prepare(&Spec::new(Target::MetaStore(engine), 1))?;
            let data_dir = cluster.members()[0].data_dir();
            fs::create_dir(data_dir)?;
            run(Command::new("tar")
                .args(["--extract", "--gzip", "--no-same-owner", "--file"])
                .arg(release.join(format!("{name}.tar.gz")))
                .current_dir(data_dir))?;
            replay(&mut cluster, &release.join(format!("{name}.txt"))).await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn the_snapshot_of_each_release_is_restored() -> Result<()> {
    for release in releases()? {
        for (engine, name) in ENGINES {
            let mut cluster = Cluster::prepare(&Spec::new(Target::MetaStore(engine), 1))?;
            let snapshot = cluster.directory().join("snapshot.db");
            let mut content = GzDecoder::new(File::open(release.join("snapshot.db.gz"))?);
            io::copy(&mut content, &mut File::create(&snapshot)?)?;
            run(Command::new(metastore_binary()?)
                .args(["snapshot", "restore", "--storage-engine", name])
                .args(IDENTITY)
                .arg("--data-dir")
                .args([cluster.members()[0].data_dir(), &snapshot]))?;
            replay(&mut cluster, &release.join("snapshot.txt")).await?;
        }
    }
    Ok(())
}

/// Returns the names of all releases whose first word is `kind`, without this word.
fn released_names(kind: &str) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for release in releases()? {
        let text = read(&release.join("names.txt"))?;
        let of_kind = text
            .lines()
            .filter_map(|line| line.strip_prefix(kind)?.strip_prefix(' '));
        names.extend(of_kind.map(str::to_owned));
    }
    ensure!(!names.is_empty(), "no name of the kind {kind} is recorded");
    Ok(names)
}

/// The tests of the operator's binaries compare their names: operator/help/snapshot.rs.
#[test]
fn no_released_subcommand_or_flag_is_missing() -> Result<()> {
    for binary in ["metastore", "etcdutl"] {
        for name in released_names(binary)? {
            let (flag, subcommands): (Vec<_>, Vec<_>) =
                name.split(' ').partition(|word| word.starts_with("--"));
            let mut command = Command::new(metastore_binary()?);
            let help = run(command.arg0(binary).args(subcommands).arg("--help"))?;
            // A description can name a flag, too, but is indented further.
            let is_defined = |flag: &&str| {
                let lines = help.lines().filter(|line| !line.starts_with("       "));
                let lines = lines.filter(|line| line.trim_start().starts_with('-'));
                lines
                    .flat_map(|line| {
                        line.split([' ', '[', '='])
                            .filter(|word| !word.is_empty())
                            .take(2)
                    })
                    .any(|word| word == *flag)
            };
            let is_alias = |flag: &&str| help.contains(&format!("[alias: {flag}]"));
            let exists = flag.iter().all(|flag| is_defined(flag) || is_alias(flag));
            ensure!(exists, "missing: {binary} {name}");
        }
    }
    Ok(())
}

/// Other tests compare the tables in these documents with the metrics of a member and of the operator.
#[test]
fn no_released_metric_is_missing() -> Result<()> {
    let documents = [
        include_str!("../../docs/en/metrics.md"),
        include_str!("../../docs/en/monitoring.md"),
    ];
    for name in released_names("metric")? {
        let start = format!("| `{name}` ");
        let mut rows = documents.iter().flat_map(|document| document.lines());
        // The table of etcd's metrics that MetaStore lacks has only two columns.
        let is_listed = rows.any(|row| row.starts_with(&start) && row.matches('|').count() > 3);
        ensure!(is_listed, "missing: metric {name}");
    }
    Ok(())
}

#[test]
fn no_released_target_of_make_is_missing() -> Result<()> {
    let makefile = read(&Path::new(ROOT).join("Makefile"))?;
    let rules = makefile
        .lines()
        .filter(|line| line.starts_with(char::is_lowercase));
    let rules = rules.filter_map(|line| line.split_once(':'));
    let targets: BTreeSet<_> = rules.flat_map(|(targets, _)| targets.split(' ')).collect();
    for name in released_names("make")? {
        ensure!(targets.contains(name.as_str()), "missing: make {name}");
    }
    Ok(())
}
