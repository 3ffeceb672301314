//! The types and macros with which the crates of the server declare their metrics.
//!
//! Each metric is one row of a macro, in the crate that knows its value. The macro is [`metrics!`]
//! if the value is counted as events happen, and [`report!`] if it is read when `/metrics` is
//! requested. [`Scrape::to_text`] prints the values for Prometheus.
//!
//! Guarantees: counting takes no lock and allocates no memory, except for a series with labels.
//! There is no global state, so one process can have several members.

mod histogram;
mod labelled;
mod number;
mod scrape;
mod text;

pub use histogram::{Histogram, HistogramSnapshot, Timer};
pub use labelled::{BOOLEAN, CounterVec, GaugeVec, HistogramVec, NumberVec};
pub use number::{Counter, Gauge, GaugeGuard, Number};
pub use scrape::{Collect, Family, Instrument, Kind, Reading, Scrape, Value};
pub use text::TEXT_CONTENT_TYPE;

/// Declares a struct of metrics that implements `Default` and [`Collect`]. A row has the field, its
/// type with the arguments of that type's `new`, the name for Prometheus, and the help text.
///
/// ```
/// use metastore_metrics::{Collect, metrics};
///
/// metrics! {
///     struct LogMetrics {
///         appends: Counter = "log_appends_total", "Entries that were appended.";
///         failures: CounterVec<1>(["reason"]) = "log_failures_total", "Appends that failed.";
///         sync: Histogram(0.001, 2.0, 14) = "log_sync_seconds", "Duration of a sync.";
///     }
/// }
///
/// let metrics = LogMetrics::default();
/// metrics.appends.inc();
/// metrics.failures.with(["disk full"]).inc();
/// assert_eq!(metrics.metric("log_appends_total"), 1.0);
/// ```
#[macro_export]
macro_rules! metrics {
    ($(#[$struct_doc:meta])* $visibility:vis struct $struct_name:ident {$(
        $(#[$doc:meta])*
        $field:ident: $type:ident $(<$labels:literal>)? $(($($argument:expr),*))? = $name:literal, $help:literal;
    )*}) => {
        $(#[$struct_doc])*
        #[derive(Debug)]
        $visibility struct $struct_name {
            $($(#[$doc])* $visibility $field: $crate::$type $(<$labels>)?,)*
        }

        impl Default for $struct_name {
            fn default() -> Self {
                Self { $($field: $crate::$type::new($($($argument),*)?),)* }
            }
        }

        impl $crate::Collect for $struct_name {
            fn collect_metrics(&self, scrape: &mut $crate::Scrape) {
                $($crate::Instrument::report(&self.$field, scrape, $name, $help);)*
            }
        }
    };
}

/// Adds metrics to a [`Scrape`]. A row has the [`Kind`], the name for Prometheus, a [`Reading`],
/// and the help text. A row with labels has an iterator instead, over the label values and the
/// reading of each series.
///
/// ```
/// let mut scrape = metastore_metrics::Scrape::default();
/// let queues = [("puts", 3_u64)];
/// let lengths = queues.map(|(name, length)| ([name], length));
/// metastore_metrics::report! { scrape,
///     Gauge "queues" = queues.len(), "Number of queues.";
///     Gauge "queue_length" ["queue"] = lengths, "Length of each queue.";
/// }
/// assert_eq!(scrape.families.len(), 2);
/// ```
#[macro_export]
macro_rules! report {
    (@row $scrape:ident, $kind:ident $name:literal = $reading:expr, $help:literal) => {
        $scrape.add($crate::Kind::$kind, $name, $help, $reading)
    };
    (@row $scrape:ident, $kind:ident $name:literal [$($label:literal),*] = $series:expr, $help:literal) => {
        $scrape.add_series($crate::Kind::$kind, $name, $help, [$($label),*], $series)
    };
    ($scrape:ident, $($kind:ident $name:literal $([$($label:literal),*])? = $value:expr, $help:literal;)*) => {
        $($crate::report!(@row $scrape, $kind $name $([$($label),*])? = $value, $help);)*
    };
}
