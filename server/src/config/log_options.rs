//! Builds the options of the log from the flags. The module `load` does this before it checks the
//! other flags, so that their errors can be logged. It follows `setupLogging` in etcd's
//! `server/embed/config_logging.go`.

use std::collections::BTreeSet;

use serde::Deserialize;

use crate::flag::values::Values;
use crate::logging::{Error, Format, Level, LogOptions, OutputOption, RotationOptions};

/// The content of `--log-rotation-config-json`. etcd passes it to the Go library lumberjack. Only
/// the options that have an effect here are read.
#[derive(Default, Deserialize)]
#[serde(rename_all = "lowercase", default)]
struct RotationJson {
    maxsize: u64,
    maxage: u64,
    maxbackups: usize,
    compress: bool,
}

impl LogOptions {
    /// Returns the options that the flags specify.
    ///
    /// # Errors
    /// A flag is invalid. The error has etcd's message, and the checks have etcd's order.
    pub fn from_values(values: &Values) -> Result<Self, Error> {
        match values.text("logger") {
            "capnslog" => return Err(Error::Capnslog),
            "zap" => {}
            other => return Err(Error::UnknownLogger(other.to_owned())),
        }

        let names = values.texts("log-outputs");
        if names.len() > 1 && names.contains("default") {
            return Err(Error::DefaultWithOthers);
        }
        let rotation = if values.bool("enable-log-rotation") {
            Some(rotation(names, values.text("log-rotation-config-json"))?)
        } else {
            None
        };

        let level = parse_level(values.text("log-level"))?;
        let format = match values.text("log-format") {
            "json" | "" => Format::Json,
            "console" => Format::Console,
            other => return Err(Error::UnknownFormat(other.to_owned())),
        };
        if names.contains("systemd/journal") && names.len() > 1 {
            return Err(Error::JournalWithOthers(go_list(names)));
        }

        Ok(Self {
            level,
            format,
            outputs: outputs(names),
            rotation,
        })
    }
}

fn outputs(names: &BTreeSet<String>) -> Vec<OutputOption> {
    if names.contains("/dev/null") {
        return Vec::new();
    }
    if names.is_empty() {
        return vec![OutputOption::Stderr];
    }
    names
        .iter()
        .map(|name| match name.as_str() {
            "default" | "stderr" => OutputOption::Stderr,
            "stdout" => OutputOption::Stdout,
            "systemd/journal" => OutputOption::Journal,
            path => OutputOption::File(path.into()),
        })
        .collect()
}

/// Formats the names as Go's `%q` formats the elements of a list.
fn go_list(names: &BTreeSet<String>) -> String {
    names
        .iter()
        .map(|name| format!("{name:?}"))
        .collect::<Vec<_>>()
        .join(" ")
}

/// Returns the options of the rotation. `names` are the values of `--log-outputs`, of which at most
/// one may be a file.
fn rotation(names: &BTreeSet<String>, json: &str) -> Result<RotationOptions, Error> {
    let files = names
        .iter()
        .filter(|name| !matches!(name.as_str(), "default" | "stderr" | "stdout"))
        .count();
    // Having no file is an error only if there is at most one output.
    if files > 1 || (names.len() <= 1 && files == 0) {
        return Err(Error::RotationWithoutFile);
    }

    let parsed: RotationJson = serde_json::from_str(json).map_err(|error| {
        if error.is_data() {
            Error::RotationShape(error.to_string())
        } else {
            Error::RotationSyntax(error.to_string())
        }
    })?;

    let megabytes = if parsed.maxsize == 0 {
        100
    } else {
        parsed.maxsize
    };
    Ok(RotationOptions {
        max_bytes: megabytes.saturating_mul(1 << 20),
        max_age_days: parsed.maxage,
        max_backups: parsed.maxbackups,
        compress: parsed.compress,
    })
}

fn parse_level(text: &str) -> Result<Level, Error> {
    Ok(match text.to_ascii_lowercase().as_str() {
        "debug" => Level::Debug,
        "info" | "" => Level::Info,
        "warn" | "warning" => Level::Warn,
        "error" => Level::Error,
        "dpanic" | "panic" => Level::Panic,
        "fatal" => Level::Fatal,
        _ => return Err(Error::UnknownLevel(text.to_owned())),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flag::command_line;

    fn options(arguments: &[&str]) -> Result<LogOptions, String> {
        LogOptions::from_values(&command_line::values(arguments)).map_err(|error| error.to_string())
    }

    #[test]
    fn the_default_is_json_at_info_to_standard_error() {
        assert_eq!(options(&[]), Ok(LogOptions::default()));
    }

    #[test]
    fn each_flag_changes_what_it_names() {
        let options = options(&[
            "--log-level=Warning",
            "--log-format=console",
            "--log-outputs=stdout,/a.log",
            "--enable-log-rotation",
            "--log-rotation-config-json={\"maxsize\": 7, \"maxage\": 8, \"maxbackups\": 9, \"compress\": true}",
        ])
        .expect("options");
        let file = OutputOption::File("/a.log".into());
        assert_eq!(options.level, Level::Warn);
        assert_eq!(options.format, Format::Console);
        assert_eq!(options.outputs, [file, OutputOption::Stdout]);
        let rotation = RotationOptions {
            max_bytes: 7 << 20,
            max_age_days: 8,
            max_backups: 9,
            compress: true,
        };
        assert_eq!(options.rotation, Some(rotation));
        assert_eq!(
            self::options(&["--log-outputs=stdout,/dev/null"])
                .expect("options")
                .outputs,
            []
        );
    }

    #[test]
    fn invalid_log_options_are_rejected_with_the_errors_of_etcd() {
        let file = "--log-outputs=/a.log";
        for (arguments, error) in [
            (
                &["--logger=capnslog"][..],
                "--logger=capnslog is removed in v3.5",
            ),
            (&["--logger=foo"], "unknown logger option \"foo\""),
            (&["--log-level=foo"], "unrecognized level: \"foo\""),
            (
                &["--log-format=foo"],
                "unknown log format: foo, supported values json, console",
            ),
            (
                &["--log-outputs=default,stderr"],
                "multi logoutput for \"default\" is not supported yet",
            ),
            (
                &["--enable-log-rotation"],
                "--log-outputs requires a single file path when --log-rotate-config-json is defined",
            ),
            (
                &["--enable-log-rotation", "--log-outputs=/a,/b"],
                "--log-outputs requires a single file path when --log-rotate-config-json is defined",
            ),
        ] {
            assert_eq!(options(arguments), Err(error.to_owned()), "{arguments:?}");
        }
        for (json, start) in [
            ("{bad", "improperly formatted log rotation config: "),
            ("{\"maxsize\":\"x\"}", "invalid log rotation config: "),
        ] {
            let json = format!("--log-rotation-config-json={json}");
            let error = options(&["--enable-log-rotation", file, &json]).expect_err("rejected");
            assert!(error.starts_with(start), "{error}");
        }
    }
}
