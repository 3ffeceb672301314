//! The behaviour of the binary when it is called as `etcdutl`, for example through a link. It then
//! has the commands, flags, output and exit codes of etcd's tool (`etcdutl/ctl.go`), so that
//! existing scripts keep working. Most commands share their code with those of `metastore`.
//!
//! No command changes data of etcd.

mod migrate;

use std::ffi::OsStr;
use std::io;
use std::iter;
use std::process::ExitCode;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::error::ErrorKind;
use clap::{Arg, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;

use super::console::write_line;
use super::print::{
    ETCDUTL_NAME, EXIT_BAD_ARGS, EXIT_ERROR, Format, GlobalArgs, RequestedFormat,
    is_wrong_argument_count,
};
use super::{completion, defrag, hash_kv, snapshot};
use crate::duration::GoDuration;
use crate::version;

/// The default of `--timeout`.
const TIMEOUT: GoDuration = GoDuration::from_secs(10);

/// MetaStore's tool for snapshot files and the data directories of stopped members.
#[derive(Parser)]
#[command(name = ETCDUTL_NAME, infer_subcommands = true, args_override_self = true, disable_help_subcommand = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    _global: GlobalArgs,
}

#[derive(Subcommand)]
enum Command {
    Snapshot(snapshot::Arguments),
    Hashkv(hash_kv::Arguments),
    Defrag(defrag::Arguments),
    Migrate(migrate::Arguments),
    /// Print the version of etcd that this binary implements.
    Version,
    Completion(completion::Arguments),
    /// Print this message or the help of a command.
    Help {
        /// The command.
        command: Vec<String>,
    },
}

/// Runs the command with the arguments after the binary's name.
pub(super) fn run(arguments: &[String]) -> ExitCode {
    let command = match parse(arguments) {
        Ok(command) => command,
        Err(error) => return print_parse_error(arguments, &error),
    };
    match command {
        Command::Snapshot(arguments) => snapshot::execute_as_etcdutl(arguments),
        Command::Hashkv(arguments) => hash_kv::execute(&arguments),
        Command::Defrag(arguments) => defrag::execute_as_etcdutl(&arguments, TIMEOUT),
        Command::Migrate(arguments) => migrate::execute(&arguments, TIMEOUT),
        Command::Version => {
            write_line(io::stdout(), &version::etcdutl_text());
            ExitCode::SUCCESS
        }
        Command::Completion(arguments) => {
            completion::print_script(arguments.shell, Arguments::command())
        }
        Command::Help { command } => print_help(&command),
    }
}

fn parse(arguments: &[String]) -> Result<Command, clap::Error> {
    let matches = definition().try_get_matches_from(command_line(arguments))?;
    Ok(Arguments::from_arg_matches(&matches)?.command)
}

fn command_line(arguments: &[String]) -> impl Iterator<Item = &str> {
    iter::once(ETCDUTL_NAME).chain(arguments.iter().map(String::as_str))
}

/// Returns the definition of the arguments, which accepts and rejects the same as etcdutl.
fn definition() -> clap::Command {
    let shells = ["bash", "zsh", "fish", "powershell"];
    accept_any_format(Arguments::command()).mut_subcommands(|command| {
        let command = remove_examples(accept_any_format(command));
        match command.get_name() {
            // In etcdutl, these commands ignore additional arguments.
            "defrag" | "migrate" | "version" => {
                command.arg(Arg::new("ignored").num_args(1..).hide(true))
            }
            "completion" => command.mut_arg("shell", |shell| {
                let parser = PossibleValuesParser::new(shells);
                shell.value_parser(parser.try_map(|name| name.parse::<Shell>()))
            }),
            _ => command,
        }
    })
}

/// Removes the examples from the help, because they call the binary `metastore`.
fn remove_examples(command: clap::Command) -> clap::Command {
    command.after_help(None).mut_subcommands(remove_examples)
}

/// Lets `--write-out` accept an unknown format, if the command has that flag.
fn accept_any_format(command: clap::Command) -> clap::Command {
    let has_format = command
        .get_arguments()
        .any(|argument| argument.get_id() == "write_out");
    if has_format {
        command.mut_arg("write_out", |format| format.value_parser(AnyFormat))
    } else {
        command
    }
}

/// Parses `--write-out` without rejecting an unknown value. In etcdutl, the value matters only to
/// commands that print a result.
#[derive(Clone)]
struct AnyFormat;

impl TypedValueParser for AnyFormat {
    type Value = RequestedFormat;

    fn parse_ref(
        &self,
        _: &clap::Command,
        _: Option<&Arg>,
        value: &OsStr,
    ) -> Result<RequestedFormat, clap::Error> {
        Ok(Format::from_str(&value.to_string_lossy(), false).ok())
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        let formats = Format::value_variants().iter();
        Some(Box::new(formats.filter_map(ValueEnum::to_possible_value)))
    }
}

/// Prints the help of a command. As in etcdutl, an unknown command is not an error.
fn print_help(command: &[String]) -> ExitCode {
    let arguments = [command, &["--help".to_owned()]].concat();
    match parse(&arguments) {
        Ok(_) => ExitCode::SUCCESS,
        Err(error)
            if error.kind() == ErrorKind::InvalidSubcommand && !is_snapshot_command(command) =>
        {
            let names: Vec<_> = command.iter().map(|name| format!("`{name}`")).collect();
            let help = definition().render_help();
            let text = format!("Unknown help topic [{}]\n\n{help}", names.join(" "));
            write_line(io::stderr(), &text);
            ExitCode::SUCCESS
        }
        Err(error) => print_parse_error(command, &error),
    }
}

/// Prints help or an error, and returns etcdutl's exit code for it.
fn print_parse_error(arguments: &[String], error: &clap::Error) -> ExitCode {
    let text = error.render().to_string();
    let is_snapshot = is_snapshot_command(arguments);

    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            write_line(io::stdout(), &text);
            ExitCode::SUCCESS
        }
        // Like etcdutl, the binary prints help and succeeds if a subcommand is missing, or if the
        // one after `snapshot` is unknown.
        ErrorKind::MissingSubcommand | ErrorKind::InvalidSubcommand if is_snapshot => {
            print_help(&["snapshot".to_owned()])
        }
        ErrorKind::MissingSubcommand => print_help(&[]),
        _ => {
            write_line(io::stderr(), &text);
            let code = if is_snapshot && is_wrong_argument_count(error) {
                EXIT_BAD_ARGS
            } else {
                EXIT_ERROR
            };
            ExitCode::from(code)
        }
    }
}

/// Returns whether a command line that failed to parse names the subcommand `snapshot`.
fn is_snapshot_command(arguments: &[String]) -> bool {
    let lenient = definition().ignore_errors(true);
    let matches = lenient.try_get_matches_from(command_line(arguments));
    matches.is_ok_and(|matches| matches.subcommand_name() == Some("snapshot"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_definition_of_the_arguments_is_consistent() {
        definition().debug_assert();
    }
}
