//! The values of all metrics at one time.

use std::time::Duration;

use crate::histogram::{Histogram, HistogramSnapshot};
use crate::number::{Counter, Gauge};

/// A part of a member that has metrics.
pub trait Collect {
    /// Adds its metrics and those of its parts. May block.
    fn collect_metrics(&self, scrape: &mut Scrape);

    fn scrape(&self) -> Scrape {
        let mut scrape = Scrape::default();
        self.collect_metrics(&mut scrape);
        scrape
    }

    /// Returns the sum of the series of a metric, for tests. Of a histogram, the number of values
    /// counts.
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

/// The type of a field of [`crate::metrics!`].
pub trait Instrument {
    fn report(&self, scrape: &mut Scrape, name: &'static str, help: &'static str);
}

#[derive(Debug, Default)]
pub struct Scrape {
    /// Includes those that have no series yet.
    pub families: Vec<Family>,
}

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

/// What can be the value of a series. A duration is reported in seconds, and `true` as 1.
pub trait Reading {
    /// Returns `None` to omit the series.
    fn read(&self) -> Option<Value>;

    /// Omits the series until something was counted, as etcd does for most series with labels.
    fn read_if_used(&self) -> Option<Value> {
        self.read().filter(|value| value.amount() != 0.0)
    }
}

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
