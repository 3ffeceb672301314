use super::*;
use crate::metadata::EXAMPLES;

/// Returns the bursts of a script. A line has a second, an action and a key, and its number is its
/// revision. Keys without a leading slash are below the root of Kubernetes. `?` is an unknown second.
/// A line with `&` as its second belongs to the transaction of the line before it.
fn bursts(filter: Filter, script: &str) -> Vec<String> {
    let mut roots = Roots::default();
    roots.learn(b"/k8s/namespaces/kube-system", b"k8s:enc:");
    let mut deletions = Deletions::new(filter);
    let mut created = HashMap::new();

    let mut revision = 0;
    let mut time = When::Unknown;
    for line in script.lines() {
        let [second, action, key] = line.split_whitespace().collect::<Vec<_>>()[..] else {
            panic!("{line}");
        };
        if second != "&" {
            revision += 1;
            time = second
                .parse()
                .map_or(When::Unknown, |second: i64| When::At(second * 1000));
        }
        let key = if key.starts_with('/') {
            key.to_owned()
        } else {
            format!("/k8s/{key}")
        };
        if matches!(action, "delete" | "replace") {
            created.remove(&key);
        }
        let (value, create_revision): (&[u8], _) = match action {
            "delete" => (b"", 0),
            "mark" => (
                EXAMPLES[0][1],
                *created.entry(key.clone()).or_insert(revision),
            ),
            "encrypt" => (b"k8s:enc:", *created.entry(key.clone()).or_insert(revision)),
            _ => (
                EXAMPLES[0][0],
                *created.entry(key.clone()).or_insert(revision),
            ),
        };
        let change = Change {
            revision,
            time,
            key: key.as_bytes(),
            create_revision,
            lease: 0,
            value,
        };
        deletions.add(&change, &roots).unwrap();
    }

    let describe = |burst: &Burst| {
        let mut text = format!("{} {:?}", burst.revision_before(), burst.subject);
        if burst.subject == Subject::Keys {
            text += &format!(" {}={}", burst.prefix.escape_ascii(), burst.keys);
        }
        for (resource, count) in &burst.resources {
            text += &format!(" {resource}={count}");
        }
        for (resource, cause) in &burst.unreadable {
            text += &format!(" {resource}:{cause:?}");
        }
        text.replace('"', "")
    };
    deletions.finish().items.iter().map(describe).collect()
}

fn all() -> Filter {
    Filter {
        limit: 100,
        ..Filter::default()
    }
}

#[test]
fn a_namespace_goes_back_to_before_its_own_mark_however_long_it_terminates() {
    let script = "0 delete configmaps/shop/old
        1 mark namespaces/shop
        2 mark pods/shop/web
        2 mark namespaces/shop
        3 delete pods/other/web
        3 delete events/shop/e
        900 delete pods/shop/web
        901 delete example.com/widgets/shop/w
        902 delete namespaces/shop
        903 put namespaces/shop
        904 delete pods/shop/web";
    let expected = [
        "0 Objects(Some(shop)) configmaps=1",
        "1 Namespace(shop) namespaces=1 pods=1 widgets.example.com=1",
        "4 Objects(Some(other)) pods=1",
        "10 Objects(Some(shop)) pods=1",
    ];
    assert_eq!(bursts(all(), script), expected);
}

#[test]
fn without_times_a_burst_of_keys_ends_at_a_put_below_their_segment() {
    let script = "? delete /app/old
        ? put /app/new
        ? delete /app/a
        ? put /other/c
        ? delete /app/b";
    let expected = ["0 Keys /app/old=1", "2 Keys /app/=2"];
    assert_eq!(bursts(all(), script), expected);
    assert_eq!(bursts(all(), &script.replace('?', "0")), ["0 Keys /app/=3"]);
}

