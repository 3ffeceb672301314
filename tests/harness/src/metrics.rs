//! Metrics in Prometheus' text format.

use anyhow::{Result, ensure};

#[derive(Clone, Debug)]
pub struct Metrics {
    text: String,
}

impl Metrics {
    pub fn new(text: String) -> Self {
        Self { text }
    }

    /// Requests `/metrics` of a member.
    pub async fn scrape(url: &str) -> Result<Self> {
        Ok(Self::new(crate::http::get(url, "/metrics").await?.body))
    }

    /// Returns the sum of the samples of `name`, or an error if there are none.
    pub fn value(&self, name: &str) -> Result<f64> {
        ensure!(self.has(name), "there is no metric {name}");
        Ok(self.sum(name, &[]))
    }

    /// Returns the sum of the samples of `name` with all these labels, or 0 if there are none.
    pub fn sum(&self, name: &str, labels: &[(&str, &str)]) -> f64 {
        self.samples(name)
            .filter(|(sample_labels, _)| {
                labels
                    .iter()
                    .all(|(label, value)| has_label(sample_labels, label, value))
            })
            .map(|(_, value)| value)
            .sum()
    }

    /// Returns whether `name` has any sample.
    pub fn has(&self, name: &str) -> bool {
        self.samples(name).next().is_some()
    }

    /// Returns the lines of `name`, for messages.
    pub fn lines(&self, name: &str) -> String {
        let lines: Vec<&str> = self
            .text
            .lines()
            .filter(|line| line.starts_with(name))
            .collect();
        lines.join("\n")
    }

    fn samples<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a str, f64)> {
        self.text.lines().filter_map(move |line| {
            let rest = line.strip_prefix(name)?;
            let (labels, value) = match rest.strip_prefix('{') {
                Some(rest) => rest.rsplit_once('}')?,
                None => ("", rest.strip_prefix(' ')?),
            };
            Some((labels, value.trim().parse().ok()?))
        })
    }
}

fn has_label(labels: &str, label: &str, value: &str) -> bool {
    let expected = format!("{label}=\"{value}\"");
    labels
        .match_indices(&expected)
        .any(|(index, _)| index == 0 || labels.as_bytes()[index - 1] == b',')
}

#[cfg(test)]
mod tests {
    use super::Metrics;

    #[test]
    fn samples_are_summed_by_name_and_labels() {
        let metrics = Metrics::new(
            "# HELP a_total help\na_total{x=\"1\",y=\"2\"} 3\na_total{x=\"1\",y=\"3\"} 4\na_total_more 9\nb 5e+00\n"
                .to_owned(),
        );
        assert_eq!(metrics.sum("a_total", &[]), 7.0);
        assert_eq!(metrics.sum("a_total", &[("y", "3")]), 4.0);
        assert_eq!(metrics.sum("a_total", &[("y", "4")]), 0.0);
        assert_eq!(metrics.sum("b", &[]), 5.0);
        assert!(!metrics.has("a"));
    }
}
