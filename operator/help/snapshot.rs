//! Compares a program's `--help`, and that of its subcommands, with a file in this directory. The
//! tests of each program include this module. `UPDATE_EXPECT=1` writes the files, but cannot remove
//! a name that `tests/released` lists.

use std::fs;
use std::path::Path;

use clap::Command;
use expect_test::expect_file;

/// `program` is the program's definition, as `CommandFactory` makes it.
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
    let start = format!("{} ", file.file_stem().unwrap().display());
    let mut names: Vec<_> = names
        .lines()
        .filter_map(|line| line.strip_prefix(&start))
        .collect();
    assert!(!names.is_empty(), "no name of {start}is recorded");
    names.retain(|name| !accepts(program, name));
    assert!(names.is_empty(), "missing: {names:?}");
}

/// `name` consists of subcommands, and may end with a flag.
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

fn help(command: Command) -> String {
    // The variables' values depend on the environment.
    let mut command = command.mut_args(|argument| argument.hide_env_values(true));
    let text = command.render_long_help().to_string();
    let subcommands = command.get_subcommands().cloned();
    subcommands
        .filter(|command| command.get_name() != "help")
        .fold(text, |text, subcommand| {
            format!("{text}\n----\n{}", help(subcommand))
        })
}
