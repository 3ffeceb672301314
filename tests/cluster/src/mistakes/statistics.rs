//! Counts what the sequences have reached.

use std::collections::BTreeMap;

/// Counts by topic and name.
#[derive(Debug, Default)]
pub(super) struct Statistics(BTreeMap<&'static str, BTreeMap<String, usize>>);

impl Statistics {
    pub(super) fn count(&mut self, topic: &'static str, name: impl Into<String>) {
        *self.counter(topic, name.into()) += 1;
    }

    pub(super) fn merge(&mut self, other: Self) {
        for (topic, counts) in other.0 {
            for (name, count) in counts {
                *self.counter(topic, name) += count;
            }
        }
    }

    /// Returns a line for each topic.
    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(topic, counts)| {
            let counts: Vec<_> = counts
                .iter()
                .map(|(name, count)| format!("{name} {count}"))
                .collect();
            format!("{topic}: {}", counts.join(", "))
        })
    }

    fn counter(&mut self, topic: &'static str, name: String) -> &mut usize {
        self.0.entry(topic).or_default().entry(name).or_default()
    }
}
