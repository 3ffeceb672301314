use super::*;
use crate::mistakes::verdict::{CheckResult, Violation};

fn created(revision: i64, key: &'static str, value: &'static str) -> KeyValue {
    KeyValue {
        key: key.into(),
        value: value.into(),
        create_revision: revision,
        mod_revision: revision,
        version: 1,
        lease: 0,
    }
}

fn deleted(revision: i64, key: &'static str) -> KeyValue {
    KeyValue {
        key: key.into(),
        mod_revision: revision,
        ..KeyValue::default()
    }
}

/// Revision 5 has four keys, and revision 6 deletes three of them.
fn accident(later: Vec<KeyValue>) -> History {
    let lock = KeyValue {
        lease: 7,
        ..created(3, "/app/lock", "held")
    };
    let changes = vec![
        created(2, "/app/a", "old"),
        lock,
        created(4, "/app/stays", "old"),
        created(5, "/apple", "old"),
        deleted(6, "/app/a"),
        deleted(6, "/app/lock"),
        deleted(6, "/apple"),
    ];
    History {
        first_revision: 1,
        first_keys: Keys::new(),
        changes: [changes, later].concat(),
    }
}

fn check_undelete(effect: Effect, changes: Vec<KeyValue>) -> CheckResult {
    let live = accident(changes);
    let lines = [("/app/a", "created"), ("/app/lock", "hadLease")];
    let undelete = Undelete {
        node: 0,
        effect,
        lines: Vec::from(lines.map(|(key, outcome)| (key.into(), outcome.to_owned()))),
        began: 6,
        live: &live,
    };
    undelete.check(&live.keys_at(5).unwrap())
}

#[test]
fn an_undelete_only_creates_missing_keys_with_their_bytes() {
    let right = || vec![created(7, "/app/a", "old")];
    assert_eq!(check_undelete(Effect::Finished, right()), Ok(()));
    let overwritten = KeyValue {
        version: 2,
        ..created(7, "/app/stays", "old")
    };

    let wrong = Err(Violation::WrongUndelete(0, 7));
    assert_eq!(check_undelete(Effect::Planned, right()), wrong);
    for change in [
        overwritten,
        deleted(7, "/app/stays"),
        created(7, "/app/a", "other"),
        created(7, "/app/lock", "held"),
        created(7, "/apple", "old"),
    ] {
        assert_eq!(check_undelete(Effect::Interrupted, vec![change]), wrong);
    }
    assert_eq!(
        check_undelete(Effect::Finished, Vec::new()),
        Err(Violation::WrongReport(0))
    );
}

#[test]
fn a_listing_has_all_changes_of_one_history() {
    let first = created(7, "/app/a", "first history");
    let second = created(8, "/app/a", "second history");
    let mut timeline = Timeline::default();
    timeline.record(&accident(vec![first.clone(), deleted(8, "/app/stays")]));
    timeline.record(&accident(vec![deleted(7, "/app/stays"), second.clone()]));
    let confirms = |changes: &[&KeyValue]| {
        let versions = changes.iter().map(|change| Version::of(change));
        timeline.confirms(&Listing {
            ranges: vec![6..=8],
            items: Items::Versions("/app/a".to_owned(), versions.collect()),
            ways_back: Vec::new(),
        })
    };

    assert!(confirms(&[&first]) && confirms(&[&second]));
    assert!(!confirms(&[]) && !confirms(&[&first, &second]));
    assert!(!confirms(&[&created(2, "/app/a", "other"), &first]));
}

#[test]
fn a_burst_has_its_deletions_and_the_revision_before() {
    let mut timeline = Timeline::default();
    timeline.record(&accident(Vec::new()));
    let confirms = |keys, way_back| {
        let revisions = 6..=6;
        timeline.confirms(&Listing {
            ranges: vec![2..=6],
            items: Items::Bursts(vec![Burst { revisions, keys }]),
            ways_back: vec![(6, way_back)],
        })
    };

    assert!(confirms(2, Some(5)));
    assert!(!confirms(3, Some(5)) && !confirms(2, Some(6)) && !confirms(2, None));
}
