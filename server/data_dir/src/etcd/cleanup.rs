//! The two ways to end the time in which a data directory has both stores, etcd's files and their
//! import. `metastore import finish` deletes etcd's files, and `metastore import revert` returns to
//! them.
//!
//! Guarantees that the data of etcd is given up only while that of MetaStore exists, and vice
//! versa. Both operations are idempotent, so they can be repeated after an interruption.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use metastore_etcd_wal::last_segment;
use metastore_raft::StateDirectory;

use super::state::State;
use super::stores::Stores;
use super::{EtcdFiles, waiting};
use crate::directory::import_layout::{Layout, SUBDIRECTORY, set_aside};
use crate::directory::{DataDirectory, Error, names};

/// Deletes the files of etcd in a data directory that was imported. The member may be running.
/// Returns what was deleted.
///
/// # Errors
/// There is no imported data, the member still waits for a majority, or etcd is running.
pub fn finish_import(data_dir: &Path, wal_dir: Option<&Path>) -> anyhow::Result<Vec<PathBuf>> {
    let _lock = EtcdFiles::of(&Layout::of(data_dir), wal_dir).lock()?;
    let stores = Stores::read(data_dir, wal_dir)?;
    // The import must have taken part in raft. If etcd may have run since, too, this command is how
    // the user chooses the import.
    match stores.state() {
        State::Started | State::Diverged | State::Unverified { has_started: true } => {}
        State::Empty | State::Native | State::Etcd => {
            bail!("{} holds no imported data", data_dir.display())
        }
        State::Waiting
        | State::Abandoned
        | State::Unverified { has_started: false }
        | State::Lost => return Err(stores.refusal()),
    }

    check_import(&stores)
        .context("the files of etcd are kept, because the imported data is incomplete")?;

    let Stores {
        layout,
        files,
        facts,
        ..
    } = stores;

    // Collect the paths to delete. `member/wal` is deleted as a whole, unless it has the fence.
    let mut paths = Vec::new();
    let inner_wal = layout.member.join("wal");
    let has_wal_dir = files.wal != inner_wal;
    if has_wal_dir || !facts.has_log_fence {
        paths.push(inner_wal);
    }
    // A `--wal-dir`, or a `member/wal` with the fence, stays, and only etcd's own files in it are
    // deleted: its segments, and the two files in which it prepares the next one. The fence must
    // stay, because etcd would otherwise vote again, with an empty log.
    if has_wal_dir || facts.has_log_fence {
        let wal_dir = &files.wal;
        let is_of_etcd = |name: &String| {
            let is_segment =
                name.contains('-') && name.trim_end_matches(".broken").ends_with(".wal");
            (is_segment && name != waiting::FENCE) || ["0.tmp", "1.tmp"].contains(&name.as_str())
        };
        let names = names(wal_dir)?.into_iter().filter(is_of_etcd);
        paths.extend(names.map(|name| wal_dir.join(name)));
    }

    // etcd does not start without the database, so that is deleted first.
    paths.insert(0, files.snapshots);
    paths.retain(|path| path.exists());

    for path in &paths {
        let deleted = if path.is_dir() {
            fs::remove_dir_all(path)
        } else {
            fs::remove_file(path)
        };
        deleted.with_context(|| format!("delete {}", path.display()))?;
    }

    // This is the fence beside `member`, which is missing if an earlier version has made the
    // import. It is created last, because the disk may have been full before the deletion.
    layout.create_fence()?;
    Ok(paths)
}

/// Returns an error if the import has no state, or if a stopped member could not start with it.
fn check_import(stores: &Stores) -> anyhow::Result<()> {
    let states = stores.import.join("member/state");
    ensure!(
        !StateDirectory::candidates(&states).is_empty(),
        "{} holds no state",
        states.display()
    );

    let (import, kind) = match DataDirectory::open_existing(&stores.import) {
        // The files of a running member cannot be verified, but it has started with them.
        Err(Error::InUse(_)) => return Ok(()),
        opened => opened?,
    };

    let separate = stores.files.wal.join(SUBDIRECTORY);
    let log = if separate.exists() {
        &separate
    } else {
        import.log()
    };
    Ok(StateDirectory::verify(import.state(), log, kind)?)
}

/// What [`revert_import`] has done.
#[derive(Debug)]
pub struct Reverted {
    /// The new paths of the imported data.
    pub renamed: Vec<PathBuf>,
    /// Whether a fence kept etcd from starting before the revert.
    pub was_fenced: bool,
}

/// Renames the imported data of a stopped member and removes the fences, so that the directory is
/// again as etcd has left it.
///
/// # Errors
/// The files of etcd are missing, or the member is running.
pub fn revert_import(data_dir: &Path, wal_dir: Option<&Path>) -> anyhow::Result<Reverted> {
    let stores = Stores::read(data_dir, wal_dir)?;
    let Stores {
        layout,
        files,
        facts,
        ..
    } = &stores;

    // A return is possible only if etcd still has its database and its log.
    let can_return = match stores.state() {
        State::Native => false,
        // `member` was deleted, so that etcd can join as a new member. Only the fence beside it is
        // still in the way.
        State::Empty if facts.has_outer_fence => true,
        State::Empty => anyhow::bail!(
            "{} holds no member: pass the --data-dir with which etcd was started",
            data_dir.display()
        ),
        _ => files.database().exists() && last_segment(&files.wal)?.is_some(),
    };
    ensure!(
        can_return,
        "{} no longer holds the database and the log of etcd: pass its --wal-dir if it has one, or return to etcd with a \
         snapshot of MetaStore",
        data_dir.display()
    );

    // This fails while a member runs on the import.
    let _stopped = if facts.has_import {
        Some(DataDirectory::open_existing(&stores.import)?)
    } else {
        None
    };

    // The fence in etcd's log is removed first, because only the import records where that log is.
    // The fence beside `member` stays until the end.
    files.remove_fence()?;
    let renamed = set_import_aside(&stores)?;
    layout
        .forget_import()
        .context("delete the marks of the import")?;

    Ok(Reverted {
        renamed,
        was_fenced: facts.has_log_fence || facts.has_outer_fence,
    })
}

/// Renames the import and its separate log, and returns their new paths.
pub(super) fn set_import_aside(stores: &Stores) -> anyhow::Result<Vec<PathBuf>> {
    let directories = [stores.files.wal.join(SUBDIRECTORY), stores.import.clone()];
    let rename =
        |path: &PathBuf| set_aside(path).with_context(|| format!("rename {}", path.display()));
    directories
        .iter()
        .filter(|path| path.exists())
        .map(rename)
        .collect()
}
