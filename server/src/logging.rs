//! The log: one line per event, in etcd's format.
//!
//! Guarantees complete lines with `level`, `ts`, `caller`, `msg` and the event's fields. `--log-level`, `--log-format`,
//! `--log-outputs` and rotation work as in etcd. Events of other libraries are logged from level `warn`, and never
//! above it, because a library cannot know what is an error of the member. Of equal lines, the first hundred per second
//! and then every hundredth are written, as in etcd. The fields of the others are not formatted, and long fields are
//! shortened, so that a client cannot fill the disk with the content of its requests.
//!
//! Logging never waits for an output: each has its own buffer and thread. Therefore every exit must call [`close`].

mod buffer;
mod deferred_event;
#[cfg(test)]
mod exit_tests;
mod line;
mod options;
mod output;
mod rotation;
mod sampler;
mod subscriber;
pub(crate) mod timestamp;

use std::backtrace::Backtrace;
use std::fmt;
use std::io::{self, IsTerminal};
use std::panic;
use std::sync::{Arc, OnceLock};

pub use deferred_event::DeferredEvent;
pub use options::{Error, Format, LogOptions, OutputOption, RotationOptions};
pub use subscriber::mute_crate;

use buffer::Buffer;
use line::{EncodedLine, Line};
use output::Output;
use sampler::Sampler;
use subscriber::LogSubscriber;

/// The level of an event, with zap's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Level {
    Debug,
    Info,
    Warn,
    Error,
    Panic,
    Fatal,
}

impl Level {
    /// Returns its name in a line.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Debug => "debug",
            Self::Info => "info",
            Self::Warn => "warn",
            Self::Error => "error",
            Self::Panic => "panic",
            Self::Fatal => "fatal",
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The logger of the process; set once.
static LOGGER: OnceLock<Logger> = OnceLock::new();

/// Standard error of a member, if it is a terminal.
static TERMINAL: OnceLock<Arc<Buffer>> = OnceLock::new();

struct Logger {
    level: Level,
    format: Format,
    buffers: Vec<Arc<Buffer>>,
    sampler: Sampler,
}

impl Logger {
    /// Returns whether the next line with this level and message is written, and counts it.
    fn should_log(&self, level: Level, message: &str) -> bool {
        level >= self.level && self.sampler.should_log(level, message)
    }

    fn write(&self, line: &Line<'_>) {
        let line = Arc::new(EncodedLine::new(line, self.format));
        for buffer in &self.buffers {
            buffer.push(line.clone());
        }
    }
}

/// Starts logging for the process. Only the first call has an effect.
///
/// # Errors
/// An output cannot be opened.
pub fn start(options: &LogOptions) -> Result<(), Error> {
    if LOGGER.get().is_some() {
        return Ok(());
    }
    let outputs = output::open(options)?.into_iter();
    let buffers = outputs.map(|output| start_buffer(output, options.format));
    let logger = Logger {
        level: options.level,
        format: options.format,
        buffers: buffers.collect::<Result<_, _>>()?,
        sampler: Sampler::default(),
    };
    if LOGGER.set(logger).is_ok() {
        // Setting the subscriber fails only if there is another one, and there is none.
        let _ = tracing::subscriber::set_global_default(LogSubscriber::new(options.level));
    }
    Ok(())
}

/// Enables [`tell_terminal`] if standard error is a terminal. `options` are those of the started log.
pub fn open_terminal(options: &LogOptions) {
    if !io::stderr().is_terminal() {
        return;
    }
    // The buffer of the log keeps the order of the lines.
    let mut outputs = options.outputs.iter().zip(buffers());
    let buffer = match outputs.find(|(output, _)| **output == OutputOption::Stderr) {
        Some((_, buffer)) => Ok(buffer.clone()),
        None => start_buffer(Output::Stderr, options.format),
    };
    if let Ok(buffer) = buffer {
        let _ = TERMINAL.set(buffer);
    }
}

/// Prints a line of plain text for a person who has started a member on a terminal.
pub fn tell_terminal(text: &str) {
    if let Some(terminal) = TERMINAL.get() {
        terminal.push(Arc::new(EncodedLine::plain(
            Level::Info,
            &format!("{text}\n"),
        )));
    }
}

fn start_buffer(mut output: Output, format: Format) -> Result<Arc<Buffer>, Error> {
    Buffer::start(format, move |line| output.write(line))
        .map_err(|error| Error::Thread(error.to_string()))
}

fn buffers() -> &'static [Arc<Buffer>] {
    LOGGER.get().map_or(&[], |logger| &logger.buffers)
}

/// Returns the number of lines that an output has missed, summed over all outputs.
pub fn dropped_lines() -> u64 {
    buffers().iter().map(|buffer| buffer.dropped_lines()).sum()
}

/// Waits a limited time until all lines are written. To be called right before the process exits.
pub fn close() {
    let mut all = buffers().to_vec();
    if let Some(terminal) = TERMINAL.get()
        && !all.iter().any(|buffer| Arc::ptr_eq(buffer, terminal))
    {
        all.push(terminal.clone());
    }
    buffer::close(&all);
}

/// Closes the log, and prints `text` to standard error. If the process has a log, this wait is limited, too.
pub fn close_with_error(text: &str) {
    close();
    let line = EncodedLine::plain(Level::Fatal, text);
    if let Some(logger) = LOGGER.get()
        && let Ok(stderr) = start_buffer(Output::Stderr, logger.format)
    {
        stderr.push(Arc::new(line));
        buffer::close(&[stderr]);
    } else {
        // There is nowhere to report a failure.
        let _ = Output::Stderr.write(&line);
    }
}

/// Logs a panic as a line of level `panic` and aborts the process, in every build. A member must not continue with a
/// failed task.
pub fn end_process_on_panic() {
    panic::set_hook(Box::new(|info| {
        // Most subcommands have no log.
        let _ = start(&LogOptions::default());
        let message = info.payload_as_str().unwrap_or("panic");
        let mut event = DeferredEvent::panic(message);
        if let Some(location) = info.location() {
            event = event.at(location.file(), location.line());
        }
        let thread = std::thread::current();
        event
            .with("thread", thread.name().unwrap_or("unnamed"))
            .with("stacktrace", Backtrace::force_capture().to_string())
            .log();
        close();
        std::process::abort();
    }));
}

fn write(line: &Line<'_>) {
    if let Some(logger) = LOGGER.get()
        && logger.should_log(line.level, line.message)
    {
        logger.write(line);
    }
}

#[cfg(test)]
pub(crate) fn messages(events: &[DeferredEvent]) -> Vec<String> {
    let messages = events.iter().map(DeferredEvent::message);
    messages.map(str::to_owned).collect()
}
