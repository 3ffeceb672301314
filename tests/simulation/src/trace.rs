//! The trace of a simulation: each message, and each line of the logs. Two runs did the same if their traces have the
//! same hash.

use std::cell::{Cell, RefCell};
use std::fmt::{self, Write as _};
use std::hash::{DefaultHasher, Hasher as _};

use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::{clock, trace_writer};

/// The name that stands for the simulation itself.
pub(crate) const NO_PROCESS: &str = "world";

thread_local! {
    static HASHER: RefCell<DefaultHasher> = RefCell::new(DefaultHasher::new());
    /// The name of the process that is running.
    static PROCESS: Cell<&'static str> = const { Cell::new(NO_PROCESS) };
}

/// Sets the process to which the next lines belong.
pub(crate) fn set_process(name: &'static str) {
    PROCESS.set(name);
}

/// Returns the name of the process that is running.
pub(crate) fn process() -> &'static str {
    PROCESS.get()
}

/// Adds bytes to the trace.
pub(crate) fn record(bytes: &[u8]) {
    HASHER.with_borrow_mut(|hasher| {
        hasher.write_u128(clock::now().as_nanos());
        hasher.write(bytes);
    });
}

/// Returns the hash of the trace.
pub(crate) fn hash() -> u64 {
    HASHER.with_borrow(DefaultHasher::finish)
}

/// The logs of all processes.
pub(crate) struct Log {
    /// The lines of this level and more important ones are part of the trace.
    pub(crate) level: Level,
    pub(crate) is_printed: bool,
}

impl Subscriber for Log {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= self.level
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.level.into())
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let elapsed = clock::now().as_secs_f64();
        let (process, metadata) = (PROCESS.get(), event.metadata());
        let (level, target) = (metadata.level(), metadata.target());
        let mut line = Line(format!("{elapsed:9.4} {process:7} {level:5} {target}:"));
        event.record(&mut line);
        record(line.0.as_bytes());
        trace_writer::read_log(process, &line.0);
        if self.is_printed {
            eprintln!("{}", line.0);
        }
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

/// A line of the log, to which the fields of an event are appended.
struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let written = match field.name() {
            "message" => write!(self.0, " {value:?}"),
            name => write!(self.0, " {name}={value:?}"),
        };
        // A string accepts all text, so only a `Debug` implementation can fail.
        written.unwrap_or_default();
    }
}
