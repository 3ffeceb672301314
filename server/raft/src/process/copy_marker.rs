//! The file `COPY`, a marker that keeps a copy of a running member from starting again. The copy
//! writes it into its state directory when it finds the original, and each start looks for it.
//! Without the file, a copy that its supervisor restarts would take the place of the original as
//! soon as the original is off for a moment.

use std::path::Path;
use std::{fs, io};

use metastore_engine::replace_file;

use crate::error::{DataState, Failure};

const FILE: &str = "COPY";

pub(crate) fn save(directory: &Path, reason: &str) -> io::Result<()> {
    let file = directory.join(FILE);
    let content = format!("{reason}\n");
    replace_file(&file, &file.with_extension("new"), content.as_bytes())
}

/// Returns why the member must not start; none if the file does not exist.
pub(crate) fn read(directory: &Path) -> io::Result<Option<Failure>> {
    let file = directory.join(FILE);
    let content = match metastore_files::read(&file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        content => content?,
    };

    let reason = String::from_utf8_lossy(&content);
    Ok(Some(Failure {
        reason: format!("{} records that {}", file.display(), reason.trim_end()),
        data: DataState::MayBeOnlyCopy,
    }))
}

/// Deletes the file, if it exists, because an administrator has forced a new cluster.
pub(crate) fn remove(directory: &Path) -> io::Result<()> {
    match fs::remove_file(directory.join(FILE)) {
        Ok(()) => fs::File::open(directory)?.sync_all(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}
