//! The results of `metastore check`, and their output as JSON. Scripts read the names of the
//! fields, so these must not change.

use std::io;

use serde::Serialize;
use serde_json::json;

use crate::command::console::write_line;

/// The result of one check.
#[derive(Serialize)]
pub(super) struct Outcome {
    /// The URL of an endpoint, or the subject of a check for the switch, such as "disk space".
    pub(super) name: String,
    pub(super) has_passed: bool,
    pub(super) message: String,
    /// The revision at which an endpoint has returned the key.
    pub(super) revision: Option<i64>,
}

impl Outcome {
    /// Creates an outcome from the message of a success or of a failure.
    pub(super) fn new(name: &str, result: Result<String, String>) -> Self {
        Self {
            name: name.to_owned(),
            has_passed: result.is_ok(),
            message: result.unwrap_or_else(|error| error),
            revision: None,
        }
    }
}

pub(super) fn print_json(outcomes: &[Outcome]) {
    let has_passed = outcomes.iter().all(|outcome| outcome.has_passed);
    let report = json!({ "has_passed": has_passed, "checks": outcomes });
    write_line(io::stdout(), &format!("{report}\n"));
}
