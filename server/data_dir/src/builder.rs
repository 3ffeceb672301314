//! Builds a data directory from an existing state, for a restore, a migration or the import of
//! etcd's data.
//!
//! Guarantees that the directory is created completely or not at all:
//! 1. The state is built in `<data-dir>/restoring/member`, and a log with a separate directory in
//!    `<wal-dir>.restoring/log`, or in `<wal-dir>/restoring/log` if that directory exists.
//! 2. `member` is renamed to `<data-dir>/member`. From now on the data directory counts as created.
//! 3. `log` is renamed to `<wal-dir>`, or its files are moved there.
//!
//! If step 1 or 2 fails, both staging directories are deleted. If the process is killed before step
//! 2, the next run deletes them, and so does an old member that is moved back. If step 3 was not
//! completed, the new member completes it when it starts. See `metastore_raft::initial_log` for the
//! log.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use metastore_engine::{Batch, Engine, Kind};
use metastore_files::Space;
use metastore_member_id::MemberId;
use metastore_mvcc::Snapshot;
use metastore_proto::etcdserverpb::Member;
use metastore_raft::types::PeerNode;
use metastore_raft::{StateDirectory, initial_log};
use metastore_state_machine::exported_state::{
    AuthState, InitialCluster, put_initial_cluster, put_origin, put_origin_content,
};
use metastore_state_machine::{AppliedState, LogPosition};

use crate::directory::import_layout::Layout;
use crate::directory::staging::{LOG, STAGING_DIR, finish_build, staged_log_path};
use crate::directory::{self, DataDirectory, Location, resolve_links};
use crate::file_lock::FileLock;
use crate::identity::Identity;
use crate::origin::{content_of, origin_of};
use crate::owner::{Owner, missing_directories};

/// The directory that `mkfs` creates at the top of a file system.
const LOST_AND_FOUND: &str = "lost+found";

/// Builds the data directory of a member of a new cluster. `fill` writes keys, leases and the like
/// to the empty engine, and can use the directory that it gets for temporary files. `bytes` is the
/// approximate disk space that must be free; it is 0 if `fill` checks the space itself.
///
/// # Errors
/// The directory is in use, the disk is too small, or `fill` has failed. Then no files remain.
pub fn build_data_dir<T>(
    location: &Location,
    identity: &Identity,
    bytes: u64,
    fill: impl FnOnce(&Arc<dyn Engine>, &Path) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let fill = |engine: &Arc<dyn Engine>, scratch: &Path| -> anyhow::Result<T> {
        let result = fill(engine, scratch)?;
        engine.write(&initial_cluster_rows(identity)?)?;
        write_origin(engine, initial_log::INITIAL_LOG_POSITION)?;
        Ok(result)
    };

    // All members of the new cluster must start with the same vote, so each votes for the lowest
    // ID.
    let members = identity.members.iter();
    let first = members.map(|member| MemberId::new(member.id)).min();
    build_with_log(location, identity, bytes, fill, |data_directory| {
        let log = data_directory.log().to_owned();
        Ok(initial_log::create_initial_log(log, first)?)
    })
}

/// Builds a data directory as [`build_data_dir`] does, but `fill` also writes the members of the
/// cluster to the engine, and `create_log` creates the log.
pub(crate) fn build_with_log<T>(
    location: &Location,
    identity: &Identity,
    bytes: u64,
    fill: impl FnOnce(&Arc<dyn Engine>, &Path) -> anyhow::Result<T>,
    create_log: impl FnOnce(&DataDirectory) -> anyhow::Result<()>,
) -> anyhow::Result<T> {
    let staged = StagedDataDir::begin(location)?;
    check_free_space(&location.directory, bytes)?;

    let staged_location = staged.location();
    let data_directory = DataDirectory::open(&staged_location)?;
    identity.save(&staged_location.directory)?;

    // The engine is closed at the end of this block.
    let result = {
        let options = metastore_engine::Options::default();
        let (_state, engine) = StateDirectory::open(
            data_directory.state(),
            data_directory.log(),
            location.engine,
            options,
        )?;
        let result = fill(&engine, &staged.path)?;
        check_users(&engine)?;
        engine.flush()?;
        result
    };

    create_log(&data_directory)?;
    data_directory.record_log_id()?;
    drop(data_directory);

    if let Err(error) = staged.change_owner() {
        tracing::warn!(%error, "failed to give the files to the owner of the data directory; use chown");
    }
    staged.finish()?;
    Ok(result)
}

