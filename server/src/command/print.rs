//! The code that all subcommands share to parse their arguments, print results and errors, and
//! choose their exit codes. The formats and the codes are those of etcdutl
//! (`etcdutl/etcdutl/printer.go` and `pkg/cobrautl/error.go` in etcd).

use std::io;
use std::path::Path;
use std::process::ExitCode;

use anyhow::anyhow;
use clap::builder::{EnumValueParser, TypedValueParser};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Args, Parser, ValueEnum};
pub(super) use metastore_mvcc::human_size as size;
use metastore_snapshot::{HashKv, Status};
use metastore_transport::remote::explain;
use serde::Serialize;

use super::console::write_line;
use super::values;
use crate::duration::GoDuration;

/// The exit code of a command that has failed. etcd calls it `ExitError`.
pub(super) const EXIT_ERROR: u8 = 1;
/// The exit code for an unknown output format. etcd calls it `ExitBadFeature`.
const EXIT_BAD_FEATURE: u8 = 4;
/// The exit code for invalid arguments. etcd calls it `ExitBadArgs`.
pub(super) const EXIT_BAD_ARGS: u8 = 128;

/// `--write-out`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// Values, separated by commas.
    Simple,
    /// A line for each value, with its name.
    Fields,
    Json,
    Table,
}

/// The format that the user has requested. `None` stands for an unknown format, which `etcdutl`
/// reports only if the command prints a result.
pub(super) type RequestedFormat = Option<Format>;

/// The name under which the binary behaves as etcd's tool.
pub(super) const ETCDUTL_NAME: &str = "etcdutl";

/// The flags that all of etcdutl's commands have (`etcdutl/ctl.go`).
#[derive(Args)]
pub(super) struct GlobalArgs {
    /// The output's format.
    #[arg(short, long, value_parser = EnumValueParser::<Format>::new().map(Some), default_value = "simple", global = true)]
    pub(super) write_out: RequestedFormat,
    /// How long to wait for a process that uses the data directory, such as 10s; 0 sets no limit.
    /// Without this flag, `etcdutl` waits for 10s and `metastore` not at all.
    #[arg(long, value_name = "DURATION", global = true, value_parser = GoDuration::parse)]
    pub(super) timeout: Option<GoDuration>,
}

/// `--write-out` of the commands that print sentences or JSON.
#[derive(Args)]
pub(super) struct OutputArgs {
    /// The output's format.
    #[arg(short, long, value_name = "FORMAT", value_parser = ["simple", "json"], default_value = "simple", global = true)]
    write_out: String,
}

impl OutputArgs {
    pub(super) fn is_json(&self) -> bool {
        self.write_out == "json"
    }

    /// Returns `report` as JSON if the user has requested that, and otherwise `text`.
    pub(super) fn select(&self, text: String, report: &impl Serialize) -> String {
        if self.is_json() { json(report) } else { text }
    }
}

