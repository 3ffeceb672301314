//! The file names in a directory of backups, for the code that writes backups and the code that
//! reads them. `metastore archive-changes` and the operator use the same layout.
//!
//! ```text
//! <name>.db         a snapshot
//! <name>.changes/   the changes after it, and perhaps some before
//! ```
//!
//! Both names end with `.part` until the backup is complete.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

/// A member writes the first suffix. The operator compresses its snapshots, and writes the second.
const SNAPSHOT_SUFFIXES: [&str; 2] = [".db", ".db.gz"];
const CHANGES_SUFFIX: &str = ".changes";
/// The directory into which a backup is restored while it is verified. Its name ends with `.part`,
/// so that a copy of the backups that skips partial files leaves it out.
pub(crate) const SCRATCH_DIRECTORY: &str = "verification.part";

/// A snapshot with its change archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backup {
    /// The name for messages. Control characters are escaped, because any program can name a
    /// backup.
    pub name: String,
    pub snapshot: PathBuf,
    pub changes: PathBuf,
}

impl Backup {
    pub(crate) fn new(directory: &Path, name: impl ToString) -> Self {
        let name = name.to_string();
        Self {
            snapshot: directory.join(format!("{name}{}", SNAPSHOT_SUFFIXES[0])),
            changes: directory.join(format!("{name}{CHANGES_SUFFIX}")),
            name: metastore_files::printable_line(&name).into_owned(),
        }
    }

    /// Returns the file that becomes the snapshot.
    pub(crate) fn partial_snapshot(&self) -> PathBuf {
        self.snapshot.with_added_extension("part")
    }

    pub(crate) fn partial_changes(&self) -> PathBuf {
        self.changes.with_added_extension("part")
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.snapshot.exists() && self.changes.exists()
    }
}

/// Returns the backups in a directory, in the order of their names. A backup that a member has
/// named is listed even if its snapshot or its changes are missing, so that this shows as damage.
/// The exception is a backup that the member is creating or deleting.
pub(crate) fn list(directory: &Path) -> io::Result<Vec<Backup>> {
    let files = file_names(directory)?;
    let suffixes = || SNAPSHOT_SUFFIXES.iter().chain([&CHANGES_SUFFIX]);
    let names: BTreeSet<&str> = files
        .iter()
        .filter_map(|file| suffixes().find_map(|end| file.strip_suffix(end)))
        .collect();

    let mut backups = Vec::new();
    for name in names {
        let mut snapshots = SNAPSHOT_SUFFIXES.iter().map(|end| format!("{name}{end}"));
        let snapshot = snapshots.find(|file| files.contains(file));
        // A backup is listed if it has both halves. One with a member's name is also listed with
        // only one half, unless a partial snapshot shows that it is being created or deleted.
        let is_whole = snapshot.is_some() && files.contains(&format!("{name}{CHANGES_SUFFIX}"));
        let is_finished =
            Name::of_file(name).is_some() && !files.contains(&format!("{name}.db.part"));
        if !is_whole && !is_finished {
            continue;
        }

        let mut backup = Backup::new(directory, name);
        if let Some(snapshot) = snapshot {
            backup.snapshot = directory.join(snapshot);
        }
        backups.push(backup);
    }
    Ok(backups)
}

pub(crate) fn file_names(directory: &Path) -> io::Result<BTreeSet<String>> {
    let entries = fs::read_dir(directory)?;
    entries
        .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
        .collect()
}

/// The name of a backup that a member or `metastore backup` has taken. Names are ordered by their
/// number, which keeps the order even if the wall clock goes back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Name {
    pub(crate) number: u64,
    /// The time at which the backup began, in seconds.
    pub(crate) unix_time: u64,
    /// A part of the random id of the member's log, which is new after each restore, import or
    /// repair. For a cluster that is reached through the network, it is a part of the cluster's id.
    pub(crate) log_id: u32,
}

impl Name {
    /// Returns the name of the backup to which a file belongs, or `None` for a file of another
    /// program.
    pub(crate) fn of_file(file: &str) -> Option<Self> {
        let text = file.split('.').next()?;
        let (number, rest) = text.split_once('-')?;
        let (time, log_id) = rest.split_once('-')?;
        let name = Self {
            number: number.parse().ok()?,
            unix_time: time.parse().ok()?,
            log_id: u32::from_str_radix(log_id, 16).ok()?,
        };

        // Accept only the exact form that `Display` writes, with its leading zeros.
        if name.to_string() != text {
            return None;
        }
        Some(name)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{:08}-{:010}-{:08x}",
            self.number, self.unix_time, self.log_id
        )
    }
}
