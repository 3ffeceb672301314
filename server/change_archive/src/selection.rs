//! Selects the history and the archive that have the target of a restore, or explains what can be
//! restored instead. It works on the [`Coverage`] of one or several archives, and does no I/O.
//!
//! Guarantees that each time of a [`Window`] can be selected, and that a target which several
//! histories have is an error unless the user names one.

use anyhow::{anyhow, bail, ensure};

use crate::coverage::{Branch, Coverage};
use crate::timeline::Span;
use crate::timestamp::format_time;
use crate::windows::unambiguous_times;

/// The point up to which a restore applies the changes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum RecoveryTarget {
    /// The last archived change.
    #[default]
    End,
    /// This revision, inclusive.
    Revision(i64),
    /// This time, as Unix time in milliseconds.
    Time(i64),
}

/// The state that a user asks for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Target {
    pub point: RecoveryTarget,
    /// The number of a history, from 1.
    pub history: Option<usize>,
}

/// A part of a history: one branch of one archive. A directory of backups has several archives.
#[derive(Debug, Clone, Copy)]
pub struct Part<'c> {
    /// The position of the archive in the caller's list.
    pub archive: usize,
    pub coverage: &'c Coverage,
    /// The position of the branch in the coverage.
    pub branch: usize,
}

impl<'c> Part<'c> {
    pub fn branch(&self) -> &'c Branch {
        &self.coverage.branches[self.branch]
    }
}

/// Times without a gap between them, as Unix time in milliseconds. Both ends can be restored.
#[derive(Debug, Clone, Copy)]
pub struct Window<'c> {
    pub from_ms: i64,
    pub until_ms: i64,
    /// The revision at the end of the window. It is only an upper bound if the span continues with
    /// ambiguous times, which the clock has shown twice with different revisions.
    pub revision: i64,
    pub part: Part<'c>,
    /// The position in the branch of the span from which the window was cut.
    span: usize,
}

impl Window<'_> {
    /// Returns the first time of the window that a message names. That is its first whole second,
    /// if it has one: Kubernetes drops the fraction of a time, and so would move the exact
    /// beginning into the gap before it.
    fn first_named_ms(&self) -> i64 {
        let second_ms = self.from_ms.saturating_add(999) / 1000 * 1000;
        if (self.from_ms..=self.until_ms).contains(&second_ms) {
            return second_ms;
        }
        self.from_ms
    }
}

/// One history, as a sequence of branches of which each continues the one before it.
#[derive(Debug)]
pub struct History<'c> {
    /// A history has at least one part.
    pub parts: Vec<Part<'c>>,
    /// Whether a restore has ended this history, so that its end is not the newest state.
    pub is_superseded: bool,
}

impl<'c> History<'c> {
    /// Returns the histories of a single archive.
    pub fn all_in(coverage: &'c Coverage) -> Vec<Self> {
        let history = |branch| Self {
            parts: vec![Part {
                archive: 0,
                coverage,
                branch,
            }],
            is_superseded: false,
        };
        (0..coverage.branches.len()).map(history).collect()
    }

    /// Returns the times that can be restored, in the order in which they were observed.
    pub fn windows(&self) -> Vec<Window<'c>> {
        // `times` has one element for each span, in the same order as the loops below.
        let mut times = unambiguous_times(&self.spans()).into_iter();
        let mut windows = Vec::new();

        for part in &self.parts {
            for (position, span) in part.branch().spans.iter().enumerate() {
                for range in times.next().unwrap_or_default() {
                    let has_changed = span.first_change_ms.is_some_and(|at| at <= *range.end());
                    let revision = if has_changed {
                        span.last_revision
                    } else {
                        span.first_revision
                    };
                    windows.push(Window {
                        from_ms: *range.start(),
                        until_ms: *range.end(),
                        revision,
                        part: *part,
                        span: position,
                    });
                }
            }
        }
        windows
    }

    fn spans(&self) -> Vec<Span> {
        let spans = self.parts.iter().flat_map(|part| &part.branch().spans);
        spans.copied().collect()
    }

    fn describe(&self, number: usize) -> String {
        let end = self.parts.last().map(Part::branch);
        let revision = end.map_or(0, |branch| branch.last_revision);
        let time = format_time(end.map_or(0, |branch| branch.end_ms));
        format!("history {number} ends at {time} with revision {revision}")
    }
}

/// The place at which a target was found.
#[derive(Debug, Clone, Copy)]
pub struct Selection<'c> {
    /// The number of the history that has the target, from 1.
    pub history: usize,
    pub part: Part<'c>,
    /// If the target is a time, the position in the branch of the span that has it.
    pub(crate) span: Option<usize>,
}

