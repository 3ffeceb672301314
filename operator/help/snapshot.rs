//! A test that compares the `--help` of a binary and of its subcommands with a file in this
//! directory. It also checks that the binary still accepts all released subcommands and flags.
//!
//! The tests of each binary of the operator include this module. `UPDATE_EXPECT=1` rewrites the
//! files, but the test still fails if a name that `tests/released` lists is missing.

use std::fs;
use std::path::Path;

use clap::Command;
use expect_test::expect_file;

/// Runs both checks. `program` is the definition of the command line, from clap's `CommandFactory`,
/// and `file` has the expected help.
pub(crate) fn check(mut program: Command, file: &str) {
    program.build();
    check_released_names(&program, Path::new(file));
    expect_file![file].assert_eq(&help(program));
}

/// Checks that the program accepts the subcommands and flags of each released commit.
fn check_released_names(program: &Command, file: &Path) {
    let releases = fs::read_dir(file.with_file_name("../../tests/released")).unwrap();
    let releases = releases.map(|entry| entry.unwrap().path());
    let names: String = releases
        .filter(|path| path.is_dir())
        .map(|release| fs::read_to_string(release.join("names.txt")).unwrap())
        .collect();

    // Each line has the name of a binary, followed by subcommands and perhaps a flag.
    let start = format!("{} ", file.file_stem().unwrap().display());
    let mut names: Vec<_> = names
        .lines()
        .filter_map(|line| line.strip_prefix(&start))
        .collect();
    assert!(!names.is_empty(), "no name of {start}is recorded");

    names.retain(|name| !accepts(program, name));
    assert!(names.is_empty(), "missing: {names:?}");
}

/// Returns whether a command accepts `name`, which consists of subcommands and may end with a flag.
fn accepts(command: &Command, name: &str) -> bool {
    if let Some(flag) = name.strip_prefix("--") {
        return command.get_arguments().any(|argument| {
            let aliases = argument.get_all_aliases().unwrap_or_default();
            argument.get_long() == Some(flag) || aliases.contains(&flag)
        });
    }

    let (first, rest) = name.split_once(' ').unwrap_or((name, ""));
    let subcommand = command.find_subcommand(first);
    subcommand.is_some_and(|subcommand| rest.is_empty() || accepts(subcommand, rest))
}

/// Returns the help of a command, followed by that of all its subcommands.
fn help(command: Command) -> String {
    // The values of environment variables are hidden, because they differ between machines.
    let mut command = command.mut_args(|argument| argument.hide_env_values(true));
    let text = command.render_long_help().to_string();
    let subcommands = command.get_subcommands().cloned();
    subcommands
        .filter(|command| command.get_name() != "help")
        .fold(text, |text, subcommand| {
            format!("{text}\n----\n{}", help(subcommand))
        })
}
