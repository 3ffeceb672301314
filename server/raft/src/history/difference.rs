//! Compares the history reports of two members, and finds proof that their histories differ. This
//! module does no I/O.
//!
//! A report lists the applied entries as runs. A run covers consecutive entries of one term, from
//! `start` to before `end`, and has a checksum of them. It also has the checksum of its first
//! *proposal*, which is an entry with a random number that no other history has. A *checkpoint* is
//! the checksum of a run up to some index.

use metastore_proto::peerpb::{Checkpoint, History, HistoryReport, HistoryRun, LogId};

use super::chain::end_of;

/// How the histories of two members differ. The messages count indexes from 1, as the API does.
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
    /// The checksums of the entries below this index differ. Unlike `Entries`, the cause can also
    /// be that one of the members has applied an entry wrongly.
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

    // The report of an earlier version has no applied history, so only its origin is compared.
    let one = one.applied.as_ref()?;
    let other = other.applied.as_ref()?;
    if has_imported_alone(one, other) || has_imported_alone(other, one) {
        return Some(Difference::Import);
    }
    if has_etcd_continued(one, other) || has_etcd_continued(other, one) {
        return Some(Difference::EtcdContinued);
    }

    let forks = [find_fork(one, other), find_fork(other, one)];
    if let Some(index) = forks.into_iter().flatten().min() {
        return Some(Difference::Entries(index));
    }

    let mut runs = one.runs.iter();
    let index = runs.find_map(|run| find_other_checksum(run, one, other))?;
    Some(Difference::Checksum(index))
}

/// Returns false only if both origins are known and differ. A member that has applied nothing
/// reports no origin, not even 0, and neither does the first release of MetaStore.
pub(crate) fn is_same_origin(one: Option<u64>, other: Option<u64>) -> bool {
    one.zip(other).is_none_or(|(one, other)| one == other)
}

/// Returns whether both members have a checksum of all their restored data, and these differ. The
/// origin itself covers only a part of that data.
fn has_other_content(one: &HistoryReport, other: &HistoryReport) -> bool {
    !is_same_origin(one.origin_content, other.origin_content)
}

/// Returns whether `own` was restored, and the data of `other` is not from that restore.
pub(crate) fn is_restored_without(own: &HistoryReport, other: &HistoryReport) -> bool {
    // The origin 0 means that the cluster was not restored.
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
    /// The member has that entry, or its report cannot tell: it does not reach back so far, or
    /// comes from an earlier version, which reports no history.
    NotMissing,
    /// The member has no entry there, or one of another term that a leader may still truncate.
    Missing,
    /// The member has applied an entry of another term there.
    Overwritten,
}

/// Returns whether the member that has sent `report` has `entry`, in its state or in its log.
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

    // The entry is not applied. For the rest of the log, the report has the last entry of each
    // term.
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

/// Returns whether `imported` has begun with the data of etcd, and `other` with an empty store.
fn has_imported_alone(imported: &History, other: &History) -> bool {
    let began_empty = other.runs.first().is_some_and(|run| run.start == 0);
    imported.is_imported && began_empty
}

/// Returns whether `other` has a proposal of MetaStore in a term that etcd has reached in
/// `imported`. In one history, all terms of etcd come before those of MetaStore. An import has no
/// checksums that could show the difference.
fn has_etcd_continued(imported: &History, other: &History) -> bool {
    if !imported.is_imported {
        return false;
    }
    let Some(etcd) = imported.runs.first() else {
        return false;
    };
    let metastore = other.runs.iter().find(|run| run.first_proposal.is_some());
    metastore.is_some_and(|metastore| metastore.term <= etcd.term)
}

/// Returns an index, counted from 1, at or before which `other` has other entries than `history`.
fn find_fork(history: &History, other: &History) -> Option<u64> {
    let mut runs = history.runs.iter();
    runs.find_map(|run| find_other_proposal(run, other).or_else(|| find_later_term(run, other)))
}

/// Returns the first index that is known to have the term of a run. A run without entries tells the
/// term of the entry before it.
fn first_index(run: &HistoryRun) -> u64 {
    run.start.min(run.end.saturating_sub(1))
}

/// Returns the index, counted from 1, of an entry that has a later term in `other`, although it is
/// before the end of `run`. The terms of one history never fall.
fn find_later_term(run: &HistoryRun, other: &History) -> Option<u64> {
    let later = other.runs.partition_point(|other| other.term <= run.term);
    let index = first_index(other.runs.get(later)?);
    (index < run.end).then(|| index + 1)
}

/// Returns the run of `other` that begins at the same entry.
fn matching_run<'a>(run: &HistoryRun, other: &'a History) -> Option<&'a HistoryRun> {
    let key = |run: &HistoryRun| (run.term, run.start);
    let position = other.runs.binary_search_by_key(&key(run), key).ok()?;
    other.runs.get(position)
}

/// Returns the index, counted from 1, of the first proposal of `run`, if the matching run of
/// `other` reaches that index and has another first proposal.
fn find_other_proposal(run: &HistoryRun, other: &History) -> Option<u64> {
    let first = run.first_proposal?;
    let matching = matching_run(run, other)?;
    if first.end > matching.end || matching.first_proposal == Some(first) {
        return None;
    }
    Some(first.end)
}

/// Returns the end of the first checkpoint that `run` of `history` shares with the matching run of
/// `other`, and at which their checksums differ.
fn find_other_checksum(run: &HistoryRun, history: &History, other: &History) -> Option<u64> {
    let matching = matching_run(run, other)?;
    let differs = |own: &Checkpoint| {
        checkpoints(matching, other).any(|other| other.end == own.end && other != *own)
    };
    checkpoints(run, history).find(differs).map(|own| own.end)
}

/// Returns the checkpoints of a run, including its end. Only the current run has earlier ones.
fn checkpoints(run: &HistoryRun, history: &History) -> impl Iterator<Item = Checkpoint> {
    let is_current = history.runs.last() == Some(run);
    let earlier = if is_current {
        history.checkpoints.as_slice()
    } else {
        &[]
    };
    earlier.iter().copied().chain([end_of(run)])
}
