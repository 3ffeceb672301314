//! A scrape: the values of all metrics at one time.
//!
//! For each request of `/metrics`, the client API passes an empty [`Scrape`] to the parts of the
//! member. Each part adds its metrics in [`Collect::collect_metrics`], and the API then responds
//! with the text of the result.

use std::time::Duration;

use crate::histogram::{Histogram, HistogramSnapshot};
use crate::number::{Counter, Gauge};

/// A part of a member that has metrics.
pub trait Collect {
    /// Adds the metrics of this part, and of the parts that it contains, to `scrape`. It may block.
    fn collect_metrics(&self, scrape: &mut Scrape);

    fn scrape(&self) -> Scrape {
        let mut scrape = Scrape::default();
        self.collect_metrics(&mut scrape);
        scrape
    }

    /// Returns the sum of all series of a metric, for tests. A histogram contributes the number of
    /// its values.
    ///
    /// # Panics
    /// Panics if there is no such metric.
    fn metric(&self, name: &str) -> f64 {
        let families = self.scrape().families;
        let family = families.iter().find(|family| family.name == name);
        let family = family.unwrap_or_else(|| panic!("there is no metric {name}"));
        family.series.iter().map(|(_, value)| value.amount()).sum()
    }
}

/// A type that can be a field in [`crate::metrics!`], because it can add itself to a scrape.
pub trait Instrument {
    fn report(&self, scrape: &mut Scrape, name: &'static str, help: &'static str);
}

#[derive(Debug, Default)]
pub struct Scrape {
    /// All metrics, including those that have no series yet.
    pub families: Vec<Family>,
}

/// One metric with all its series, which Prometheus calls a metric family.
#[derive(Debug)]
pub struct Family {
    pub kind: Kind,
    pub name: &'static str,
    pub help: &'static str,
    pub labels: Vec<&'static str>,
    /// The label values of each series, in the order of `labels`, and its value.
    pub series: Vec<(Vec<String>, Value)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Counter,
    Gauge,
    Histogram,
}

#[derive(Debug, Clone)]
pub enum Value {
    Number(f64),
    Histogram(HistogramSnapshot),
}

impl Value {
    /// Returns the number, or how many values the histogram has.
    fn amount(&self) -> f64 {
        match self {
            Self::Number(number) => *number,
            Self::Histogram(histogram) => histogram.count as f64,
        }
    }
}

impl Scrape {
    /// Adds a metric without labels.
    pub fn add(&mut self, kind: Kind, name: &'static str, help: &'static str, value: impl Reading) {
        self.add_series(kind, name, help, [], [([""; 0], value)]);
    }

    /// Adds a metric with labels. Each item of `series` has the label values and the reading of one
    /// series.
    pub fn add_series<const N: usize>(
        &mut self,
        kind: Kind,
        name: &'static str,
        help: &'static str,
        labels: [&'static str; N],
        series: impl IntoIterator<Item = ([impl Into<String>; N], impl Reading)>,
    ) {
        let series = series
            .into_iter()
            .filter_map(|(labels, value)| Some((labels.map(Into::into).into(), value.read()?)));
        self.families.push(Family {
            kind,
            name,
            help,
            labels: labels.into(),
            series: series.collect(),
        });
    }
}

/// A type that can be the value of a series. A duration is reported in seconds, and `true` as 1.
pub trait Reading {
    /// Returns the current value, or `None` to omit the series.
    fn read(&self) -> Option<Value>;

    /// Does the same as `read`, but omits the series until something was counted, as etcd does for
    /// most series with labels.
    fn read_if_used(&self) -> Option<Value> {
        self.read().filter(|value| value.amount() != 0.0)
    }
}

/// Implements [`Reading`] for several types. Each row looks like a closure that converts one type.
macro_rules! readings {
    ($(|$this:ident: $type:ty| $value:expr;)*) => {$(
        impl Reading for $type {
            fn read(&self) -> Option<Value> {
                let $this = self;
                Some($value)
            }
        }
    )*};
}

readings! {
    |value: Value| value.clone();
    |number: f64| Value::Number(*number);
    |number: u64| Value::Number(*number as f64);
    |number: i64| Value::Number(*number as f64);
    |number: usize| Value::Number(*number as f64);
    |flag: bool| Value::Number(f64::from(*flag));
    |time: Duration| Value::Number(time.as_secs_f64());
    |counter: Counter| Value::Number(counter.get() as f64);
    |gauge: Gauge| Value::Number(gauge.get() as f64);
    |histogram: Histogram| Value::Histogram(histogram.snapshot());
}

impl<T: Reading> Reading for Option<T> {
    fn read(&self) -> Option<Value> {
        self.as_ref()?.read()
    }
}

impl<T: Reading> Reading for &T {
    fn read(&self) -> Option<Value> {
        T::read(self)
    }
}

impl Instrument for Counter {
    fn report(&self, scrape: &mut Scrape, name: &'static str, help: &'static str) {
        scrape.add(Kind::Counter, name, help, self);
    }
}

impl Instrument for Gauge {
    fn report(&self, scrape: &mut Scrape, name: &'static str, help: &'static str) {
        scrape.add(Kind::Gauge, name, help, self);
    }
}

impl Instrument for Histogram {
    fn report(&self, scrape: &mut Scrape, name: &'static str, help: &'static str) {
        scrape.add(Kind::Histogram, name, help, self);
    }
}
