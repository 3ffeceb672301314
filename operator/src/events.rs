//! Publishes Kubernetes events about clusters, for all controllers.

use k8s_openapi::api::core::v1::ObjectReference;
use kube::runtime::events::{Event, Recorder, Reporter};
use kube::{Client, Resource as _};
use metastore_crd::{BETA_VERSION, MetaStoreCluster};

use crate::arguments::Arguments;
use crate::runtime::FIELD_MANAGER;

/// Maximum size of a note. The API server rejects an event with a longer one.
const MAX_NOTE_BYTES: usize = 1024;

/// Returns a recorder that publishes events in the name of this operator.
pub(crate) fn recorder(client: Client, arguments: &Arguments) -> Recorder {
    Recorder::new(client, reporter(arguments))
}

pub(crate) fn reporter(arguments: &Arguments) -> Reporter {
    Reporter {
        controller: FIELD_MANAGER.into(),
        instance: Some(arguments.identity.clone()),
    }
}

/// Publishes an event about a cluster. A long note is shortened; the conditions contain the whole
/// message. A failure is only logged.
pub(crate) async fn publish(recorder: &Recorder, object: &MetaStoreCluster, event: &Event) {
    let event = Event {
        type_: event.type_,
        reason: event.reason.clone(),
        note: event.note.as_deref().map(shorten),
        action: event.action.clone(),
        secondary: event.secondary.clone(),
    };
    if let Err(error) = recorder.publish(&event, &reference(object)).await {
        tracing::warn!(%error, "failed to publish an event");
    }
}

/// Refers to a cluster in the version that the API server prefers, because `kubectl events --for`
/// selects events by it.
fn reference(object: &MetaStoreCluster) -> ObjectReference {
    let group = MetaStoreCluster::group(&());
    ObjectReference {
        api_version: Some(format!("{group}/{BETA_VERSION}")),
        ..object.object_ref(&())
    }
}

fn shorten(note: &str) -> String {
    const ELLIPSIS: &str = "…";
    if note.len() <= MAX_NOTE_BYTES {
        return note.to_owned();
    }
    let end = note.floor_char_boundary(MAX_NOTE_BYTES - ELLIPSIS.len());
    format!("{}{ELLIPSIS}", &note[..end])
}

/// Returns the text of an error for users. For a response of the API server that is only its
/// message, because kube's own text contains the message twice.
pub(crate) fn error_text(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => status.message.clone(),
        error => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use kube::core::Status;

    use super::*;
    use crate::apply;

    #[test]
    fn a_long_note_is_shortened_to_the_limit_in_bytes() {
        let fits = "é".repeat(512);
        assert_eq!(shorten(&fits), fits);
        let long = shorten(&format!("a{}", "é".repeat(512)));
        assert_eq!(long.len(), 1024);
        assert!(long.ends_with("é…"), "{long}");
    }

    #[test]
    fn a_policy_with_a_message_of_430_characters_is_quoted_once() {
        let message = "p".repeat(430);
        let status = Status::failure(&message, "Forbidden").with_code(400);
        let error = apply::Error::from(kube::Error::Api(status.boxed()));
        assert_eq!(error.to_string(), message);
    }
}
