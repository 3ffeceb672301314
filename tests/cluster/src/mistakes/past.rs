//! Remembers what clients have seen at which time, and judges restores to a time by that.
//!
//! It has no clock, does no I/O, and knows nothing of the files of backups.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use super::step::Node;
use super::verdict::{CheckResult, Violation, require};
use super::writes::{WriteId, Writes};

/// Unix time in milliseconds. It is the real time, unless its name says that a clock has shown it.
pub(super) type Time = i64;

/// The manual lets a change get a time that is up to three seconds late.
pub(super) const PRECISION_MS: Time = 3500;
/// No change gets a time before it was sent, apart from rounding.
const ROUNDING_MS: Time = 100;

/// How a directory of backups ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    /// With the normal stop of the last process.
    Stop,
    /// It may lack the last seconds, as after a kill or in a copy.
    Unknown,
}

#[derive(Default)]
pub(super) struct Past {
    runs: Vec<Run>,
    reads: Vec<Read>,
    sent: BTreeMap<WriteId, Time>,
    clock_steps: Vec<ClockStep>,
    /// Times at which no write was recent, so that only one state is right.
    quiet_times: Vec<Time>,
}

/// The lifetime of a process.
struct Run {
    node: Node,
    from: Time,
    /// `Time::MAX` while the process runs.
    until: Time,
}

/// The response to a linearizable read.
struct Read {
    node: Node,
    time: Time,
    cluster: usize,
    writes: Writes,
}

struct ClockStep {
    node: Node,
    time: Time,
    offset_ms: Time,
}

/// A time during a process.
struct Moment<'p> {
    run: &'p Run,
    time: Time,
}

impl Past {
    /// Restarts by a supervisor count as one process.
    pub(super) fn record_start(&mut self, node: Node, time: Time) {
        if self.runs_of(node).all(|run| run.until != Time::MAX) {
            self.runs.push(Run {
                node,
                from: time,
                until: Time::MAX,
            });
        }
    }

    pub(super) fn record_end(&mut self, node: Node, time: Time) {
        if let Some(run) = self.runs.iter_mut().rfind(|run| run.node == node) {
            run.until = run.until.min(time);
        }
    }

    pub(super) fn record_read(&mut self, node: Node, time: Time, cluster: usize, writes: Writes) {
        self.reads.push(Read {
            node,
            time,
            cluster,
            writes,
        });
    }

    pub(super) fn record_sent(&mut self, write: WriteId, time: Time) {
        self.sent.insert(write, time);
    }

    pub(super) fn record_clock_step(&mut self, node: Node, time: Time, offset_ms: Time) {
        self.clock_steps.push(ClockStep {
            node,
            time,
            offset_ms,
        });
    }

    pub(super) fn record_quiet_time(&mut self, time: Time) {
        self.quiet_times.push(time);
    }

    /// Returns what the clock of a node has shown at the quiet times.
    pub(super) fn shown_quiet_times(&self, node: Node) -> Vec<Time> {
        let times = self.quiet_times.iter();
        times
            .map(|time| time + self.offset_at(node, *time))
            .collect()
    }

    /// Counts the starts and the steps of the clock of a node.
    pub(super) fn count_disruptions(&self, node: Node) -> usize {
        let steps = self.clock_steps.iter().filter(|step| step.node == node);
        self.runs_of(node).count() + steps.count()
    }

    /// Returns what the last process of a node has served, if it had time to begin its backups.
    pub(super) fn last_served(&self, node: Node) -> Option<&Writes> {
        let run = self.runs_of(node).last()?;
        if !self.had_served(run, run.until) {
            return None;
        }
        self.reads_of(run).last().map(|read| &read.writes)
    }

    /// Returns the quiet times between reads of the last process of a node, as its clock has shown
    /// them. Those near a step of the clock, or near times that it has repeated, are left out.
    pub(super) fn confirmable_times(&self, node: Node) -> Vec<Time> {
        let Some(run) = self.runs_of(node).last() else {
            return Vec::new();
        };
        let mut times = Vec::new();
        for &time in &self.quiet_times {
            let shown = time + self.offset_at(node, time);
            let has_served = self.had_served(run, time) && self.is_undisturbed(run, time);
            let moments = self.find_moments(node, shown, PRECISION_MS);
            let is_unique = moments.iter().all(|moment| moment.time == time);
            if has_served && self.is_steady(node, time) && is_unique {
                times.push(shown);
            }
        }
        times
    }

