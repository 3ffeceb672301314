//! What disks and people do to a file.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

const SECTOR: usize = 512;

/// Damage of a part is in the middle of the used bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Damage {
    Flipped,
    ZeroedSector,
    Zeroed,
    Truncated,
    Empty,
    Missing,
    Older,
}

impl Damage {
    pub(crate) const ALL: [Self; 7] = [
        Self::Flipped,
        Self::ZeroedSector,
        Self::Zeroed,
        Self::Truncated,
        Self::Empty,
        Self::Missing,
        Self::Older,
    ];

    /// Returns whether the file or directory has changed. `older` is its path in an earlier copy.
    pub(crate) fn apply(self, path: &Path, older: &Path) -> Result<bool> {
        if path.is_dir() {
            match self {
                Self::Missing => fs::remove_dir_all(path)?,
                Self::Older => replace_directory(older, path)?,
                _ => return Ok(false),
            }
            return Ok(true);
        }
        let original = fs::read(path)?;
        let (mut content, middle) = (original.clone(), used_bytes(&original) / 2);
        match self {
            Self::Missing => return Ok(fs::remove_file(path).map(|()| true)?),
            Self::Older if older.exists() => content = fs::read(older)?,
            Self::Older => content = read_predecessor(older)?.unwrap_or(content),
            Self::Flipped if !content.is_empty() => content[middle] ^= 2,
            Self::ZeroedSector if content.len() > SECTOR => {
                content[middle / SECTOR * SECTOR..][..SECTOR].fill(0)
            }
            Self::Flipped | Self::ZeroedSector => {}
            Self::Zeroed => content = vec![0; content.len()],
            Self::Truncated => content.truncate(middle.max(1)),
            Self::Empty => content.clear(),
        }
        fs::write(path, &content)?;
        Ok(content != original)
    }
}

/// Reads the last file beside `path` whose name differs only in its number.
fn read_predecessor(path: &Path) -> Result<Option<Vec<u8>>> {
    let kind = |path: &Path| path.to_string_lossy().replace(char::is_numeric, "");
    let files = fs::read_dir(path.parent().context("a directory")?)?;
    let similar = files
        .flatten()
        .map(|file| file.path())
        .filter(|other| kind(other) == kind(path));
    Ok(similar.max().map(fs::read).transpose()?)
}

/// Returns the length without the sectors of zeros at the end.
pub(crate) fn used_bytes(content: &[u8]) -> usize {
    let last = content
        .chunks(SECTOR)
        .rposition(|sector| ![0; SECTOR].starts_with(sector));
    last.map_or(0, |last| content.len().min((last + 1) * SECTOR))
}

pub(crate) fn replace_directory(from: &Path, to: &Path) -> Result<()> {
    if to.exists() {
        fs::remove_dir_all(to)?;
    }
    let status = Command::new("cp")
        .args(["-a", "--sparse=always"])
        .args([from, to])
        .status()?;
    ensure!(status.success(), "cp: {status}");
    Ok(())
}
