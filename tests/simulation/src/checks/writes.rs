//! Checks that the history has each acknowledged write at the revision of its response, and no rejected one.

use anyhow::{Result, ensure};

use super::recorded_changes::{RecordedChanges, key};

/// A write that a member has acknowledged.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub(crate) key: String,
    /// The revision in the header of the response.
    pub(crate) revision: i64,
}

/// Fails if the recording has no such change, unless the revision is older than the recording.
pub(crate) fn check(write: &Write, recorded: &RecordedChanges) -> Result<()> {
    let revision = write.revision;
    let mut changes = recorded.events(revision, revision);
    ensure!(
        revision <= recorded.first_revision()
            || changes.any(|event| key(event) == write.key.as_bytes()),
        "received a response to a write that is not in the history: {write:?}"
    );
    Ok(())
}

/// A put that a quota has rejected.
#[derive(Clone, Debug)]
pub(crate) struct Rejection {
    pub(crate) key: String,
    /// The start of its value, which no other put has.
    pub(crate) id: String,
}

/// Fails if the put was executed nevertheless.
pub(crate) fn check_rejected(rejection: &Rejection, recorded: &RecordedChanges) -> Result<()> {
    let mut kvs = recorded.events(0, i64::MAX).flat_map(|event| &event.kv);
    ensure!(
        !kvs.any(|kv| kv.key == rejection.key && kv.value.starts_with(rejection.id.as_bytes())),
        "received a rejection of a write that is in the history: {rejection:?}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::recorded_changes::tests::event;
    use super::*;

    #[test]
    fn a_write_is_in_the_history_at_its_revision() {
        let events = vec![event(3, "a", Some("x")), event(4, "b", None)];
        let recorded = RecordedChanges::new(2, Vec::new(), events);
        let is_valid = |key: &str, revision| {
            let key = key.to_owned();
            check(&Write { key, revision }, &recorded).is_ok()
        };
        assert!(is_valid("a", 3) && is_valid("b", 4));
        assert!(!is_valid("a", 4) && !is_valid("a", 5));
        assert!(is_valid("c", 2), "unknown");
    }

    #[test]
    fn a_rejected_write_is_not_in_the_history() {
        let recorded = RecordedChanges::new(2, Vec::new(), vec![event(3, "a", Some("17.."))]);
        let is_valid = |id: &str| {
            let (key, id) = ("a".to_owned(), id.to_owned());
            check_rejected(&Rejection { key, id }, &recorded).is_ok()
        };
        assert!(is_valid("18") && !is_valid("17"));
    }
}