/// Returns an error if a member could not load the users and roles in the engine. They can come
/// from a file, and so may be invalid.
fn check_users(engine: &Arc<dyn Engine>) -> anyhow::Result<()> {
    AuthState::of(&state_of(engine)?)?;
    Ok(())
}

/// Computes the origin of a restored state, and writes it to the engine. The log of that state
/// begins after `position`.
pub(crate) fn write_origin(engine: &Arc<dyn Engine>, position: LogPosition) -> anyhow::Result<()> {
    let state = state_of(engine)?;
    let mut batch = Batch::new();
    put_origin(&mut batch, origin_of(&state, position)?);
    put_origin_content(&mut batch, content_of(&state)?);
    Ok(engine.write(&batch)?)
}

/// Adds the second part of the origin, the checksum of all restored data, to a directory that an
/// earlier version has restored and on which no member has run yet. The first part covers only the
/// newest revisions, so with it alone the member would accept the members of another restore whose
/// older data differs.
///
/// # Errors
/// The state cannot be opened or written.
pub fn complete_origin(directory: &DataDirectory, kind: Kind) -> anyhow::Result<()> {
    if !directory.is_newly_built() {
        return Ok(());
    }

    let options = metastore_engine::Options::default();
    let (_state, engine) = StateDirectory::open(directory.state(), directory.log(), kind, options)?;

    let state = Snapshot::of(engine.snapshot()?)?;
    let is_unchanged =
        AppliedState::read_from(&state)?.applied == Some(initial_log::INITIAL_LOG_POSITION);
    let has_origin = AppliedState::read_origin(&state)? != 0;
    if !is_unchanged || !has_origin || AppliedState::read_origin_content(&state)?.is_some() {
        return Ok(());
    }

    let mut batch = Batch::new();
    put_origin_content(&mut batch, content_of(&state)?);
    engine.write(&batch)?;
    Ok(engine.flush()?)
}

/// Returns the state of an engine that no store has opened, without its position in the log.
pub fn state_of(engine: &Arc<dyn Engine>) -> anyhow::Result<Snapshot> {
    let mut state = Snapshot::of(engine.snapshot()?)?;
    state.applied = None;
    Ok(state)
}

/// Returns the rows that describe the new cluster: its ID, its members, and raft's voters.
fn initial_cluster_rows(identity: &Identity) -> anyhow::Result<Batch> {
    let initial_members = &identity.members;
    let nodes = initial_members.iter().map(|member| {
        let node = PeerNode {
            name: member.name.as_str().into(),
            peer_urls: member.peer_urls.as_slice().into(),
        };
        (MemberId::new(member.id), node)
    });
    let members = initial_members.iter().map(|member| Member {
        id: member.id,
        name: member.name.clone(),
        peer_urls: member.peer_urls.clone(),
        ..Member::default()
    });
    let initial_cluster = InitialCluster {
        cluster_id: identity.cluster_id,
        members: members.collect(),
        raft_membership: initial_log::encode_initial_membership(&nodes.collect())
            .map_err(anyhow::Error::msg)?,
        ..InitialCluster::default()
    };

    let mut batch = Batch::new();
    put_initial_cluster(
        &mut batch,
        &initial_cluster,
        initial_log::INITIAL_LOG_POSITION,
    );
    Ok(batch)
}

/// Returns an error if the file system of a directory has fewer than `bytes` free.
pub fn check_free_space(directory: &Path, bytes: u64) -> anyhow::Result<()> {
    let free = Space::of_path(directory).context("free space")?.free_bytes;
    if free < bytes {
        bail!(
            "{} has {free} bytes free, {bytes} are needed",
            directory.display()
        );
    }
    Ok(())
}

