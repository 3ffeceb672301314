//! Checks etcd's guarantees for watches: events are ordered, unique, complete and not split within a revision, also after
//! the client has resumed through another member; after a progress notification for a revision, no event up to it follows.

use anyhow::{Context as _, Result, ensure};
use metastore_proto::etcdserverpb::WatchCreateRequest;
use metastore_proto::etcdserverpb::watch_create_request::FilterType;
use metastore_proto::mvccpb::Event;
use metastore_proto::mvccpb::event::EventType;

use super::recorded_changes::{RecordedChanges, contains, key, revision};

/// What a client has received from a watch, which it resumed after each lost connection.
#[derive(Clone, Debug, Default)]
pub(crate) struct Watch {
    /// The range and the options.
    pub(crate) request: WatchCreateRequest,
    /// The first revision of which the client must receive the events.
    pub(crate) first: i64,
    /// The first revision of which the client had not received the events at the end.
    pub(crate) next: i64,
    /// The compacted revision because of which a member ended the watch; 0 if none did.
    pub(crate) compacted: i64,
    /// Whether another watch on the same stream has received events after its end.
    pub(crate) has_events_after_cancel: bool,
    pub(crate) responses: Vec<Received>,
}

/// A response to a watch. Without events, it is a progress notification.
#[derive(Clone, Debug, Default)]
pub(crate) struct Received {
    /// The revision in its header.
    pub(crate) revision: i64,
    pub(crate) events: Vec<Event>,
}

impl Watch {
    /// Adds a response that is not about the creation or the end of the watch.
    pub(crate) fn receive(&mut self, response: Received) {
        let last = response.events.last().map_or(response.revision, revision);
        self.next = self.next.max(last + 1);
        self.responses.push(response);
    }

    fn is_requested(&self, event: &Event) -> bool {
        let filter = match event.r#type() {
            EventType::Put => FilterType::Noput,
            EventType::Delete => FilterType::Nodelete,
        };
        let range = (&self.request.key[..], &self.request.range_end[..]);
        contains(range, key(event)) && !self.request.filters.contains(&(filter as i32))
    }
}

/// Fails if a guarantee was violated. Revisions before the recording are not compared with it.
pub(crate) fn check(watch: &Watch, recorded: &RecordedChanges) -> Result<()> {
    check_order(watch)?;
    ensure!(
        !watch.has_events_after_cancel,
        "received events of a cancelled watch"
    );
    ensure!(
        watch.compacted == 0 || watch.next < watch.compacted,
        "received the end of a watch from revision {} on, because {} is compacted",
        watch.next,
        watch.compacted
    );
    let from = watch.first.max(recorded.first_revision() + 1);
    let received = watch.responses.iter().flat_map(|received| &received.events);
    let mut received = received.filter(|event| revision(event) >= from);
    let expected = recorded.events(from, watch.next - 1);
    for expected in expected.filter(|event| watch.is_requested(event)) {
        let found = received.next();
        let found = found.with_context(|| format!("an event is missing: {expected:?}"))?;
        let mut expected = expected.clone();
        let is_compacted = recorded.is_compacted(revision(&expected));
        if !watch.request.prev_kv || (is_compacted && found.prev_kv.is_none()) {
            expected.prev_kv = None;
        }
        ensure!(
            *found == expected,
            "received {found:?} instead of {expected:?}"
        );
    }
    let more = received.next();
    ensure!(
        more.is_none(),
        "received an event that is not in the history: {more:?}"
    );
    Ok(())
}

