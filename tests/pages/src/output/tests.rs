use super::*;

fn expect(page: &str) -> Expected {
    Expected {
        lines: page.lines().map(str::to_owned).collect(),
        ..Expected::default()
    }
}

fn accepts(expected: &Expected, output: &str) -> bool {
    expected.find_difference(output, HostNames::Same).is_none()
}

#[test]
fn values_and_layout_may_differ() {
    for (page, output) in [
        ("took = 1.2ms", "took = 1m3.5s"),
        ("8e9e05c52164694d, started", "1234567, started"),
        ("hash fe01cf57", "hash 3ab9f"),
        ("20 kB, 7 keys", "1.1 MB, 1200 keys"),
        ("2026-01-02T03:04:05Z", "2027-11-30T23:59:01.123Z"),
        ("Tue Jan 5", "Wed Feb 17"),
        ("+----+\n| a |", "+--------+\n\n|    a   |\n"),
    ] {
        assert!(accepts(&expect(page), output), "{output}");
    }
}

#[test]
fn words_names_addresses_and_versions_must_be_equal() {
    for (page, output) in [
        ("blue", "green"),
        ("m1, true", "m1, false"),
        ("m1 is the leader", "m2 is the leader"),
        ("https://10.0.0.1:2379", "https://10.0.0.2:2379"),
        ("version 3.7.0", "version 3.6.0"),
        ("member added", "member 12"),
        ("revision 5", "revision"),
        ("OK", "OK, but"),
    ] {
        assert!(!accepts(&expect(page), output), "{output}");
    }
}

#[test]
fn no_line_may_be_missing_added_or_moved() {
    let expected = expect("a\nb");
    assert!(accepts(&expected, "a\nb\n"));
    for output in ["", "a", "b\na", "a\nb\nError: no leader", "a\na\nb"] {
        assert!(!accepts(&expected, output), "{output}");
    }
    assert!(!accepts(&expect(""), "warning"));
}

#[test]
fn lines_of_progress_count_only_if_the_page_shows_them() {
    assert!(accepts(
        &expect("a\nb"),
        "read 2 MB of 1 GB\na\ncompared 2 keys\nb"
    ));
    assert!(accepts(&expect("compared 2 keys"), "compared 2 keys"));
    assert!(!accepts(&expect("compared 2 keys"), ""));
}

#[test]
fn an_ellipsis_stands_for_text_in_one_line() {
    let expected = expect("saved … to a");
    assert!(accepts(&expected, "saved it to b and to a"));
    assert!(accepts(&expected, "saved to a"));
    assert!(!accepts(&expected, "saved it\nto a"));
    assert!(!accepts(&expected, "saved it to b"));
}

#[test]
fn an_ellipsis_alone_stands_for_any_lines() {
    let expected = expect("…\nb\n…\nd");
    assert!(accepts(&expected, "b\nd"));
    assert!(accepts(&expected, "a\nb\nd\nc\nd"));
    assert!(!accepts(&expected, "a\nc\nd"));
    assert!(!accepts(&expected, "b\nd\nx"));
}

#[test]
fn each_unordered_line_needs_one_of_its_own() {
    let expected = Expected {
        is_unordered: true,
        ..expect("m1 …\nm1 up")
    };
    assert!(accepts(&expected, "m1 up\nm1 down"));
    assert!(!accepts(&expected, "m1 up\nm2 up"));
    assert!(!accepts(&expected, "m1 up\nm1 up\nm1 up"));

    let with_gap = Expected {
        is_unordered: true,
        ..expect("b\n…\na")
    };
    assert!(accepts(&with_gap, "a\nx\nb"));
    assert!(!accepts(&with_gap, "a\nx"));
}

#[test]
fn a_demanded_number_must_be_equal() {
    let expected = Expected {
        demands: vec!["3 keys".into()],
        ..expect("restored 3 keys")
    };
    assert!(accepts(&expected, "restored  3  keys"));
    assert!(!accepts(&expected, "restored 0 keys"));
    assert!(!accepts(&expected, "restored 13 keys"));
}

#[test]
fn another_host_may_print_its_own_name() {
    let expected = expect("m1 at 10.0.0.1 is up");
    assert_eq!(
        expected.find_difference("m3 at 10.0.0.3 is up", HostNames::Any),
        None
    );
    assert_eq!(
        expected
            .find_difference("m3 at 10.0.0.3 is down", HostNames::Any)
            .unwrap(),
        "the output lacks this line: m1 at 10.0.0.1 is up"
    );
}
