//! Saves the state of an engine as a snapshot file in etcd's format, for commands that run without
//! a member.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use metastore_engine::{Engine, Kind, sync_parent};
use metastore_mvcc::{Snapshot, Store};
use metastore_snapshot::Export;

use crate::copies::Copies;

/// Writes the state as a snapshot file, atomically.
///
/// # Errors
/// The file cannot be written; then no files remain.
pub fn save(engine: &Arc<dyn Engine>, path: &Path) -> anyhow::Result<()> {
    let (store, writer) = Store::open(engine.clone(), metastore_mvcc::Options::default())?;
    let result = write_file(store.persisted_snapshot()?, path);
    drop((store, writer));
    result
}

/// Saves the state that `fill` writes to an empty engine, whose files are in a temporary directory
/// beside `path`. The file names the `storage_version` of the data's source, so that the same
/// version of etcd accepts it.
///
/// # Errors
/// `fill` has failed, or the file cannot be written; then no files remain.
pub fn save_built<T>(
    kind: Kind,
    path: &Path,
    storage_version: Option<&str>,
    fill: impl FnOnce(&Arc<dyn Engine>) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let name = || format!("write {}", path.display());
    check_writable(path).with_context(name)?;

    let scratch = Copies::create(path)?;
    let engine = metastore_engine::open(kind, &scratch.empty("state")?, Default::default())?;
    let result = fill(&engine)?;

    let save = || {
        let (store, _writer) = Store::open(engine.clone(), metastore_mvcc::Options::default())?;
        let state = store.persisted_snapshot()?;
        write_export(
            &Export::with_storage_version(state, storage_version, &|| true)?,
            path,
        )
    };
    save().with_context(name)?;
    Ok(result)
}

/// Returns an error if [`save`] could not create the file.
pub fn check_writable(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    let (_, part) = create_part(path)?;
    fs::remove_file(part)
}

pub(crate) fn write_file(state: Snapshot, path: &Path) -> anyhow::Result<()> {
    write_export(&Export::new(state, &|| true)?, path)
}

/// Writes a temporary file, and gives it its final name when it is complete and durable.
fn write_export(export: &Export, path: &Path) -> anyhow::Result<()> {
    let (file, part) = create_part(path)?;
    let write = || {
        let mut file = BufWriter::new(file);
        let sum = export.write(&mut file)?;
        file.write_all(&sum)?;
        file.into_inner()
            .map_err(io::IntoInnerError::into_error)?
            .sync_all()?;

        fs::rename(&part, path)?;
        anyhow::Ok(sync_parent(path)?)
    };
    write().inspect_err(|_| drop(fs::remove_file(&part)))
}

/// Creates the temporary file that becomes the snapshot, and returns it with its path. As with
/// etcdctl, only its owner can read it.
fn create_part(path: &Path) -> io::Result<(File, PathBuf)> {
    let part = path.with_added_extension("part");
    let mut options = File::options();
    options.write(true).create(true).truncate(true).mode(0o600);
    Ok((options.open(&part)?, part))
}
