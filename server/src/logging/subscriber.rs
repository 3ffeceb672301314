//! The subscriber that receives the events of the `tracing` macros from all crates, and passes them
//! to the logger as lines. `logging::start` installs it. Spans are ignored, because no output uses
//! them.

use std::fmt::{self, Debug, Write};
use std::sync::OnceLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::Value;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

use super::level::Level;
use super::line::{self, Line};
use super::logger::LOGGER;
use super::timestamp;

/// Longer texts of a field are shortened.
const MAX_FIELD_BYTES: usize = 4096;
const MESSAGE_FIELD: &str = "message";
/// The name of the one field that is printed as a timestamp. `tracing` has no type for times, so
/// its value is given as Unix time in microseconds.
const TIME_FIELD: &str = "start time";

/// Logs events of `level` and above.
pub(super) struct LogSubscriber {
    level: Level,
}

impl LogSubscriber {
    pub(super) fn new(level: Level) -> Self {
        Self { level }
    }
}

/// The crate whose lines of the level `info` are dropped.
static MUTED_CRATE: OnceLock<&str> = OnceLock::new();

/// Drops the lines of the level `info` of one crate from now on. Only the first call has an effect.
pub fn mute_crate(name: &'static str) {
    let _ = MUTED_CRATE.set(name);
}

fn is_muted(metadata: &Metadata<'_>) -> bool {
    let name = MUTED_CRATE.get();
    name.is_some_and(|name| metadata.target().starts_with(name))
}

impl Subscriber for LogSubscriber {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && level_of(metadata).is_some_and(|level| level >= self.level)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(match self.level {
            Level::Debug => LevelFilter::TRACE,
            Level::Info => LevelFilter::INFO,
            Level::Warn => LevelFilter::WARN,
            Level::Error => LevelFilter::ERROR,
            Level::Panic | Level::Fatal => LevelFilter::OFF,
        })
    }

    fn event(&self, event: &Event<'_>) {
        let metadata = event.metadata();
        let Some(level) = level_of(metadata) else {
            return;
        };
        let Some(logger) = LOGGER.get() else {
            return;
        };
        if level == Level::Info && is_muted(metadata) {
            return;
        }

        let message = message_of(event);
        if !logger.should_log(level, &message) {
            return;
        }

        let mut fields = Fields::default();
        event.record(&mut fields);
        let caller = match (metadata.file(), metadata.line()) {
            (Some(file), Some(line)) => line::caller(file, line),
            _ => String::new(),
        };
        logger.write(&Line {
            level,
            time: SystemTime::now(),
            logger: external_target(metadata.target()),
            caller: &caller,
            message: &message,
            fields: &fields.0,
        });
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

/// Returns the library's name, if the event is not the member's own.
fn external_target(target: &str) -> Option<&str> {
    let name = target.split("::").next().unwrap_or(target);
    (!name.starts_with("metastore")).then_some(name)
}

/// The modules of openraft that log a warning for every failed call to a member. These warnings get
/// the level `debug`, because the member itself logs once when another member becomes inactive, and
/// once when it is active again.
const FAILED_CALLS: [&str; 4] = [
    "openraft::core::heartbeat::failure_log",
    "openraft::core::heartbeat::heartbeat_send",
    "openraft::engine::handler::replication_handler",
    "openraft::replication",
];

/// Returns the level with which an event is logged. A library's errors become warnings, and its
/// events below `warn` yield `None` and are not logged.
fn level_of(metadata: &Metadata<'_>) -> Option<Level> {
    let level = match *metadata.level() {
        tracing::Level::ERROR => Level::Error,
        tracing::Level::WARN => Level::Warn,
        tracing::Level::INFO => Level::Info,
        _ => Level::Debug,
    };

    if external_target(metadata.target()).is_none() {
        return Some(level);
    }
    if level == Level::Warn && FAILED_CALLS.contains(&metadata.target()) {
        return Some(Level::Debug);
    }
    (level >= Level::Warn).then_some(Level::Warn)
}

/// Returns the message without formatting the other fields.
fn message_of(event: &Event<'_>) -> String {
    struct Message(String);
    impl Visit for Message {
        fn record_str(&mut self, field: &Field, value: &str) {
            self.record_debug(field, &format_args!("{value}"));
        }

        fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
            if field.name() == MESSAGE_FIELD {
                self.0 = shortened(format_args!("{value:?}"));
            }
        }
    }

    let mut message = Message(String::new());
    event.record(&mut message);
    message.0
}