/// Returns the newest part that has the target.
///
/// # Errors
/// No history has the target, or several have it. The message has one line, and names what can be
/// restored.
pub fn select<'c>(histories: &[History<'c>], target: Target) -> anyhow::Result<Selection<'c>> {
    ensure!(!histories.is_empty(), "no changes are kept");

    let mut allowed = Vec::from_iter((1..).zip(histories));
    if let Some(wanted) = target.history {
        allowed.retain(|(number, _)| *number == wanted);
        ensure!(
            !allowed.is_empty(),
            "there is no history {wanted}: {}",
            describe_all(histories, 1..=histories.len())
        );
    }

    let found = allowed.iter();
    let found = found.filter_map(|(number, history)| find(history, *number, target));
    let found = Vec::from_iter(found);
    let allowed = Vec::from_iter(allowed.into_iter().map(|(_, history)| history));

    match (found.as_slice(), target.point) {
        ([selection], _) => Ok(*selection),
        ([], RecoveryTarget::Time(time)) => Err(explain_missing_time(&allowed, time)),
        ([], RecoveryTarget::Revision(revision)) => {
            Err(explain_missing_revision(&allowed, revision))
        }
        (_, point) => {
            let what = match point {
                RecoveryTarget::End => "a newest state".to_owned(),
                RecoveryTarget::Revision(revision) => format!("revision {revision}"),
                RecoveryTarget::Time(time) => format!("a state at {}", format_time(time)),
            };
            bail!(
                "{} histories have {what}, as after a member has returned with older or no data: \
                 choose one with --history, or name a revision or a time that only one has; {}",
                found.len(),
                describe_all(histories, found.iter().map(|selection| selection.history))
            )
        }
    }
}

/// Returns the newest part of one history that has the target.
fn find<'c>(history: &History<'c>, number: usize, target: Target) -> Option<Selection<'c>> {
    let mut span = None;
    let part = match target.point {
        // The end of a superseded history is not the newest state, so it is selected only if the
        // user names that history.
        RecoveryTarget::End if history.is_superseded && target.history.is_none() => return None,
        RecoveryTarget::End => *history.parts.last()?,
        RecoveryTarget::Revision(revision) => *history.parts.iter().rfind(|part| {
            // A revision that several branches share is found only in the first of them, unless the
            // user has named a history.
            let first = match target.history {
                Some(_) => part.coverage.snapshot,
                None => part.branch().first_revision,
            };
            (first..=part.branch().last_revision).contains(&revision)
        })?,
        RecoveryTarget::Time(time) => {
            let mut windows = history.windows().into_iter();
            let window = windows.rfind(|one| (one.from_ms..=one.until_ms).contains(&time))?;
            span = Some(window.span);
            window.part
        }
    };

    Some(Selection {
        history: number,
        part,
        span,
    })
}

fn describe_all(histories: &[History<'_>], numbers: impl Iterator<Item = usize>) -> String {
    let texts = numbers.map(|number| histories[number - 1].describe(number));
    Vec::from_iter(texts).join(", ")
}

fn explain_missing_time(histories: &[&History<'_>], time_ms: i64) -> anyhow::Error {
    let mut spans = histories.iter().flat_map(|history| history.spans());
    let time = format_time(time_ms);
    let cause = if spans.any(|span| (span.from_ms..=span.until_ms).contains(&time_ms)) {
        format!("the clock has shown {time} more than once, with different states")
    } else {
        format!("no archiver has confirmed the state at {time}")
    };

    let windows = Vec::from_iter(histories.iter().flat_map(|history| history.windows()));
    let ends = windows.iter().map(|window| window.until_ms);
    let before = ends.filter(|end| *end < time_ms).max().map(format_time);
    let later = windows.iter().filter(|window| window.from_ms > time_ms);
    let after = later.map(Window::first_named_ms).min().map(format_time);

    let advice = match (before, after) {
        (Some(before), Some(after)) => format!(
            "the nearest times that can be restored are {before} and {after}, and a revision can \
             be restored also in a gap"
        ),
        (Some(before), None) => format!(
            "the nearest time that can be restored is {before}, and an archiver that still runs \
             records idle time once a minute"
        ),
        (None, Some(after)) => format!(
            "the nearest time that can be restored is {after}, and an earlier one needs an \
             earlier snapshot with its archive"
        ),
        (None, None) => "no time can be restored: name a revision, or no target".to_owned(),
    };
    anyhow!("{cause}; {advice}")
}

fn explain_missing_revision(histories: &[&History<'_>], revision: i64) -> anyhow::Error {
    let parts = histories.iter().flat_map(|history| &history.parts);
    let ends = parts.clone().map(|part| part.branch().last_revision);
    let before = ends.filter(|end| *end < revision).max();
    let starts = parts.map(|part| part.coverage.snapshot);
    let after = starts.filter(|start| *start > revision).min();

    match (before, after) {
        (Some(before), Some(after)) => anyhow!(
            "revision {revision} is not kept; the nearest ones that can be restored are {before} \
             and {after}"
        ),
        (Some(before), None) => anyhow!("changes are kept up to revision {before} only"),
        (None, Some(after)) => {
            anyhow!("the snapshot has revision {after} already: take an earlier one")
        }
        (None, None) => anyhow!("revision {revision} is not kept"),
    }
}
