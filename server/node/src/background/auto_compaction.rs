//! The background tasks for automatic compaction, one for each `--auto-compaction-mode`. The
//! configured task runs on every member, but only the leader proposes compactions. Follows etcd's
//! `server/etcdserver/api/v3compactor`.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use metastore_proto::commandpb::command::Request;
use metastore_proto::etcdserverpb::CompactionRequest;
use metastore_proto::requests::command;
use metastore_state_machine::Error as ApplyError;
use tracing::field::debug;

use crate::error::Error;
use crate::node::Node;
use crate::options::AutoCompaction;

/// Maximum time between two compactions, also for longer retention periods.
const MAX_COMPACTION_INTERVAL: Duration = Duration::from_secs(3600);
/// The number of times that the current revision is noted during one interval between compactions.
const SAMPLES_PER_PERIOD: u32 = 10;
/// The interval at which the mode `revision` checks whether a compaction is due.
const REVISION_POLL_INTERVAL: Duration = Duration::from_secs(300);

/// Compacts revisions that are older than `period`, until the member stops.
pub(crate) async fn run_periodic_compactor(node: Node, period: Duration) {
    let mut window = RevisionWindow::new(period, Instant::now());
    while !node.is_stopped() {
        window.record_revision(node.store().revision());
        tokio::time::sleep(window.step).await;
        let Some(term) = node.watch_status().borrow().leading_term() else {
            continue;
        };
        if let Some(revision) = window.due(Instant::now())
            && compact(&node, term, AutoCompaction::Periodic(period), revision).await
        {
            window.compacted(revision, Instant::now());
        }
    }
}

/// Compacts all revisions except the newest `retention`, until the member stops.
pub(crate) async fn run_revision_compactor(node: Node, retention: i64) {
    let mut last = 0;
    while !node.is_stopped() {
        tokio::time::sleep(REVISION_POLL_INTERVAL).await;
        let Some(term) = node.watch_status().borrow().leading_term() else {
            continue;
        };
        if let Some(revision) = due_revision(node.store().revision(), retention, last)
            && compact(&node, term, AutoCompaction::Revision(retention), revision).await
        {
            last = revision;
        }
    }
}

/// Returns the revision to compact, so that `retention` revisions remain. Returns `None` if there
/// are no older revisions, or if the result equals `last`, the revision of the previous compaction
/// (`server/etcdserver/api/v3compactor/revision.go`).
fn due_revision(newest: i64, retention: i64, last: i64) -> Option<i64> {
    let revision = newest - retention;
    (revision > 0 && revision != last).then_some(revision)
}

/// Proposes a compaction at `revision` as the leader of `term`. Returns whether that revision is
/// compacted now. `retention` is only needed for the log lines.
async fn compact(node: &Node, term: u64, retention: AutoCompaction, revision: i64) -> bool {
    let (mode, compact_period, revision_compaction_retention) = match retention {
        AutoCompaction::Periodic(period) => ("periodic", Some(debug(period)), None),
        AutoCompaction::Revision(revisions) => ("revision", None, Some(revisions)),
    };
    tracing::info!(
        revision,
        compact_period,
        revision_compaction_retention,
        "starting auto {mode} compaction"
    );

    let since = Instant::now();
    let request = Request::Compaction(CompactionRequest {
        revision,
        physical: false,
    });

    match node.propose_as_leader(term, command(request)).await {
        Ok(_) | Err(Error::Apply(ApplyError::Compacted)) => {
            tracing::info!(
                revision,
                compact_period,
                revision_compaction_retention,
                took = ?since.elapsed(),
                "completed auto {mode} compaction"
            );
            true
        }
        Err(error) => {
            tracing::warn!(
                revision,
                compact_period,
                revision_compaction_retention,
                %error,
                "failed auto {mode} compaction"
            );
            false
        }
    }
}

