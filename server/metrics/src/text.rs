//! Prints a [`Scrape`] in the text format of Prometheus, version 0.0.4:
//! <https://prometheus.io/docs/instrumenting/exposition_formats/>.
//!
//! A number has the fewest digits that identify it, and no exponent. The bounds of buckets are
//! printed in the same way. They are label values, so another format would start new series.

use std::fmt::{self, Formatter};

use crate::histogram::HistogramSnapshot;
use crate::scrape::{Family, Kind, Scrape, Value};

/// The content type of [`Scrape::to_text`].
pub const TEXT_CONTENT_TYPE: &str = "text/plain; version=0.0.4";

impl Scrape {
    /// Returns the metrics and their series in the order in which they were added. The labels of a
    /// series are sorted by name. A metric without a series is omitted.
    pub fn to_text(&self) -> String {
        let families = self.families.iter().map(FamilyText::new);
        families.map(|family| family.to_string()).collect()
    }

    /// Does the same as `to_text`, but sorts the metrics by name and their series by label values,
    /// as etcd does.
    pub fn to_sorted_text(&self) -> String {
        let mut families: Vec<_> = self.families.iter().map(FamilyText::new).collect();
        families.sort_by_key(|text| text.family.name);
        for family in &mut families {
            family.series.sort_by(|a, b| a.labels.cmp(&b.labels));
        }
        families.iter().map(FamilyText::to_string).collect()
    }
}

/// The lines of one metric.
struct FamilyText<'a> {
    family: &'a Family,
    series: Vec<Series<'a>>,
}

struct Series<'a> {
    /// The labels, sorted by name.
    labels: Vec<Label<'a>>,
    value: &'a Value,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Label<'a> {
    name: &'a str,
    value: &'a str,
}

impl<'a> FamilyText<'a> {
    fn new(family: &'a Family) -> Self {
        let mut series = Vec::new();
        for (label_values, value) in &family.series {
            let pairs = family.labels.iter().zip(label_values);
            let mut labels: Vec<_> = pairs.map(|(name, value)| Label { name, value }).collect();
            labels.sort_unstable();
            series.push(Series { labels, value });
        }
        Self { family, series }
    }
}

impl fmt::Display for FamilyText<'_> {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        if self.series.is_empty() {
            return Ok(());
        }

        let name = self.family.name;
        let kind = match self.family.kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        };
        writeln!(out, "# HELP {name} {}", escape_help(self.family.help))?;
        writeln!(out, "# TYPE {name} {kind}")?;

        for Series { labels, value } in &self.series {
            match value {
                Value::Number(number) => writeln!(out, "{name}{} {number}", in_braces(labels))?,
                Value::Histogram(histogram) => write_histogram(out, name, labels, histogram)?,
            }
        }
        Ok(())
    }
}

/// Writes a line for each bucket, one for the sum of the values, and one for their number.
fn write_histogram(
    out: &mut Formatter<'_>,
    name: &str,
    labels: &[Label<'_>],
    histogram: &HistogramSnapshot,
) -> fmt::Result {
    // The label `le` has the upper bound of the bucket, and follows all other labels.
    let other_labels: String = labels.iter().map(|label| format!("{label},")).collect();
    for (bound, count) in &histogram.buckets {
        writeln!(out, "{name}_bucket{{{other_labels}le=\"{bound}\"}} {count}")?;
    }
    let count = histogram.count;
    writeln!(out, "{name}_bucket{{{other_labels}le=\"+Inf\"}} {count}")?;

    let labels = in_braces(labels);
    writeln!(out, "{name}_sum{labels} {}", histogram.sum)?;
    writeln!(out, "{name}_count{labels} {count}")
}

/// Returns a text such as `{a="1",b="2"}`, or an empty one if there are no labels.
fn in_braces(labels: &[Label<'_>]) -> String {
    if labels.is_empty() {
        return String::new();
    }
    let labels: Vec<_> = labels.iter().map(Label::to_string).collect();
    format!("{{{}}}", labels.join(","))
}

impl fmt::Display for Label<'_> {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        write!(out, "{}=\"{}\"", self.name, escape_label_value(self.value))
    }
}

fn escape_help(text: &str) -> String {
    text.replace('\\', r"\\").replace('\n', r"\n")
}

