//! Metrics with `N` labels, for use as fields in the macro `metrics!`. Such a metric has one series
//! for each combination of label values. As in etcd, a series appears at its first use.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::histogram::Histogram;
use crate::number::Number;
use crate::scrape::{Instrument, Kind, Scrape};

pub type CounterVec<const N: usize> = NumberVec<true, N>;
pub type GaugeVec<const N: usize> = NumberVec<false, N>;

/// Counters or gauges with arbitrary label values. Finding a series takes a lock and allocates, so
/// this type is meant for rare events.
#[derive(Debug)]
pub struct NumberVec<const IS_COUNTER: bool, const N: usize> {
    labels: [&'static str; N],
    series: Mutex<HashMap<[String; N], Arc<Number<IS_COUNTER>>>>,
}

impl<const IS_COUNTER: bool, const N: usize> NumberVec<IS_COUNTER, N> {
    pub fn new(labels: [&'static str; N]) -> Self {
        let series = Mutex::default();
        Self { labels, series }
    }

    /// Returns the series with these label values, and creates it if it is new.
    pub fn with(&self, values: [&str; N]) -> Arc<Number<IS_COUNTER>> {
        let mut series = self.series.lock();
        series.entry(values.map(str::to_owned)).or_default().clone()
    }
}

impl<const IS_COUNTER: bool, const N: usize> Instrument for NumberVec<IS_COUNTER, N> {
    fn report(&self, scrape: &mut Scrape, name: &'static str, help: &'static str) {
        let kind = if IS_COUNTER {
            Kind::Counter
        } else {
            Kind::Gauge
        };
        let series = self.series.lock().clone().into_iter();
        let series = series.map(|(values, number)| (values, number.get()));
        scrape.add_series(kind, name, help, self.labels, series);
    }
}

/// The values for a label of a [`HistogramVec`] that is true or false. The index of a value is its
/// `bool` as a number.
pub const BOOLEAN: &[&str] = &["false", "true"];

/// The name of a label, and all its values.
type Label = (&'static str, &'static [&'static str]);

/// A histogram, with the indexes of its label values.
type Series<const N: usize> = ([usize; N], Histogram);

/// Histograms whose label values are known in advance. Finding a series is cheap enough for each
/// request.
#[derive(Debug)]
pub struct HistogramVec<const N: usize> {
    /// The arguments of [`Histogram::new`] for each series.
    buckets: (f64, f64, usize),
    labels: [Label; N],
    /// One slot for each combination of label values. A slot is filled at its first use.
    series: Box<[OnceLock<Series<N>>]>,
}

impl<const N: usize> HistogramVec<N> {
    /// Creates the histograms. `start`, `factor` and `buckets` are the arguments of
    /// [`Histogram::new`].
    pub fn new(start: f64, factor: f64, buckets: usize, labels: [Label; N]) -> Self {
        let count: usize = labels.iter().map(|(_, values)| values.len()).product();
        Self {
            buckets: (start, factor, buckets),
            labels,
            series: (0..count).map(|_| OnceLock::new()).collect(),
        }
    }

    /// Returns the series that has, for each label, the value at the given index.
    #[inline]
    pub fn with(&self, indexes: [usize; N]) -> &Histogram {
        // The indexes are the digits of the slot's number, and each label is one place of it.
        let mut position = 0;
        for ((_, values), index) in self.labels.iter().zip(&indexes) {
            position = position * values.len() + index;
        }

        let (_, histogram) = self.series[position].get_or_init(|| {
            let (start, factor, buckets) = self.buckets;
            (indexes, Histogram::new(start, factor, buckets))
        });
        histogram
    }
}

impl<const N: usize> Instrument for HistogramVec<N> {
    fn report(&self, scrape: &mut Scrape, name: &'static str, help: &'static str) {
        let used = self.series.iter().filter_map(OnceLock::get);
        let series = used.map(|(indexes, histogram)| {
            let values = std::array::from_fn(|label| self.labels[label].1[indexes[label]]);
            (values, histogram)
        });
        let labels = self.labels.map(|(label, _)| label);
        scrape.add_series(Kind::Histogram, name, help, labels, series);
    }
}
