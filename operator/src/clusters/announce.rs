//! Announces by an event which volume will be deleted, and when.

use kube::runtime::events::{Event, EventType, Recorder};
use metastore_crd::MetaStoreCluster;
use metastore_plan::members::countdown::announcements;
use metastore_plan::{ObservedCluster, Reason};

use super::Context;
use crate::events::publish;

/// Publishes an event for each deletion that the status does not have with this time yet.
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
        // A recorder merges events that differ only in their notes, and would show only the first
        // volume and time.
        let recorder = Recorder::new(context.client.clone(), context.reporter.clone());
        publish(&recorder, object, &event).await;
    }
}
