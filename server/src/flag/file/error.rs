//! The reasons for which a configuration file is rejected, with the messages of etcd and of Go's
//! libraries. The parent module finds the errors of the whole file, and the module `field` those of
//! a single value.

use std::io;
use std::path::PathBuf;

use metastore_transport::{go_errors, url};

use crate::flag::{feature_gates, value};

/// The number of `[` and `{` is limited because the parser visits all open ones for each token, and
/// checks their depth only at the end. Only the parser can tell which of them are open, so all of
/// them count.
pub(super) const MAX_BRACKETS: usize = 4096;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{}", go_errors::path_error(operation_of(.error), .path, .error))]
    Read { path: PathBuf, error: io::Error },
    #[error("error converting YAML to JSON: yaml: {0}")]
    Yaml(serde_yaml::Error),
    #[error("error converting YAML to JSON: yaml: more than {MAX_BRACKETS} opening brackets")]
    TooManyBrackets,
    /// A value has the wrong type.
    #[error(
        "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal {actual} into Go {yaml_path} of type {expected}"
    )]
    Type {
        actual: String,
        yaml_path: String,
        expected: &'static str,
    },
    #[error("invalid peer-transport-security")]
    EmptySection,
    #[error("invalid value {value:?} for {key}: {error}")]
    Value {
        key: &'static str,
        value: String,
        error: value::Error,
    },
    #[error(transparent)]
    Gates(feature_gates::Error),
    #[error("unexpected error setting up {key}: {error}")]
    Url {
        key: &'static str,
        error: url::Error,
    },
}

/// Returns the operation that Go's message would name. For a directory it is the read that fails,
/// because a directory can be opened.
fn operation_of(error: &io::Error) -> &'static str {
    if error.kind() == io::ErrorKind::IsADirectory {
        "read"
    } else {
        "open"
    }
}
