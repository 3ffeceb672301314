//! Checks the messages of other members before openraft sees them, and executes the verdicts of
//! `history`.
//!
//! Guarantees: a member accepts no entry, snapshot or candidate of a history that is known to
//! differ, and none at all after it has found that it must stop. It changes neither its log nor its
//! state because of that.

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
use crate::history::marker;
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
    /// The sender has an earlier version, and names at most its origin.
    Origin(Option<u64>),
}

impl Evidence {
    pub(crate) fn new(report: Option<Box<HistoryReport>>, origin: Option<u64>) -> Self {
        report.map_or(Self::Origin(origin), Self::Report)
    }
}

pub(crate) struct HistoryCheck {
    pub(crate) recorder: Arc<HistoryRecorder>,
    pub(super) restore: RestoreCheck,
    reports: Mutex<PeerReports>,
    /// The length of the log at the start.
    pub(super) initial_length: u64,
    pub(super) state_directory: PathBuf,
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

    pub(super) fn differs_from(&self, id: u64) -> bool {
        self.reports.lock().differs_from(id)
    }

    pub(crate) fn record_without_writes(&self) -> std::io::Result<()> {
        let reason = "it has founded its cluster again, and has accepted no write";
        marker::save(&self.state_directory, Some(marker::EVERYTHING), reason)
    }

    fn check_running(&self) -> Checked {
        if self.has_failed() {
            return Err("the member stops, because its data is not that of the cluster".into());
        }
        Ok(())
    }

    pub(super) fn fail(&self, reason: String, data: DataState) -> Checked {
        self.check_running()?;
        self.failure.send_replace(Some(Failure { reason, data }));
        self.check_running()
    }

    /// Also keeps the member from starting again.
    pub(super) fn fail_permanently(&self, reason: String, lost_index: Option<u64>) -> Checked {
        self.check_running()?;
        if let Err(error) = marker::save(&self.state_directory, lost_index, &reason) {
            tracing::warn!(%error, "failed to record that this member has lost data; do not start it again");
        }
        self.fail(reason, marker::data_state(lost_index))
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
    /// restore. The ids of a restored cluster can be ones that the former cluster has removed, so
    /// such a member cannot remove this one.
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
        let own_id = |is_listed: bool| Vec::from_iter(is_listed.then_some(self.shared.member_id));
        let report = response.history.as_deref().cloned();
        let report = report.unwrap_or_else(|| HistoryReport {
            origin: response.origin,
            members: own_id(response.asker_known || response.asker_votes),
            started_members: own_id(response.asker_known),
            voters: self.shared.voters() as u64,
            is_leader: response.knows_leader,
            ..HistoryReport::default()
        });
        self.check_report(id, None, report)?;

        match &response.stand_in {
            Some(stand_in) => self.check_stand_in(id, stand_in),
            None => Ok(()),
        }
    }

    /// Checks that this member still has the entry that a heartbeat names, which it has
    /// acknowledged to that leader. Otherwise it fails, because the leader counts on that entry
    /// (etcd: commitTo of raft's log.go).
    pub(crate) fn check_acknowledged(
        &self,
        heartbeat: &AppendEntriesRequest<TypeConfig>,
    ) -> Checked {
        let lost = heartbeat.prev_log_id.filter(|id| {
            id.index >= self.log.length()
                && id.index >= self.shared.applied()
                && Some(heartbeat.vote) >= self.log.vote()
        });
        let Some(lost) = lost else { return Ok(()) };
        let proof = format!(
            "the leader {:x} has its acknowledgement of index {}",
            heartbeat.vote.leader_id.voted_for,
            lost.index + 1
        );
        self.fail_for_lost_entry(lost.index, &proof)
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
        self.history.fail_permanently(reason, Some(index))
    }

    /// Checks the entries that a leader names. An earlier version sends no report, and the report
    /// of an upgraded leader does not cover the entries that such a version has applied.
    pub(crate) fn check_entries(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        has_report: bool,
    ) -> Checked {
        let mut ids = request
            .prev_log_id
            .into_iter()
            .chain(request.entries.iter().map(|entry| entry.log_id));
        let other = if has_report {
            // This runs for each append, so it only looks for a later term at a committed index,
            // and not into the log.
            let committed = self.log.committed();
            ids.find(|id| committed.is_some_and(|own| id.index <= own.index && *id > own))
        } else {
            ids.find(|id| self.log.has_committed_other(*id))
        };
        let Some(other) = other.filter(|_| Some(request.vote) >= self.log.vote()) else {
            return Ok(());
        };
        let leader = request.vote.leader_id.voted_for;
        let fact = format!(
            "member {:x}{} and its leader {leader:x} have different data, because {}",
            self.shared.member_id,
            describe(&self.history.recorder.report()),
            Difference::Entries(other.index + 1)
        );
        let has_other_leader = ![0, leader].contains(&self.shared.leadership().leader);
        if has_other_leader || request.leader_commit < Some(other) {
            return Err(fact);
        }
        self.history.fail(
            format!("{DIFFERS_FROM_QUORUM}: {fact}. {DIVERGED_ADVICE}"),
            DataState::MayBeOnlyCopy,
        )
    }

    /// Returns whether the entries that this member has applied are those of its leader, as far as
    /// it can tell. Without a leader, it must agree with all members.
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

    /// Returns whether this member has been alone since its cluster began, so that no other one can
    /// be its follower.
    pub(crate) fn has_always_been_alone(&self) -> bool {
        self.has_newest_state() && {
            let members = self.shared.members();
            members.len() == 1 && members.removed().next().is_none()
        }
    }

    /// `vote` is set if the report has come with a request of a leader.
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
        let verdict = (history.reports.lock()).judge(Instant::now(), &local, (id, vote), report);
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
                history.fail_permanently(reason, None)
            }
            Verdict::Superseded(difference) => {
                let reason = format!(
                    "{DIFFERS_FROM_QUORUM}, and has formed another one with members whose data \
                     directories were emptied or replaced by older copies: {}. {DIVERGED_ADVICE}",
                    fact(difference)
                );
                history.fail_permanently(reason, None)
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

    /// Checks a leader or a candidate that sends no report. It has this member among its own, or it
    /// would not call.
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
            // A founder writes the first entry itself.
            is_blank: applied == 0 && self.log.length() <= 1,
            has_leader: !self.is_without_leader(),
            voters: self.membership().voter_ids().collect(),
            removed: self.shared.members().removed().collect(),
            has_replayed: applied >= self.history.initial_length,
        }
    }
}

/// Describes how much a member has, for a message.
fn describe(report: &HistoryReport) -> String {
    last_applied(report).map_or_else(String::new, |last| {
        let revision = report.revision;
        let index = last.index + 1;
        let term = last.term;
        format!(" (revision {revision}, index {index}, term {term})")
    })
}
