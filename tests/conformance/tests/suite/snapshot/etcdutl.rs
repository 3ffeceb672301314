//! Compares MetaStore's binary under the name `etcdutl` with that of etcd: exit codes, output and documented flags.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_conformance::{expect, runtime, start_cluster, targets};
use metastore_harness::{Cluster, Spec, Target, metastore_binary, reference_binary};
use tokio::process::Command;

use super::{content, engine_flag, etcd_with_snapshot, identity_flags, save};

/// Length of the checksum at the end of a snapshot.
const CHECKSUM_BYTES: u64 = 32;

/// The output and the exit code of a binary.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Run {
    code: Option<i32>,
    stdout: String,
    stderr: String,
}

/// Creates a link with the name `etcdutl` to MetaStore's binary.
fn link(directory: &Path) -> Result<PathBuf> {
    let link = directory.join("etcdutl");
    symlink(metastore_binary()?, &link)?;
    Ok(link)
}

async fn run(binary: &Path, directory: &Path, arguments: &[&str]) -> Result<Run> {
    let mut command = Command::new(binary);
    command
        .args(arguments)
        .current_dir(directory)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let output = tokio::time::timeout(Duration::from_secs(60), command.output()).await??;
    Ok(Run {
        code: output.status.code(),
        stdout: String::from_utf8(output.stdout)?,
        stderr: String::from_utf8(output.stderr)?,
    })
}

/// Command lines whose output is compared.
const SAME_OUTPUT: &[&[&str]] = &[
    &["version"],
    &["snapshot", "status", "one.db"],
    &["snap", "stat", "one.db", "-wjson"],
    &["-w", "json", "snapshot", "status", "one.db"],
    &["snapshot", "status", "--write-out=fields", "one.db"],
    &["hashkv", "one.db", "--rev=0x64", "-w=table"],
    &["hashkv", "--rev", "1", "one.db", "--rev", "1_00"],
    &["snapshot", "status"],
    &["snapshot", "status", "one.db", "one.db"],
    &["snapshot", "status", "missing.db"],
    &["snapshot", "status", "one.db", "-w", "protobuf"],
    &["snapshot", "status", "one.db", "-w", "nonsense"],
    &["snapshot", "restore"],
    &["snapshot", "restore", "missing.db"],
    &["snapshot", "restore", "one.db", "--bump-revision=5"],
    &["snapshot", "restore", "one.db", "--mark-compacted=t"],
    &["snapshot", "restore", "one.db", "--name=other"],
    &["snapshot", "restore", "one.db", "--data-dir=filled"],
    &[
        "snapshot",
        "restore",
        "one.db",
        "--data-dir=new",
        "--skip-hash-check=1",
    ],
    &[
        "snapshot",
        "restore",
        "one.db",
        "--initial-advertise-peer-urls=",
    ],
    &["snapshot", "restore", "one.db", "--initial-cluster="],
    &["snapshot", "restore", "one.db", "--name="],
    &[
        "snapshot",
        "restore",
        "one.db",
        "--name=",
        "--initial-cluster==http://localhost:2380",
        "--initial-cluster-token=",
        "--wal-dir=",
    ],
    &["hashkv"],
    &["hashkv", "missing.db"],
    &["hashkv", "one.db", "--rev=1"],
    &["hashkv", "one.db", "--rev=100000"],
    &["defrag"],
    &["defrag", "--data-dir=missing"],
    &["migrate"],
    &["migrate", "--data-dir=missing"],
    &["migrate", "--data-dir=missing", "--target-version=3"],
    &["migrate", "--data-dir=missing", "--target-version=3.x"],
    &["migrate", "--data-dir=missing", "--target-version=3.4"],
    &["migrate", "--data-dir=missing", "--target-version=3.7"],
    &["completion"],
    &["completion", "nonsense"],
    &["version", "--timeout=5"],
    &["version", "--nonsense"],
    &["nonsense"],
    // A wrong number of arguments is not always an error.
    &["version", "extra"],
    &["defrag", "extra"],
    &["defrag", "--data-dir=missing", "extra"],
    &["migrate", "extra"],
    &["completion", "bash", "extra"],
    &["completion", "elvish"],
    &["help", "nonsense"],
    &["help", "--nonsense"],
    &["snapshot", "--nonsense"],
    // Only commands that print a result need a valid format.
    &["-w", "nonsense", "version"],
    &["-w", "nonsense", "defrag", "--data-dir=missing"],
    &["hashkv", "one.db", "-w", "nonsense"],
    &["hashkv", "one.db", "-w", "protobuf"],
    &["version", "-w"],
];

