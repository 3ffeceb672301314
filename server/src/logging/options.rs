//! The options of the log, and the errors with which they can be rejected. The module `config`
//! builds the options from the flags, and `logging::start` opens the log with them.

use std::path::PathBuf;

use super::level::Level;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Json,
    Console,
}

/// The destination of lines.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OutputOption {
    Stderr,
    Stdout,
    Journal,
    File(PathBuf),
}

/// The rotation of the log file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RotationOptions {
    /// Maximum size of a file.
    pub max_bytes: u64,
    /// Days after which an old file is deleted; 0 for never.
    pub max_age_days: u64,
    /// Maximum number of old files; 0 for no limit.
    pub max_backups: usize,
    /// Whether old files are compressed.
    pub compress: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogOptions {
    /// The lowest level that is written.
    pub level: Level,
    pub format: Format,
    /// The destinations; nothing is logged if it is empty.
    pub outputs: Vec<OutputOption>,
    /// How the file among the destinations is rotated, if rotation is enabled.
    pub rotation: Option<RotationOptions>,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            level: Level::Info,
            format: Format::Json,
            outputs: vec![OutputOption::Stderr],
            rotation: None,
        }
    }
}

/// Errors of the log options, with etcd's messages.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The flag names a logger that etcd has removed.
    #[error("--logger=capnslog is removed in v3.5")]
    Capnslog,
    #[error("unknown logger option {0:?}")]
    UnknownLogger(String),
    /// `default` cannot be combined with other outputs.
    #[error("multi logoutput for \"default\" is not supported yet")]
    DefaultWithOthers,
    /// The journal cannot be combined with other outputs.
    #[error(
        "running with systemd/journal but other '--log-outputs' values ([{0}]) are configured with 'default'; \
         override 'default' value with something else"
    )]
    JournalWithOthers(String),
    #[error("unknown log format: {0}, supported values json, console")]
    UnknownFormat(String),
    /// The level does not exist; etcd panics with this message.
    #[error("unrecognized level: {0:?}")]
    UnknownLevel(String),
    #[error("--log-outputs requires a single file path when --log-rotate-config-json is defined")]
    RotationWithoutFile,
    /// The value is not JSON.
    #[error("improperly formatted log rotation config: {0}")]
    RotationSyntax(String),
    /// The JSON has another structure.
    #[error("invalid log rotation config: {0}")]
    RotationShape(String),
    #[error("open sink {name:?}: {reason}")]
    Sink { name: String, reason: String },
    #[error("can't find journal (dial unixgram /run/systemd/journal/socket: connect: {0})")]
    NoJournal(String),
    #[error("cannot start a thread for the log: {0}")]
    Thread(String),
}