/// A data directory that is being built. It is deleted when this value is dropped, unless it is
/// finished.
#[derive(Debug)]
struct StagedDataDir {
    /// The final directories.
    target: Location,
    /// The staging directory, in which `member` is built.
    path: PathBuf,
    finished: bool,
    /// The user who gets the files; none if that is the user of this process.
    owner: Option<Owner>,
    /// The final directories and their parents, as far as they did not exist before.
    new_directories: Vec<PathBuf>,
    /// The staging directory of the log, if the log has a separate directory.
    log: Option<DirectoryClaim>,
    /// The lock of the data directory. It is the last field, so that it is released after the files
    /// in the directory have been deleted.
    _directory: DirectoryClaim,
}

impl StagedDataDir {
    /// Locks the directories, and deletes what an interrupted build has left. The data directory
    /// must be empty, and so must a separate directory for the log.
    fn begin(location: &Location) -> anyhow::Result<Self> {
        let owner = Owner::of_directory(&location.directory);
        let targets = location.log_directory.iter().chain([&location.directory]);
        let new_directories = targets.flat_map(|path| missing_directories(path)).collect();

        let directory = DirectoryClaim::take(&location.directory)?;
        reject_non_empty(location)?;
        let mut log = None;
        if let Some(log_directory) = &location.log_directory {
            reject_used_log(log_directory, &location.directory)?;
            let mut claim = DirectoryClaim::take(&staged_log_path(log_directory))?;
            // If the staging directory existed, an interrupted run has created it. So it is removed
            // at the end, whether or not this run has created it.
            claim.is_created = true;
            log = Some(claim);
        }

        let staged = Self {
            target: location.clone(),
            path: location.directory.join(STAGING_DIR),
            finished: false,
            owner,
            new_directories,
            log,
            _directory: directory,
        };
        staged.clear()?;
        Ok(staged)
    }

    /// Returns the directories in which the data is built.
    fn location(&self) -> Location {
        Location {
            directory: self.path.clone(),
            log_directory: self.log.as_ref().map(|log| log.directory.join(LOG)),
            ..self.target.clone()
        }
    }

    /// Deletes everything that has been built.
    fn clear(&self) -> anyhow::Result<()> {
        let location = self.location();
        for path in std::iter::once(location.directory).chain(location.log_directory) {
            if path.exists() {
                fs::remove_dir_all(&path).with_context(|| format!("clear {}", path.display()))?;
            }
        }
        Ok(())
    }

    /// Gives the files that root has built to the owner of the data directory, so that the member
    /// can use them.
    fn change_owner(&self) -> io::Result<()> {
        let Some(owner) = self.owner else {
            return Ok(());
        };

        owner.take_tree(&self.path)?;
        if let Some(log) = &self.log {
            owner.take_tree(&log.directory)?;
        }

        // An existing directory for the log changes its owner, too. It is empty, and root may just
        // have created or mounted it.
        let directories = self
            .new_directories
            .iter()
            .chain(&self.target.log_directory);
        for directory in directories.filter(|path| path.exists()) {
            owner.take_named(directory)?;
        }
        Ok(())
    }

    /// Moves the built files to their final places.
    fn finish(mut self) -> anyhow::Result<()> {
        let directory = &self.target.directory;
        let member = self.path.join("member");
        // A member that starts now would move the log at the same time.
        let _lock = directory::lock(&member)?;
        fs::rename(&member, directory.join("member"))
            .with_context(|| format!("move {}", member.display()))?;
        self.finished = true;

        // An import whose `member` was deleted may have left its fence and its placeholder. They
        // are removed, because earlier versions of MetaStore refuse a member beside the fence.
        Layout::of(directory).remove_leftovers()?;
        finish_build(&self.target).context("move the log to its place")
    }
}

impl Drop for StagedDataDir {
    fn drop(&mut self) {
        if !self.finished
            && let Err(error) = self.clear()
        {
            tracing::warn!(%error, "an unfinished data directory is left");
        }
    }
}

