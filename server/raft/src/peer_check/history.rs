//! Checks the messages of other members before openraft sees them. It compares the history of the
//! sender with that of this member, and executes the verdicts of the module `history`.
//!
//! Guarantees: a member accepts no entry, snapshot or candidate of a history that is known to
//! differ, and none at all after it has found that it must stop. It changes neither its log nor its
//! state because of a difference.
//!
//! A check returns an error to reject the message. `fail` also stops this member, and
//! `fail_permanently` also keeps it from starting again.

use std::time::Instant;

use metastore_member_id::MemberId;
use metastore_proto::exit::{ALREADY_BOOTSTRAPPED, DIFFERS_FROM_QUORUM, WRONGLY_ALONE};
use metastore_proto::peerpb::HistoryReport;
use openraft::raft::AppendEntriesRequest;

use crate::error::DataState;
use crate::history::check::Checked;
use crate::history::difference::{self, Difference, is_same_origin, last_applied};
use crate::history::marker::Marker;
use crate::history::verdict::{Local, Verdict};
use crate::replica::Replica;
use crate::types::{TypeConfig, Vote};
use crate::wire;

pub(super) const RESTORE_ADVICE: &str = "To restore the cluster, stop all members, and restore each from the same snapshot with the \
    same tool. To repair only this member, remove it from the cluster, delete its data, and add it again";
const DIVERGED_ADVICE: &str = "The files of this member are unchanged, and may have the only copy of acknowledged writes: \
    save them with `metastore snapshot save --data-dir`. To keep the data of the others, remove this member from the \
    cluster, move its data away, and add it again. To keep this data, stop the others, move their data away, and start \
    this member with --force-new-cluster";

/// What a request tells about the history of its sender.
pub(crate) enum Evidence {
    Report(Box<HistoryReport>),
    /// The leader has sent its report with an earlier request.
    Omitted,
    /// The sender runs an earlier version, which names at most its origin.
    Origin(Option<u64>),
}

/// Whether the version of a leader sends reports of its history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SenderVersion {
    WithReports,
    WithoutReports,
}

impl Evidence {
    pub(crate) fn new(report: Option<Box<HistoryReport>>, origin: Option<u64>) -> Self {
        report.map_or(Self::Origin(origin), Self::Report)
    }

    pub(crate) fn sender_version(&self) -> SenderVersion {
        match self {
            Self::Report(_) | Self::Omitted => SenderVersion::WithReports,
            Self::Origin(_) => SenderVersion::WithoutReports,
        }
    }
}

/// Checks the sender of entries, of a heartbeat or of a snapshot.
pub(crate) fn check_leader(replica: &Replica, vote: Vote, evidence: Evidence) -> Checked {
    replica.history.check_running()?;
    let id = vote.leader_id.voted_for;
    match evidence {
        Evidence::Omitted if replica.history.reports.lock().has_accepted(vote) => Ok(()),
        Evidence::Omitted => Err("the member needs the history of its leader".into()),
        Evidence::Report(report) => check_report(replica, id, Some(vote), *report),
        Evidence::Origin(origin) => check_earlier_version(replica, id, origin),
    }
}

/// Checks the sender of a vote request.
pub(crate) fn check_candidate(replica: &Replica, id: MemberId, evidence: Evidence) -> Checked {
    replica.history.check_running()?;
    match evidence {
        Evidence::Report(report) => {
            check_report(replica, id, None, *report.clone())?;
            check_completeness(replica, &report)
        }
        Evidence::Origin(origin) => check_earlier_version(replica, id, origin),
        Evidence::Omitted => Err("the member needs the history of a candidate".into()),
    }
}

/// Checks whether this member may campaign.
pub(crate) fn check_own_candidacy(replica: &Replica) -> Checked {
    replica.history.check_running()?;
    if replica.view().is_sole_voter() {
        return Ok(());
    }
    check_completeness(replica, &replica.recorder.report())
}

/// Returns whether this member was restored, and another member's data is not from that
/// restore. Such a member cannot remove this one, because a restored cluster can have ids that
/// the former cluster has removed.
pub(crate) fn is_restored_without(replica: &Replica, other: &HistoryReport) -> bool {
    difference::is_restored_without(&replica.recorder.report(), other)
}

