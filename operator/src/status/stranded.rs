//! Converts the countdowns of stranded members into `status.strandedVolumes`, when a reconcile pass
//! writes the status of a cluster. The next pass reads them from there.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use metastore_crd::StrandedVolume;
use metastore_plan::ObservedCluster;
use metastore_plan::members::countdown::countdowns;

pub(super) fn stranded_volumes(observed: &ObservedCluster) -> Vec<StrandedVolume> {
    let time = |second: i64| Time(Timestamp::from_second(second).unwrap_or(Timestamp::MAX));
    let countdowns = countdowns(observed).into_iter();
    countdowns
        .map(|(ordinal, countdown)| StrandedVolume {
            ordinal,
            claim: format!("data-{}", observed.name_of(ordinal)),
            claim_uid: countdown.claim,
            cause: countdown.cause,
            since: time(countdown.since),
            paused_at: countdown.paused_at.map(time),
            deletion_time: countdown.delete_at.map(time),
        })
        .collect()
}
