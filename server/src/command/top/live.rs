//! The live view of `metastore top`, which is redrawn in place on the terminal's alternate screen.
//!
//! Guarantees that the terminal's content and modes are restored when the view ends, and while
//! Ctrl-Z suspends it.

use std::io;
use std::pin::pin;
use std::time::Duration;

use rustix::process::{Signal, getpgrp, getpid, getsid, kill_process};
use tokio::signal::unix::{SignalKind, signal};

use super::keyboard::Keyboard;
use super::members::Members;
use super::report::Report;
use super::tables;
use crate::command::console::write_output;
use crate::command::layout::{Line, Style, shorten, terminal_size};

/// The columns and rows that are assumed if the terminal does not know its size.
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
struct Screen {
    keyboard: Option<Keyboard>,
}

impl Screen {
    fn enter() -> io::Result<Self> {
        let keyboard = Keyboard::open();
        write_output(ENTER_SCREEN).map(|()| Self { keyboard })
    }

    /// Handles Ctrl-Z: restores the terminal and stops the process. Enters the screen again when
    /// the shell continues the process.
    fn suspend(self) -> io::Result<Self> {
        // Without a shell's job control, as in `kubectl exec`, nothing would continue the process.
        if getsid(None)? == getpgrp() {
            return Ok(self);
        }

        drop(self);
        kill_process(getpid(), Signal::STOP)?;
        Self::enter()
    }

    async fn wait_for_quit(&mut self) -> io::Result<()> {
        // A process in the background has no keyboard, but the shell may have moved it to the
        // foreground since then.
        self.keyboard = self.keyboard.take().or_else(Keyboard::open);
        match &self.keyboard {
            Some(keyboard) => keyboard.wait_for_quit().await,
            None => std::future::pending().await,
        }
    }

    fn draw(&self, report: &Report) -> io::Result<()> {
        let (columns, rows) = terminal_size().unwrap_or(DEFAULT_SIZE);
        // The last column stays empty, because erasing the rest of a full line would erase its last
        // character.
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
        // An error is ignored, because the terminal may be closed.
        let _ = write_output(LEAVE_SCREEN);
    }
}

/// Shows the report and updates it until `q` or a signal ends the command. While no member
/// responds, the last figures stay.
pub(super) async fn show(
    mut members: Members,
    mut report: Report,
    interval: Duration,
) -> anyhow::Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut quit = signal(SignalKind::quit())?;
    let mut resize = signal(SignalKind::window_change())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let mut suspend = signal(SignalKind::from_raw(Signal::TSTP.as_raw()))?;
    let mut screen = Screen::enter()?;

    loop {
        let mut next = pin!(async {
            tokio::time::sleep(interval).await;
            members.sample().await
        });

        // While the next sample is pending, the screen is redrawn after a resize or a suspension.
        let result = loop {
            screen.draw(&report)?;
            tokio::select! {
                result = &mut next => break result,
                result = screen.wait_for_quit() => return Ok(result?),
                _ = suspend.recv() => screen = screen.suspend()?,
                _ = hangup.recv() => return Ok(()),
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
