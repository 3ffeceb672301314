//! Snapshots of older versions of etcd. The recorded output of their tools is compared with that for the file and after
//! a restore. `tests/conformance/snapshots/make.sh` has created the files and the output.

use std::fs::File;
use std::io;

use flate2::read::GzDecoder;

use super::*;

/// Versions, their snapshots, and the recorded commands with their output.
const SNAPSHOTS: [(&str, &[u8], &str); 2] = [
    (
        "3.5",
        include_bytes!("../../../snapshots/etcd-3.5.db.gz"),
        include_str!("../../../snapshots/etcd-3.5.txt"),
    ),
    (
        "3.6",
        include_bytes!("../../../snapshots/etcd-3.6.db.gz"),
        include_str!("../../../snapshots/etcd-3.6.txt"),
    ),
];

/// Lines that depend on the cluster or the time, not on the data.
const PASSING: [&str; 6] = [
    "\"ClusterID\"",
    "\"MemberID\"",
    "\"RaftTerm\"",
    "\"Endpoint\"",
    "\"TTL\"",
    "\"HashRevision\"",
];

fn comparable_lines(response: &str) -> Vec<&str> {
    let is_ignored =
        |line: &&str| line.is_empty() || PASSING.iter().any(|name| line.starts_with(name));
    response.lines().filter(|line| !is_ignored(line)).collect()
}

/// Returns the recorded commands with their output.
fn recorded_commands(recording: &str) -> impl Iterator<Item = (&str, Vec<&str>)> {
    let commands = recording.split("\n> ").skip(1);
    commands.map(|entry| {
        let (command, response) = entry.split_once('\n').unwrap_or((entry, ""));
        (command, comparable_lines(response))
    })
}

fn hash_of<'a>(response: &[&'a str]) -> Option<&'a str> {
    let mut lines = response.iter().copied();
    lines.find(|line| line.starts_with("\"Hash\""))
}

fn unpack(version: &str, compressed: &[u8]) -> Result<PathBuf> {
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("etcd-{version}.db"));
    io::copy(&mut GzDecoder::new(compressed), &mut File::create(&file)?)?;
    Ok(file)
}

#[test]
fn snapshots_of_older_versions_are_restored_completely() -> Result<()> {
    runtime()?.block_on(async {
        for (version, compressed, recording) in SNAPSHOTS {
            let file = unpack(version, compressed)?;
            let compare = async || {
                compare_file(&file, recording).await?;
                for target in targets()? {
                    let cluster = restored(target, 1, &file, &[]).await?;
                    compare_restored(&cluster, recording).await?;
                }
                anyhow::Ok(())
            };
            compare().await.with_context(|| format!("etcd {version}"))?;
        }
        Ok(())
    })
}

/// Compares the output of MetaStore's tools for the file with the recorded values of etcd's tools and members.
async fn compare_file(file: &Path, recording: &str) -> Result<()> {
    let file = file.display().to_string();
    for (command, expected) in recorded_commands(recording) {
        let hashkv = command.strip_prefix("endpoint ");
        if hashkv.is_none() && !is_of_the_file(command) {
            continue;
        }
        let mut arguments: Vec<_> = hashkv
            .unwrap_or(command)
            .split(' ')
            .map(str::to_owned)
            .collect();
        arguments.push(file.clone());
        let actual = output(metastore_binary()?, &arguments).await?;
        match hashkv {
            Some(_) => expect(
                command,
                hash_of(&comparable_lines(&actual)),
                hash_of(&expected),
            )?,
            None => {
                // Older versions count each revision of a key.
                let recording = expected
                    .into_iter()
                    .filter(|line| !line.starts_with("\"Keys\""));
                let (recording, actual) =
                    (recording.collect::<Vec<_>>(), comparable_lines(&actual));
                let common = actual.into_iter().filter(|line| recording.contains(line));
                expect(command, common.collect(), recording.clone())?;
            }
        }
    }
    Ok(())
}

fn is_of_the_file(command: &str) -> bool {
    command.starts_with("snapshot status ")
}

/// Compares the responses of a restored member.
async fn compare_restored(cluster: &Cluster, recording: &str) -> Result<()> {
    let url = cluster.members()[0].client_url();
    let access = [
        "--endpoints",
        url,
        "--user=root:secret",
        "--dial-timeout=60s",
        "--command-timeout=60s",
    ];
    for (command, expected) in
        recorded_commands(recording).filter(|(command, _)| !is_of_the_file(command))
    {
        let arguments = access.into_iter().chain(command.split(' '));
        let arguments: Vec<_> = arguments.map(str::to_owned).collect();
        let actual = output(reference_binary("etcdctl")?, &arguments).await?;
        expect(command, comparable_lines(&actual), expected)?;
    }
    Ok(())
}
