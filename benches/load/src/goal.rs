//! The goals of loads: bounds on MetaStore's figures, or on their ratio to etcd's in the same run.

use crate::cluster::Target;
use crate::record::{self, Samples};

/// A bound on one figure.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Goal {
    pub(crate) figure: &'static str,
    /// Whether the bound is for the ratio to etcd's figure, and not for MetaStore's figure.
    ratio: bool,
    bound: f64,
    /// Whether the bound is the minimum, and not the maximum.
    at_least: bool,
    /// The only size of clusters that has this goal.
    members: Option<usize>,
}

pub(crate) const fn ratio_at_most(figure: &'static str, bound: f64) -> Goal {
    Goal {
        figure,
        ratio: true,
        bound,
        at_least: false,
        members: None,
    }
}

pub(crate) const fn ratio_at_least(figure: &'static str, bound: f64) -> Goal {
    Goal {
        at_least: true,
        ..ratio_at_most(figure, bound)
    }
}

pub(crate) const fn metastore_at_most(figure: &'static str, bound: f64) -> Goal {
    Goal {
        ratio: false,
        ..ratio_at_most(figure, bound)
    }
}

pub(crate) const fn metastore_at_least(figure: &'static str, bound: f64) -> Goal {
    Goal {
        ratio: false,
        ..ratio_at_least(figure, bound)
    }
}

impl Goal {
    /// Limits the goal to clusters of one size.
    pub(crate) const fn with_members(self, members: usize) -> Self {
        Self {
            members: Some(members),
            ..self
        }
    }

    /// Returns whether clusters of this size have the goal.
    pub(crate) fn is_for(&self, members: usize) -> bool {
        self.members.is_none_or(|only| only == members)
    }

    /// A row of the table of goals; none when the figure was not measured.
    pub(crate) fn row(&self, load: &str, samples: &Samples) -> Option<String> {
        let metastore = record::figure(samples, Target::MetaStore, self.figure)?;
        let value = if self.ratio {
            metastore / record::figure(samples, Target::Etcd, self.figure)?
        } else {
            metastore
        };
        let (Self { figure, bound, .. }, sign) = (self, if self.at_least { ">=" } else { "<=" });
        let unit = if self.ratio { ", ratio to etcd" } else { "" };
        let reached = if self.holds(value) { "yes" } else { "**no**" };
        Some(format!(
            "| {load} | {figure}{unit} | {sign} {bound} | {value:.2} | {reached} |\n"
        ))
    }

    fn holds(&self, value: f64) -> bool {
        if self.at_least {
            value >= self.bound
        } else {
            value <= self.bound
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::sample::Sample;

    #[test]
    fn a_goal_is_judged_by_the_medians_of_the_run() {
        let sample = |rate: f64| {
            let mut sample = Sample::default();
            sample.set("rate", rate);
            sample
        };
        let samples = BTreeMap::from([
            (Target::Etcd, vec![sample(10.0), sample(99.0), sample(11.0)]),
            (Target::MetaStore, vec![sample(22.0)]),
        ]);
        let row = |goal: Goal| goal.row("put", &samples);
        assert_eq!(
            row(ratio_at_least("rate", 2.0)).as_deref(),
            Some("| put | rate, ratio to etcd | >= 2 | 2.00 | yes |\n")
        );
        assert_eq!(
            row(metastore_at_most("rate", 21.5)).as_deref(),
            Some("| put | rate | <= 21.5 | 22.00 | **no** |\n")
        );
        assert_eq!(row(ratio_at_most("p50", 1.0)), None);
    }
}
