//! Asks for a password on the terminal, without showing what is typed. The client commands do this
//! if a user is named without a password.

use std::io::{self, IsTerminal};

use anyhow::Context;
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};

use crate::command::console::write_line;

/// The longest line that a terminal of Linux delivers.
const MAX_LINE_BYTES: usize = 4096;

/// Returns the password that the user types, or `None` if standard input is not a terminal.
pub(super) fn ask() -> anyhow::Result<Option<String>> {
    let input = io::stdin();
    if !input.is_terminal() {
        return Ok(None);
    }

    // Ctrl-C is made to end the line. If it ended the process, the terminal would be left without
    // its echo.
    let saved_modes = tcgetattr(&input)?;
    let mut modes = saved_modes.clone();
    modes.local_modes -= LocalModes::ECHO | LocalModes::ISIG;
    modes.local_modes |= LocalModes::ICANON;
    modes.special_codes[SpecialCodeIndex::VEOL] = modes.special_codes[SpecialCodeIndex::VINTR];
    tcsetattr(&input, OptionalActions::Now, &modes)?;

    // `write_line` adds no line end, so the user types behind the prompt.
    write_line(io::stderr(), "Password: ");
    let mut line = [0; MAX_LINE_BYTES];
    let length = rustix::io::retry_on_intr(|| rustix::io::read(&input, &mut line));
    tcsetattr(&input, OptionalActions::Now, &saved_modes)?;
    write_line(io::stderr(), "\n");

    // A line that Ctrl-C has ended has no newline.
    let password = line[..length?].strip_suffix(b"\n");
    let password = password.context("no password was entered")?;
    let password = str::from_utf8(password).context("the password is not UTF-8")?;
    Ok(Some(password.to_owned()))
}
