//! Limits for prefixes are accepted only if members accept them.

use crate::validate;

fn validate_prefix(fields: &str) -> String {
    let spec = format!("{{version: 1.4.2, quotas: {{prefixes: [{{{fields}}}]}}}}");
    validate("orders", "MetaStoreCluster", &spec)
}

#[test]
fn a_prefix_needs_a_limit() {
    assert_eq!(validate_prefix("prefix: /a/, keys: 1"), "accepted");
    let result = validate_prefix("prefix: /a/");
    assert!(result.ends_with("set bytes, keys or both"), "{result}");
}

#[test]
fn a_prefix_must_fit_into_a_flag() {
    let validate = |prefix: &str| validate_prefix(&format!("prefix: \"{prefix}\", keys: 1"));
    for prefix in ["/a=b/", "/$(POD_NAME)/", "/应用/", "a b"] {
        assert_eq!(validate(prefix), "accepted", "{prefix}");
    }
    for prefix in [
        "/a,b/",
        r"/a\0",
        r"/a\n",
        " /a/",
        "/a/ ",
        r"/a/\u3000",
        r"/a/\x85",
    ] {
        let result = validate(prefix);
        assert!(result.ends_with("with a space"), "{prefix}: {result}");
    }
}

#[test]
fn the_bytes_of_a_prefix_are_positive_and_do_not_overflow() {
    let validate = |bytes: &str| validate_prefix(&format!("prefix: /a/, bytes: '{bytes}'"));
    for bytes in ["1", "1073741824", "512Mi", "0.5Gi", "100k", "999999Ti"] {
        assert_eq!(validate(bytes), "accepted", "{bytes}");
    }
    for bytes in ["0", "0.0Gi", "-1Gi", "1GB", "100m", "9Ei", "9999999Ti"] {
        let result = validate(bytes);
        assert!(result.ends_with("such as 512Mi"), "{bytes}: {result}");
    }
}

#[test]
fn a_prefix_is_not_a_list_of_limits() {
    let validate = |prefix: &str| validate_prefix(&format!("prefix: '{prefix}', keys: 1"));
    assert_eq!(validate("/a=1/b c/"), "accepted");
    for prefix in ["/a/=1 /b/", "/a/=1.5Gi;/b/"] {
        let result = validate(prefix);
        assert!(result.ends_with("an item of its own"), "{prefix}: {result}");
    }
}
