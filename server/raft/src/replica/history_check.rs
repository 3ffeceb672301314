//! Checks the messages of other members before openraft sees them. It compares the history of the
//! sender with that of this member, and executes the verdicts of the module `history`.
//!
//! Guarantees: a member accepts no entry, snapshot or candidate of a history that is known to
//! differ, and none at all after it has found that it must stop. It changes neither its log nor its
//! state because of a difference.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use metastore_proto::exit::{ALREADY_BOOTSTRAPPED, DIFFERS_FROM_QUORUM, WRONGLY_ALONE};
use metastore_proto::peerpb::{HelloResponse, HistoryReport};
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::apply::history_recorder::HistoryRecorder;
use crate::error::{DataState, Failure};
use crate::history::difference::{self, Difference, is_same_origin, last_applied};
use crate::history::marker::{self, Marker};
use crate::history::verdict::{Local, PeerReports, Verdict};
use crate::log::store::LogStore;
use crate::replica::Replica;
use crate::replica::restore_check::RestoreCheck;
use crate::timeouts::Timeouts;
use crate::types::{TypeConfig, Vote};
use crate::wire;

const RESTORE_ADVICE: &str = "To restore the cluster, stop all members, and restore each from the same snapshot with the \
    same tool. To repair only this member, remove it from the cluster, delete its data, and add it again";
const DIVERGED_ADVICE: &str = "The files of this member are unchanged, and may have the only copy of acknowledged writes: \
    save them with `metastore snapshot save --data-dir`. To keep the data of the others, remove this member from the \
    cluster, move its data away, and add it again. To keep this data, stop the others, move their data away, and start \
    this member with --force-new-cluster";

/// The result of a check. The error is the reason with which a request is rejected.
pub(crate) type Checked = Result<(), String>;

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

pub(crate) struct HistoryCheck {
    pub(crate) recorder: Arc<HistoryRecorder>,
    pub(super) restore: RestoreCheck,
    reports: Mutex<PeerReports>,
    /// The length of the log at the start.
    pub(super) initial_length: u64,
    pub(super) state_directory: PathBuf,
    /// Why this member must stop; none while it may run.
    failure: watch::Sender<Option<Failure>>,
}

impl HistoryCheck {
    pub(crate) fn new(
        recorder: Arc<HistoryRecorder>,
        log: &LogStore,
        has_published: bool,
        state_directory: &Path,
        timeouts: Timeouts,
    ) -> Self {
        Self {
            recorder,
            restore: RestoreCheck::new(log, has_published),
            reports: Mutex::new(PeerReports::new(timeouts.max_election_time)),
            initial_length: log.length(),
            state_directory: state_directory.to_owned(),
            failure: watch::Sender::default(),
        }
    }

    /// Resolves when this member must not run with its data.
    pub(crate) async fn wait_failed(&self) -> Failure {
        let mut failure = self.failure.subscribe();
        // The sender lives in self, so the wait cannot end early.
        let _ = failure.wait_for(Option::is_some).await;
        self.failure.borrow().clone().unwrap_or_default()
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failure.borrow().is_some()
    }

    /// Returns whether member `id` is known to have another history.
    pub(super) fn differs_from(&self, id: u64) -> bool {
        self.reports.lock().differs_from(id)
    }

    /// Records in the marker file that this member's files have no write that a repair could lose.
    pub(crate) fn record_without_writes(&self) -> std::io::Result<()> {
        let reason = "it has founded its cluster again, and has accepted no write";
        marker::save(&self.state_directory, Marker::LOST_EVERYTHING, reason)
    }

    /// Returns an error if this member has found that it must stop.
    fn check_running(&self) -> Checked {
        if self.has_failed() {
            return Err("the member stops, because its data is not that of the cluster".into());
        }
        Ok(())
    }

    /// Stops this member, unless it has a reason to stop already. Always returns an error.
    pub(super) fn fail(&self, reason: String, data: DataState) -> Checked {
        self.check_running()?;
        self.failure.send_replace(Some(Failure { reason, data }));
        self.check_running()
    }

    /// Stops this member like [`Self::fail`], and also keeps it from starting again.
    pub(super) fn fail_permanently(&self, reason: String, marker: Marker) -> Checked {
        self.check_running()?;
        if let Err(error) = marker::save(&self.state_directory, marker, &reason) {
            tracing::warn!(%error, "failed to record that this member has lost data; do not start it again");
        }
        self.fail(reason, marker.data_state())
    }
}

