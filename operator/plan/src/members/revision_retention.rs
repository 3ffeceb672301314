//! Computes which old revisions the members retain under `autoCompaction`, so that the operator's
//! own compactions never remove more. The operator compacts when the data has reached the quota
//! (`stage/alarm.rs`).
//!
//! If the retention is a period, the operator must know which revision the cluster had that long
//! ago. So it records samples of the revision in the cluster's status.

use k8s_openapi::jiff::SignedDuration;
use metastore_crd::{CompactionMode, MetaStoreClusterSpec};

use crate::{ObservedCluster, RevisionAt};

/// Number of samples in one retention period. The members take as many.
const SAMPLES_PER_PERIOD: i64 = 10;
/// Minimum time between two samples in seconds, because each is a write to the status.
const MIN_SAMPLE_INTERVAL: i64 = 30;

/// What `spec.autoCompaction` retains.
enum RevisionRetention {
    Revisions(i64),
    Seconds(i64),
}

/// Parses `autoCompaction`; `None` if it is absent, invalid or not positive. It has the meaning of
/// the members' flags (`server/src/config/compaction.rs`): a number without a unit is a number of
/// revisions, or of hours.
fn revision_retention(spec: &MetaStoreClusterSpec) -> Option<RevisionRetention> {
    let compaction = spec.auto_compaction.as_ref()?;
    let text = &compaction.retention;
    let number = compaction.retention.parse::<i64>();
    let amount = match (compaction.mode, number) {
        (CompactionMode::Revision, number) => RevisionRetention::Revisions(number.ok()?),
        (CompactionMode::Periodic, Ok(hours)) => {
            RevisionRetention::Seconds(hours.checked_mul(3600)?)
        }
        (CompactionMode::Periodic, Err(_)) => {
            RevisionRetention::Seconds(text.parse::<SignedDuration>().ok()?.as_secs())
        }
    };

    match amount {
        RevisionRetention::Revisions(count) | RevisionRetention::Seconds(count) if count <= 0 => {
            None
        }
        amount => Some(amount),
    }
}

/// Returns the highest revision that may be compacted; `None` if no compaction is allowed or the
/// recorded samples are too recent.
pub fn max_compact_revision(observed: &ObservedCluster) -> Option<i64> {
    let maintenance = &observed.maintenance;
    let limit = match revision_retention(&observed.cluster.spec)? {
        RevisionRetention::Revisions(count) => maintenance.revision - count,
        RevisionRetention::Seconds(period) => {
            let old = maintenance
                .revisions
                .iter()
                .filter(|sample| sample.at <= maintenance.now - period);
            old.map(|sample| sample.revision).max()?
        }
    };

    if limit <= 0 || limit > maintenance.revision {
        return None;
    }
    Some(limit)
}

/// Returns the samples of the revision that the status has to record. They suffice to find the
/// revision of one retention period ago. The list is empty if the retention is not based on time.
pub fn revisions_to_record(observed: &ObservedCluster) -> Vec<RevisionAt> {
    let maintenance = &observed.maintenance;
    let Some(RevisionRetention::Seconds(period)) = revision_retention(&observed.cluster.spec)
    else {
        return Vec::new();
    };

    let mut samples = maintenance.revisions.clone();
    // Only the newest of the samples that are old enough is needed.
    let old = samples
        .iter()
        .filter(|sample| sample.at <= maintenance.now - period)
        .count();
    samples.drain(..old.saturating_sub(1));

    let pause = (period / SAMPLES_PER_PERIOD).max(MIN_SAMPLE_INTERVAL);
    // No new sample is needed until the revision changes.
    let is_due = samples.last().is_none_or(|last| {
        maintenance.now - last.at >= pause && maintenance.revision != last.revision
    });
    if is_due && maintenance.revision > 0 {
        samples.push(RevisionAt {
            revision: maintenance.revision,
            at: maintenance.now,
        });
    }
    samples
}
