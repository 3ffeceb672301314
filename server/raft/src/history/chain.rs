//! Builds the history of a member by chaining the checksums of the entries that it applies.
//!
//! A history is a list of runs. A run covers consecutive entries of one term, and has one checksum
//! for all of them. Each term begins a new run, so members that have begun to record at different
//! entries have comparable runs after the next election. The current run also has checkpoints,
//! which are its checksums at earlier indexes, for the comparison with a member that lags.

use metastore_member_id::MemberId;
use metastore_proto::peerpb::{Checkpoint, History, HistoryRun};
use metastore_state_machine::LogPosition;
use prost::Message;

/// Maximum number of runs. The first one is always kept, because it tells how the history began.
pub(super) const MAX_RUNS: usize = 100;
/// Maximum number of members that are recorded as switched from etcd to MetaStore. The oldest is
/// dropped, and is added again with its next proposal.
pub(super) const MAX_SWITCHED_MEMBERS: usize = 32;
/// Number of entries between the newest checkpoints. Older checkpoints are further apart.
const CHECKPOINT_INTERVAL: u64 = 16;

/// The facts about an entry that go into the checksum of its run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Link {
    pub(crate) position: LogPosition,
    /// The revision of the store before the entry.
    pub(crate) revision: i64,
    /// The checksum of the encoded batch of commands, if a running member has proposed it. Such a
    /// batch contains a random sequence number, so no other history has the same checksum. The
    /// other entries have none here, because each member encodes them itself, so their bytes may
    /// differ.
    pub(crate) proposal: Option<u32>,
}

/// Returns the history of a state that is imported from etcd. Its first run has the term of etcd's
/// last applied entry.
pub(crate) fn imported(applied: LogPosition) -> History {
    let mut history = History {
        is_imported: true,
        ..History::default()
    };
    begin_run(&mut history, applied.term, applied.index + 1);
    history
}

/// Returns the history of a state from its two rows in the engine: one with the earlier runs, and
/// one with the current run. `applied` is the last entry of the state.
pub(crate) fn decode(rows: [Option<Vec<u8>>; 2], applied: Option<LogPosition>) -> History {
    let [earlier, current] = rows;
    let earlier = earlier.and_then(|row| History::decode(&row[..]).ok());
    let mut history = earlier.unwrap_or_default();
    let current = current.and_then(|row| HistoryRun::decode(&row[..]).ok());
    history.runs.extend(current);

    // An earlier version may have applied entries without updating the rows. Then an empty run
    // records at least the term of the last entry.
    let end = applied.map_or(0, |applied| applied.index + 1);
    history.runs.retain(|run| run.end <= end);
    if let Some(applied) = applied
        && history.runs.last().is_none_or(|run| run.end < end)
    {
        begin_run(&mut history, applied.term, end);
    }
    history
}

/// Encodes the first of the two rows, which has everything but the current run and its checkpoints.
pub(crate) fn encode_earlier_runs(history: &History) -> Vec<u8> {
    let earlier = history.runs.split_last().map(|(_, earlier)| earlier);
    let row = History {
        runs: earlier.unwrap_or_default().to_vec(),
        checkpoints: Vec::new(),
        is_imported: history.is_imported,
        switched_members: history.switched_members.clone(),
    };
    row.encode_to_vec()
}

/// Returns whether the history may have begun in etcd, and does not show yet that this member runs
/// MetaStore. Earlier versions do not mark their imports, so any history that is not recorded from
/// its first entry counts.
pub(crate) fn lacks_switch(history: &History, member_id: MemberId) -> bool {
    history.runs.first().is_some_and(|run| run.start > 0)
        && !history.switched_members.contains(&member_id.get())
}

/// Records that a member has proposed an entry, which proves that it runs MetaStore. Returns
/// whether that has changed the history.
pub(crate) fn add_proposer(history: &mut History, member_id: MemberId) -> bool {
    if !lacks_switch(history, member_id) {
        return false;
    }
    if history.switched_members.len() >= MAX_SWITCHED_MEMBERS {
        history.switched_members.remove(0);
    }
    history.switched_members.push(member_id.get());
    true
}

/// Adds the next entry, and returns its run.
pub(crate) fn extend(history: &mut History, link: Link) -> HistoryRun {
    let LogPosition { term, index } = link.position;
    let continues = |run: &HistoryRun| run.term == term && run.end == index;
    if !history.runs.last().is_some_and(continues) {
        begin_run(history, term, index);
    }

    let run = history.runs.last_mut().expect("a run has begun");
    run.end += 1;
    let checksum = link.proposal;
    // The checksum of the proposal goes into the upper half, and is combined with the revision.
    let content = link.revision ^ (i64::from(checksum.unwrap_or(0)) << 32);
    run.checksum = crc32c::crc32c_append(run.checksum, &content.to_le_bytes());
    if let Some(checksum) = checksum {
        run.last_proposal = Some(Checkpoint {
            end: run.end,
            checksum,
        });
        run.first_proposal = run.first_proposal.or(run.last_proposal);
    }

    if run.end.is_multiple_of(CHECKPOINT_INTERVAL) {
        // A checkpoint at a multiple of 2^n stays for 4 * 2^n entries, so a member that lags has
        // some of the same checkpoints.
        let is_recent = |old: &Checkpoint| {
            let age = run.end.saturating_sub(old.end);
            age.unbounded_shr(old.end.trailing_zeros()) < 4
        };
        history.checkpoints.retain(is_recent);
        history.checkpoints.push(end_of(run));
    }
    *run
}

/// Returns the checkpoint after the last entry of a run.
pub(super) fn end_of(run: &HistoryRun) -> Checkpoint {
    Checkpoint {
        end: run.end,
        checksum: run.checksum,
    }
}

fn begin_run(history: &mut History, term: u64, start: u64) {
    if history.runs.len() >= MAX_RUNS {
        // The second run is dropped, because the first one is always kept.
        history.runs.remove(1);
    }
    history.checkpoints.clear();
    history.runs.push(HistoryRun {
        term,
        start,
        end: start,
        ..HistoryRun::default()
    });
}
