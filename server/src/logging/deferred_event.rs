//! A log event as a value, which can be kept and logged later. The loader of the configuration uses
//! it because the log is not open yet. Other code uses it where the macros of `tracing` do not
//! suffice, for example for fields that are only known at run time.

use std::fmt;
use std::panic::Location;
use std::time::SystemTime;

use serde_json::Value;

use super::level::Level;
use super::line::{self, Line};
use super::logger;
use super::options::Format;

/// An event with the time and the source location of its creation. Nothing is written until
/// [`Self::log`] is called.
#[derive(Clone, Debug)]
pub struct DeferredEvent {
    level: Level,
    time: SystemTime,
    caller: String,
    message: String,
    fields: Vec<(String, Value)>,
}

impl DeferredEvent {
    #[track_caller]
    fn new(level: Level, message: impl Into<String>) -> Self {
        let place = Location::caller();
        let caller = line::caller(place.file(), place.line());
        Self {
            level,
            time: SystemTime::now(),
            caller,
            message: message.into(),
            fields: Vec::new(),
        }
    }

    #[track_caller]
    pub fn info(message: impl Into<String>) -> Self {
        Self::new(Level::Info, message)
    }

    #[track_caller]
    pub fn warn(message: impl Into<String>) -> Self {
        Self::new(Level::Warn, message)
    }

    /// Creates the last event before the process exits with code 1.
    #[track_caller]
    pub fn fatal(message: impl Into<String>) -> Self {
        Self::new(Level::Fatal, message)
    }

    /// Creates the last event of a process that has panicked.
    #[track_caller]
    pub(super) fn panic(message: impl Into<String>) -> Self {
        Self::new(Level::Panic, message)
    }

    /// Replaces the source location that the line names as its caller.
    pub(super) fn at(mut self, file: &str, line: u32) -> Self {
        self.caller = line::caller(file, line);
        self
    }

    /// Adds a field.
    #[must_use]
    pub fn with(mut self, name: impl Into<String>, value: impl Into<Value>) -> Self {
        self.fields.push((name.into(), value.into()));
        self
    }

    /// Adds an error as the field `error`.
    #[must_use]
    pub fn error(self, error: impl fmt::Display) -> Self {
        self.with("error", error.to_string())
    }

    /// Adds a remedy or a suggestion as the field `hint`, if there is one.
    #[must_use]
    pub fn hint(self, hint: Option<String>) -> Self {
        match hint {
            Some(hint) => self.with("hint", hint),
            None => self,
        }
    }

    /// Returns a warning as a line of plain text for a terminal, or none if the event has another
    /// level.
    pub fn warning_text(&self) -> Option<String> {
        if self.level != Level::Warn {
            return None;
        }
        let field = |(name, value): &(String, Value)| format!(" {name}={value}");
        let fields: String = self.fields.iter().map(field).collect();
        Some(format!("warning: {}{fields}\n", self.message))
    }

    pub fn message(&self) -> &str {
        &self.message
    }

    /// Writes the event to the log, with the time at which it was created.
    pub fn log(&self) {
        logger::write(&self.line());
    }

    fn line(&self) -> Line<'_> {
        Line {
            level: self.level,
            time: self.time,
            logger: None,
            caller: &self.caller,
            message: &self.message,
            fields: &self.fields,
        }
    }
}

impl fmt::Display for DeferredEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.line().encode(Format::Json).trim_end())
    }
}