#[test]
fn the_revision_before_a_burst_has_the_last_value_of_each_deleted_key() {
    let keys = "0 put /app/password
        0 delete /app/job1
        5 put /app/kept
        5 delete /app/job2
        6 put /app/password
        10 delete /app/job3
        11 delete /app/job4
        & delete /app/password
        & delete /app/size
        12 delete /app/tail";
    assert_eq!(bursts(all(), keys), ["1 Keys /app/job=3", "6 Keys /app/=4"]);

    let objects = "0 put pods/shop/b
        0 delete pods/shop/a
        5 put secrets/shop/s
        5 mark pods/shop/b
        6 delete pods/shop/b
        10 delete secrets/shop/s";
    let expected = [
        "1 Objects(Some(shop)) pods=2",
        "5 Objects(Some(shop)) secrets=1",
    ];
    assert_eq!(bursts(all(), objects), expected);
}

#[test]
fn a_definition_has_its_objects_of_all_namespaces() {
    let script = "0 mark apiextensions.k8s.io/customresourcedefinitions/widgets.example.com
        1 delete example.com/widgets/a/w
        1 mark namespaces/b
        60 mark example.com/widgets/b/w
        61 delete example.com/gadgets/b/w";
    let expected = [
        "0 Definition(widgets.example.com) customresourcedefinitions.apiextensions.k8s.io=1 widgets.example.com=2",
        "2 Namespace(b) gadgets.example.com=1 namespaces=1",
    ];
    assert_eq!(bursts(all(), script), expected);
}

#[test]
fn an_object_counts_once_at_its_first_mark() {
    let script = "0 put pods/shop/a
        1 mark pods/shop/a
        100 mark pods/shop/a
        200 delete pods/shop/a
        200 encrypt secrets/shop/s
        201 delete secrets/shop/s
        300 mark pods/shop/b
        400 replace pods/shop/b
        500 delete pods/shop/b";
    let expected = [
        "1 Objects(Some(shop)) pods=1",
        "5 Objects(Some(shop)) secrets=1 secrets:Encrypted",
        "6 Objects(Some(shop)) pods=1",
        "8 Objects(Some(shop)) pods=1",
    ];
    assert_eq!(bursts(all(), script), expected);
}

#[test]
fn other_keys_are_grouped_by_their_first_segment_and_by_pauses() {
    let script = "0 mark /app/a/1
        1 delete /app/a/1
        5 delete /lock/x
        11 delete /app/a/2
        22 delete /app/b";
    let expected = ["1 Keys /app/a/=2", "2 Keys /lock/x=1", "4 Keys /app/b=1"];
    assert_eq!(bursts(all(), script), expected);

    let endless: String = (0..100)
        .map(|n| format!("{} delete /a/b\n", n * 5))
        .collect();
    assert_eq!(
        bursts(all(), &endless),
        ["0 Keys /a/b=61", "61 Keys /a/b=39"]
    );
}

#[test]
fn a_filter_does_not_move_the_revision_into_a_deletion() {
    let script = "0 delete /app/a
        10 mark namespaces/shop
        11 delete pods/other/a
        50 delete secrets/shop/s";
    let whole = "1 Namespace(shop) namespaces=1 secrets=1";
    let (mut since, mut namespace, mut prefix, mut limit) = (all(), all(), all(), all());
    since.since_ms = Some(40_000);
    namespace.namespace = Some("shop".to_owned());
    prefix.prefix = b"/k8s/secrets/".to_vec();
    limit.limit = 1;

    assert_eq!(bursts(since, script), [whole]);
    assert_eq!(bursts(namespace, script), [whole]);
    assert_eq!(bursts(prefix, script), ["1 Namespace(shop) secrets=1"]);
    assert_eq!(bursts(limit, script), ["2 Objects(Some(other)) pods=1"]);
}

#[test]
fn the_memory_does_not_follow_the_number_of_bursts() {
    let mut deletions = Deletions::new(all());
    let count = 2 * MAX_OPEN_BURSTS as i64 + 5;
    for revision in 1..=count {
        let key = format!("/{revision}/key");
        let change = Change {
            revision,
            key: key.as_bytes(),
            ..Change::default()
        };
        deletions.add(&change, &Roots::default()).unwrap();
        assert!(deletions.open.len() <= MAX_OPEN_BURSTS && deletions.ended.len() <= 100);
    }

    let listed = deletions.finish();
    assert_eq!(listed.omitted, count as u64 - 100);
    assert_eq!(listed.items[0].first_revision, count - 99);
}