/// Escapes the same characters as in a help text, and also quotes.
fn escape_label_value(text: &str) -> String {
    escape_help(text).replace('"', r#"\""#)
}

#[cfg(test)]
mod tests {
    use crate::{Histogram, Scrape, report};

    fn assert_lines(text: &str, expected: &[&str]) {
        assert_eq!(text, expected.join("\n") + "\n");
    }

    fn unsorted() -> Scrape {
        let mut scrape = Scrape::default();
        let calls = [(["a", "put"], 1_u64), (["b", "get"], 2), (["a", "get"], 3)];
        report! { scrape,
            Gauge "keys" = 7_u64, "Keys.";
            Counter "calls_total" ["peer", "method"] = calls, "Calls.";
        }
        scrape
    }

    #[test]
    fn the_text_keeps_the_order_of_metrics_and_series() {
        let expected = [
            "# HELP keys Keys.",
            "# TYPE keys gauge",
            "keys 7",
            "# HELP calls_total Calls.",
            "# TYPE calls_total counter",
            r#"calls_total{method="put",peer="a"} 1"#,
            r#"calls_total{method="get",peer="b"} 2"#,
            r#"calls_total{method="get",peer="a"} 3"#,
        ];
        assert_lines(&unsorted().to_text(), &expected);
    }

    #[test]
    fn the_sorted_text_is_ordered_by_names_and_label_values() {
        let expected = [
            "# HELP calls_total Calls.",
            "# TYPE calls_total counter",
            r#"calls_total{method="get",peer="a"} 3"#,
            r#"calls_total{method="get",peer="b"} 2"#,
            r#"calls_total{method="put",peer="a"} 1"#,
            "# HELP keys Keys.",
            "# TYPE keys gauge",
            "keys 7",
        ];
        assert_lines(&unsorted().to_sorted_text(), &expected);
    }

    #[test]
    fn a_metric_without_a_series_is_omitted() {
        let mut scrape = Scrape::default();
        report! { scrape,
            Gauge "keys" = None::<u64>, "Keys.";
        }
        assert_eq!(scrape.to_text(), "");
    }

    #[test]
    fn a_histogram_has_buckets_a_sum_and_a_count() {
        let histogram = Histogram::new(0.5, 2.0, 2);
        for value in [0.25, 1.0, 3.0] {
            histogram.observe(value);
        }
        let mut scrape = Scrape::default();
        report! { scrape,
            Histogram "sync" = &histogram, "Syncs.";
            Histogram "call" ["type"] = [(["put"], &histogram)], "Calls.";
        }

        let expected = [
            "# HELP sync Syncs.",
            "# TYPE sync histogram",
            r#"sync_bucket{le="0.5"} 1"#,
            r#"sync_bucket{le="1"} 2"#,
            r#"sync_bucket{le="+Inf"} 3"#,
            "sync_sum 4.25",
            "sync_count 3",
            "# HELP call Calls.",
            "# TYPE call histogram",
            r#"call_bucket{type="put",le="0.5"} 1"#,
            r#"call_bucket{type="put",le="1"} 2"#,
            r#"call_bucket{type="put",le="+Inf"} 3"#,
            r#"call_sum{type="put"} 4.25"#,
            r#"call_count{type="put"} 3"#,
        ];
        assert_lines(&scrape.to_text(), &expected);
    }

    #[test]
    fn help_texts_and_label_values_are_escaped() {
        let mut scrape = Scrape::default();
        report! { scrape,
            Gauge "keys" ["group"] = [(["a\\n\n\"é\"\t"], 1_u64)], "a\\n\n\"é\"";
        }

        let expected = [
            r#"# HELP keys a\\n\n"é""#,
            "# TYPE keys gauge",
            "keys{group=\"a\\\\n\\n\\\"é\\\"\t\"} 1",
        ];
        assert_lines(&scrape.to_text(), &expected);
    }

    #[test]
    fn numbers_have_no_exponent() {
        for (number, expected) in [
            (0.0, "0"),
            (-1.0, "-1"),
            (1e-7, "0.0000001"),
            (1e21, "1000000000000000000000"),
        ] {
            let mut scrape = Scrape::default();
            report! { scrape,
                Gauge "a" = number, "A.";
            }
            let text = scrape.to_text();
            assert!(text.ends_with(&format!("\na {expected}\n")), "{text}");
        }
    }
}
