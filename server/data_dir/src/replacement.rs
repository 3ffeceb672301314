//! The files of `--auto-repair`: gives a data directory a new, empty member, and keeps the files of
//! the old one. The process that has consented to a repair calls [`stage`], which prepares the new
//! member beside the old one, and restarts. The new process calls [`finish`] before it opens the
//! directory.
//!
//! ```text
//! <data-dir>/restoring/repair/member       the new member, until the next start moves it
//! <data-dir>/damaged/<number>-<Unix time>  the old `member`
//! <wal-dir>/damaged/<number>-<Unix time>   the old log, with --wal-dir
//! ```
//!
//! The directories in `damaged` also count the repairs. So the directory of a recent repair stays,
//! empty, when its files are deleted.
//!
//! Guarantees: after a crash the directory has the old member, or the next start completes the new
//! one. Meanwhile the directory looks like an interrupted restore, so no version takes it for
//! empty.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use metastore_engine::{replace_file, sync_parent};
use metastore_files::Space;
use metastore_raft::{KnownHistory, StateDirectory};

use crate::directory::import_layout::{Layout, SUBDIRECTORY, log_directory};
use crate::directory::staging::STAGING_DIR;
use crate::directory::{DAMAGED_DIR, create_member, create_private_dir, has_segment, lock, names};
use crate::{Identity, Location};

const STAGED: &str = "repair";
/// The file beside the new member. It has the name of the repair, and the inode of the old
/// `member`, or 0 if there was none.
const NAME_FILE: &str = "NAME";
/// The empty file in `member` that exists while authentication is enabled.
const AUTH_FILE: &str = "AUTH_ENABLED";
/// The disk space that a new member needs beside its state.
const RESERVE_BYTES: u64 = 256 << 20;

/// One repair of this data directory. It names the directories with the old files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Repair {
    /// Counts the repairs of this directory from 1.
    pub number: u64,
    pub unix_time: u64,
}

impl Repair {
    fn name(self) -> String {
        format!("{}-{}", self.number, self.unix_time)
    }

    fn parse(name: &str) -> Option<Self> {
        let (number, time) = name.split_once('-')?;
        let repair = Self {
            number: number.parse().ok()?,
            unix_time: time.parse().ok()?,
        };
        // A name with a sign or with leading zeros is not one that a repair has written.
        if repair.name() != name {
            return None;
        }
        Some(repair)
    }

    fn directories(self, location: &Location) -> impl Iterator<Item = PathBuf> {
        let parents = location.log_directory.iter().chain([&location.directory]);
        parents.map(move |parent| parent.join(DAMAGED_DIR).join(self.name()))
    }

    /// Returns whether old files of this repair still exist.
    pub fn has_files(self, location: &Location) -> bool {
        self.directories(location)
            .any(|path| names(&path).is_ok_and(|names| !names.is_empty()))
    }

    /// Deletes the old files.
    pub fn delete_files(self, location: &Location, record: RepairRecord) -> anyhow::Result<()> {
        for path in self.directories(location).filter(|path| path.exists()) {
            fs::remove_dir_all(&path).with_context(|| format!("delete {}", path.display()))?;
            if record == RepairRecord::Keep {
                create_private_dir(&path)?;
            }
        }
        Ok(())
    }
}

/// Says whether a repair is still counted after its files are deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RepairRecord {
    /// An empty directory stays, so [`list_repairs`] still returns the repair.
    Keep,
    Delete,
}

/// Returns the recorded repairs, the oldest first.
pub fn list_repairs(location: &Location) -> Vec<Repair> {
    let names = names(&location.directory.join(DAMAGED_DIR)).unwrap_or_default();
    let mut repairs: Vec<_> = names
        .iter()
        .filter_map(|name| Repair::parse(name))
        .collect();
    repairs.sort();
    repairs
}

/// Identifies the directories of a member. The value changes when one of them is replaced, or when
/// a volume is mounted there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Placement {
    member: Option<Inode>,
    /// The directory of `--wal-dir` counts only while it has a log, because a repair itself creates
    /// that directory.
    separate_log: Option<Inode>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Inode {
    device: u64,
    number: u64,
}

impl Placement {
    pub fn read(location: &Location) -> Self {
        let log = separate_log(location).filter(|log| has_segment(log).unwrap_or(false));
        Self {
            member: member_inode(location),
            separate_log: log.and_then(|log| inode(&log)),
        }
    }

    pub fn has_separate_log(self) -> bool {
        self.separate_log.is_some()
    }
}

