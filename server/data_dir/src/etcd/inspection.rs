//! Inspects the data directory of an etcd for `metastore check`, to tell whether it can be
//! imported. etcd may be running, so this changes nothing, and takes no lock.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, iter};

use anyhow::Context;
use metastore_etcd_wal::RaftLog;
use metastore_files::Space;
use metastore_member_id::MemberId;
use metastore_switch::WaitRecord;

use super::EtcdFiles;
use super::import::{check_cluster, check_files, open_database, record_of_database};
use super::state::{EtcdData, State};
use super::stores::Stores;
use crate::directory::import_layout::Layout;

/// How often reading the database is tried. It can fail because a running etcd reuses a page while
/// it is read.
const READ_ATTEMPTS: usize = 5;
/// The disk space that is needed beside the data: for the log, and for what a member keeps free
/// before it rejects writes.
const RESERVE_BYTES: u64 = 256 << 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EtcdInspection {
    /// The version that all members support, as `major.minor.patch`.
    pub cluster_version: Option<String>,
    /// What the member would know at the start of its wait.
    pub record: WaitRecord,
    /// Whether etcdutl has restored the files, and etcd has not used them. Such a member does not
    /// wait.
    pub is_restored: bool,
    pub database_bytes: u64,
    pub free_bytes: u64,
}

impl EtcdInspection {
    /// Reads the directory.
    ///
    /// # Errors
    /// The directory cannot be imported.
    pub fn of(data_dir: &Path, wal_dir: Option<&Path>) -> anyhow::Result<Self> {
        let stores = Stores::read(data_dir, wal_dir)?;
        // These are the states in which the member has not started on an import: there is none yet,
        // it waits, or etcd has run since.
        if !matches!(
            stores.state(),
            State::Etcd | State::Waiting | State::Abandoned
        ) {
            return Err(stores.refusal());
        }

        let Stores {
            layout,
            files,
            facts,
            ..
        } = stores;
        check_files(&files)?;

        let read = || open_database(&files.database());
        let mut attempts = iter::repeat_with(read).take(READ_ATTEMPTS - 1);
        let (database, cluster) = attempts.find(Result::is_ok).unwrap_or_else(read)?;
        check_cluster(&cluster, &files)?;

        let (cluster_id, member_id) = RaftLog::read_ids(&files.wal)?;
        Ok(Self {
            record: record_of_database(&cluster, cluster_id, MemberId::new(member_id)),
            cluster_version: cluster.cluster_version,
            is_restored: facts.etcd == EtcdData::Restored,
            database_bytes: database.bytes(),
            free_bytes: Space::of_path(&layout.member)
                .context("free space")?
                .free_bytes,
        })
    }

    /// Returns the disk space that the switch needs. A member that has to wait for others needs the
    /// size of the database twice: for the import, and for a snapshot of the leader that replaces
    /// it.
    pub fn needed_bytes(&self) -> u64 {
        let copies = if self.record.voters.len() > 1 { 2 } else { 1 };
        self.database_bytes.saturating_mul(copies) + RESERVE_BYTES
    }

    /// Returns the ID of the process that has locked the database for writing, if this process can
    /// see it.
    pub fn find_process(data_dir: &Path) -> Option<u32> {
        let database = EtcdFiles::of(&Layout::of(data_dir), None).database();
        let file = database.metadata().ok()?;
        let is_database = |entry: fs::DirEntry| {
            let open = fs::metadata(entry.path());
            open.is_ok_and(|open| (open.dev(), open.ino()) == (file.dev(), file.ino()))
        };

        // A line is "1: FLOCK ADVISORY WRITE <process> <device>:<inode> 0 EOF".
        let locks = fs::read_to_string("/proc/locks").ok()?;
        let locks = locks.lines().filter_map(|line| line.split_once(" WRITE "));
        let mut holders =
            locks.filter_map(|(_, rest)| rest.split_whitespace().next()?.parse().ok());
        // Of the processes with such a lock, the right one has the database open.
        holders.find(|process: &u32| {
            let descriptors = fs::read_dir(format!("/proc/{process}/fd"));
            descriptors.is_ok_and(|entries| entries.flatten().any(is_database))
        })
    }
}
