//! Opens the snapshot file that the user has named in a command, and adds the file's name to each
//! error about it.

use std::io;
use std::ops::ControlFlow;
use std::path::Path;

use anyhow::anyhow;
use metastore_data_dir::etcd::database_warning;
use metastore_snapshot::{Error, Integrity, SnapshotFile};
use metastore_transport::go_errors;

use super::console::write_line;

/// Opens the file with [`SnapshotFile::open`]. Warns first if it is the database in a data
/// directory of etcd, which may lack recent writes.
pub(super) fn open(
    path: &Path,
    integrity: Integrity,
    progress: &dyn Fn(u64) -> ControlFlow<()>,
) -> anyhow::Result<SnapshotFile> {
    if let Some(warning) = database_warning(path) {
        write_line(io::stderr(), &format!("{warning}\n"));
    }
    SnapshotFile::open(path, integrity, progress).map_err(|error| add_name(error, path))
}

/// Adds the name of the snapshot file to an error, if the error is about that file.
pub(super) fn add_name(error: Error, path: &Path) -> anyhow::Error {
    match error {
        Error::Io(error) if error.raw_os_error().is_some() => {
            anyhow!(go_errors::path_error("open", path, &error))
        }
        // These errors are about the new data directory, so the name would mislead.
        Error::State(_) | Error::Store(_) | Error::Engine(_) => error.into(),
        _ => anyhow::Error::new(error).context(path.display().to_string()),
    }
}