impl Replica {
    /// Checks the sender of entries, of a heartbeat or of a snapshot.
    pub(crate) fn check_leader(&self, vote: Vote, evidence: Evidence) -> Checked {
        self.history.check_running()?;
        let id = vote.leader_id.voted_for;
        match evidence {
            Evidence::Omitted if self.history.reports.lock().has_accepted(vote) => Ok(()),
            Evidence::Omitted => Err("the member needs the history of its leader".into()),
            Evidence::Report(report) => self.check_report(id, Some(vote), *report),
            Evidence::Origin(origin) => self.check_earlier_version(id, origin),
        }
    }

    /// Checks the sender of a vote request.
    pub(crate) fn check_candidate(&self, id: u64, evidence: Evidence) -> Checked {
        self.history.check_running()?;
        match evidence {
            Evidence::Report(report) => {
                self.check_report(id, None, *report.clone())?;
                self.check_completeness(&report)
            }
            Evidence::Origin(origin) => self.check_earlier_version(id, origin),
            Evidence::Omitted => Err("the member needs the history of a candidate".into()),
        }
    }

    /// Checks whether this member may campaign.
    pub(crate) fn check_own_candidacy(&self) -> Checked {
        self.history.check_running()?;
        if self.view().is_sole_voter() {
            return Ok(());
        }
        self.check_completeness(&self.history.recorder.report())
    }

    /// Returns whether this member was restored, and another member's data is not from that
    /// restore. Such a member cannot remove this one, because a restored cluster can have ids that
    /// the former cluster has removed.
    pub(crate) fn is_restored_without(&self, other: &HistoryReport) -> bool {
        difference::is_restored_without(&self.history.recorder.report(), other)
    }

    /// Returns whether a response proves that this member was removed from its cluster.
    pub(crate) fn is_removed_by(&self, response: &HelloResponse) -> bool {
        if !response.asker_removed {
            return false;
        }

        let other = HistoryReport {
            origin: response.origin,
            origin_content: response
                .history
                .as_ref()
                .and_then(|report| report.origin_content),
            ..HistoryReport::default()
        };
        !self.is_restored_without(&other)
    }

    /// Checks another member's response to a Hello request.
    pub(crate) fn check_hello(&self, id: u64, response: &HelloResponse) -> Checked {
        if self.is_newly_restored() {
            if response.asker_known {
                let reason = format!(
                    "this member was restored from a snapshot, but member {id:x} runs with the data from before that \
                     restore. {RESTORE_ADVICE}"
                );
                return self.history.fail(reason, DataState::MayBeOnlyCopy);
            }
            self.history.restore.clear(id, response);
        }

        let report = match response.history.as_deref() {
            Some(report) => report.clone(),
            None => self.report_of_earlier_version(response),
        };
        self.check_report(id, None, report)?;

        match &response.stand_in {
            Some(stand_in) => self.check_stand_in(id, stand_in),
            None => Ok(()),
        }
    }

    /// Builds a report from the Hello response of a version that sends none.
    fn report_of_earlier_version(&self, response: &HelloResponse) -> HistoryReport {
        let mut report = HistoryReport {
            origin: response.origin,
            voters: self.shared.voters() as u64,
            is_leader: response.knows_leader,
            ..HistoryReport::default()
        };
        if response.asker_known || response.asker_votes {
            report.members.push(self.shared.member_id);
        }
        if response.asker_known {
            report.started_members.push(self.shared.member_id);
        }
        report
    }

    /// Checks that this member still has the entry that a heartbeat names, which it has
    /// acknowledged to that leader. Otherwise the member stops for good, because the leader counts
    /// on that entry (etcd: commitTo of raft's log.go).
    pub(crate) fn check_acknowledged(
        &self,
        heartbeat: &AppendEntriesRequest<TypeConfig>,
    ) -> Checked {
        let Some(acknowledged) = heartbeat.prev_log_id else {
            return Ok(());
        };
        let is_lost = acknowledged.index >= self.log.length()
            && acknowledged.index >= self.shared.applied()
            && Some(heartbeat.vote) >= self.log.vote();
        if !is_lost {
            return Ok(());
        }

        let proof = format!(
            "the leader {:x} has its acknowledgement of index {}",
            heartbeat.vote.leader_id.voted_for,
            acknowledged.index + 1
        );
        self.fail_for_lost_entry(acknowledged.index, &proof)
    }