/// Checks that this member still has the entry that a heartbeat names, which it has
/// acknowledged to that leader. Otherwise the member stops for good, because the leader counts
/// on that entry (etcd: commitTo of raft's log.go).
pub(crate) fn check_acknowledged(
    replica: &Replica,
    heartbeat: &AppendEntriesRequest<TypeConfig>,
) -> Checked {
    let Some(acknowledged) = heartbeat.prev_log_id else {
        return Ok(());
    };
    // The state can be ahead of the log, so it is asked, too. The heartbeat of a former leader
    // proves nothing, because a later leader may have truncated the entry.
    let is_lost = acknowledged.index >= replica.log.length()
        && acknowledged.index >= replica.shared.applied()
        && Some(heartbeat.vote) >= replica.log.vote();
    if !is_lost {
        return Ok(());
    }

    let proof = format!(
        "the leader {:x} has its acknowledgement of index {}",
        heartbeat.vote.leader_id.voted_for,
        acknowledged.index + 1
    );
    fail_for_lost_entry(replica, acknowledged.index, &proof)
}

/// Stops this member for good, because its log lacks an entry that it has had.
pub(super) fn fail_for_lost_entry(replica: &Replica, index: u64, proof: &str) -> Checked {
    let length = replica.log.length();
    let reason = match replica.process.stand_in_address() {
        Some(address) => format!(
            "this member has lost entries that it has acknowledged, because a process at \
             {address} has run under its id, and this directory is an older copy: its log \
             ends at index {length}, and {proof}. If the member has moved there, register \
             that address with `etcdctl member update`, and leave this process off"
        ),
        None => format!(
            "this member has lost entries that it has acknowledged, perhaps because an older \
             copy has replaced its data: its log ends at index {length}, and {proof}"
        ),
    };
    replica
        .history
        .fail_permanently(reason, Marker::Lost { index })
}

/// Checks that the entries which a leader names do not contradict entries that this member has
/// committed. Reports do not suffice for that: an earlier version sends none, and the report of
/// an upgraded leader does not cover the entries that such a version has applied.
pub(crate) fn check_entries(
    replica: &Replica,
    request: &AppendEntriesRequest<TypeConfig>,
    version: SenderVersion,
) -> Checked {
    let mut ids = request
        .prev_log_id
        .into_iter()
        .chain(request.entries.iter().map(|entry| entry.log_id));
    let other = match version {
        SenderVersion::WithReports => {
            // This runs for each append, so it only looks for a later term at a committed
            // index, and not into the log.
            let committed = replica.log.committed();
            ids.find(|id| committed.is_some_and(|own| id.index <= own.index && *id > own))
        }
        SenderVersion::WithoutReports => ids.find(|id| replica.log.has_committed_other(*id)),
    };
    let Some(other) = other else {
        return Ok(());
    };
    // openraft itself rejects the request of a leader with an older vote.
    let is_current_leader = Some(request.vote) >= replica.log.vote();
    if !is_current_leader {
        return Ok(());
    }

    let leader = request.vote.leader_id.voted_for;
    let fact = format!(
        "member {:x}{} and its leader {leader:x} have different data, because {}",
        replica.shared.member_id,
        describe(&replica.recorder.report()),
        Difference::Entries(other.index + 1)
    );

    // This member stops only if it follows no other leader, and the sender has committed the
    // entry.
    let known_leader = replica.shared.leadership().leader;
    let has_other_leader = known_leader.is_some_and(|known| known != leader);
    if has_other_leader || request.leader_commit < Some(other) {
        return Err(fact);
    }
    replica.history.fail(
        format!("{DIFFERS_FROM_QUORUM}: {fact}. {DIVERGED_ADVICE}"),
        DataState::MayBeOnlyCopy,
    )
}

/// Returns whether the entries that this member has applied are those of its leader, as far as
/// it can tell. A member without a leader must agree with all other members.
pub(crate) fn has_history_of_cluster(replica: &Replica) -> bool {
    let compared = match replica.shared.leadership().leader {
        None => replica.other_members(),
        Some(leader) => vec![leader],
    };
    let own = replica.recorder.report();
    let mut reports = replica.history.reports.lock();
    reports.compare_again(&own);
    !replica.history.has_failed() && !compared.iter().any(|id| reports.differs_from(*id))
}