/// The revisions that the store had during the last retention period, noted at regular intervals.
/// The oldest of them is the target of the next compaction.
struct RevisionWindow {
    /// Time between two recorded revisions.
    step: Duration,
    /// Time between two compactions.
    interval: Duration,
    /// The noted revisions, oldest first.
    revisions: VecDeque<i64>,
    /// The number of noted revisions that cover one period.
    length: usize,
    /// The earliest time for the next compaction. The first one happens after a full period.
    not_before: Instant,
    /// The revision of the previous compaction.
    last: i64,
}

impl RevisionWindow {
    fn new(period: Duration, now: Instant) -> Self {
        let interval = period.min(MAX_COMPACTION_INTERVAL);
        let step = (interval / SAMPLES_PER_PERIOD).max(Duration::from_nanos(1));
        let steps = period.as_nanos() / step.as_nanos();
        Self {
            step,
            interval,
            revisions: VecDeque::new(),
            length: usize::try_from(steps)
                .unwrap_or(usize::MAX)
                .saturating_add(1),
            not_before: now + period,
            last: 0,
        }
    }

    fn record_revision(&mut self, revision: i64) {
        self.revisions.push_back(revision);
        if self.revisions.len() > self.length {
            self.revisions.pop_front();
        }
    }

    /// Returns the revision of one period ago if a compaction is due and that revision is not
    /// compacted yet.
    fn due(&self, now: Instant) -> Option<i64> {
        let oldest = *self.revisions.front()?;
        (now >= self.not_before && oldest != self.last).then_some(oldest)
    }

    fn compacted(&mut self, revision: i64, now: Instant) {
        self.last = revision;
        self.not_before = now + self.interval;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates this number of hours with ten revisions per hour. Returns the time and the
    /// revision of each compaction.
    fn simulate(period: Duration, hours: i64) -> Vec<(i64, i64)> {
        let start = Instant::now();
        let mut window = RevisionWindow::new(period, start);
        let mut compacted = Vec::new();
        let steps = Duration::from_secs(3600).as_secs() as i64 / window.step.as_secs() as i64;
        for step in 0..hours * steps {
            window.record_revision(1 + step * 10 / steps);
            let now = start + window.step * u32::try_from(step + 1).expect("a small number");
            if let Some(revision) = window.due(now) {
                compacted.push(((step + 1) / steps, revision));
                window.compacted(revision, now);
            }
        }
        compacted
    }

    #[test]
    fn retains_five_hours_and_compacts_every_hour() {
        let compacted = simulate(Duration::from_secs(5 * 3600), 8);
        assert_eq!(compacted, [(5, 1), (6, 10), (7, 20), (8, 30)]);
    }

    #[test]
    fn retains_ten_minutes_and_compacts_every_ten_minutes() {
        let compacted = simulate(Duration::from_secs(600), 1);
        // There is a new revision every six minutes, and one is recorded every minute. The oldest
        // of eleven records is used.
        let revisions: Vec<i64> = compacted.iter().map(|&(_, revision)| revision).collect();
        assert_eq!(revisions, [1, 2, 4, 5, 7, 9]);
    }

    #[test]
    fn retains_the_configured_number_of_revisions() {
        assert_eq!(due_revision(99, 100, 0), None);
        assert_eq!(due_revision(100, 100, 0), None);
        assert_eq!(due_revision(150, 100, 0), Some(50));
        assert_eq!(due_revision(150, 100, 50), None);
        assert_eq!(due_revision(151, 100, 50), Some(51));
    }

    #[test]
    fn compacts_each_revision_once() {
        let mut window = RevisionWindow::new(Duration::from_secs(10), Instant::now());
        window.record_revision(7);
        let next_check = Instant::now() + Duration::from_secs(60);
        assert_eq!(window.due(next_check), Some(7));
        window.compacted(7, next_check);
        assert_eq!(window.due(next_check + Duration::from_secs(60)), None);
    }
}
