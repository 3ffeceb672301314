//! Creates the log of a member that starts with an existing state.
//!
//! After a restore, or with the data of another store, every member gets the same state, and a log
//! that is purged up to [`INITIAL_LOG_POSITION`], which the state includes. So the leader sends a
//! snapshot to members that join later or have lost their disk. A member that is imported from etcd
//! continues etcd's log, and also gets the entries after its state.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::mpsc;

use metastore_member_id::MemberId;
use metastore_proto::commandpb::Command;
use metastore_state_machine::LogPosition;
use metastore_wal::{self as wal, DurableCallback, Position, Vote, Wal};
use openraft::EntryPayload;
use prost::Message;

use crate::history::chain;
use crate::log::store::LogEntry;
use crate::types::{self, Entry, Membership, PeerNode, Proposal, StoredMembership};

/// The last log position that the state of a new cluster includes.
pub const INITIAL_LOG_POSITION: LogPosition = LogPosition { term: 1, index: 0 };

/// Number of entries that are appended to a new log at once.
const ENTRIES_PER_APPEND: usize = 64;

/// Encodes raft's membership for the state of a new cluster: all members are voters.
///
/// # Errors
/// There are no members.
pub fn encode_initial_membership(
    members: &BTreeMap<MemberId, PeerNode>,
) -> Result<Vec<u8>, String> {
    let voters = members.keys().copied().collect();
    encode_membership_at(INITIAL_LOG_POSITION, voters, members)
}

/// Encodes raft's membership for a member that continues etcd's log after `position`. Members that
/// are not voters are learners.
///
/// The members of a cluster can start with different memberships, of which one is a step behind. So
/// the first leader has to write its own membership to the log before it changes the voters. To
/// make it do so, each URL is listed twice here. The leader sees that the URLs differ from those in
/// the table of members, and replaces them.
///
/// # Errors
/// There are no members, or a voter is not a member.
pub fn encode_continued_membership(
    position: LogPosition,
    voters: BTreeSet<MemberId>,
    members: BTreeMap<MemberId, PeerNode>,
) -> Result<Vec<u8>, String> {
    let duplicate_urls = |(id, node): (MemberId, PeerNode)| {
        let peer_urls = [&*node.peer_urls, &*node.peer_urls].concat().into();
        (id, PeerNode { peer_urls, ..node })
    };
    let members = members.into_iter().map(duplicate_urls).collect();
    encode_membership_at(position, voters, &members)
}

/// Encodes the history of a member that continues etcd's log after `position`.
pub fn encode_imported_history(position: LogPosition) -> Vec<u8> {
    chain::imported(position).encode_to_vec()
}

fn encode_membership_at(
    position: LogPosition,
    voters: BTreeSet<MemberId>,
    members: &BTreeMap<MemberId, PeerNode>,
) -> Result<Vec<u8>, String> {
    let membership =
        Membership::new(vec![voters], members.clone()).map_err(|error| error.to_string())?;
    let log_id = types::log_id(position.term, position.index);
    let stored = StoredMembership::new(Some(log_id), membership);
    Ok(types::encode_stored_membership(&stored))
}

/// Creates the log of a restored member in an empty directory. The log is durable on return.
/// `vote_for` is one of the members, and must be the same on all of them.
///
/// # Errors
/// As for [`Wal::open`].
pub fn create_initial_log(
    directory: PathBuf,
    vote_for: Option<MemberId>,
) -> Result<(), wal::Error> {
    let log = ContinuedLog {
        applied: INITIAL_LOG_POSITION,
        term: INITIAL_LOG_POSITION.term,
        vote_for,
        committed: None,
        entries: Vec::new(),
    };
    create_log(directory, log)
}

/// The log of a member that continues after an existing state, such as one imported from etcd.
#[derive(Debug, Clone, PartialEq)]
pub struct ContinuedLog {
    /// The last entry that the state includes.
    pub applied: LogPosition,
    /// The newest term that the member knows.
    pub term: u64,
    /// The member that has got this member's vote in `term`. `None` prevents any vote in that term.
    pub vote_for: Option<MemberId>,
    /// The last entry that is known to be committed, if it is after `applied`.
    pub committed: Option<LogPosition>,
    /// The entries after `applied`, without gaps, each with its command if it has one.
    pub entries: Vec<(LogPosition, Option<Command>)>,
}

