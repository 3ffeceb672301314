//! The names in a directory of backups. They are those of `archive-changes` and of the operator.
//!
//! ```text
//! <name>.db         a snapshot
//! <name>.changes/   the changes after it, and perhaps some before
//! ```
//!
//! Both end with `.part` until the backup is complete.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

/// The operator compresses its snapshots.
const SNAPSHOT_SUFFIXES: [&str; 2] = [".db", ".db.gz"];
const CHANGES_SUFFIX: &str = ".changes";
/// The directory into which a backup is restored while it is verified. Copies leave it out.
pub(crate) const SCRATCH_DIRECTORY: &str = "verification.part";

/// A snapshot with its change archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backup {
    /// Without control characters, because messages show it. Any program can name a backup.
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

/// Returns the backups in a directory, in the order of their names. One that a member has named is
/// listed even if half of it is missing, unless the member is creating or deleting it.
pub(crate) fn list(directory: &Path) -> io::Result<Vec<Backup>> {
    let files = file_names(directory)?;
    let find = |name: &str| {
        let mut snapshots = SNAPSHOT_SUFFIXES.iter().map(|end| format!("{name}{end}"));
        let snapshot = snapshots.find(|file| files.contains(file));
        let is_whole = snapshot.is_some() && files.contains(&format!("{name}{CHANGES_SUFFIX}"));
        let is_finished =
            Name::of_file(name).is_some() && !files.contains(&format!("{name}.db.part"));
        let mut backup = Backup::new(directory, name);
        if let Some(snapshot) = snapshot {
            backup.snapshot = directory.join(snapshot);
        }
        (is_whole || is_finished).then_some(backup)
    };
    let suffixes = || SNAPSHOT_SUFFIXES.iter().chain([&CHANGES_SUFFIX]);
    let names = files
        .iter()
        .filter_map(|file| suffixes().find_map(|end| file.strip_suffix(end)));
    Ok(BTreeSet::from_iter(names)
        .into_iter()
        .filter_map(find)
        .collect())
}

pub(crate) fn file_names(directory: &Path) -> io::Result<BTreeSet<String>> {
    let entries = fs::read_dir(directory)?;
    entries
        .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
        .collect()
}

/// The name of a backup that a member has taken. The number keeps the order if the wall clock goes
/// back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Name {
    pub(crate) number: u64,
    pub(crate) unix_time: u64,
    /// A part of the random id of the member's log, which is new after each restore, import or
    /// repair. For a cluster that is reached through the network, it is a part of the cluster's id.
    pub(crate) log_id: u32,
}

impl Name {
    /// Returns the name of the backup to which a file belongs; none for a file of another program.
    pub(crate) fn of_file(file: &str) -> Option<Self> {
        let text = file.split('.').next()?;
        let (number, rest) = text.split_once('-')?;
        let (time, log_id) = rest.split_once('-')?;
        let name = Self {
            number: number.parse().ok()?,
            unix_time: time.parse().ok()?,
            log_id: u32::from_str_radix(log_id, 16).ok()?,
        };
        (name.to_string() == text).then_some(name)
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
