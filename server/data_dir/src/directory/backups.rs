//! Checks where `--backup-dir` may lie. Backups must survive a restore and a repair, which replace
//! the member's files. So they may have a folder of their own directly in the data directory, or
//! lie outside both the data directory and the directory of the log.

use std::path::{Component, Path, PathBuf, absolute};

use super::import_layout::{FENCE, SUBDIRECTORY};
use super::staging::STAGING_DIR;
use super::{DAMAGED_DIR, Location};

/// The file by which a directory of `--backup-dir` is recognized. A start and a restore accept such
/// a directory beside `member`, where they do not expect other files.
pub const BACKUPS_MARKER: &str = "METASTORE-BACKUPS";
/// The names in a data directory that a member, a restore or a repair uses.
const RESERVED_NAMES: [&str; 6] = [
    "member",
    "fixtures",
    DAMAGED_DIR,
    STAGING_DIR,
    SUBDIRECTORY,
    FENCE,
];
const ADVICE: &str = "name a folder of its own beside `member`, such as <data-dir>/backups, or one outside --data-dir and --wal-dir";

pub(crate) fn has_backups(directory: &Path) -> bool {
    directory.join(BACKUPS_MARKER).exists()
}

impl Location {
    /// Rejects a path for backups that a restore or a repair would replace, or that would prevent
    /// those operations. It reads no file, because the file system of the backups may hang.
    pub fn check_backup_path(&self, backups: &Path) -> Result<(), &'static str> {
        self.check_backups(backups, normalize)
    }

    /// Makes the same check as [`Self::check_backup_path`] with symbolic links resolved, as far as
    /// the paths exist.
    pub fn check_backup_directory(&self, backups: &Path) -> Result<(), &'static str> {
        self.check_backups(backups, resolve_links)
    }

    fn check_backups(
        &self,
        backups: &Path,
        resolve: fn(&Path) -> PathBuf,
    ) -> Result<(), &'static str> {
        let backups = resolve(backups);
        let log = self.log_directory.as_deref().map(resolve);
        let inside = backups.strip_prefix(resolve(&self.directory)).ok();

        let is_usable = match inside.map(Vec::from_iter).as_deref() {
            // The backups are directly in the data directory.
            Some([name]) => {
                RESERVED_NAMES.iter().all(|reserved| name != reserved)
                    && log.as_ref() != Some(&backups)
            }
            // The path is the data directory itself, or lies deeper in it.
            Some(_) => false,
            None => log.is_none_or(|log| !backups.starts_with(log)),
        };
        if is_usable { Ok(()) } else { Err(ADVICE) }
    }
}

/// Returns an absolute path without `..`.
fn normalize(path: &Path) -> PathBuf {
    let mut normalized = PathBuf::new();
    for component in absolute(path).as_deref().unwrap_or(path).components() {
        if component == Component::ParentDir {
            normalized.pop();
        } else {
            normalized.push(component);
        }
    }
    normalized
}

/// Returns an absolute path without links, as far as it exists.
pub(crate) fn resolve_links(path: &Path) -> PathBuf {
    let path = &absolute(path).unwrap_or_else(|_| path.to_owned());
    let resolved = path.ancestors().find_map(|ancestor| {
        let rest = path.strip_prefix(ancestor).ok()?;
        Some(ancestor.canonicalize().ok()?.join(rest))
    });
    normalize(resolved.as_deref().unwrap_or(path))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use metastore_engine::Kind;

    use super::*;

    fn location(root: &Path) -> Location {
        Location {
            directory: root.join("data/"),
            log_directory: Some(root.join("wal")),
            engine: Kind::Memory,
        }
    }

    #[test]
    fn backups_are_beside_the_files_of_the_member_or_elsewhere() {
        let check = |path: &str| location("/".as_ref()).check_backup_path(path.as_ref());
        for usable in ["/data/backups/", "/data-backups", "/data/../backups"] {
            assert_eq!(check(usable), Ok(()), "{usable}");
        }
        for rejected in [
            "/data",
            "/data/./member",
            "/data/a/b",
            "/data/a/../member",
            "/other/../data/member/a",
            "/wal/a",
        ] {
            assert!(check(rejected).is_err(), "{rejected}");
        }
    }

    #[test]
    fn a_link_does_not_lead_backups_into_the_member() {
        let root = tempfile::tempdir().expect("a directory");
        let (location, path) = (location(root.path()), |name| root.path().join(name));
        for (link, target) in [("inside", "data/member"), ("data/backups", "disk")] {
            std::fs::create_dir_all(path(target)).expect("a directory");
            symlink(path(target), path(link)).expect("a link");
        }
        let check = |name| location.check_backup_directory(&path(name));
        assert!(check("inside/new").is_err());
        assert_eq!(check("data/backups/a"), Ok(()));
    }
}