/// Creates a continued log in an empty directory. The log is durable on return.
///
/// # Errors
/// As for [`Wal::open`] and [`Wal::append`].
pub fn create_log(directory: PathBuf, log: ContinuedLog) -> Result<(), wal::Error> {
    let wal: Wal<LogEntry> = Wal::open(wal::Options::new(directory))?;
    wal.purge(position(log.applied))?;

    let entries = log.entries.into_iter();
    let mut entries = entries
        .map(|(at, command)| log_entry(at, command))
        .peekable();
    while entries.peek().is_some() {
        let next = entries.by_ref().take(ENTRIES_PER_APPEND).collect();
        wait_until_durable(|callback| wal.append(next, callback))?;
    }
    if let Some(committed) = log.committed {
        wal.save_committed(position(committed))?;
    }

    let vote = Vote {
        term: log.term,
        member: log.vote_for,
        granted: false,
    };
    // The log is written in order, so everything is durable when the vote is.
    wait_until_durable(|callback| wal.save_vote(vote, callback))
}

fn wait_until_durable(
    write: impl FnOnce(DurableCallback) -> Result<(), wal::Error>,
) -> Result<(), wal::Error> {
    let (sender, receiver) = mpsc::channel();
    write(Box::new(move |result| drop(sender.send(result))))?;
    receiver.recv().map_err(|_| wal::Error::Closed)?
}

fn log_entry(position: LogPosition, command: Option<Command>) -> LogEntry {
    let payload = match command {
        None => EntryPayload::Blank,
        Some(command) => EntryPayload::Normal(Proposal::without_client([command])),
    };
    let log_id = types::log_id(position.term, position.index);
    Entry { log_id, payload }.into()
}

fn position(log_position: LogPosition) -> Position {
    Position {
        term: log_position.term,
        index: log_position.index,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_starts_after_the_state() {
        let directory = tempfile::tempdir().expect("a directory");
        create_initial_log(directory.path().to_owned(), Some(MemberId::new(7))).expect("started");
        let log: Wal<LogEntry> =
            Wal::open(wal::Options::new(directory.path().to_owned())).expect("opened again");
        let log_summary = log.log_summary();
        let beginning = Position { term: 1, index: 0 };
        assert_eq!(log_summary.purged, Some(beginning));
        assert_eq!(log_summary.last, Some(beginning));
        assert_eq!(
            log.vote().and_then(|vote| vote.member),
            Some(MemberId::new(7))
        );
    }

    #[test]
    fn a_continued_log_keeps_terms_and_indexes() {
        let directory = tempfile::tempdir().expect("a directory");
        let at = |term, index| LogPosition { term, index };
        let entries = (0..100).map(|offset| (at(3 + offset / 50, 8 + offset), None));
        let log = ContinuedLog {
            applied: at(2, 7),
            term: 6,
            vote_for: Some(MemberId::new(5)),
            committed: Some(at(3, 9)),
            entries: entries.collect(),
        };
        create_log(directory.path().to_owned(), log).expect("created");
        let log: Wal<LogEntry> =
            Wal::open(wal::Options::new(directory.path().to_owned())).expect("opened again");
        let log_summary = log.log_summary();
        assert_eq!(log_summary.purged, Some(position(at(2, 7))));
        assert_eq!(log_summary.committed, Some(position(at(3, 9))));
        assert_eq!(log_summary.last, Some(position(at(4, 107))));
        assert_eq!(log_summary.term_at(57), Some(3));
        let vote = log.vote().expect("a vote");
        assert_eq!(
            (vote.term, vote.member, vote.granted),
            (6, Some(MemberId::new(5)), false)
        );
        assert_eq!(log.read(8..200).expect("read").len(), 100);
    }
}
