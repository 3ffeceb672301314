//! Formats one event as a line of the log. Both formats, JSON and console, are those of etcd's
//! logger zap. The logger encodes each line once, and passes the text to all its outputs.

use std::borrow::Cow;
use std::fmt::Write;
use std::time::SystemTime;

use metastore_files::printable_lines;
use serde_json::Value;

use super::level::Level;
use super::options::Format;
use super::timestamp;

/// The content of a line before it is formatted.
pub(super) struct Line<'a> {
    pub(super) level: Level,
    pub(super) time: SystemTime,
    /// The library that logged the event, if it is not the member itself.
    pub(super) logger: Option<&'a str>,
    /// The source location, as `crate/file.rs:12`. It is empty if it is unknown.
    pub(super) caller: &'a str,
    pub(super) message: &'a str,
    pub(super) fields: &'a [(String, Value)],
}

/// The text of a line, with the level and the caller, which systemd's journal stores beside the
/// text.
pub(super) struct EncodedLine {
    pub(super) level: Level,
    pub(super) caller: String,
    pub(super) text: String,
}

impl EncodedLine {
    pub(super) fn new(line: &Line<'_>, format: Format) -> Self {
        Self {
            level: line.level,
            caller: line.caller.to_owned(),
            text: line.encode(format),
        }
    }

    /// Creates a line without a time or fields.
    pub(super) fn plain(level: Level, text: &str) -> Self {
        Self {
            level,
            caller: String::new(),
            text: printable_lines(text).into_owned(),
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.caller.capacity() + self.text.capacity()
    }
}

impl Line<'_> {
    /// Formats the line with its newline.
    pub(super) fn encode(&self, format: Format) -> String {
        let mut text = String::with_capacity(160 + self.message.len() + 32 * self.fields.len());
        match format {
            Format::Json => self.encode_json(&mut text),
            Format::Console => self.encode_console(&mut text),
        }

        // Control characters from a client must not reach a terminal.
        if let Cow::Owned(printable) = printable_lines(&text) {
            text = printable;
        }
        text.push('\n');
        text
    }

    fn encode_json(&self, text: &mut String) {
        text.push_str("{\"level\":\"");
        text.push_str(self.level.as_str());
        text.push_str("\",\"ts\":\"");
        timestamp::append(text, self.time);
        text.push('"');

        if let Some(logger) = self.logger {
            text.push_str(",\"logger\":");
            quote(text, logger);
        }
        if !self.caller.is_empty() {
            text.push_str(",\"caller\":");
            quote(text, self.caller);
        }
        text.push_str(",\"msg\":");
        quote(text, self.message);

        for (name, value) in self.fields {
            text.push(',');
            quote(text, name);
            text.push(':');
            append_value(text, value, ",");
        }
        text.push('}');
    }

    fn encode_console(&self, text: &mut String) {
        timestamp::append(text, self.time);
        text.push('\t');
        text.push_str(self.level.as_str());
        if let Some(logger) = self.logger {
            text.push('\t');
            text.push_str(logger);
        }
        if !self.caller.is_empty() {
            text.push('\t');
            text.push_str(self.caller);
        }

        text.push('\t');
        // Line breaks are replaced, so that a message cannot forge a second line.
        text.push_str(&self.message.replace(['\n', '\r'], " "));

        for (index, (name, value)) in self.fields.iter().enumerate() {
            text.push_str(if index == 0 { "\t{" } else { ", " });
            quote(text, name);
            text.push_str(": ");
            append_value(text, value, ", ");
        }
        if !self.fields.is_empty() {
            text.push('}');
        }
    }
}

/// Appends a value as JSON, with `comma` between the elements of a list.
fn append_value(text: &mut String, value: &Value, comma: &str) {
    match value {
        Value::Array(items) => {
            text.push('[');
            for (index, item) in items.iter().enumerate() {
                if index > 0 {
                    text.push_str(comma);
                }
                append_value(text, item, comma);
            }
            text.push(']');
        }
        // Writing to a string cannot fail.
        other => drop(write!(text, "{other}")),
    }
}

fn quote(text: &mut String, string: &str) {
    append_value(text, &Value::from(string), ",");
}

/// Returns a source location with the crate's directory and the file. For example,
/// `server/raft/src/snapshot/chunks.rs` and 12 become `raft/snapshot/chunks.rs:12`.
pub(super) fn caller(file: &str, line: u32) -> String {
    let path = match file.rsplit_once("/src/") {
        Some((directory, file)) => {
            let directory = directory.rsplit('/').next().unwrap_or_default();
            format!("{directory}/{file}")
        }
        None => {
            // Of any other path, the last directory and the file remain.
            let start = file
                .rmatch_indices('/')
                .nth(1)
                .map_or(0, |(separator, _)| separator + 1);
            file[start..].to_owned()
        }
    };
    format!("{path}:{line}")
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use serde_json::json;

    use super::*;

    fn encode(format: Format) -> String {
        let fields = [
            ("error".to_owned(), json!("a \"b\"\n")),
            ("urls".to_owned(), json!(["x", "y"])),
            ("n".to_owned(), json!(3)),
        ];
        Line {
            level: Level::Warn,
            time: UNIX_EPOCH + Duration::from_micros(1_795_466_452_419_025),
            logger: None,
            caller: "server/serve.rs:7",
            message: "failed",
            fields: &fields,
        }
        .encode(format)
    }

    #[test]
    fn a_line_of_json_has_the_order_of_zap() {
        assert_eq!(
            encode(Format::Json),
            "{\"level\":\"warn\",\"ts\":\"2026-11-23T20:40:52.419025Z\",\"caller\":\"server/serve.rs:7\",\
             \"msg\":\"failed\",\"error\":\"a \\\"b\\\"\\n\",\"urls\":[\"x\",\"y\"],\"n\":3}\n"
        );
    }

    #[test]
    fn a_line_of_the_console_has_the_form_of_zap() {
        assert_eq!(
            encode(Format::Console),
            "2026-11-23T20:40:52.419025Z\twarn\tserver/serve.rs:7\tfailed\t\
             {\"error\": \"a \\\"b\\\"\\n\", \"urls\": [\"x\", \"y\"], \"n\": 3}\n"
        );
    }

    #[test]
    fn the_caller_field_has_the_crate_and_the_file() {
        for (file, expected) in [
            ("server/src/serve.rs", "server/serve.rs:1"),
            (
                "server/raft/src/snapshot/chunks.rs",
                "raft/snapshot/chunks.rs:1",
            ),
            (
                "/home/x/.cargo/registry/src/index/h2-0.4.1/src/proto/streams.rs",
                "h2-0.4.1/proto/streams.rs:1",
            ),
            ("build/main.rs", "build/main.rs:1"),
            ("a/b/c.rs", "b/c.rs:1"),
            ("main.rs", "main.rs:1"),
        ] {
            assert_eq!(caller(file, 1), expected);
        }
    }
}
