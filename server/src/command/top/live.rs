//! The live view, which is redrawn in place on the terminal's alternate screen.
//!
//! The view changes no other mode of the terminal between two frames, so that a shell stays usable even after Ctrl-Z or
//! SIGKILL.

use std::io;
use std::pin::pin;
use std::time::Duration;

use rustix::termios::tcgetwinsize;
use tokio::signal::unix::{SignalKind, signal};

use super::layout::{Line, Style, shorten};
use super::members::Members;
use super::report::Report;
use super::{tables, write_output};

/// Columns and rows of a terminal that does not know its size.
const DEFAULT_SIZE: (usize, usize) = (80, 24);

const ENTER_SCREEN: &str = "\x1b[?1049h";
const LEAVE_SCREEN: &str = "\x1b[?1049l";
/// Hides the cursor, turns off line wrapping and moves to the top.
const BEGIN_FRAME: &str = "\x1b[?25l\x1b[?7l\x1b[H";
/// Erases the rest of the screen, and restores line wrapping and the cursor.
const END_FRAME: &str = "\x1b[J\x1b[?7h\x1b[?25h";
/// Resets the style and erases the rest of the line.
const END_LINE: &str = "\x1b[m\x1b[K";

/// The alternate screen. Dropping it restores what the terminal has shown before.
struct Screen;

impl Screen {
    fn enter() -> io::Result<Self> {
        write_output(ENTER_SCREEN).map(|()| Self)
    }

    fn draw(&self, report: &Report) -> io::Result<()> {
        let (columns, rows) = terminal_size().unwrap_or(DEFAULT_SIZE);
        // Erasing the rest of a full line would erase its last character.
        let columns = columns - 1;
        let has_colour = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
        let line = |line: &Line| {
            let style = match line.style {
                Style::Plain => "",
                Style::Warning if has_colour => "\x1b[1;31m",
                Style::Summary | Style::Warning => "\x1b[1m",
                Style::Heading => "\x1b[7m",
            };
            format!("{style}{}{END_LINE}", shorten(&line.text, columns))
        };
        let lines = tables::lines(report, columns, rows);
        let lines: Vec<_> = lines.iter().map(line).collect();
        write_output(&format!("{BEGIN_FRAME}{}{END_FRAME}", lines.join("\n")))
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // The terminal may be closed.
        let _ = write_output(LEAVE_SCREEN);
    }
}

/// Shows the report and updates it until a signal ends the command. While no member responds, the last figures stay.
pub(super) async fn show(
    mut members: Members,
    mut report: Report,
    interval: Duration,
) -> anyhow::Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut quit = signal(SignalKind::quit())?;
    let mut resize = signal(SignalKind::window_change())?;
    let screen = Screen::enter()?;
    loop {
        let mut next = pin!(async {
            tokio::time::sleep(interval).await;
            members.sample().await
        });
        let result = loop {
            screen.draw(&report)?;
            tokio::select! {
                result = &mut next => break result,
                _ = resize.recv() => {}
                _ = interrupt.recv() => return Ok(()),
                _ = terminate.recv() => return Ok(()),
                _ = quit.recv() => return Ok(()),
            }
        };
        match result {
            Ok(next) => report = next,
            Err(error) => {
                report.notes = vec!["no member responds; the figures are outdated".to_owned()];
                let failures = error.to_string();
                report.notes.extend(failures.lines().map(String::from));
            }
        }
    }
}

/// Returns the columns and rows of standard output, if it is a terminal that knows them.
pub(super) fn terminal_size() -> Option<(usize, usize)> {
    let size = tcgetwinsize(io::stdout()).ok()?;
    let (columns, rows) = (usize::from(size.ws_col), usize::from(size.ws_row));
    (rows > 0 && columns > 0).then_some((columns, rows))
}
