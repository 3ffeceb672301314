//! Warns users by an event that the volume of a stranded member will be deleted, and when. A
//! reconcile pass calls this before it executes its step.

use kube::runtime::events::{Event, EventType, Recorder};
use metastore_crd::MetaStoreCluster;
use metastore_plan::members::countdown::announcements;
use metastore_plan::{ObservedCluster, Reason};

use super::Context;
use crate::events::publish;

/// Publishes an event for each planned deletion whose time is not in the cluster's status yet. So
/// each time is announced only once.
pub(super) async fn announce_deletions(
    context: &Context,
    object: &MetaStoreCluster,
    observed: &ObservedCluster,
) {
    for note in announcements(observed).into_values() {
        let event = Event {
            type_: EventType::Warning,
            reason: Reason::VolumeExpiring.name().into(),
            note: Some(note),
            action: "Announce".into(),
            secondary: None,
        };
        // Each event gets a new recorder. A shared one would merge events that differ only in their
        // notes, and show only the first volume and time.
        let recorder = Recorder::new(context.client.clone(), context.reporter.clone());
        publish(&recorder, object, &event).await;
    }
}