    /// Stops this member for good, because its log lacks an entry that it has had.
    pub(super) fn fail_for_lost_entry(&self, index: u64, proof: &str) -> Checked {
        let length = self.log.length();
        let reason = match self.process.stand_in_address() {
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
        self.history
            .fail_permanently(reason, Marker::Lost { index })
    }

    /// Checks that the entries which a leader names do not contradict entries that this member has
    /// committed. Reports do not suffice for that: an earlier version sends none, and the report of
    /// an upgraded leader does not cover the entries that such a version has applied.
    pub(crate) fn check_entries(
        &self,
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
                let committed = self.log.committed();
                ids.find(|id| committed.is_some_and(|own| id.index <= own.index && *id > own))
            }
            SenderVersion::WithoutReports => ids.find(|id| self.log.has_committed_other(*id)),
        };
        let Some(other) = other else {
            return Ok(());
        };
        // openraft itself rejects the request of a leader with an older vote.
        let is_current_leader = Some(request.vote) >= self.log.vote();
        if !is_current_leader {
            return Ok(());
        }

        let leader = request.vote.leader_id.voted_for;
        let fact = format!(
            "member {:x}{} and its leader {leader:x} have different data, because {}",
            self.shared.member_id,
            describe(&self.history.recorder.report()),
            Difference::Entries(other.index + 1)
        );

        // This member stops only if it follows no other leader, and the sender has committed the
        // entry.
        let known_leader = self.shared.leadership().leader;
        let has_other_leader = known_leader != 0 && known_leader != leader;
        if has_other_leader || request.leader_commit < Some(other) {
            return Err(fact);
        }
        self.history.fail(
            format!("{DIFFERS_FROM_QUORUM}: {fact}. {DIVERGED_ADVICE}"),
            DataState::MayBeOnlyCopy,
        )
    }

    /// Returns whether the entries that this member has applied are those of its leader, as far as
    /// it can tell. A member without a leader must agree with all other members.
    pub(crate) fn has_history_of_cluster(&self) -> bool {
        let compared = match self.shared.leadership().leader {
            0 => self.other_members(),
            leader => vec![leader],
        };
        let own = self.history.recorder.report();
        let mut reports = self.history.reports.lock();
        reports.compare_again(&own);
        !self.history.has_failed() && !compared.iter().any(|id| reports.differs_from(*id))
    }

    /// Returns whether this member has been alone since its cluster began, so that no other member
    /// can be its follower.
    pub(crate) fn has_always_been_alone(&self) -> bool {
        if !self.has_newest_state() {
            return false;
        }
        let members = self.shared.members();
        members.len() == 1 && members.removed().next().is_none()
    }

    /// Judges the history report of member `id`, and stops this member if the verdict requires
    /// that. `vote` is the sender's vote, if the report has come with a request that it has sent as
    /// a leader.
    pub(crate) fn check_report(
        &self,
        id: u64,
        vote: Option<Vote>,
        report: HistoryReport,
    ) -> Checked {
        let history = &self.history;
        let local = self.local();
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

    /// Checks a leader or a candidate whose version sends no report. The sender lists this member
    /// as one of its own, or it would not call.
    fn check_earlier_version(&self, id: u64, origin: Option<u64>) -> Checked {
        if self.has_always_been_alone() {
            let report = HistoryReport {
                origin: origin.or(Some(0)),
                members: vec![id, self.shared.member_id],
                ..HistoryReport::default()
            };
            self.check_report(id, None, report)
        } else if is_same_origin(origin, self.history.recorder.origin()) {
            Ok(())
        } else {
            Err("the members were not restored together".into())
        }
    }

    /// Rejects a candidate that lacks an entry which a member with this history has committed.
    fn check_completeness(&self, candidate: &HistoryReport) -> Checked {
        let local = self.local();
        match self.history.reports.lock().find_witness(&local, candidate) {
            Some(id) => Err(format!(
                "the candidate lacks entries that member {id:x} has committed"
            )),
            None => Ok(()),
        }
    }

    fn local(&self) -> Local {
        let applied = self.shared.applied();
        Local {
            id: self.shared.member_id,
            report: self.history.recorder.report(),
            vote: self.log.vote(),
            committed: self.log.committed().map(wire::log_id),
            // A founder writes the first entry itself, so that entry is from no leader.
            is_blank: applied == 0 && self.log.length() <= 1,
            has_leader: !self.is_without_leader(),
            voters: self.membership().voter_ids().collect(),
            removed: self.shared.members().removed().collect(),
            has_replayed: applied >= self.history.initial_length,
        }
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
