//! Writes the results of the subcommands to the standard output. Warnings and errors go to the
//! standard error instead.

use std::io::{self, Write as _};

/// Prints one or more lines. Unlike `println!`, it returns an error instead of panicking.
pub(crate) fn print_line(text: &str) -> io::Result<()> {
    writeln!(io::stdout(), "{text}")
}