/// Judges the history report of member `id`, and stops this member if the verdict requires
/// that. `vote` is the sender's vote, if the report has come with a request that it has sent as
/// a leader.
pub(crate) fn check_report(
    replica: &Replica,
    id: MemberId,
    vote: Option<Vote>,
    report: HistoryReport,
) -> Checked {
    let history = &replica.history;
    let local = describe_local(replica);
    let own = describe(&local.report);
    let other = describe(&report);
    let verdict = (history.reports.lock()).judge(Instant::now(), &local, id, vote, report);

    let fact = |difference: Difference| {
        format!(
            "member {:x}{own} and member {id:x}{other} have different data, because {difference}",
            local.id
        )
    };

    match verdict {
        Verdict::Accept => history.check_running(),
        Verdict::Reject(difference) => Err(fact(difference)),
        Verdict::Emptied => {
            let reason = format!(
                "member {:x} {ALREADY_BOOTSTRAPPED}: it has no data, but member {id:x}{other} knows that it has \
                 run before. Is its volume mounted, and --data-dir as before?",
                local.id
            );
            history.fail(reason, DataState::Outdated)
        }
        Verdict::Outdated(difference) => {
            let reason = format!(
                "{WRONGLY_ALONE}, but its data directory was emptied or replaced by an \
                 older copy: {}. {DIVERGED_ADVICE}",
                fact(difference)
            );
            // The marker is `Diverged`, because this member may have accepted writes on its older
            // data.
            history.fail_permanently(reason, Marker::Diverged)
        }
        Verdict::Superseded(difference) => {
            let reason = format!(
                "{DIFFERS_FROM_QUORUM}, and has formed another one with members whose data \
                 directories were emptied or replaced by older copies: {}. {DIVERGED_ADVICE}",
                fact(difference)
            );
            history.fail_permanently(reason, Marker::Diverged)
        }
        // No marker is written here. Without a leader this member cannot serve anyway, and an
        // administrator may still decide to keep its data.
        Verdict::Diverged(difference) => {
            let advice = match difference {
                Difference::Origin => RESTORE_ADVICE,
                _ => DIVERGED_ADVICE,
            };
            let fact = fact(difference);
            let reason = format!("{DIFFERS_FROM_QUORUM}: {fact}. {advice}");
            history.fail(reason, DataState::MayBeOnlyCopy)
        }
    }
}

/// Checks a leader or a candidate whose version sends no report. Usually only the origins can be
/// compared. But if this member has always been alone, the call itself shows that the sender lists
/// it as a member of another group of voters. That is judged like a report.
fn check_earlier_version(replica: &Replica, id: MemberId, origin: Option<u64>) -> Checked {
    if replica.has_always_been_alone() {
        let report = HistoryReport {
            // A report without an origin would count as that of a member without data, so 0 is
            // assumed.
            origin: origin.or(Some(0)),
            members: vec![id.get(), replica.shared.member_id.get()],
            ..HistoryReport::default()
        };
        check_report(replica, id, None, report)
    } else if is_same_origin(origin, replica.recorder.origin()) {
        Ok(())
    } else {
        Err("the members were not restored together".into())
    }
}

/// Rejects a candidate that lacks an entry which a member with this history has committed.
fn check_completeness(replica: &Replica, candidate: &HistoryReport) -> Checked {
    let local = describe_local(replica);
    match replica
        .history
        .reports
        .lock()
        .find_witness(&local, candidate)
    {
        Some(id) => Err(format!(
            "the candidate lacks entries that member {id:x} has committed"
        )),
        None => Ok(()),
    }
}

fn describe_local(replica: &Replica) -> Local {
    let applied = replica.shared.applied();
    Local {
        id: replica.shared.member_id,
        report: replica.recorder.report(),
        vote: replica.log.vote(),
        committed: replica.log.committed().map(wire::log_id),
        // A founder writes the first entry itself, so that entry is from no leader.
        is_blank: applied == 0 && replica.log.length() <= 1,
        has_leader: !replica.is_without_leader(),
        voters: replica.membership().voter_ids().collect(),
        removed: replica
            .shared
            .members()
            .removed()
            .map(MemberId::new)
            .collect(),
        has_replayed: applied >= replica.history.initial_length,
    }
}

/// Describes how much a member has applied, for a message.
fn describe(report: &HistoryReport) -> String {
    last_applied(report).map_or_else(String::new, |last| {
        let revision = report.revision;
        let index = last.index + 1;
        let term = last.term;
        format!(" (revision {revision}, index {index}, term {term})")
    })
}
