//! The options of the backups, and what their thread gets from the member.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use metastore_data_dir::Location;
use metastore_node::Node;
use parking_lot::Mutex;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use crate::retention::Limits;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    pub directory: PathBuf,
    pub limits: Limits,
    pub member: Location,
}

pub(crate) struct Context {
    pub(crate) node: Node,
    pub(crate) options: Options,
    pub(crate) log_id: u32,
    pub(crate) runtime: Runtime,
    /// Cancelled when the member begins to stop, and the last changes are to be saved.
    pub(crate) finish: CancellationToken,
    /// Cancelled a moment later, when the member waits for no snapshot any more.
    pub(crate) stop: CancellationToken,
    /// When an archiver last showed that it does not hang in the directory.
    pub(crate) last_active: Arc<Mutex<Instant>>,
    /// When the newest backup last had all changes.
    pub(crate) up_to_date: Arc<Mutex<Instant>>,
}
