//! Collects findings, with every text on one printable line.

use metastore_files::printable_line;

use super::super::report::{Finding, Kind, Level};

#[derive(Default)]
pub(super) struct Findings(Vec<Finding>);

impl Findings {
    pub(super) fn problem(&mut self, kind: Kind, fact: &str, advice: &str) {
        self.add(Level::Problem, kind, fact, Some(advice));
    }

    pub(super) fn warning(&mut self, kind: Kind, fact: &str, advice: &str) {
        self.add(Level::Warning, kind, fact, Some(advice));
    }

    pub(super) fn unknown(&mut self, kind: Kind, fact: &str) {
        self.add(Level::Unknown, kind, fact, None);
    }

    /// Adds a problem from a line that may have its own remedy after a semicolon.
    pub(super) fn explained(&mut self, kind: Kind, subject: &str, line: &str) {
        let fallback = (line, "read the log of the member");
        let (fact, mut advice) = line.split_once("; ").unwrap_or(fallback);
        // The remedy of other commands for a timeout is this one.
        if advice.contains("`metastore status`") {
            advice = "check the disk and the network of the member, or raise --command-timeout; without a quorum no password works, but --cert does";
        }
        self.problem(kind, &format!("{subject}{fact}"), advice);
    }

    pub(super) fn add(&mut self, level: Level, kind: Kind, fact: &str, advice: Option<&str>) {
        let fact = printable_line(fact).into_owned();
        // Every member reports the alarms of the cluster.
        if self.0.iter().all(|finding| finding.fact != fact) {
            self.0.push(Finding {
                level,
                kind,
                fact,
                advice: advice.map(|advice| printable_line(advice).into_owned()),
            });
        }
    }

    pub(super) fn into_sorted(mut self) -> Vec<Finding> {
        self.0.sort_by_key(|finding| (finding.level, finding.kind));
        self.0
    }
}

/// Returns an explained error without its remedy.
pub(super) fn fact_of(line: &str) -> &str {
    line.split_once("; ").map_or(line, |(fact, _)| fact)
}
