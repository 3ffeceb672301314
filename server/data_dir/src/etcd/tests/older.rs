//! Imports directories of etcd 3.5 and 3.6, and compares the state with what etcd has shown of them.
//! `tests/directories/make.sh` has made both with the real binaries.

use std::process::Command;

use anyhow::ensure;
use metastore_mvcc::Store;
use metastore_proto::commandpb;
use metastore_raft::StateDirectory;
use metastore_state_machine::{ENTRY_FORMAT, StateMachine};

use super::*;

/// Returns the path of a file that the script has made.
fn fixture_path(name: &str) -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/directories");
    root.join(name)
}

/// Unpacks a directory, imports it, applies the entries that etcd had not applied, and describes the state.
fn continued_state(name: &str) -> anyhow::Result<String> {
    let root = tempfile::tempdir()?;
    let unpacked = Command::new("tar")
        .args(["--extract", "--gzip", "--file"])
        .arg(fixture_path(&format!("{name}.tar.gz")))
        .arg("--directory")
        .arg(root.path())
        .status()?;
    ensure!(unpacked.success(), "tar: {unpacked}");
    let location = Location {
        directory: root.path().to_owned(),
        log_directory: None,
        engine: Kind::Memory,
    };
    let mut directory = open(&location);
    let entries = EtcdState::read(&directory.files, 2)?.log.entries;
    import(&mut directory)?;
    let location = directory.location();
    let identity = Identity::load(&location.directory)?.context("an identity")?;
    let member = DataDirectory::open(location)?;
    let (_state, engine) = StateDirectory::open(
        member.state(),
        member.log(),
        Kind::Memory,
        Options::default(),
    )?;
    let (store, writer) = Store::open(engine, metastore_mvcc::Options::default())?;
    let options = metastore_state_machine::Options {
        member_id: identity.member_id.get(),
        cluster_id: identity.cluster_id,
    };
    let mut machine = StateMachine::open(store, writer, options)?;
    for (position, command) in entries {
        let entry = commandpb::Entry {
            format: ENTRY_FORMAT,
            commands: command.into_iter().collect(),
            ..commandpb::Entry::default()
        };
        machine.apply(position, &entry, false)?;
    }
    describe(&machine)
}

/// Describes the state as `make.sh` does.
fn describe(machine: &StateMachine) -> anyhow::Result<String> {
    let view = machine.view();
    let hash = machine.store().hash_kv(0)?;
    let mut lines = vec![
        format!("hash {}", hash.hash),
        format!("revision {}", hash.hash_revision),
    ];
    let members = view.members();
    let mut rows: Vec<_> = members
        .iter()
        .map(|member| {
            let vote = if member.is_learner { "without" } else { "with" };
            format!("member {:x} {vote} a vote", member.id)
        })
        .collect();
    rows.sort();
    lines.append(&mut rows);
    rows.extend(view.leases().iter().map(|lease| {
        let keys = view.lease_keys(lease.id).unwrap_or_default();
        let keys: Vec<_> = keys
            .iter()
            .map(|key| String::from_utf8_lossy(key))
            .collect();
        format!(
            "lease {:x} of {} s: {}",
            lease.id,
            lease.ttl,
            keys.join(" ")
        )
    }));
    rows.sort();
    lines.append(&mut rows);
    let auth = view.auth();
    lines.extend(auth.roles().map(|(name, _)| format!("role {name}")));
    let users = auth.users();
    lines.extend(users.map(|(name, user)| format!("user {name}: {}", user.roles.join(" "))));
    lines.push(format!("auth revision {}", auth.revision()));
    Ok(lines.join("\n") + "\n")
}

#[test]
fn directories_of_older_releases_keep_their_state() {
    for name in [
        "3.5-killed",
        "3.6-killed",
        "3.5-then-3.6",
        "3.5-restored",
        // Its database still contains the promoted member as a learner.
        "3.5-promoted",
    ] {
        let expected = fs::read_to_string(fixture_path(&format!("{name}.txt")));
        let state = continued_state(name).expect(name);
        assert_eq!(state, expected.expect(name), "{name}");
    }
}