    /// Judges the writes that the backups of a node restore for a time of its clock.
    pub(super) fn check_restore(
        &self,
        node: Node,
        shown: Time,
        found: &Writes,
        ending: Ending,
    ) -> CheckResult {
        let exact = self.find_moments(node, shown, 0);
        let near = self.find_moments(node, shown, PRECISION_MS);
        let moments = if exact.is_empty() { &near } else { &exact };
        require(!moments.is_empty(), Violation::UnobservedTime(node))?;

        // A process sees its clock repeat a time. But it may have no record of an earlier process,
        // and its last seconds may be missing from the files.
        let is_right = moments.iter().any(|moment| {
            let mut repetitions = exact.iter().filter(|other| {
                other.run.from == moment.run.from
                    && self.had_served(other.run, other.time)
                    && self.is_steady(node, other.time)
                    && (other.time < moment.time || self.is_recorded(other, ending))
            });
            self.is_state_at(moment, found)
                && repetitions.all(|other| self.is_state_at(other, found))
        });
        require(is_right, Violation::WrongTime(node))
    }

    /// Finds the moments at which a process saw this time, or had seen one within the tolerance.
    fn find_moments(&self, node: Node, shown: Time, tolerance_ms: Time) -> Vec<Moment<'_>> {
        let steps = self.clock_steps.iter().filter(|step| step.node == node);
        let mut moments = Vec::new();
        for offset_ms in steps.map(|step| step.offset_ms).chain([0]) {
            let time = shown - offset_ms;
            let is_shown = (time - tolerance_ms..=time + tolerance_ms)
                .any(|near| self.offset_at(node, near) == offset_ms);
            for run in self.runs_of(node) {
                let lifetime = run.from..=run.until.saturating_add(tolerance_ms);
                if is_shown && lifetime.contains(&time) {
                    moments.push(Moment { run, time });
                }
            }
        }
        moments
    }

    /// Returns whether the backups certainly go on beyond a moment.
    fn is_recorded(&self, moment: &Moment<'_>, ending: Ending) -> bool {
        let run = moment.run;
        let is_last = self.runs_of(run.node).all(|other| other.from <= run.from);
        ending == Ending::Stop && is_last && moment.time + PRECISION_MS <= run.until
    }

    fn is_state_at(&self, moment: &Moment<'_>, found: &Writes) -> bool {
        let mut sent_times = found.iter().filter_map(|write| self.sent.get(write));
        let has_later_write = sent_times.any(|sent| *sent > moment.time + ROUNDING_MS);
        !has_later_write && found.is_superset(&self.settled_writes(moment))
    }

    /// Returns the writes that the cluster of a process certainly had, and not only for a moment.
    fn settled_writes(&self, moment: &Moment<'_>) -> Writes {
        let settled_time = moment.time - PRECISION_MS;
        let earlier = self
            .reads_of(moment.run)
            .rfind(|read| read.time <= moment.time);
        let later = self
            .reads_of(moment.run)
            .find(|read| read.time > moment.time);
        let Some(own) = earlier.or(later) else {
            return Writes::new();
        };
        let mut of_cluster = self.reads.iter().filter(|read| read.cluster == own.cluster);
        let Some(settled) = of_cluster.rfind(|read| read.time <= settled_time) else {
            return Writes::new();
        };

        // The cluster may have lost writes since then. The checker judges that.
        let mut writes = settled.writes.clone();
        for read in earlier.into_iter().chain(later) {
            if read.time > settled_time {
                writes = &writes & &read.writes;
            }
        }
        writes
    }

    /// Returns whether a process had served long enough before a time to have begun its backups.
    fn had_served(&self, run: &Run, time: Time) -> bool {
        self.reads_of(run)
            .any(|read| read.time <= time - PRECISION_MS)
    }

    /// Returns whether a process has answered before and after a time, and has missed nothing.
    fn is_undisturbed(&self, run: &Run, time: Time) -> bool {
        let Some(earlier) = self.reads_of(run).rfind(|read| read.time <= time) else {
            return false;
        };
        let Some(later) = self.reads_of(run).find(|read| read.time > time) else {
            return false;
        };

        let has_missed_write = self
            .sent
            .values()
            .any(|sent| (earlier.time + 1..time).contains(sent));
        let mut starts_and_ends = self.runs.iter().flat_map(|run| [run.from, run.until]);
        let may_lack_quorum = starts_and_ends.any(|at| (earlier.time..later.time).contains(&at));
        !has_missed_write && !may_lack_quorum
    }

    /// Returns whether no step of the clock is nearer to a time than the precision.
    fn is_steady(&self, node: Node, time: Time) -> bool {
        let mut steps = self.clock_steps.iter().filter(|step| step.node == node);
        steps.all(|step| (step.time - time).abs() > PRECISION_MS)
    }

    fn offset_at(&self, node: Node, time: Time) -> Time {
        let mut steps = self.clock_steps.iter();
        let last = steps.rfind(|step| step.node == node && step.time <= time);
        last.map_or(0, |step| step.offset_ms)
    }

    fn runs_of(&self, node: Node) -> impl Iterator<Item = &Run> {
        self.runs.iter().filter(move |run| run.node == node)
    }

    fn reads_of(&self, run: &Run) -> impl DoubleEndedIterator<Item = &Read> {
        let node = run.node;
        let lifetime = run.from..=run.until;
        let reads = self.reads.iter();
        reads.filter(move |read| read.node == node && lifetime.contains(&read.time))
    }
}
