//! Replaces a member's data during an in-place restore. The first pod that has the new incarnation
//! switches its volume before it does anything else, so that no member starts with the former data.
//! A volume has these files:
//!
//! ```text
//! INCARNATION              incarnation of the data on the volume; 0 without the file
//! data                     the member's data
//! data.restored-<number>   restored data, on one volume: the result of `metastore-archive prepare`
//! data.before-<number>     the data that was replaced by the incarnation with that number
//! ```
//!
//! The switch can be interrupted and repeated at any point. No data is deleted until a user
//! requests it with `metastore-volume forget`.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use crate::address::forget_host;
use crate::files::{with_path, write_durably};

const INCARNATION_FILE: &str = "INCARNATION";
const DATA: &str = "data";
const FORMER_DATA_PREFIX: &str = "data.before-";

/// Switches a volume to the data of this incarnation, unless it already has that or a later one. A
/// volume without restored data is empty afterwards.
pub(crate) fn switch_data(volume: &Path, incarnation: i64) -> io::Result<()> {
    let data = volume.join(DATA);
    if current_incarnation(volume)? < incarnation {
        // `data` is certainly the former data here, because the restored data is moved there only
        // after the incarnation has been written.
        if data.try_exists()? {
            rename(
                &data,
                &volume.join(format!("{FORMER_DATA_PREFIX}{incarnation}")),
            )?;
        }
        // The file `HOST` names the pod for which the former data was made. If the volume is a
        // copy, it would make the new data count as copied, too.
        forget_host(volume)?;
        write_durably(
            volume,
            &volume.join(INCARNATION_FILE),
            &incarnation.to_string(),
        )?;
    }

    let restored = volume.join(format!("data.restored-{incarnation}"));
    if restored.try_exists()? && !data.try_exists()? {
        rename(&restored, &data)?;
    }
    Ok(())
}

/// Deletes the data from before all in-place restores.
pub(crate) fn delete_former_data(volume: &Path) -> io::Result<()> {
    for entry in fs::read_dir(volume)? {
        let entry = entry?;
        if entry
            .file_name()
            .to_string_lossy()
            .starts_with(FORMER_DATA_PREFIX)
        {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

fn current_incarnation(volume: &Path) -> io::Result<i64> {
    let path = volume.join(INCARNATION_FILE);
    match fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
        text => text
            .and_then(|text| text.trim().parse::<i64>().map_err(io::Error::other))
            .map_err(|error| with_path(&path, &error)),
    }
}

/// Renames a directory, and makes that durable before the next step. Both names are on the same
/// volume.
fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to).map_err(|error| with_path(from, &error))?;
    File::open(to.parent().unwrap_or(to))?.sync_all()
}