/// Checks the revisions of all responses.
fn check_order(watch: &Watch) -> Result<()> {
    // All events up to this revision were received.
    let mut complete = watch.first - 1;
    for Received {
        revision: header,
        events,
    } in &watch.responses
    {
        let revisions: Vec<_> = events.iter().map(revision).collect();
        ensure!(revisions.is_sorted(), "events are not ordered: {events:?}");
        let (Some(first), Some(last)) = (revisions.first(), revisions.last()) else {
            complete = complete.max(*header);
            continue;
        };
        ensure!(
            *first > complete,
            "received an event of revision {first} after all events up to {complete}"
        );
        ensure!(
            last <= header,
            "the header has revision {header}, but an event has {last}"
        );
        complete = *last;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::recorded_changes::tests::event;
    use super::*;

    fn events() -> Vec<Event> {
        vec![
            event(2, "a/1", Some("x")),
            event(3, "a/1", Some("y")),
            event(3, "a/2", Some("z")),
            event(4, "b", Some("other")),
            event(5, "a/1", None),
        ]
    }

    /// Returns the error for a watch of `a/` that has received these responses.
    fn error(responses: &[(i64, &[Event])]) -> Option<String> {
        let mut watch = Watch {
            request: WatchCreateRequest {
                key: "a/".into(),
                range_end: "a0".into(),
                ..WatchCreateRequest::default()
            },
            first: 2,
            ..Watch::default()
        };
        for (revision, events) in responses {
            watch.receive(Received {
                revision: *revision,
                events: events.to_vec(),
            });
        }
        let recorded = RecordedChanges::new(1, Vec::new(), events());
        let error = check(&watch, &recorded).err();
        error.map(|error| error.to_string())
    }

    #[test]
    fn events_of_a_cancelled_watch_are_found() {
        let watch = Watch {
            has_events_after_cancel: true,
            ..Watch::default()
        };
        let recorded = RecordedChanges::new(1, Vec::new(), events());
        let error = check(&watch, &recorded).expect_err("a violation");
        assert_eq!(error.to_string(), "received events of a cancelled watch");
    }

    #[test]
    fn all_events_in_order_are_correct() {
        let all = events();
        let responses: [(i64, &[Event]); 4] =
            [(2, &all[..1]), (3, &all[1..3]), (4, &[]), (5, &all[4..])];
        assert_eq!(error(&responses), None);
        assert_eq!(error(&responses[..2]), None);
        assert_eq!(error(&[]), None);
    }

    #[test]
    fn each_violation_is_found() {
        let all = events();
        type Responses<'a> = &'a [(i64, &'a [Event])];
        let cases: [(&str, Responses<'_>); 6] = [
            ("instead of", &[(2, &all[..1]), (5, &all[4..])]),
            ("is missing", &[(3, &[])]),
            ("after all events", &[(3, &all[..2]), (3, &all[2..3])]),
            ("after all events", &[(2, &all[..1]), (2, &all[..1])]),
            ("after all events", &[(3, &[]), (3, &all[..3])]),
            (
                "instead of",
                &[(3, &[all[0].clone(), all[2].clone(), all[1].clone()])],
            ),
        ];
        for (expected, responses) in cases {
            let error = error(responses).expect(expected);
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn only_watches_of_compacted_revisions_can_end() {
        let recorded = RecordedChanges::new(1, Vec::new(), events());
        let can_end = |next| {
            let watch = Watch {
                first: next,
                next,
                compacted: 4,
                ..Watch::default()
            };
            check(&watch, &recorded).is_ok()
        };
        assert!(can_end(3));
        assert!(!can_end(4));
    }

    #[test]
    fn previous_values_of_compacted_events_can_be_missing() {
        let mut recorded = RecordedChanges::new(1, Vec::new(), events());
        let mut watch = Watch {
            request: WatchCreateRequest {
                key: "a/1".into(),
                prev_kv: true,
                ..WatchCreateRequest::default()
            },
            first: 3,
            ..Watch::default()
        };
        watch.receive(Received {
            revision: 3,
            events: vec![event(3, "a/1", Some("y"))],
        });
        assert!(check(&watch, &recorded).is_err());
        recorded.compacted = 3;
        assert!(check(&watch, &recorded).is_ok());
    }

    #[test]
    fn events_of_other_ranges_are_found() {
        let all = events();
        let error = error(&[(4, &all[..4])]).expect("an event of b");
        assert!(error.contains("not in the history"), "{error}");
    }
}
