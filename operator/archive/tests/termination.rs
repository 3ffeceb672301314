//! `follow` when its pod is stopped. A script stands for `metastore`.

// A panic is how a test fails.
#![allow(clippy::unwrap_used)]

use std::fs::{self, Permissions};
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

/// Writes a file only when it is stopped.
const ARCHIVER: &str = "#!/bin/sh
trap 'echo last >following/3-1.changes; echo 3; exit' TERM
echo started >&2
while sleep 0.05; do :; done
";

#[test]
fn the_last_changes_are_stored_privately_unless_the_backup_is_deleted() {
    for has_backup in [true, false] {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        fs::write(root.join("metastore"), ARCHIVER).unwrap();
        fs::set_permissions(root.join("metastore"), Permissions::from_mode(0o700)).unwrap();
        if has_backup {
            fs::write(root.join("monday.db.gz"), "backup").unwrap();
        }
        let mut child = Command::new(env!("CARGO_BIN_EXE_metastore-archive"))
            .args(["follow", "--members=unused", "--after=2", "--every=60"])
            .args(["--scratch=.", "--report=report", "--place"])
            .arg(root.join("monday.db.gz"))
            .env(
                "PATH",
                format!("{}:{}", root.display(), std::env::var("PATH").unwrap()),
            )
            .current_dir(root)
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut messages = BufReader::new(child.stderr.take().unwrap()).lines();
        assert_eq!(messages.next().unwrap().unwrap(), "started");
        kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
        assert_eq!(child.wait().unwrap().code(), Some(1));
        for path in ["monday.changes", "monday.changes/3-1.changes.gz"] {
            let metadata = root.join(path).metadata().ok();
            let others = metadata.map(|file| file.permissions().mode() & 0o007);
            assert_eq!(others, has_backup.then_some(0), "{path}");
        }
    }
}
