//! Collects the findings of `metastore status`, which are the lines that report a problem, a
//! warning, or something that could not be observed. Their texts can come from a server, so each is
//! escaped to one printable line.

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

    /// Adds a note that something could not be observed.
    pub(super) fn unknown(&mut self, kind: Kind, fact: &str) {
        self.add(Level::Unknown, kind, fact, None);
    }

    /// Adds a problem from the text of an error, which may have a remedy after a semicolon.
    /// `subject` is put before the fact.
    pub(super) fn explained(&mut self, kind: Kind, subject: &str, line: &str) {
        let fallback = (line, "read the log of the member");
        let (fact, mut advice) = line.split_once("; ").unwrap_or(fallback);
        // The usual remedy for a timeout is to run `metastore status`, which the user has just
        // done.
        if advice.contains("`metastore status`") {
            advice = "check the disk and the network of the member, or raise --command-timeout; without a quorum no password works, but --cert does";
        }
        self.problem(kind, &format!("{subject}{fact}"), advice);
    }

    pub(super) fn add(&mut self, level: Level, kind: Kind, fact: &str, advice: Option<&str>) {
        let fact = printable_line(fact).into_owned();
        // A fact is added only once, because every member reports the alarms of the cluster.
        if self.0.iter().all(|finding| finding.fact != fact) {
            self.0.push(Finding {
                level,
                kind,
                fact,
                advice: advice.map(|advice| printable_line(advice).into_owned()),
            });
        }
    }

    /// Returns the findings, the most urgent first.
    pub(super) fn into_sorted(mut self) -> Vec<Finding> {
        self.0.sort_by_key(|finding| (finding.level, finding.kind));
        self.0
    }
}

/// Returns the text of an error without the remedy that follows its semicolon.
pub(super) fn fact_of(line: &str) -> &str {
    line.split_once("; ").map_or(line, |(fact, _)| fact)
}
