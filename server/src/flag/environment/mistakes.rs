//! Detects common mistakes in files of environment variables, such as quotes or comments, which
//! systemd or Docker pass on as part of a value. The parent module calls this for each variable of
//! a flag.
//!
//! Names, paths and other free text are never changed, because a member may already use them as
//! they are. A warning never contains the value, which can be a password.

use crate::flag::Flag;
use crate::flag::value::Kind;
use crate::logging::DeferredEvent;

/// Flags that etcd declares as text, but whose values are numbers or fixed words.
const TYPED_TEXT_FLAGS: [&str; 10] = [
    "auto-compaction-mode",
    "auto-compaction-retention",
    "backend-bbolt-freelist-type",
    "cipher-suites",
    "log-format",
    "log-level",
    "logger",
    "metrics",
    "tls-max-version",
    "tls-min-version",
];

/// Returns the value without the white space around it, unless it is free text.
pub(super) fn trim<'a>(flag: &Flag, value: &'a str) -> &'a str {
    let is_text = matches!(flag.kind, Kind::Text | Kind::List | Kind::Set);
    if is_text && !TYPED_TEXT_FLAGS.contains(&flag.name) {
        value
    } else {
        value.trim()
    }
}

/// Adds a warning for each part of a value that is probably not meant to belong to it.
pub fn warn_of_mistakes(variable: &str, value: &str, events: &mut Vec<DeferredEvent>) {
    let mut warn = |message: &str| {
        events.push(DeferredEvent::warn(message).with("environment-variable", variable));
    };

    if is_quoted(value.trim()) {
        warn("the quotes are part of the value of this environment variable");
    }
    if value.contains(" #") || value.contains("\t#") {
        warn(
            "the comment is part of the value of this environment variable; write it on a line of its own",
        );
    }
    if value.contains('\r') {
        warn(
            "a carriage return is part of the value of this environment variable; save its file with Unix line endings",
        );
    }
    let line = value.trim_end_matches('\r');
    if line != line.trim() {
        warn("the white space around the value of this environment variable is part of it");
    }
    if value.contains("${") || value.contains("$(") {
        warn(
            "the value of this environment variable refers to another variable, which was not expanded",
        );
    }
}

fn is_quoted(value: &str) -> bool {
    let quotes =
        |quote: char| value.len() > 1 && value.starts_with(quote) && value.ends_with(quote);
    quotes('"') || quotes('\'')
}
