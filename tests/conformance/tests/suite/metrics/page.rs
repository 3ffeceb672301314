//! A parser for pages of metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anyhow::Result;
use metastore_conformance::Session;

/// The type and labels of a metric family.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Family {
    pub(super) kind: String,
    pub(super) labels: BTreeSet<String>,
    /// The upper bounds of a histogram's buckets.
    pub(super) bounds: Vec<f64>,
}

impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.kind)?;
        self.labels
            .iter()
            .try_for_each(|label| write!(f, " {label}"))
    }
}

/// A page in Prometheus' text format.
#[derive(Default)]
pub(crate) struct Page {
    /// The type of each family.
    kinds: BTreeMap<String, String>,
    /// The lines of the series, by their name.
    series: BTreeMap<String, Vec<String>>,
}

impl Page {
    pub(super) fn of(text: impl AsRef<str>) -> Self {
        let mut page = Self::default();
        for line in text.as_ref().lines() {
            if let Some(declaration) = line.strip_prefix("# TYPE ") {
                if let Some((name, kind)) = declaration.split_once(' ') {
                    page.kinds.insert(name.to_owned(), kind.to_owned());
                }
            } else if !line.starts_with('#') {
                let name = line.split(['{', ' ']).next().unwrap_or_default();
                let lines = page.series.entry(name.to_owned()).or_default();
                lines.push(line.to_owned());
            }
        }
        page
    }

    /// Requests the current page of the member.
    pub(crate) async fn get(t: &Session) -> Result<Self> {
        Ok(Self::of(t.unrecorded().http_get("/metrics").await?.body))
    }

    fn lines(&self, name: &str) -> impl Iterator<Item = &String> {
        self.series.get(name).into_iter().flatten()
    }

    /// Returns all families by name.
    pub(super) fn families(&self) -> BTreeMap<String, Family> {
        let mut families: BTreeMap<String, Family> = BTreeMap::new();
        for (name, kind) in &self.kinds {
            let family = families.entry(name.clone()).or_default();
            family.kind.clone_from(kind);
        }
        for (name, lines) in &self.series {
            let base = ["_bucket", "_sum", "_count"]
                .iter()
                .filter_map(|suffix| name.strip_suffix(suffix))
                .find(|base| self.kinds.contains_key(*base))
                .unwrap_or(name);
            let family = families.entry(base.to_owned()).or_default();
            for line in lines {
                family.add(line);
            }
        }
        families
    }

    /// Returns whether there is a series that matches a selector such as `name label label=value`.
    pub(super) fn has_series(&self, selector: &str) -> bool {
        let (name, labels) = selector.split_once(' ').unwrap_or((selector, ""));
        self.lines(name).any(|line| {
            labels
                .split_whitespace()
                .all(|label| match label.split_once('=') {
                    Some((label, value)) => line.contains(&format!("{label}=\"{value}\"")),
                    None => line.contains(&format!("{label}=\"")),
                })
        })
    }

    /// Returns the sum of a metric's series whose labels contain `labels`. For a histogram, returns the number of
    /// values.
    pub(crate) fn value(&self, name: &str, labels: &str) -> f64 {
        let count = format!("{name}_count");
        let lines = self.lines(name).chain(self.lines(&count));
        let lines = lines.filter(|line| line.contains(labels));
        // Not `sum`, which returns a negative zero for no values.
        let values = lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
        values.fold(0.0, |sum, value| sum + value)
    }
}

impl Family {
    fn add(&mut self, line: &str) {
        let labels = line
            .split_once('{')
            .and_then(|(_, rest)| rest.split_once('}'))
            .map_or("", |(labels, _)| labels);
        for label in labels.split("\",").filter(|label| !label.is_empty()) {
            let (name, value) = label.split_once("=\"").unwrap_or((label, ""));
            self.labels.insert(name.to_owned());
            let bound = value.trim_end_matches('"').parse().unwrap_or(f64::NAN);
            if name == "le" && !self.bounds.contains(&bound) {
                self.bounds.push(bound);
            }
        }
    }
}

#[test]
fn a_page_is_parsed() {
    let page = Page::of(
        "# HELP a_seconds Time.\n# TYPE a_seconds histogram\na_seconds_bucket{op=\"x\",le=\"1e-04\"} 1\n\
         a_seconds_bucket{op=\"x\",le=\"+Inf\"} 2\na_seconds_sum{op=\"x\"} 3\na_seconds_count{op=\"x\"} 2\n\
         # TYPE b gauge\nb 1.5e+03\n",
    );
    let families = page.families();
    assert_eq!(families["a_seconds"].to_string(), "histogram le op");
    assert_eq!(families["a_seconds"].bounds, [0.0001, f64::INFINITY]);
    assert_eq!(families["b"].to_string(), "gauge");
    let values = [
        page.value("a_seconds", "op=\"x\""),
        page.value("b", ""),
        page.value("b", "{"),
    ];
    assert_eq!(values.map(|value| value as i64), [2, 1500, 0]);
}