/// Formats a text up to [`MAX_FIELD_BYTES`]. Dots replace the rest.
fn shortened(text: fmt::Arguments<'_>) -> String {
    struct Bounded(String);
    impl Write for Bounded {
        fn write_str(&mut self, part: &str) -> fmt::Result {
            let length = part.floor_char_boundary(MAX_FIELD_BYTES - self.0.len());
            self.0.push_str(&part[..length]);
            // The error stops the formatting of the rest.
            if length < part.len() {
                return Err(fmt::Error);
            }
            Ok(())
        }
    }

    let mut bounded = Bounded(String::new());
    if bounded.write_fmt(text).is_err() {
        bounded.0.push_str("...");
    }
    bounded.0
}

/// The fields of an event, except its message.
#[derive(Default)]
struct Fields(Vec<(String, Value)>);

impl Fields {
    fn put(&mut self, field: &Field, value: Value) {
        if field.name() != MESSAGE_FIELD {
            // etcd's field names have dashes.
            self.0.push((field.name().replace('_', "-"), value));
        }
    }
}

impl Visit for Fields {
    fn record_f64(&mut self, field: &Field, value: f64) {
        self.put(field, value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.put(field, value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        if field.name() == TIME_FIELD {
            let mut text = String::new();
            timestamp::append(&mut text, UNIX_EPOCH + Duration::from_micros(value));
            return self.put(field, text.into());
        }
        self.put(field, value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.put(field, value.into());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.put(field, shortened(format_args!("{value}")).into());
    }

    fn record_error(&mut self, field: &Field, value: &(dyn std::error::Error + 'static)) {
        self.put(field, shortened(format_args!("{value}")).into());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let text = shortened(format_args!("{value:?}"));
        // A list of strings that was logged with `?` becomes a list in the line.
        if text.starts_with('[')
            && let Ok(list) = serde_json::from_str::<Vec<String>>(&text)
        {
            self.put(field, Value::from(list));
        } else {
            self.put(field, Value::String(text));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;

    /// Stores the lines of all events.
    #[derive(Clone, Default)]
    struct LogLines(Arc<Mutex<Vec<String>>>);

    impl Subscriber for LogLines {
        fn enabled(&self, metadata: &Metadata<'_>) -> bool {
            LogSubscriber::new(Level::Info).enabled(metadata)
        }

        fn event(&self, event: &Event<'_>) {
            let mut fields = Fields::default();
            event.record(&mut fields);
            let level = level_of(event.metadata()).expect("an event that is shown");
            let text = format!("{level} {} {:?}", message_of(event), fields.0);
            self.0.lock().expect("no test panicked").push(text);
        }

        fn new_span(&self, _: &Attributes<'_>) -> Id {
            unreachable!("no span is enabled")
        }

        fn record(&self, _: &Id, _: &Record<'_>) {}

        fn record_follows_from(&self, _: &Id, _: &Id) {}

        fn enter(&self, _: &Id) {}

        fn exit(&self, _: &Id) {}
    }

    fn log_lines(log: impl FnOnce()) -> Vec<String> {
        let subscriber = LogLines::default();
        tracing::subscriber::with_default(subscriber.clone(), log);
        let lines = subscriber.0.lock().expect("no test panicked");
        lines.clone()
    }

    #[test]
    fn fields_keep_their_types_and_get_dashes() {
        let urls = vec!["a".to_owned()];
        let lines = log_lines(|| {
            tracing::info!(member_id = 3, ok = true, error = %"broken", ?urls, "ready {}", 1);
            tracing::debug!("not shown");
        });
        assert_eq!(
            lines,
            [
                "info ready 1 [(\"member-id\", Number(3)), (\"ok\", Bool(true)), (\"error\", String(\"broken\")), \
              (\"urls\", Array [String(\"a\")])]"
            ]
        );
    }

    #[test]
    fn long_fields_are_shortened_without_formatting_the_rest() {
        let endless = fmt::from_fn(|f| {
            loop {
                f.write_str("€")?;
            }
        });
        let name = "€".repeat(MAX_FIELD_BYTES);
        let lines = log_lines(|| tracing::info!(name, %endless, "long"));
        let start = "€".repeat(MAX_FIELD_BYTES / "€".len());
        let value = format!("String(\"{start}...\")");
        assert_eq!(
            lines,
            [format!(
                "info long [(\"name\", {value}), (\"endless\", {value})]"
            )]
        );
    }

    #[test]
    fn libraries_log_only_warnings_and_errors() {
        let lines = log_lines(|| {
            tracing::error!(target: "openraft::core", "gone");
            tracing::info!(target: "openraft::core", "fine");
            tracing::warn!(target: "openraft::replication", "one of many");
            tracing::error!(target: "metastore_raft::log", "ours");
            let _span = tracing::error_span!("dropped at once").entered();
        });
        assert_eq!(lines, ["warn gone []", "error ours []"]);
    }
}
