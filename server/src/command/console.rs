//! Writes the text of the subcommands to standard output and standard error. Each write is flushed,
//! so that a program that reads the output gets it at once.

use std::io::{self, Write};

/// Writes to standard output or error, with control characters escaped. Despite its name, it adds
/// no line end. Ignores errors, because a closed pipe is not a failure of the command.
pub fn write_line(mut stream: impl Write, text: &str) {
    let _ = stream
        .write_all(metastore_files::printable_lines(text).as_bytes())
        .and_then(|()| stream.flush());
}

/// Writes to standard output without escaping, and returns any error. `metastore top` needs this
/// for the escape sequences of its live view. The caller must have escaped all texts from a server.
pub(super) fn write_output(text: &str) -> io::Result<()> {
    let mut output = io::stdout().lock();
    output.write_all(text.as_bytes())?;
    output.flush()
}
