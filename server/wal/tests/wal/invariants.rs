//! Changes that raft forbids stop the caller.

use metastore_member_id::MemberId;
use metastore_wal::Vote;
use tempfile::TempDir;

use crate::support::{Log, append, at, items, open, temporary, vote, wait};

/// Returns a log with a vote and ten entries in term 2, of which six are committed.
fn committed_log() -> (TempDir, Log) {
    let (directory, options) = temporary();
    let log = open(&options);
    vote(&log, 2);
    append(&log, items(2, 0..10, 10));
    log.save_committed(at(2, 5)).unwrap();
    (directory, log)
}

fn vote_for_another(log: &Log, granted: bool) {
    let vote = Vote {
        term: 2,
        member: Some(MemberId::new(8)),
        granted,
    };
    wait(|done| log.save_vote(vote, done));
}

#[test]
fn the_winner_of_a_term_replaces_uncommitted_entries() {
    let (_directory, log) = committed_log();
    vote_for_another(&log, true);
    log.truncate_after(Some(at(2, 5))).unwrap();
    append(&log, items(2, 6..7, 10));
    assert_eq!(log.log_summary().last, Some(at(2, 6)));
}

#[test]
#[should_panic(expected = "the term in the log falls")]
fn terms_of_entries_never_fall() {
    let (_directory, log) = committed_log();
    append(&log, items(1, 10..11, 10));
}

#[test]
#[should_panic(expected = "the term of the vote falls")]
fn terms_of_votes_never_fall() {
    let (_directory, log) = committed_log();
    vote(&log, 1);
}

#[test]
#[should_panic(expected = "two votes in one term")]
fn a_member_votes_once_in_a_term() {
    let (_directory, log) = committed_log();
    vote_for_another(&log, false);
}

#[test]
#[should_panic(expected = "the committed position falls")]
fn the_committed_position_only_advances() {
    let (_directory, log) = committed_log();
    log.save_committed(at(2, 4)).unwrap();
}

#[test]
#[should_panic(expected = "removes the committed entry")]
fn committed_entries_are_not_truncated() {
    let (_directory, log) = committed_log();
    log.truncate_after(Some(at(2, 4))).unwrap();
}