/// Command lines whose output differs between the binaries.
const OWN_TEXT: &[&[&str]] = &[
    &[],
    &["help"],
    &["--help"],
    &["help", "snapshot"],
    &["help", "snapshot", "nonsense"],
    &["help", "version", "extra"],
    &["-w", "nonsense"],
    &["snapshot"],
    &["snapshot", "nonsense"],
    &["snapshot", "-w", "nonsense"],
    &["snapshot", "restore", "-h"],
    &["completion", "bash"],
    &["completion", "zsh"],
    &["completion", "fish"],
    &["completion", "powershell"],
];

#[test]
fn command_lines_of_etcdutl_have_the_same_output_and_exit_codes() -> Result<()> {
    runtime()?.block_on(async {
        let (etcd, file) = etcd_with_snapshot().await?;
        let directories = ["theirs", "ours"].map(|name| etcd.directory().join(name));
        for directory in &directories {
            fs::create_dir_all(directory.join("filled/member"))?;
        }
        let [etcd_directory, metastore_directory] = &directories;
        let (binary, link) = (reference_binary("etcdutl")?, link(etcd.directory())?);
        let mut differences = Vec::new();
        for arguments in SAME_OUTPUT {
            // etcdutl writes to the file that it reads.
            for directory in &directories {
                fs::copy(&file, directory.join("one.db"))?;
            }
            let expected = run(&binary, etcd_directory, arguments).await?;
            let actual = run(&link, metastore_directory, arguments).await?;
            // etcd's usage follows after an error, on the same stream.
            if (expected.code, &expected.stdout) != (actual.code, &actual.stdout) {
                differences.push(format!(
                    "{arguments:?}: wanted {expected:?}, got {actual:?}"
                ));
            }
            if actual.code != Some(0) && actual.stderr.is_empty() {
                differences.push(format!("{arguments:?}: no error message"));
            }
        }
        for arguments in OWN_TEXT {
            for (binary, directory) in [(&binary, etcd_directory), (&link, metastore_directory)] {
                let run = run(binary, directory, arguments).await?;
                if run.code != Some(0) || run.stdout.is_empty() || !run.stderr.is_empty() {
                    differences.push(format!("{arguments:?}: {binary:?} {run:?}"));
                }
            }
        }
        ensure!(differences.is_empty(), "{}", differences.join("\n"));
        Ok(())
    })
}

#[test]
fn the_status_of_a_snapshot_without_its_checksum_has_a_warning() -> Result<()> {
    runtime()?.block_on(async {
        let etcd = start_cluster(&Spec::new(Target::Etcd, 1)).await?;
        save(&etcd, &etcd.directory().join("one.db")).await?;
        let file = fs::File::options()
            .write(true)
            .open(etcd.directory().join("one.db"))?;
        file.set_len(file.metadata()?.len() - CHECKSUM_BYTES)?;
        let arguments = ["snapshot", "status", "one.db"];
        let expected = run(&reference_binary("etcdutl")?, etcd.directory(), &arguments).await?;
        let actual = run(&link(etcd.directory())?, etcd.directory(), &arguments).await?;
        expect("output", actual.stdout.as_str(), expected.stdout.as_str())?;
        expect(
            "exit code",
            (actual.code, expected.code),
            (Some(0), Some(0)),
        )?;
        ensure!(
            actual.stderr.contains("one.db has no checksum"),
            "{actual:?}"
        );
        Ok(())
    })
}