fn separate_log(location: &Location) -> Option<PathBuf> {
    log_directory(location.log_directory.as_deref()?).ok()
}

fn member_inode(location: &Location) -> Option<Inode> {
    inode(&location.directory.join("member"))
}

/// Returns none if the path does not exist.
fn inode(path: &Path) -> Option<Inode> {
    let metadata = fs::metadata(path).ok()?;
    Some(Inode {
        device: metadata.dev(),
        number: metadata.ino(),
    })
}

/// Returns whether etcd refuses the data directory.
pub fn has_fence(location: &Location) -> bool {
    Layout::of(&location.directory).has_fence()
}

/// Creates a fence that stays after the repair. Without it, etcd would take the repaired directory
/// for empty, and found a new cluster.
pub fn keep_etcd_out(location: &Location) -> anyhow::Result<()> {
    create_private_dir(&location.directory)?;
    let created = Layout::of(&location.directory).create_repair_fence();
    created.context("keep etcd from starting in the data directory")
}

/// Returns whether the directory is known to have neither a member's identity nor files of etcd.
pub fn is_blank(location: &Location) -> bool {
    let layout = Layout::of(&location.directory);
    // If `member` cannot be read, for example because it belongs to root after a restore, each of
    // its files seems to be missing. That is no proof, and the start must report the error.
    let Ok(has_files_of_etcd) = layout.member.join("snap").try_exists() else {
        return false;
    };

    !has_files_of_etcd
        && !Identity::exists(&location.directory)
        && matches!(layout.find(), Ok(None))
}

/// Reads what is left of the identity and the history of a member that does not run. Changes
/// nothing.
pub fn inspect(location: &Location) -> (Option<Identity>, KnownHistory) {
    let layout = Layout::of(&location.directory);
    let directory = layout.find().ok().flatten().unwrap_or(&location.directory);
    let member = directory.join("member");
    let log = separate_log(location).unwrap_or_else(|| member.join("log"));

    let mut history = StateDirectory::read_history(&member.join("state"), &log, location.engine);
    if member.join(AUTH_FILE).exists() {
        history.is_auth_enabled = true;
    }
    (Identity::load(directory).ok().flatten(), history)
}

/// Whether a cluster requires its clients to authenticate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Auth {
    Enabled,
    Disabled,
}

/// Records whether authentication is enabled, so that [`inspect`] knows it even if the state cannot
/// be read.
pub fn record_auth(location: &Location, auth: Auth) -> anyhow::Result<()> {
    let layout = Layout::of(&location.directory);
    let directory = layout.find()?.unwrap_or(&location.directory);
    let file = directory.join("member").join(AUTH_FILE);
    let recorded = if file.exists() {
        Auth::Enabled
    } else {
        Auth::Disabled
    };

    // Nothing is written without an identity, because a directory that was emptied must stay empty.
    if recorded == auth || !Identity::exists(directory) {
        return Ok(());
    }

    match auth {
        Auth::Enabled => fs::write(&file, "")?,
        Auth::Disabled => fs::remove_file(&file)?,
    }
    Ok(sync_parent(&file)?)
}

/// Checks before a repair that it can succeed, and creates the directories `damaged`. Returns an
/// error if the old member cannot be moved, or if a state of `state_bytes` does not fit beside it.
pub fn check(location: &Location, state_bytes: u64) -> anyhow::Result<()> {
    let directory = &location.directory;
    let log = location.log_directory.iter().map(|log| (log, 0));
    for (path, bytes) in log.chain([(directory, state_bytes)]) {
        let existing = path
            .ancestors()
            .find(|path| path.exists())
            .unwrap_or(Path::new("."));
        let needed = bytes.saturating_add(RESERVE_BYTES);
        ensure!(
            Space::of_path(existing)?.free_bytes >= needed,
            "{} needs {} MiB of disk space beside the old files",
            path.display(),
            needed >> 20
        );
        create_private_dir(&path.join(DAMAGED_DIR))?;
    }

    if let Ok(member) = directory.join("member").symlink_metadata() {
        let is_movable = !member.is_symlink() && member.dev() == directory.metadata()?.dev();
        ensure!(
            is_movable,
            "{}/member is a link or a mount",
            directory.display()
        );
    }

    ensure!(
        !directory.join(STAGING_DIR).exists(),
        "a restore has begun in {}",
        directory.display()
    );
    Ok(())
}

