//! The names of the files on a volume that several modules use, and how this binary writes its own
//! small files: the volume's ID, its host and its incarnation.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

/// File that a member creates on its volume at its first start (see
/// `server/src/serve/identity.rs`).
pub(crate) const IDENTITY: &str = "data/member/IDENTITY";

/// File with the volume's own ID.
pub(crate) const VOLUME_ID_FILE: &str = "VOLUME";

/// Replaces the file `path` in the directory `volume` atomically. The content is durable when this
/// returns, so it can be reported.
pub(crate) fn write_durably(volume: &Path, path: &Path, content: &str) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    let mut file = File::create(&temporary)?;
    file.write_all(content.as_bytes())?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    File::open(volume)?.sync_all()
}

/// Returns an error of the same kind whose message starts with the path.
pub(crate) fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