/// Rejects a data directory that has files which a member would use, or unknown files. The
/// following may stay: the remains of a killed build or of a deleted import, backups, generated
/// certificates, the files of repairs, and the directory of the log, which is checked separately.
fn reject_non_empty(location: &Location) -> anyhow::Result<()> {
    const IGNORED: [&str; 5] = [
        STAGING_DIR,
        directory::DAMAGED_DIR,
        directory::FIXTURES_DIR,
        directory::WRITE_TEST_FILE,
        LOST_AND_FOUND,
    ];
    let directory = &location.directory;
    let is_of_log = |path: &Path| {
        let Some(log) = &location.log_directory else {
            return false;
        };
        let paths = [resolve_links(log), resolve_links(&staged_log_path(log))];
        paths.contains(&resolve_links(path))
    };
    let may_stay = |name: &String| {
        let path = directory.join(name);
        IGNORED.contains(&name.as_str())
            || Layout::of(directory).is_leftover(name.as_ref())
            || directory::has_backups(&path)
            || is_of_log(&path)
    };

    // The start of the message is that of etcdutl.
    let message = format!("data-dir {directory:?} not empty or could not be read");
    let mut names = directory::names(directory).context(message.clone())?;
    names.retain(|name| !may_stay(name));

    // The message names the folder, because a user who deletes the whole directory would lose the
    // backups in it.
    if names.iter().any(|name| name == "member") {
        bail!(
            "{message}: stop the member, and move only its folder `member` out of that directory"
        );
    }
    ensure!(
        names.is_empty(),
        "{message}: move only {names:?} out of that directory"
    );
    Ok(())
}

/// Rejects a directory for the log that has files in it. An empty one is accepted, because it can
/// be a mount point.
fn reject_used_log(log: &Path, data_dir: &Path) -> anyhow::Result<()> {
    const IGNORED: [&str; 4] = [
        STAGING_DIR,
        directory::DAMAGED_DIR,
        directory::WRITE_TEST_FILE,
        LOST_AND_FOUND,
    ];

    let data_dir = resolve_links(data_dir);
    let resolved = resolve_links(log);
    ensure!(
        resolved != data_dir && !resolved.starts_with(data_dir.join("member")),
        "wal-dir {log:?} is the data directory, or inside its folder `member`: name another one, or omit --wal-dir"
    );
    ensure!(
        log.exists() || !log.is_symlink(),
        "wal-dir {log:?} is a link to a directory that does not exist: create that directory"
    );

    let mut names = directory::names(log)?;
    names.retain(|name| !IGNORED.contains(&name.as_str()));
    ensure!(
        names.is_empty(),
        "wal-dir {log:?} exists, and is not empty: stop the member, and move its files out of that directory"
    );
    Ok(())
}

/// A locked directory, in which no other process builds a data directory at the same time.
#[derive(Debug)]
struct DirectoryClaim {
    directory: PathBuf,
    /// Whether the directory is removed again when this value is dropped, provided that it is
    /// empty.
    is_created: bool,
    _lock: FileLock,
}

impl DirectoryClaim {
    /// Locks the directory, and creates it if it is missing.
    fn take(directory: &Path) -> anyhow::Result<Self> {
        let is_created = !directory.exists();
        if is_created {
            directory::create_private_dir(directory)?;
        }

        let file =
            File::open(directory).with_context(|| format!("open {}", directory.display()))?;
        match FileLock::exclusive(file) {
            Ok(lock) => Ok(Self {
                directory: directory.to_owned(),
                is_created,
                _lock: lock,
            }),
            Err(TryLockError::WouldBlock) => {
                Err(directory::Error::InUse(directory.to_owned()).into())
            }
            Err(TryLockError::Error(error)) => {
                Err(error).with_context(|| format!("lock {}", directory.display()))
            }
        }
    }
}

impl Drop for DirectoryClaim {
    fn drop(&mut self) {
        if self.is_created {
            // This fails if the directory is not empty, and then the directory stays.
            let _ = fs::remove_dir(&self.directory);
        }
    }
}

#[cfg(test)]
mod tests;
