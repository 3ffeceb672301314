//! The log of the process, which has one line for each event, in the format of etcd's logger zap.
//! `main` calls [`start`] once the flags are read. Events then come from the macros of `tracing`,
//! or from a [`DeferredEvent`].
//!
//! Each line is complete, and has `level`, `ts`, `caller`, `msg` and the event's fields.
//! `--log-level`, `--log-format`, `--log-outputs` and rotation work as in etcd. The events of other
//! libraries are logged only from level `warn` on, and never with a higher level, because a library
//! cannot know what is an error of the member.
//!
//! A client cannot fill the disk with the content of its requests. As in etcd, the first hundred
//! lines with the same message in a second are written, and then every hundredth. The fields of the
//! skipped lines are not even formatted, and long fields are shortened.
//!
//! Logging never waits for an output, because each output has its own buffer and thread. Therefore
//! the process must call [`close`] before every exit.

mod buffer;
mod deferred_event;
#[cfg(test)]
mod exit_tests;
mod level;
mod line;
mod logger;
mod options;
mod output;
mod rotation;
mod sampler;
mod subscriber;
pub(crate) mod timestamp;

use std::backtrace::Backtrace;
use std::io::{self, IsTerminal};
use std::panic;
use std::sync::{Arc, OnceLock};

pub use deferred_event::DeferredEvent;
pub use level::Level;
pub use options::{Error, Format, LogOptions, OutputOption, RotationOptions};
pub use subscriber::mute_crate;

use buffer::Buffer;
use line::EncodedLine;
use logger::{LOGGER, Logger};
use output::Output;
use sampler::Sampler;
use subscriber::LogSubscriber;

/// The buffer for the standard error of a member, if that is a terminal.
static TERMINAL: OnceLock<Arc<Buffer>> = OnceLock::new();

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

/// Enables [`tell_terminal`] if standard error is a terminal. `options` must be those with which
/// the log was started.
pub fn open_terminal(options: &LogOptions) {
    if !io::stderr().is_terminal() {
        return;
    }
    // If the log goes to standard error too, its buffer is shared, so that all lines stay in order.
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

/// Waits until all lines are written, but only for a limited time. The process calls this directly
/// before it exits.
pub fn close() {
    let mut all = buffers().to_vec();
    if let Some(terminal) = TERMINAL.get()
        && !all.iter().any(|buffer| Arc::ptr_eq(buffer, terminal))
    {
        all.push(terminal.clone());
    }
    buffer::close(&all);
}

/// Closes the log, and prints `text` to standard error. If the process has a log, the wait for
/// standard error is limited too.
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

/// Installs a hook that logs a panic as a line of level `panic` and aborts the process, in every
/// build. A member must not continue after one of its tasks has failed.
pub fn end_process_on_panic() {
    panic::set_hook(Box::new(|info| {
        // Most subcommands have not started a log. If there is one, this call has no effect.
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

#[cfg(test)]
pub(crate) fn messages(events: &[DeferredEvent]) -> Vec<String> {
    let messages = events.iter().map(DeferredEvent::message);
    messages.map(str::to_owned).collect()
}