/// A result that can be printed in every format.
pub(super) trait Printable: Serialize {
    /// Returns headings and values for `simple` and `table`.
    fn row(&self) -> Vec<(&'static str, String)>;
    /// Returns names and values for `fields`.
    fn fields(&self) -> Vec<(&'static str, String)>;
}

impl Printable for Status {
    fn row(&self) -> Vec<(&'static str, String)> {
        vec![
            ("hash", format!("{:x}", self.hash)),
            ("revision", self.revision.to_string()),
            ("total keys", self.total_key.to_string()),
            ("total size", size(self.total_size)),
            ("version", self.version.clone()),
        ]
    }

    fn fields(&self) -> Vec<(&'static str, String)> {
        vec![
            ("Hash", self.hash.to_string()),
            ("Revision", self.revision.to_string()),
            ("Keys", self.total_key.to_string()),
            ("Size", self.total_size.to_string()),
            ("Version", self.version.clone()),
        ]
    }
}

impl Printable for HashKv {
    fn row(&self) -> Vec<(&'static str, String)> {
        vec![
            ("hash", self.hash.to_string()),
            ("hash revision", self.hash_revision.to_string()),
            ("compact revision", self.compact_revision.to_string()),
        ]
    }

    fn fields(&self) -> Vec<(&'static str, String)> {
        vec![
            ("Hash", self.hash.to_string()),
            ("Hash revision", self.hash_revision.to_string()),
            ("Compact revision", self.compact_revision.to_string()),
        ]
    }
}

/// Parses the arguments of a subcommand. As with Go's pflag, the last value of a repeated flag
/// counts, and a list gets all values.
///
/// If the arguments are invalid or ask for `--help`, this prints the error or the help, and returns
/// the exit code as its error. That code is `count_error_code` if the number of arguments is wrong.
pub(super) fn parse<T: Parser>(
    name: &str,
    arguments: &[String],
    count_error_code: u8,
) -> Result<T, ExitCode> {
    let full_name = format!("metastore {name}");
    let arguments = std::iter::once(&full_name).chain(arguments);
    let mut command = T::command().args_override_self(true);
    // Under the name `metastore`, `--timeout` accepts more than Go's notation, such as `7d`.
    if command.get_arguments().any(|arg| arg.get_id() == "timeout") {
        command = command.mut_arg("timeout", |arg| arg.value_parser(values::timeout));
    }

    let parsed = command
        .try_get_matches_from(arguments)
        .and_then(|matches| T::from_arg_matches(&matches));

    parsed.map_err(|error| {
        let text = error.render().to_string();
        if !error.use_stderr() {
            // clap returns the text of `--help` as an error.
            write_line(io::stdout(), &text);
            return ExitCode::SUCCESS;
        }

        write_line(io::stderr(), &text);
        if is_wrong_argument_count(&error) {
            ExitCode::from(count_error_code)
        } else {
            ExitCode::from(EXIT_ERROR)
        }
    })
}

/// Parses a subcommand's arguments as [`parse`] does, and executes it.
pub(super) fn run<T: Parser>(
    name: &str,
    arguments: &[String],
    execute: fn(&T) -> ExitCode,
) -> ExitCode {
    match parse(name, arguments, EXIT_ERROR) {
        Ok(arguments) => execute(&arguments),
        Err(code) => code,
    }
}

/// Returns whether an argument is missing, or is one too many.
pub(super) fn is_wrong_argument_count(error: &clap::Error) -> bool {
    match (error.kind(), error.get(ContextKind::InvalidArg)) {
        (ErrorKind::MissingRequiredArgument, _) => true,
        (ErrorKind::UnknownArgument, Some(ContextValue::String(argument))) => {
            !argument.starts_with('-')
        }
        _ => false,
    }
}

/// Computes a result, and prints it or the error.
pub(super) fn print_result<P: Printable>(
    format: RequestedFormat,
    compute: impl FnOnce() -> anyhow::Result<P>,
) -> ExitCode {
    with_format(format, |format| {
        compute().map(|result| write_line(io::stdout(), &text(format, &result)))
    })
}

/// Executes a command with the requested format. If that format is unknown, this reports an error
/// instead.
pub(super) fn with_format(
    format: RequestedFormat,
    execute: impl FnOnce(Format) -> anyhow::Result<()>,
) -> ExitCode {
    let Some(format) = format else {
        let error = anyhow!("unsupported output format: use simple, fields, json or table");
        return fail(EXIT_BAD_FEATURE, &error);
    };
    exit_code(execute(format))
}

/// Returns the exit code of a command whose result is printed only as JSON. Prints the result if
/// the user has requested JSON, or the error if the command has failed.
pub(super) fn report(format: RequestedFormat, result: anyhow::Result<impl Serialize>) -> ExitCode {
    exit_code(result.map(|report| {
        if format == Some(Format::Json) {
            write_line(io::stdout(), &json(&report));
        }
    }))
}

pub(super) fn print_list(format: Format, results: &[impl Printable]) {
    let text = match format {
        Format::Simple | Format::Fields => results.iter().map(|one| text(format, one)).collect(),
        Format::Json => json(&results),
        Format::Table => table(&Vec::from_iter(results.iter().map(Printable::row))),
    };
    write_line(io::stdout(), &text);
}

/// Returns the exit code for a command's result, and prints its error.
pub(super) fn exit_code(result: anyhow::Result<()>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(EXIT_ERROR, &error),
    }
}

/// Closes the log, prints the error with a remedy if one is known, and returns `code`.
pub(super) fn fail(code: u8, error: &anyhow::Error) -> ExitCode {
    let mut line = explain(error);
    if lacks_file_permission(&line) && !is_called_as_etcdutl() {
        line += "; run the command as the owner of the files, or as root";
    }
    crate::logging::close_with_error(&format!("Error: {line}\n"));
    ExitCode::from(code)
}

/// Returns whether an error is about the permissions of a file, and has no remedy yet. The text is
/// searched, because RocksDB reports such an error only as text. By convention a semicolon
/// separates an error from its remedy. A "permission denied" from the cluster's authentication
/// already has a remedy, and so does not match.
fn lacks_file_permission(line: &str) -> bool {
    line.to_lowercase().contains("permission denied") && !line.contains("; ")
}

/// Returns whether the binary was called as `etcdutl`. Its errors must then be exactly those of
/// etcd's tool.
fn is_called_as_etcdutl() -> bool {
    let binary = std::env::args_os().next().unwrap_or_default();
    Path::new(&binary).ends_with(ETCDUTL_NAME)
}

fn text(format: Format, result: &impl Printable) -> String {
    match format {
        Format::Simple => {
            let values: Vec<_> = result.row().into_iter().map(|(_, value)| value).collect();
            format!("{}\n", values.join(", "))
        }
        Format::Fields => {
            let line = |(name, value)| format!("{name:?} : {value}\n");
            result.fields().into_iter().map(line).collect()
        }
        Format::Json => json(result),
        Format::Table => table(&[result.row()]),
    }
}

fn json(result: &impl Serialize) -> String {
    serde_json::to_string(result).expect("texts and numbers are JSON") + "\n"
}

/// Formats a table with centered headings, and with values that are aligned to the right. Each cell
/// is a pair of its heading and its value.
fn table(rows: &[Vec<(&str, String)>]) -> String {
    let Some(first) = rows.first() else {
        return String::new();
    };
    let width = |column: usize| {
        let cells = rows.iter().map(|row| &row[column]);
        let lengths = cells.map(|(name, value)| name.len().max(value.len()));
        lengths.max().unwrap_or_default()
    };
    let widths: Vec<usize> = (0..first.len()).map(width).collect();

    let rule = |left: &str, between: &str, right: &str| {
        let parts: Vec<_> = widths.iter().map(|width| "─".repeat(width + 2)).collect();
        format!("{left}{}{right}\n", parts.join(between))
    };
    let line = |cells: Vec<String>| format!("│ {} │\n", cells.join(" │ "));

    let names = first.iter().zip(&widths);
    let names = names.map(|((name, _), width)| format!("{:^width$}", name.to_uppercase()));
    let values = rows.iter().map(|row| {
        let cells = row.iter().zip(&widths);
        let values = cells.map(|((_, value), width)| format!("{value:>width$}"));
        line(values.collect())
    });

    [
        rule("┌", "┬", "┐"),
        line(names.collect()),
        rule("├", "┼", "┤"),
        values.collect(),
        rule("└", "┴", "┘"),
    ]
    .concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_permission_for_a_file_gets_its_remedy() {
        let denied = anyhow::Error::from(io::Error::from_raw_os_error(13)).context("open a");
        assert!(lacks_file_permission(&explain(&denied)));

        let rejected = tonic::Status::permission_denied("etcdserver: permission denied");
        assert!(!lacks_file_permission(&explain(&rejected.into())));
    }

    /// The output of etcdutl 3.7.5 for a file with these numbers.
    #[test]
    fn a_status_is_printed_as_in_etcdutl() {
        let status = Status {
            hash: 0x78be_173b,
            revision: 24,
            total_key: 21,
            total_size: 20_480,
            version: "3.7.0".to_owned(),
        };
        assert_eq!(
            text(Format::Table, &status),
            "\
┌──────────┬──────────┬────────────┬────────────┬─────────┐
│   HASH   │ REVISION │ TOTAL KEYS │ TOTAL SIZE │ VERSION │
├──────────┼──────────┼────────────┼────────────┼─────────┤
│ 78be173b │       24 │         21 │      20 kB │   3.7.0 │
└──────────┴──────────┴────────────┴────────────┴─────────┘
"
        );
        assert_eq!(
            text(Format::Simple, &status),
            "78be173b, 24, 21, 20 kB, 3.7.0\n"
        );
    }

    #[test]
    fn sizes_are_printed_as_in_go() {
        for (bytes, expected) in [
            (9, "9 B"),
            (999, "999 B"),
            (1_000, "1.0 kB"),
            (20_480, "20 kB"),
            (1_234_567, "1.2 MB"),
            (82_854_982, "83 MB"),
        ] {
            assert_eq!(size(bytes), expected);
        }
    }
}