#[test]
fn every_flag_of_etcdutl_is_documented() -> Result<()> {
    runtime()?.block_on(async {
        let cluster = Cluster::prepare(&Spec::new(Target::Etcd, 1))?;
        let directory = cluster.directory();
        let (binary, link) = (reference_binary("etcdutl")?, link(directory)?);
        let flags = |run: &Run| -> BTreeSet<String> {
            let words = run.stdout.split_whitespace();
            let flags = words.filter_map(|word| word.strip_prefix("--"));
            let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && letter != '-';
            flags
                .filter_map(|flag| flag.split(is_separator).next().map(str::to_owned))
                .collect()
        };
        for command in [
            &["snapshot", "status"][..],
            &["snapshot", "restore"],
            &["hashkv"],
            &["defrag"],
            &["migrate"],
            &["version"],
        ] {
            let arguments = [command, &["--help"]].concat();
            let expected = flags(&run(&binary, directory, &arguments).await?);
            ensure!(expected.contains("timeout"), "{command:?}: {expected:?}");
            let actual = flags(&run(&link, directory, &arguments).await?);
            let missing: Vec<_> = expected.difference(&actual).collect();
            ensure!(missing.is_empty(), "{command:?} lacks {missing:?}");
        }
        Ok(())
    })
}

#[test]
fn a_runbook_with_etcdutl_works_on_a_member() -> Result<()> {
    runtime()?.block_on(async {
        let (etcd, file) = etcd_with_snapshot().await?;
        let expected = content(&etcd, 0).await?;
        for target in targets()? {
            let mut cluster = Cluster::prepare(&Spec::new(target, 1))?;
            let directory = cluster.directory().to_owned();
            let binary = match target {
                Target::Etcd => reference_binary("etcdutl")?,
                Target::MetaStore(_) => link(&directory)?,
            };
            let mut restore = vec!["snapshot".to_owned(), "restore".to_owned()];
            restore.push(file.display().to_string());
            restore.extend(identity_flags(&mut cluster, 0));
            restore.extend(engine_flag(target));
            let restore: Vec<&str> = restore.iter().map(String::as_str).collect();
            let restored = run(&binary, &directory, &restore).await?;
            expect("restore", restored.code, Some(0))?;
            cluster.member(0).start().await?;
            let data_dir = format!("--data-dir={}", cluster.members()[0].data_dir().display());
            let defrag = ["defrag", &data_dir, "--timeout=100ms"];
            let while_running = run(&binary, &directory, &defrag).await?;
            ensure!(while_running.code != Some(0), "{target}: {while_running:?}");
            cluster.member(0).stop().await?;
            for arguments in [&defrag[..], &["migrate", &data_dir, "--target-version=3.7"]] {
                let result = run(&binary, &directory, arguments).await?;
                ensure!(result.code == Some(0), "{target} {arguments:?}: {result:?}");
                expect("output", result.stdout.as_str(), "")?;
            }
            cluster.member(0).start().await?;
            expect("afterwards", content(&cluster, 0).await?, expected.clone())?;
        }
        Ok(())
    })
}

#[test]
fn data_of_etcd_and_other_versions_are_rejected_without_a_change() -> Result<()> {
    runtime()?.block_on(async {
        let mut etcd = start_cluster(&Spec::new(Target::Etcd, 1)).await?;
        etcd.member(0).stop().await?;
        let directory = etcd.directory().to_owned();
        let link = link(&directory)?;
        let data_dir = etcd.members()[0].data_dir().to_owned();
        let database = data_dir.join("member/snap/db");
        let (before, names) = (fs::read(&database)?, fs::read_dir(&data_dir)?.count());
        let flag = format!("--data-dir={}", data_dir.display());
        for arguments in [
            &["defrag", &flag][..],
            &["migrate", &flag, "--target-version=3.7"],
            &["migrate", &flag, "--target-version=3.6", "--force"],
        ] {
            let rejection = run(&link, &directory, arguments).await?;
            expect("exit code", rejection.code, Some(1))?;
            ensure!(
                rejection.stderr.contains("holds data of etcd"),
                "{rejection:?}"
            );
        }
        ensure!(fs::read(&database)? == before, "the database has changed");
        expect("files", fs::read_dir(&data_dir)?.count(), names)?;

        let mut metastore = start_cluster(&Spec::new(targets()?[0], 1)).await?;
        metastore.member(0).stop().await?;
        let flag = format!("--data-dir={}", metastore.members()[0].data_dir().display());
        let arguments = ["migrate", &flag, "--target-version=3.6"];
        let rejection = run(&link, &directory, &arguments).await?;
        expect("exit code", rejection.code, Some(1))?;
        ensure!(
            rejection.stderr.contains("cannot be migrated to 3.6"),
            "{rejection:?}"
        );
        Ok(())
    })
}
