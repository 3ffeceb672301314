//! Finds proof that two members have different histories.

use metastore_proto::peerpb::{Checkpoint, History, HistoryReport, HistoryRun, LogId};

use super::chain::end_of;

/// The messages count indexes from 1, as the API does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Difference {
    #[error("they were not restored together")]
    Origin,
    #[error("one has imported the data of etcd, and the other began with an empty store")]
    Import,
    #[error("one has imported entries that etcd wrote after the other had taken over from etcd")]
    EtcdContinued,
    /// The entries below this index are not all equal.
    #[error("they have committed different entries at or before index {0}")]
    Entries(u64),
    /// Unlike `Entries`, this can be a fault of either member's apply.
    #[error("their checksums differ at index {0}")]
    Checksum(u64),
    #[error("one still leads in term {0}, and the other has committed entries of a later term")]
    Term(u64),
    #[error("they have had different leaders in term {0}")]
    Leaders(u64),
    #[error("only one of them knows the other as a member")]
    Members,
}

/// Returns how the applied entries of two members differ; none if they are equal as far as both
/// have recorded them.
pub(crate) fn find(one: &HistoryReport, other: &HistoryReport) -> Option<Difference> {
    if !is_same_origin(one.origin, other.origin) || has_other_content(one, other) {
        return Some(Difference::Origin);
    }
    let one = one.applied.as_ref()?;
    let other = other.applied.as_ref()?;
    let both_ways = [(one, other), (other, one)].into_iter();
    let began_empty = |history: &History| history.runs.first().is_some_and(|run| run.start == 0);
    if (both_ways.clone()).any(|(one, other)| one.is_imported && began_empty(other)) {
        return Some(Difference::Import);
    }
    if (both_ways.clone()).any(|(one, other)| has_etcd_continued(one, other)) {
        return Some(Difference::EtcdContinued);
    }
    let forks = both_ways.filter_map(|(one, other)| {
        let find = |run| find_other_proposal(run, other).or_else(|| find_later_term(run, other));
        one.runs.iter().find_map(find)
    });
    forks.min().map(Difference::Entries).or_else(|| {
        let find = |run| find_other_checksum(run, one, other);
        one.runs.iter().find_map(find).map(Difference::Checksum)
    })
}

/// A member without a state has no origin yet, and the first release reports none.
pub(crate) fn is_same_origin(one: Option<u64>, other: Option<u64>) -> bool {
    one.zip(other).is_none_or(|(one, other)| one == other)
}

/// Returns whether both members have a checksum of all their restored data, and these differ.
fn has_other_content(one: &HistoryReport, other: &HistoryReport) -> bool {
    !is_same_origin(one.origin_content, other.origin_content)
}

/// Returns whether `own` was restored, and the data of `other` is not from that restore.
pub(crate) fn is_restored_without(own: &HistoryReport, other: &HistoryReport) -> bool {
    let own_origin = own.origin.filter(|origin| *origin != 0);
    !is_same_origin(own_origin, other.origin) || has_other_content(own, other)
}

/// Returns the last entry that a member has applied.
pub(crate) fn last_applied(report: &HistoryReport) -> Option<LogId> {
    let run = report.applied.as_ref()?.runs.last()?;
    Some(LogId {
        term: run.term,
        index: run.end.checked_sub(1)?,
    })
}

/// What a member has at the index of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    /// It has that entry, or its report does not reach back so far.
    NotMissing,
    /// It has no entry there, or one of another term that a leader may still truncate.
    Missing,
    /// It has applied an entry of another term.
    Overwritten,
}

pub(crate) fn presence(report: &HistoryReport, entry: LogId) -> Presence {
    let Some(history) = &report.applied else {
        return Presence::NotMissing;
    };

    if let Some(run) = history.runs.iter().find(|run| entry.index < run.end) {
        if first_index(run) <= entry.index && run.term != entry.term {
            return Presence::Overwritten;
        }
        return Presence::NotMissing;
    }

    let mut terms = report.unapplied_terms.iter();
    match terms.find(|last| entry.index <= last.index) {
        Some(last) if last.term == entry.term => Presence::NotMissing,
        _ => Presence::Missing,
    }
}

/// Returns whether neither the state nor the log of a member has this entry.
pub(crate) fn lacks(report: &HistoryReport, entry: LogId) -> bool {
    presence(report, entry) != Presence::NotMissing
}

/// Returns whether `other` has a proposal of MetaStore in a term that etcd has reached in
/// `imported`. In one history, all terms of etcd come before those of MetaStore. An import has no
/// checksums that could show the difference.
fn has_etcd_continued(imported: &History, other: &History) -> bool {
    let etcd = imported.runs.first().filter(|_| imported.is_imported);
    let metastore = other.runs.iter().find(|run| run.first_proposal.is_some());
    etcd.zip(metastore)
        .is_some_and(|(etcd, metastore)| metastore.term <= etcd.term)
}

/// Returns the first index that is known to have the term of a run.
fn first_index(run: &HistoryRun) -> u64 {
    run.start.min(run.end.saturating_sub(1))
}

/// Finds an entry of a later term before the end of `run`. The terms of one history never fall.
fn find_later_term(run: &HistoryRun, other: &History) -> Option<u64> {
    let later = other.runs.partition_point(|other| other.term <= run.term);
    let index = first_index(other.runs.get(later)?);
    (index < run.end).then(|| index + 1)
}

/// Returns the run of `other` that begins at the same entry.
fn twin_of<'a>(run: &HistoryRun, other: &'a History) -> Option<&'a HistoryRun> {
    let key = |run: &HistoryRun| (run.term, run.start);
    other
        .runs
        .get(other.runs.binary_search_by_key(&key(run), key).ok()?)
}

fn find_other_proposal(run: &HistoryRun, other: &History) -> Option<u64> {
    let first = run.first_proposal?;
    let twin = twin_of(run, other)?;
    (first.end <= twin.end && twin.first_proposal != Some(first)).then_some(first.end)
}

fn find_other_checksum(run: &HistoryRun, history: &History, other: &History) -> Option<u64> {
    let twin = twin_of(run, other)?;
    let differs = |own: &Checkpoint| {
        checkpoints(twin, other).any(|other| other.end == own.end && other != *own)
    };
    checkpoints(run, history).find(differs).map(|own| own.end)
}

fn checkpoints(run: &HistoryRun, history: &History) -> impl Iterator<Item = Checkpoint> {
    let is_current = history.runs.last() == Some(run);
    let inner = is_current.then_some(&history.checkpoints);
    inner.into_iter().flatten().copied().chain([end_of(run)])
}
