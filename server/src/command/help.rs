//! `metastore help` prints the list of commands or the help of one command, and writes the man
//! pages. This file also suggests a command for a mistyped word.

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, anyhow};
use clap::Parser;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};

use super::console::write_line;
use super::{completion, find, list, print};
use crate::flag::hint::{did_you_mean, similar_names};
use crate::flag::usage::{EXAMPLE, USAGE};
use crate::version;

const ABOUT: &str = "A key-value store with the protocol of etcd";
const DESCRIPTION: &str = "Without a command, metastore starts a member. It accepts the flags of \
    etcd 3.7. Each flag has a variable: ETCD_ and its name in upper case, such as ETCD_DATA_DIR.";

/// Print the list of commands, or the help of one.
#[derive(Parser)]
#[command(after_help = "Example:\n  metastore help snapshot restore")]
pub(super) struct Arguments {
    /// The command.
    command: Vec<String>,
    /// Write the man pages of all commands into this directory instead.
    #[arg(long, value_name = "DIRECTORY", conflicts_with = "command")]
    man_pages: Option<PathBuf>,
}

pub(super) fn run(arguments: &[String]) -> ExitCode {
    print::run("help", arguments, |arguments: &Arguments| {
        print::exit_code(match &arguments.man_pages {
            Some(directory) => write_man_pages(directory)
                .with_context(|| format!("failed to write into {}", directory.display())),
            None => help_text(&arguments.command).map(|text| write_line(io::stdout(), &text)),
        })
    })
}

/// Returns the definition of the whole binary, with the texts that only help and man pages need.
fn built_definition() -> clap::Command {
    let definition = completion::definition().about(ABOUT);
    let mut definition = definition
        .long_about(DESCRIPTION)
        .override_usage("metastore [FLAGS]\nmetastore COMMAND [ARGUMENTS]")
        .after_help(EXAMPLE);
    definition.build();
    definition
}

/// Returns the help of the command that the words name, or the overview if there are no words.
fn help_text(words: &[String]) -> anyhow::Result<String> {
    let Some((first, rest)) = words.split_first() else {
        return Ok(format!("{USAGE}\n{}\n{EXAMPLE}\n", list()));
    };

    // The lookup replaces a former name of a command with its current one.
    let first = find(words).map_or(first.as_str(), |command| command.name);
    let mut command = &built_definition();
    for word in std::iter::once(first).chain(rest.iter().map(String::as_str)) {
        let unknown = || anyhow!("there is no command {word:?}; {}", suggest(word));
        command = command.find_subcommand(word).ok_or_else(unknown)?;
    }
    Ok(command.clone().render_long_help().to_string())
}

/// Returns a hint for a word that is neither a command nor a flag.
pub fn suggest(word: &str) -> String {
    let definition = completion::definition();
    // Each name is paired with the words that run it: `restore` with `snapshot restore`.
    let mut commands = Vec::new();
    for command in definition.get_subcommands() {
        let name = command.get_name();
        commands.push((name, name.to_owned()));
        let nested = command.get_subcommands().map(clap::Command::get_name);
        commands.extend(nested.map(|nested| (nested, format!("{name} {nested}"))));
    }

    let names = Vec::from_iter(commands.iter().map(|(name, _)| *name));
    let similar = similar_names(word, &names);
    let matching = commands.iter().filter(|(name, _)| similar.contains(name));
    did_you_mean(matching.map(|(_, words)| format!("`metastore {words}`")))
        .unwrap_or_else(|| "`metastore help` lists the commands".to_owned())
}

fn write_man_pages(directory: &Path) -> io::Result<()> {
    std::fs::create_dir_all(directory)?;
    let definition = built_definition();
    for command in with_subcommands(&definition) {
        let name = command.get_display_name().unwrap_or(command.get_name());
        std::fs::write(directory.join(format!("{name}.1")), man_page(command)?)?;
    }
    Ok(())
}

/// Returns a command and its subcommands at all levels.
fn with_subcommands(command: &clap::Command) -> Vec<&clap::Command> {
    let below = command.get_subcommands().flat_map(with_subcommands);
    std::iter::once(command).chain(below).collect()
}

fn man_page(command: &clap::Command) -> io::Result<Vec<u8>> {
    let mut page = Vec::new();
    Man::new(command.clone().after_help(None))
        .source(format!("MetaStore {}", version::METASTORE))
        .render(&mut page)?;

    // The examples are written separately, because `clap_mangen` would join their lines into one
    // paragraph.
    if let Some(examples) = command.get_after_help() {
        let mut section = Roff::new();
        section.control("SH", ["EXAMPLES"]).control("nf", []);
        for line in examples.to_string().lines().skip(1) {
            section.text([roman(line.strip_prefix("  ").unwrap_or(line))]);
        }
        section.control("fi", []).to_writer(&mut page)?;
    }
    Ok(page)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_has_an_example() {
        for command in with_subcommands(&built_definition()) {
            let text = command.get_after_help().map(ToString::to_string);
            let has_example = text.is_some_and(|text| text.starts_with("Example:\n"));
            assert!(has_example, "{:?}", command.get_display_name());
        }
    }

    #[test]
    fn a_mistyped_command_gets_a_suggestion() {
        assert_eq!(suggest("snapshto"), "did you mean `metastore snapshot`?");
        assert_eq!(
            suggest("restore"),
            "did you mean `metastore snapshot restore`?"
        );
        assert_eq!(suggest("foo"), "`metastore help` lists the commands");
    }

    #[test]
    fn each_command_has_a_man_page_with_its_flags_and_example() {
        let directory = tempfile::tempdir().expect("a directory");
        write_man_pages(directory.path()).expect("written");

        for (name, flag) in [
            ("metastore.1", "backup\\-dir"),
            ("metastore-snapshot-restore.1", "until\\-time"),
        ] {
            let page = std::fs::read_to_string(directory.path().join(name)).expect(name);
            assert!(page.contains(flag), "{page}");
            assert!(page.contains(".SH EXAMPLES\n.nf\nmetastore "), "{page}");
        }
    }
}
