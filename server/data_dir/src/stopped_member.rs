//! Writes the data of a member that does not run to a snapshot file.
//!
//! Guarantees that the member's files are only read: opening an engine or a log changes it, so copies are opened. The
//! snapshot includes every write that the member has in its log.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use metastore_engine::{Kind, Options};
use metastore_mvcc::Store;
use metastore_raft::{StateDirectory, apply_log};
use metastore_state_machine::StateMachine;

use crate::directory::{DataDirectory, create_private_dir};
use crate::snapshot::write_file;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SavedMember {
    /// The newest revision.
    pub revision: i64,
    /// Number of the last log entries of which the member did not know whether they are committed.
    pub unconfirmed_entries: u64,
}

/// Writes the snapshot to `path`, atomically. The copies are in a directory beside it meanwhile.
///
/// # Errors
/// The member's files are missing or corrupt, or the disk is too small. Then no files remain.
pub fn save_member(
    member: &DataDirectory,
    engine: Kind,
    path: &Path,
) -> anyhow::Result<SavedMember> {
    member.check_log()?;
    let copies = Copies::create(path)?;
    let (state, log) = (copies.0.join("state"), copies.0.join("log"));
    for (from, to) in [(member.state(), &state), (member.log(), &log)] {
        copy_directory(from, to)
            .with_context(|| format!("copy {} to {}", from.display(), to.display()))?;
    }
    let (_state, engine) = StateDirectory::open(&state, engine, Options::default())?;
    let (store, writer) = Store::open(engine, metastore_mvcc::Options::default())?;
    let mut machine = StateMachine::open(store.clone(), writer, Default::default())?;
    let unconfirmed_entries = apply_log(log, &mut machine).context("apply the log")?;
    ensure!(
        machine.applied().is_some(),
        "the member has never had any data"
    );
    write_file(store.snapshot()?, path).with_context(|| format!("write {}", path.display()))?;
    Ok(SavedMember {
        revision: store.revision(),
        unconfirmed_entries,
    })
}

/// A directory that is deleted when this is dropped.
struct Copies(PathBuf);

impl Copies {
    /// Creates the directory for a snapshot file. Replaces that of a process that was killed.
    fn create(snapshot: &Path) -> anyhow::Result<Self> {
        let directory = snapshot.with_added_extension("metastore-copy");
        if directory.exists() {
            fs::remove_dir_all(&directory)
                .with_context(|| format!("clear {}", directory.display()))?;
        }
        create_private_dir(&directory)?;
        Ok(Self(directory))
    }
}

impl Drop for Copies {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            tracing::warn!(%error, directory = %self.0.display(), "failed to delete the copy of the member");
        }
    }
}

/// Copies a directory. RocksDB never changes its tables, so they are only linked if the file system allows it.
fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        let (from, to) = (from.join(&name), to.join(&name));
        let is_table = from.extension().is_some_and(|extension| extension == "sst");
        if from.is_file() {
            if !is_table || fs::hard_link(&from, &to).is_err() {
                // `fs::copy` would also copy the permissions of a read-only file.
                io::copy(&mut fs::File::open(from)?, &mut fs::File::create(to)?)?;
            }
        } else if from.is_dir() && name != "lost+found" {
            copy_directory(&from, &to)?;
        }
    }
    Ok(())
}
