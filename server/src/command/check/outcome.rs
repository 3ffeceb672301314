//! The results of checks, as JSON. The names of the fields must not change.

use std::io;

use serde::Serialize;
use serde_json::json;

use crate::command::write_line;

#[derive(Serialize)]
pub(super) struct Outcome {
    /// The URL of an endpoint, or what was checked for a switch.
    pub(super) name: String,
    pub(super) has_passed: bool,
    pub(super) message: String,
    /// The revision at which an endpoint has returned the key.
    pub(super) revision: Option<i64>,
}

impl Outcome {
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
