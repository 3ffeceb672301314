//! Selects the figures that are recorded in the repository: those that have a goal, and those that
//! `figures.json` lists for the pages. All other figures are only printed.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::loads::Load;
use crate::record::Measurement;

/// The names of figures, by the name of their load.
type FiguresByLoad = BTreeMap<String, Vec<String>>;

#[derive(Deserialize)]
pub(crate) struct PublishedFigures {
    /// The figures in the tables of `docs/performance.md`.
    summary: FiguresByLoad,
    /// The figures to which the text of another page refers.
    cited: FiguresByLoad,
}

impl PublishedFigures {
    pub(crate) fn parse() -> Result<Self> {
        serde_json::from_str(include_str!("../figures.json")).context("figures.json")
    }

    /// Returns the published part of a measurement, or none if its load has no published figure in
    /// a cluster of this size.
    pub(crate) fn select(
        &self,
        load: &Load,
        members: usize,
        measurement: &Measurement,
    ) -> Option<Measurement> {
        let goals = load.goals.iter().filter(|goal| goal.is_for(members));
        let mut names: Vec<&str> = goals.map(|goal| goal.figure).collect();
        for list in [&self.summary, &self.cited] {
            if let Some(listed) = list.get(load.name) {
                names.extend(listed.iter().map(String::as_str));
            }
        }
        if names.is_empty() {
            return None;
        }

        let mut published = measurement.clone();
        for sample in published.samples.values_mut().flatten() {
            sample
                .figures
                .retain(|name, _| names.contains(&name.as_str()));
        }
        Some(published)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Target;
    use crate::loads::LOADS;
    use crate::sample::Sample;

    fn find_load(name: &str) -> Option<&'static Load> {
        LOADS.iter().find(|load| load.name == name)
    }

    #[test]
    fn each_listed_load_exists() {
        let figures = PublishedFigures::parse().expect("a valid list");
        for name in figures.summary.keys().chain(figures.cited.keys()) {
            assert!(find_load(name).is_some(), "no load is named {name}");
        }
    }

    #[test]
    fn only_figures_with_a_goal_or_a_page_are_kept() {
        let mut sample = Sample::default();
        for name in ["busy_to_quiet", "disk_mib", "p50", "p99", "p99.9"] {
            sample.set(name, 1.0);
        }
        let measurement = Measurement {
            samples: BTreeMap::from([(Target::MetaStore, vec![sample])]),
            ..Measurement::default()
        };
        let load = find_load("puts during compaction of 1 M revisions").expect("a load");
        let figures = PublishedFigures::parse().expect("a valid list");

        let published = figures.select(load, 1, &measurement).expect("published");

        let sample = &published.samples[&Target::MetaStore][0];
        let names: Vec<&str> = sample.figures.keys().map(String::as_str).collect();
        assert_eq!(names, ["busy_to_quiet", "p99", "p99.9"]);
    }
}
