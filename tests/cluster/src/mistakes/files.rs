//! Lists, copies and damages files, which a running member may delete at any time.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use memchr::memmem;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::checker::Damaged;
use super::step::{Damage, Fault, Files};

const SECTOR_BYTES: usize = 512;
const CHUNK_BYTES: usize = 128 << 10;
const RECORD_MAGIC: &[u8] = b"\x89MSlog\r\n";
static ZEROS: [u8; CHUNK_BYTES] = [0; CHUNK_BYTES];

/// Returns the files at or below `path` in the order of their names, without following links.
pub(super) fn list(path: &Path) -> Vec<PathBuf> {
    if path.is_symlink() {
        return Vec::new();
    }
    if path.is_file() {
        return vec![path.to_owned()];
    }
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let mut files: Vec<_> = entries.flat_map(|entry| list(&entry.path())).collect();
    files.sort();
    files
}

/// Returns the content of a file without its preallocated zeros.
pub(super) fn read_written(path: &Path) -> Vec<u8> {
    let mut content = Vec::new();
    let Ok(mut file) = File::open(path) else {
        return content;
    };
    let mut chunk = vec![0; CHUNK_BYTES];
    while let Ok(length) = file.read(&mut chunk)
        && chunk[..length] != ZEROS[..length]
    {
        content.extend_from_slice(&chunk[..length]);
    }
    while content.ends_with(&ZEROS[..SECTOR_BYTES]) {
        content.truncate(content.len() - SECTOR_BYTES);
    }
    content
}

/// Leaves an empty directory.
pub(super) fn empty(directory: &Path) -> Result<()> {
    remove(directory)?;
    Ok(fs::create_dir_all(directory)?)
}

pub(super) fn remove(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Copies the content of one directory over that of another.
pub(super) fn copy(from: &Path, to: &Path) -> Result<()> {
    let mut command = Command::new("cp");
    command.args(["-aT", "--sparse=always"]).arg(from).arg(to);
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {output:?}");
    Ok(())
}

/// Adds the finished files of one directory to another, and deletes nothing.
pub(super) fn merge_finished(from: &Path, to: &Path) -> Result<()> {
    for file in list(from) {
        let name = file.strip_prefix(from)?;
        if name.ancestors().any(|part| has_extension(part, "part")) {
            continue;
        }
        let target = to.join(name);
        fs::create_dir_all(target.parent().unwrap_or(to))?;
        fs::copy(&file, target)?;
    }
    Ok(())
}

/// Swaps two directories at once. Open files stay where they are, as when a disk is mounted.
pub(super) fn exchange(first: &Path, second: &Path) -> Result<()> {
    Ok(renameat_with(
        CWD,
        first,
        CWD,
        second,
        RenameFlags::EXCHANGE,
    )?)
}

/// Damages a file of a stopped or paused member. Returns `None` if the directory has no such file.
pub(super) fn damage(directory: &Path, damage: Damage) -> Result<Option<(String, Damaged)>> {
    let mut files = list(directory);
    let is_segment = |file: &&PathBuf| {
        has_extension(file, "wal") && read_written(file).starts_with(RECORD_MAGIC)
    };
    let segments: Vec<_> = files.iter().filter(is_segment).cloned().collect();
    // An import that was set aside has a log, too.
    let is_newest = |file: &PathBuf| {
        segments
            .iter()
            .rfind(|other| other.parent() == file.parent())
            == Some(file)
    };
    files.retain(|file| match damage.files {
        Files::Any => true,
        Files::NewestSegment => is_newest(file),
        Files::Tables => has_extension(file, "sst") || has_extension(file, "dump"),
        Files::Current => file.ends_with("CURRENT"),
    });
    let Some(path) = files.get(damage.choice % files.len().max(1)) else {
        return Ok(None);
    };
    let content = read_written(path);
    let offset = content.len() * damage.position / 1000;
    apply_fault(path, &content, offset, damage.fault)?;

    let name = path.strip_prefix(directory)?;
    let is_in_last_record =
        memmem::rfind(&content, RECORD_MAGIC).is_some_and(|last| last <= offset);
    let part = match damage.fault {
        _ if name.starts_with("member/wal") || name.starts_with("member/snap") => {
            Damaged::FileOfEtcd
        }
        _ if !is_newest(path) => Damaged::Other,
        Fault::ZeroEnd => Damaged::EndOfLog,
        Fault::ZeroSector if is_in_last_record => Damaged::EndOfLog,
        Fault::ZeroAll | Fault::Delete => Damaged::NewestSegment,
        _ => Damaged::Other,
    };
    Ok(Some((
        format!("{}, byte {offset} of {}", name.display(), content.len()),
        part,
    )))
}

fn apply_fault(path: &Path, content: &[u8], offset: usize, fault: Fault) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    let zero = |start: usize, end: usize| file.write_all_at(&vec![0; end - start], start as u64);
    let sector = offset - offset % SECTOR_BYTES;
    match fault {
        Fault::FlipBit => {
            file.write_all_at(&[content.get(offset).unwrap_or(&0) ^ 1], offset as u64)
        }
        Fault::ZeroSector => zero(sector, content.len().min(sector + SECTOR_BYTES)),
        Fault::ZeroEnd => zero(sector, content.len()),
        Fault::ZeroAll => zero(0, content.len()),
        Fault::Truncate => file.set_len(offset as u64),
        Fault::Delete => fs::remove_file(path),
    }
}

pub(super) fn has_extension(file: &Path, extension: &str) -> bool {
    file.extension().is_some_and(|own| own == extension)
}
