//! `metastore completion` prints the script with which a shell completes flags and commands.
//!
//! The script is generated from one definition of the whole binary, which `metastore help` and the
//! man pages use too.

use std::io;
use std::process::ExitCode;

use clap::builder::PossibleValuesParser;
use clap::{Arg, ArgAction, Parser, ValueHint};
use clap_complete::Shell;

use super::COMMANDS;
use super::console::write_line;
use super::print;
use crate::flag::table::FLAGS;
use crate::flag::value::Kind;
use crate::flag::{Effect, Flag, Section};

/// Print the script with which a shell completes flags and commands.
///
/// For example, run `source <(metastore completion bash)` in a shell, or write the output to a file
/// in /etc/bash_completion.d.
#[derive(Parser)]
#[command(after_help = "Example:\n  metastore completion bash > /etc/bash_completion.d/metastore")]
pub(super) struct Arguments {
    /// The shell.
    pub(super) shell: Shell,
}

pub(super) fn run(arguments: &[String]) -> ExitCode {
    print::run("completion", arguments, |arguments: &Arguments| {
        print_script(arguments.shell, definition())
    })
}

/// Prints the completion script for `command`, which is the definition of `metastore` or of
/// `etcdutl`.
pub(super) fn print_script(shell: Shell, command: clap::Command) -> ExitCode {
    write_line(io::stdout(), &script(shell, command));
    ExitCode::SUCCESS
}

fn script(shell: Shell, mut command: clap::Command) -> String {
    let name = command.get_name().to_owned();
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, name, &mut script);
    let script = String::from_utf8_lossy(&script);

    match shell {
        // While a flag lacks its value, fish cannot parse the command line. The generated script
        // then offers nothing, so fish offers files. With `return 0`, its check succeeds.
        Shell::Fish => script.replace("\n    or return\n", "\n    or return 0\n"),
        _ => script.into_owned(),
    }
}

/// Returns the definition of `metastore`: the flags of a member, and the commands.
pub(super) fn definition() -> clap::Command {
    let flags = FLAGS.iter().filter(|flag| flag.section != Section::Ignored);
    let commands = COMMANDS.iter().map(|command| {
        let definition = (command.definition)();
        definition.name(command.name).about(command.about)
    });
    clap::Command::new("metastore")
        .disable_version_flag(true)
        .disable_help_subcommand(true)
        .args(flags.map(argument))
        .subcommands(commands)
}

/// Returns the definition of a member's flag.
fn argument(flag: &'static Flag) -> Arg {
    let argument = Arg::new(flag.name).long(flag.name).help(flag.doc);
    let argument = argument.long_help(describe(flag));
    if flag.kind.is_bool() {
        return argument.action(ArgAction::SetTrue);
    }

    let argument = argument.value_name("VALUE");
    match flag.kind {
        Kind::OneOf(values) | Kind::SomeOf(values) => {
            argument.value_parser(PossibleValuesParser::new(values.iter().copied()))
        }
        _ if flag.name.ends_with("-dir") => argument.value_hint(ValueHint::DirPath),
        _ if flag.name.ends_with("-file") => argument.value_hint(ValueHint::FilePath),
        _ => argument.value_hint(ValueHint::Other),
    }
}

/// Returns the text of a flag in the man page.
fn describe(flag: &Flag) -> String {
    match (flag.effect, flag.default) {
        (Effect::NoEffect(reason), _) => format!("{} Accepted without effect: {reason}.", flag.doc),
        (Effect::Effective, "") => flag.doc.to_owned(),
        (Effect::Effective, default) => format!("{} Default: {default}", flag.doc),
    }
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use super::*;

    #[test]
    fn each_shell_completes_every_flag_and_command() {
        for shell in Shell::value_variants() {
            let script = script(*shell, definition());
            let flags = FLAGS.iter().filter(|flag| flag.section != Section::Ignored);
            for name in flags
                .map(|flag| flag.name)
                .chain(COMMANDS.iter().map(|command| command.name))
            {
                assert!(script.contains(name), "{shell}: {name}");
            }
            assert!(script.contains("skip-hash-check"), "{shell}");
        }
    }

    #[test]
    fn fish_offers_the_values_of_a_flag_that_lacks_one() {
        let script = script(Shell::Fish, definition());
        assert!(script.contains("-- $cmd 2>/dev/null\n    or return 0\n"));
        let engines = script.matches("-r -f -a \"rocksdb\\t''\nmemory\\t''\"");
        // The flag of a member, and those of `snapshot restore` and `migrate`.
        assert_eq!(engines.count(), 3);
    }
}
