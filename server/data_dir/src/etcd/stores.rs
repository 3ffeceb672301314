//! Reads the facts about the two stores that a data directory can have, etcd's files and their
//! import. `state` decides from these facts which store is current, and this module words the error
//! if a command cannot use it. It changes nothing, and takes no lock.

use std::path::{Path, PathBuf};

use anyhow::{anyhow, bail};
use metastore_files::shell_word;

use super::fingerprint::{EtcdFingerprint, is_restored};
use super::state::{EtcdData, Facts, State};
use super::{EtcdFiles, waiting};
use crate::directory::import_layout::{Layout, SUBDIRECTORY};
use crate::directory::{DataDirectory, Error, recorded_log};

const CHOICE: &str = "To continue with the data of MetaStore, run `metastore import finish`. To continue with the files of \
    etcd, which do not have the writes since the import, run `metastore import revert` on all members before one of them starts";

#[derive(Debug)]
pub(super) struct Stores {
    pub(super) layout: Layout,
    pub(super) files: EtcdFiles,
    pub(super) facts: Facts,
    /// Where the import is, or would be.
    pub(super) import: PathBuf,
    /// Why etcd's files are [`EtcdData::Unreadable`].
    read_error: String,
}

impl Stores {
    /// Reads the facts of a data directory. Without `wal_dir`, etcd's log is expected in the
    /// `--wal-dir` in which the import has last had its own log.
    pub(super) fn read(data_dir: &Path, wal_dir: Option<&Path>) -> anyhow::Result<Self> {
        let layout = Layout::of(data_dir);
        let has_database = EtcdFiles::of(&layout, None).database().exists();
        // The files of a member that has never had data do not count if etcd has run in the
        // directory.
        let is_superseded = has_database && DataDirectory::is_unused(data_dir);
        let is_native = DataDirectory::exists(data_dir) && !is_superseded;
        let import = if is_native { None } else { layout.find()? };

        let recorded = import.and_then(recorded_wal_dir);
        let files = EtcdFiles::of(&layout, wal_dir.or(recorded.as_deref()));

        // With an import, etcd's files are compared with those that were imported. Without one, it
        // only matters whether they exist, and whether etcdutl has just restored them.
        let etcd = match import {
            Some(import) if files.database().exists() => EtcdFingerprint::compare(import, &files),
            None if !is_native && files.exist()? => {
                if is_restored(&files) {
                    Ok(EtcdData::Restored)
                } else {
                    Ok(EtcdData::Other)
                }
            }
            _ => Ok(EtcdData::Missing),
        };

        let facts = Facts {
            is_native,
            has_import: import.is_some(),
            has_wait_record: waiting::has_record(&layout),
            has_mark: layout.has_mark(),
            has_earlier_mark: layout.has_earlier_mark(),
            has_placeholder: layout.has_placeholder(),
            has_log_fence: files.has_fence(),
            has_outer_fence: layout.has_fence(),
            etcd: *etcd.as_ref().unwrap_or(&EtcdData::Unreadable),
        };

        Ok(Self {
            import: import.unwrap_or(&layout.inside).to_owned(),
            read_error: etcd.map_or_else(|error| format!("{error:#}"), |_| String::new()),
            layout,
            files,
            facts,
        })
    }

    pub(super) fn state(&self) -> State {
        self.facts.state()
    }

    /// Returns the error of a command that cannot run in this state.
    pub(super) fn refusal(&self) -> anyhow::Error {
        let data_dir = self.layout.data_dir.display();
        let import = self.import.display();

        match self.state() {
            // A directory without permissions looks empty, too.
            State::Empty => match self.files.database().try_exists() {
                Ok(_) => anyhow!("{data_dir} holds no data of etcd"),
                Err(error) => anyhow!("cannot read {data_dir}: {error}"),
            },
            State::Native | State::Started => anyhow!("{data_dir} already belongs to MetaStore"),
            State::Etcd => anyhow!(
                "{data_dir} holds data of etcd, which MetaStore does not change: use the etcdutl of etcd"
            ),
            State::Waiting => anyhow!(
                "the member in {data_dir} still waits until a majority runs MetaStore: it may have to return to etcd, and \
                 only the other members have the writes since its import"
            ),
            State::Abandoned => anyhow!(
                "the member in {data_dir} has returned to etcd, whose files are the current ones: use the tools of etcd"
            ),
            State::Diverged => anyhow!(
                "etcd has written to {} since its data was imported to {import}, or a restore has. {CHOICE}",
                self.files.database().display()
            ),
            State::Unverified { has_started } => anyhow!(
                "cannot tell whether etcd has run since its data was imported to {import}: {}. {}",
                self.read_error,
                if has_started {
                    CHOICE
                } else {
                    "If the files of etcd are intact, run `metastore import revert` on this member; otherwise replace it"
                }
            ),
            State::Lost => Error::ImportLost(self.import.clone()).into(),
        }
    }
}

/// Returns the data directory of MetaStore that has the current data of a stopped member:
/// `data_dir`, or the import in it.
///
/// # Errors
/// The current data is etcd's, is elsewhere, or cannot be determined.
pub fn current_data_dir(data_dir: &Path) -> anyhow::Result<PathBuf> {
    let stores = Stores::read(data_dir, None)?;
    match stores.state() {
        State::Empty | State::Native => Ok(data_dir.to_owned()),
        State::Started => Ok(stores.import),
        // The import of a waiting member counts as current unless that member has seen a running
        // etcd, which may have acknowledged writes that the import lacks.
        State::Waiting if !waiting::load_record(&stores.layout)?.has_seen_etcd => Ok(stores.import),
        State::Etcd | State::Abandoned | State::Lost => Err(stores.refusal()),
        State::Waiting | State::Diverged | State::Unverified { .. } => bail!(
            "{}. To run this command on the import as it is, pass --data-dir {}",
            stores.refusal(),
            shell_word(&stores.import)
        ),
    }
}

/// Returns a warning if a file is the database of etcd in a data directory, and may lack writes of
/// that member. A user may have taken it for a current backup.
pub fn database_warning(path: &Path) -> Option<String> {
    let database = path.canonicalize().ok();
    let database = database.filter(|path| path.ends_with("member/snap/db"))?;
    let data_dir = database.ancestors().nth(3)?;

    let stores = match Stores::read(data_dir, None) {
        Ok(stores) => stores,
        Err(error) => return Some(format!("{error:#}")),
    };

    match stores.state() {
        State::Empty | State::Etcd | State::Abandoned => None,
        State::Started => Some(format!(
            "{} is outdated: it lacks all writes since MetaStore imported it. To get them, run `metastore snapshot save --data-dir {} FILE`",
            path.display(),
            shell_word(data_dir)
        )),
        State::Native
        | State::Waiting
        | State::Diverged
        | State::Unverified { .. }
        | State::Lost => Some(stores.refusal().to_string()),
    }
}

/// Returns the `--wal-dir` in which an import has last had its log. A corrupt marker file is
/// ignored here, because it is reported when the import is opened.
fn recorded_wal_dir(import: &Path) -> Option<PathBuf> {
    let log = recorded_log(import).ok().flatten();
    let log = log.filter(|log| log.ends_with(SUBDIRECTORY))?;
    log.parent().map(Path::to_owned)
}
