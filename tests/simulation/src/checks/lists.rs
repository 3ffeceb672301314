//! Checks that all pages of a list together are the data at one revision.

use anyhow::{Result, ensure};
use metastore_proto::mvccpb::KeyValue;

use super::recorded_changes::{RecordedChanges, contains};

/// The pages of a list, which a client has read one after another at the revision of the first page.
#[derive(Clone, Debug, Default)]
pub(crate) struct List {
    pub(crate) key: String,
    pub(crate) range_end: String,
    pub(crate) revision: i64,
    pub(crate) kvs: Vec<KeyValue>,
}

/// Fails if the list differs from the data, unless its revision is older than the recording.
pub(crate) fn check(list: &List, recorded: &RecordedChanges) -> Result<()> {
    if list.revision < recorded.first_revision() {
        return Ok(());
    }
    let range = (list.key.as_bytes(), list.range_end.as_bytes());
    let data = recorded.data_at(list.revision).into_values();
    let expected: Vec<_> = data.filter(|kv| contains(range, &kv.key)).collect();
    ensure!(
        list.kvs == expected,
        "a list at revision {} has {:?} instead of {expected:?}",
        list.revision,
        list.kvs
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::recorded_changes::tests::event;
    use super::*;

    #[test]
    fn a_list_has_the_data_at_its_revision() {
        let events = vec![
            event(2, "a/1", Some("x")),
            event(3, "b", Some("y")),
            event(4, "a/1", None),
        ];
        let kvs: Vec<_> = events[0].kv.iter().cloned().collect();
        let recorded = RecordedChanges::new(1, Vec::new(), events);
        let list = |revision| List {
            key: "a/".to_owned(),
            range_end: "a0".to_owned(),
            revision,
            kvs: kvs.clone(),
        };
        assert!(check(&list(3), &recorded).is_ok());
        assert!(check(&list(4), &recorded).is_err());
        assert!(check(&list(0), &recorded).is_ok(), "unknown");
    }
}
