//! Finds in the Kubernetes events about a pod or claim why the pod cannot start: its claim gets no
//! volume, or its volume cannot be mounted. In particular it recognizes that the directory of a
//! local volume no longer exists. `read/warnings.rs` fetches the events.

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

use super::kubelet::{last_start, shorten};

/// Reasons of the events about a claim without a volume.
pub(crate) const CLAIM_REASONS: [&str; 3] = [
    "ProvisioningFailed",
    "FailedBinding",
    "ExternalProvisioning",
];
/// Reasons of the events about a pod that the kubelet cannot prepare.
pub(crate) const POD_REASONS: [&str; 3] = [
    "FailedMount",
    "FailedAttachVolume",
    "FailedCreatePodSandBox",
];

/// Seconds for which an event about a missing path counts as evidence that the path is missing. The
/// kubelet repeats the event at least every seven minutes.
const MAX_EVIDENCE_AGE_SECONDS: i64 = 600;

/// Returns the name of the PersistentVolume with the data of a member's pod.
pub(crate) fn volume_name<'a>(claims: &'a [PersistentVolumeClaim], pod: &Pod) -> Option<&'a str> {
    let name = format!("data-{}", pod.name_any());
    let claim = claims.iter().find(|claim| claim.name_any() == name)?;
    claim.spec.as_ref()?.volume_name.as_deref()
}

/// Removes the events from before the last start of a container. The problems that they report are
/// over.
pub(crate) fn since_last_start(mut events: Vec<Event>, pod: &Pod) -> Vec<Event> {
    if let Some(start) = last_start(pod) {
        events.retain(|event| last_seen(event).is_some_and(|time| time > start));
    }
    events
}

fn last_seen(event: &Event) -> Option<Timestamp> {
    let times = [
        event
            .series
            .as_ref()
            .map(|series| series.last_observed_time.0),
        event.event_time.as_ref().map(|time| time.0),
        event.deprecated_last_timestamp.as_ref().map(|time| time.0),
    ];
    times.into_iter().flatten().max()
}

/// Returns the kubelet's error if it has recently found that the path of this `local` or `hostPath`
/// volume does not exist. Only the newest failed mount of the volume counts.
pub(crate) fn missing_path_error(events: &[Event], volume: &str, now: Timestamp) -> Option<String> {
    let about_volume = format!("for volume \"{volume}\" : ");
    let errors = events.iter().filter_map(|event| {
        let (_, error) = event.note.as_deref()?.split_once(&about_volume)?;
        let time = last_seen(event)?;
        (event.reason.as_deref() == Some("FailedMount")).then_some((time, error))
    });
    let (time, error) = errors.max()?;

    let is_missing = error.starts_with("path \"") && error.ends_with("\" does not exist")
        || error.starts_with("hostPath type check failed") && error.ends_with("is not a directory");
    let is_recent = now.as_second() - time.as_second() <= MAX_EVIDENCE_AGE_SECONDS;
    (is_missing && is_recent).then(|| shorten(error))
}

/// Returns the message of the newest event with one of these reasons. An earlier reason in the list
/// takes precedence over a newer event.
pub(crate) fn message(events: &[Event], reasons: &[&str]) -> Option<String> {
    let newest = |reason: &&str| {
        let matching = events
            .iter()
            .filter(|event| event.reason.as_deref() == Some(reason));
        matching.max_by_key(|event| &event.metadata.creation_timestamp)
    };
    reasons
        .iter()
        .find_map(newest)?
        .note
        .as_deref()
        .map(shorten)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::observe::interpret::kubelet::has_lost_its_sandbox;
    use crate::testing::from_json;

    /// Returns the error about the volume `pv-1` at 01:00, after containers that started at this
    /// minute.
    fn missing_path(started_at: u8, events: &[(u8, &str, &str)]) -> Option<String> {
        let time = |minute: u8| format!("2026-01-01T00:{minute:02}:00Z");
        let event = |(minute, volume, error): &(u8, &str, &str)| {
            let note = format!(
                "MountVolume.NewMounter initialization failed for volume \"{volume}\" : {error}"
            );
            from_json(
                json!({ "reason": "FailedMount", "note": note, "deprecatedLastTimestamp": time(*minute) }),
            )
        };
        let container = json!({ "name": "metastore", "lastState": { "terminated": { "startedAt": time(started_at) } } });
        let pod = from_json(json!({ "status": { "containerStatuses": [container] } }));
        assert!(has_lost_its_sandbox(&pod));
        let events = since_last_start(events.iter().map(event).collect(), &pod);
        missing_path_error(&events, "pv-1", "2026-01-01T01:00:00Z".parse().unwrap())
    }

    #[test]
    fn only_a_current_error_about_the_path_of_the_data_volume_shows_that_it_is_missing() {
        let missing = "path \"/mnt/1\" does not exist";
        let no_directory = "hostPath type check failed: /mnt/1 is not a directory";
        let other = "rpc error: volume 7 does not exist";
        assert_eq!(
            missing_path(0, &[(50, "pv-1", missing)]).as_deref(),
            Some(missing)
        );
        assert!(missing_path(0, &[(55, "pv-1", no_directory)]).is_some());
        assert_eq!(missing_path(0, &[(49, "pv-1", missing)]), None);
        assert_eq!(missing_path(56, &[(55, "pv-1", missing)]), None);
        assert_eq!(missing_path(0, &[(55, "logs", missing)]), None);
        assert_eq!(
            missing_path(0, &[(55, "pv-1", missing), (56, "pv-1", other)]),
            None
        );
    }

    #[test]
    fn prefers_the_newest_failure_to_other_events() {
        let event = |reason: &str, second: u8| {
            let metadata = json!({ "creationTimestamp": format!("2026-01-01T00:00:0{second}Z") });
            let event = json!({ "metadata": metadata, "reason": reason, "note": format!("note {second}.") });
            serde_json::from_value::<Event>(event).unwrap()
        };
        let events = [
            event("WaitForFirstConsumer", 4),
            event("ExternalProvisioning", 3),
            event("ProvisioningFailed", 2),
            event("ProvisioningFailed", 1),
        ];
        assert_eq!(message(&events, &CLAIM_REASONS).as_deref(), Some("note 2"));
        assert_eq!(message(&events[..1], &CLAIM_REASONS), None);
    }
}
