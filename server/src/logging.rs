//! The log: one line per event, in etcd's format.
//!
//! Guarantees complete lines with `level`, `ts`, `caller`, `msg` and the event's fields. `--log-level`, `--log-format`,
//! `--log-outputs` and rotation work as in etcd. Events of other libraries are logged from level `warn`, and never
//! above it, because a library cannot know what is an error of the member. Of equal lines, the first hundred per second
//! and then every hundredth are written, as in etcd. The fields of the others are not formatted, and long fields are
//! shortened, so that a client cannot fill the disk with the content of its requests.

mod deferred_event;
mod line;
mod options;
mod output;
mod rotation;
mod sampler;
mod subscriber;
pub(crate) mod timestamp;

use std::backtrace::Backtrace;
use std::fmt;
use std::panic;
use std::sync::OnceLock;

pub use deferred_event::DeferredEvent;
pub use options::{Error, Format, LogOptions, OutputOption, RotationOptions};

use line::Line;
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

struct Logger {
    level: Level,
    format: Format,
    outputs: Vec<Output>,
    sampler: Sampler,
}

impl Logger {
    /// Returns whether the next line with this level and message is written, and counts it.
    fn should_log(&self, level: Level, message: &str) -> bool {
        level >= self.level && self.sampler.should_log(level, message)
    }

    fn write(&self, line: &Line<'_>) {
        let text = line.encode(self.format);
        for output in &self.outputs {
            output.write(line.level, line.caller, &text);
        }
    }
}

/// Starts logging for the process. Only the first call has an effect.
///
/// # Errors
/// An output cannot be opened.
pub fn start(options: &LogOptions) -> Result<(), Error> {
    let outputs = output::open(options)?;
    let logger = Logger {
        level: options.level,
        format: options.format,
        outputs,
        sampler: Sampler::default(),
    };
    if LOGGER.set(logger).is_ok() {
        // Setting the subscriber fails only if there is another one, and there is none.
        let _ = tracing::subscriber::set_global_default(LogSubscriber::new(options.level));
    }
    Ok(())
}

/// Logs a panic as a line of level `panic` and exits immediately, in every build. A member must not continue with a
/// failed task.
pub fn end_process_on_panic() {
    panic::set_hook(Box::new(|info| {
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
