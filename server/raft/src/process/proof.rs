//! Decides which of two processes with the same member id runs on the copy that must stop. This
//! module does no I/O.
//!
//! The original is the process that answers at the member's registered peer URLs. A stand-in is a
//! process that another member has accepted while none answered there.

use metastore_proto::peerpb::{LogId, Original, Process};

use crate::history::difference::{Presence, presence};

/// How far the log and the state of this process reach.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Progress {
    /// The last entry of the log.
    pub(crate) last: Option<LogId>,
    /// The index after the last entry that the log or the state includes.
    pub(crate) end: u64,
    /// The term of the vote.
    pub(crate) term: u64,
}

/// Returns whether this process is a needless copy of the original. It is not if it has later
/// entries: the member has then moved here, and the process at the registered URLs is the older
/// copy.
pub(crate) fn is_copy(own: Progress, original: &Original) -> bool {
    // Terms alone can mislead, because an older copy that has followed a leader since also has a
    // later term. If the original lacks the last entry of this process (`Missing`), that entry may
    // be committed, even if this process has not recorded that. So this process continues. That
    // does not hold once the original has applied another entry in its place. This process could
    // then only wait to displace the original, so the last entries decide below.
    if let Some(history) = &original.history
        && own
            .last
            .is_some_and(|entry| presence(history, entry) == Presence::Missing)
    {
        return false;
    }

    let position = |id: LogId| (id.term, id.index);
    original.last.map(position) >= own.last.map(position)
}

/// Returns the index of an entry that the stand-in has synced under this member's id, and that this
/// process has never had.
pub(crate) fn find_lost_index(own: Progress, stand_in: &Process) -> Option<u64> {
    let synced = stand_in.synced?;
    // Nothing is lost if this process reaches as far as the stand-in. A loss is also unproven if
    // this process has voted in a later term: the stand-in may have been an earlier run with this
    // very directory, whose entries the leader of that term has truncated.
    if own.term > synced.term || synced.index < own.end {
        return None;
    }
    Some(synced.index)
}

#[cfg(test)]
mod tests {
    use metastore_proto::peerpb::{History, HistoryReport, HistoryRun};

    use super::*;

    const OWN: Progress = Progress {
        last: Some(LogId { term: 3, index: 9 }),
        end: 10,
        term: 4,
    };

    #[test]
    fn a_process_yields_only_to_an_original_that_lacks_nothing() {
        let yields = |term, index| {
            let original = Original {
                last: Some(LogId { term, index }),
                ..Original::default()
            };
            is_copy(OWN, &original)
        };

        assert!(yields(3, 9) && yields(3, 10) && yields(4, 8));
        assert!(!yields(3, 8) && !yields(2, 20));
        assert!(!is_copy(OWN, &Original::default()), "it has no log");
    }

    /// Returns an original that has continued in term 4 from index `fork` on, up to index 11.
    fn continued_original(fork: u64, applied_end: u64) -> Original {
        let run = |term, start, end| HistoryRun {
            term,
            start,
            end,
            ..HistoryRun::default()
        };
        let mut runs = vec![run(3, 0, fork)];
        if applied_end > fork {
            runs.push(run(4, fork, applied_end));
        }

        let last = LogId { term: 4, index: 11 };
        let history = HistoryReport {
            applied: Some(History {
                runs,
                ..History::default()
            }),
            unapplied_terms: vec![last],
            ..HistoryReport::default()
        };
        Original {
            last: Some(last),
            history: Some(history),
            ..Original::default()
        }
    }

    #[test]
    fn a_later_term_does_not_make_up_for_a_missing_entry() {
        assert!(is_copy(OWN, &continued_original(10, 10)));
        assert!(!is_copy(OWN, &continued_original(9, 9)));
    }

    #[test]
    fn a_process_yields_if_the_original_has_applied_another_entry_in_place_of_its_last() {
        assert!(is_copy(OWN, &continued_original(9, 11)));
    }

    #[test]
    fn an_entry_is_lost_unless_a_later_leader_can_have_truncated_it() {
        let find = |term, index| {
            let stand_in = Process {
                synced: Some(LogId { term, index }),
                ..Process::default()
            };
            find_lost_index(OWN, &stand_in)
        };

        assert_eq!(find(4, 10), Some(10));
        assert_eq!(find(5, 12), Some(12));
        assert_eq!(find(4, 9), None);
        assert_eq!(find(3, 12), None);
        assert_eq!(find_lost_index(OWN, &Process::default()), None);
    }
}
