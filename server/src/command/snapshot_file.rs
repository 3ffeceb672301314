//! Opens the snapshot file that a command names, so that each error about it contains its name.

use std::io;
use std::ops::ControlFlow;
use std::path::Path;

use anyhow::anyhow;
use metastore_data_dir::etcd::database_warning;
use metastore_snapshot::{Error, Integrity, SnapshotFile};
use metastore_transport::go_errors;

use super::write_line;

/// Opens the file. See [`SnapshotFile::open`].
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

/// Returns an error about the file with its name.
pub(super) fn add_name(error: Error, path: &Path) -> anyhow::Error {
    match error {
        Error::Io(error) if error.raw_os_error().is_some() => {
            anyhow!(go_errors::path_error("open", path, &error))
        }
        // These are errors about the new data directory.
        Error::State(_) | Error::Store(_) | Error::Engine(_) => error.into(),
        _ => anyhow::Error::new(error).context(path.display().to_string()),
    }
}