/// Creates the new member beside the old one. It does not take the old one's place yet, because
/// threads of this process may still use those paths.
pub fn stage(location: &Location, identity: &Identity, unix_time: u64) -> anyhow::Result<()> {
    let number = list_repairs(location).last().map_or(0, |last| last.number) + 1;

    // The member is built where no start looks, and then appears with one rename.
    let building = clear_scratch(location)?;
    let staged = building.join(STAGED);
    create_member(&staged.join("member"), location.engine)?;
    identity.save(&staged)?;

    let file = staged.join(NAME_FILE);
    let name = Repair { number, unix_time }.name();
    let inode = member_inode(location).map_or(0, |inode| inode.number);
    replace_file(
        &file,
        &file.with_extension("new"),
        format!("{name} {inode}").as_bytes(),
    )?;

    rename(&building, &location.directory.join(STAGING_DIR))
}

/// Puts a staged member in the place of the old one. The caller must do this before it opens the
/// directory. Returns where the old files are; none if no member is staged.
pub fn finish(location: &Location) -> anyhow::Result<Option<PathBuf>> {
    let staged = location.directory.join(STAGING_DIR).join(STAGED);
    // No member is staged, or an earlier call has already moved it to its place. In that case only
    // its empty staging directory is left to remove.
    if !Identity::exists(&staged) {
        return discard(location).map(|()| None);
    }

    let _staged = lock(&staged.join("member"))?;
    let text = metastore_files::read_to_string(staged.join(NAME_FILE))?;
    let (name, old_inode) = text.split_once(' ').unwrap_or_default();
    // If `member` is another directory than the one that was to be replaced, it has been restored
    // or mounted since, and must stay.
    if member_inode(location).is_some_and(|inode| inode.number.to_string() != old_inode) {
        return discard(location).map(|()| None);
    }

    let repair = Repair::parse(name).context("the name of the repair is corrupt")?;
    let name = Path::new(DAMAGED_DIR).join(repair.name());
    let member = location.directory.join("member");
    let aside = location.directory.join(&name);
    create_private_dir(&aside)?;
    if member.exists() {
        let _stopped = lock(&member)?;
        rename(&member, &aside.join("member"))?;
    }

    if let Some(log) = &location.log_directory {
        for file in names(log)? {
            // The files of the log are moved, and so are the subdirectory with an import's log and
            // the fence, which is a directory named like a segment. Other subdirectories stay,
            // because they may be the data directory, or have backups.
            if log.join(&file).is_file() || file == SUBDIRECTORY || file.ends_with(".wal") {
                create_private_dir(&log.join(&name))?;
                rename(&log.join(&file), &log.join(&name).join(&file))?;
            }
        }
    }

    rename(&staged.join("member"), &member)?;
    discard(location)?;
    clear_scratch(location)?;
    Ok(Some(aside))
}

/// Withdraws a staged member, so that it never replaces files that have been used or restored
/// since. It stays if there is no `member`, as when `finish` was interrupted after it had moved
/// the old one.
pub fn discard(location: &Location) -> anyhow::Result<()> {
    let staging = location.directory.join(STAGING_DIR);
    if staging.join(STAGED).exists() && member_inode(location).is_some() {
        // The staged member is renamed, because a deletion could be interrupted halfway.
        rename(&staging, &clear_scratch(location)?)?;
    }
    Ok(())
}

/// Returns a path at which nothing exists, and whose content no start reads. What an earlier call
/// has left there is deleted.
fn clear_scratch(location: &Location) -> anyhow::Result<PathBuf> {
    let parent = location.directory.join(DAMAGED_DIR);
    create_private_dir(&parent)?;
    let path = parent.join(STAGING_DIR);
    if path.exists() {
        fs::remove_dir_all(&path)?;
    }
    Ok(path)
}

/// Renames a file or directory durably.
fn rename(from: &Path, to: &Path) -> anyhow::Result<()> {
    let moved = fs::rename(from, to)
        .and_then(|()| sync_parent(to))
        .and_then(|()| sync_parent(from));
    moved.with_context(|| format!("move {} to {}", from.display(), to.display()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::directory::tests::new_location;

    #[test]
    fn a_member_that_cannot_be_read_is_not_blank() {
        let (_root, location) = new_location();
        assert!(is_blank(&location));
        fs::create_dir(&location.directory).expect("created");
        assert!(is_blank(&location));

        // Unlike missing permissions, a link to itself also stops root.
        symlink("member", location.directory.join("member")).expect("linked");
        assert!(!is_blank(&location));
    }
}
