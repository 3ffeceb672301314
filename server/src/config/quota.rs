//! Interprets the flags for the quotas of groups and prefixes, and `--quota-recovery`, which says
//! what happens when the store reaches its own quota. The module `build` calls this.
//!
//! This module guarantees that each limit in the flags is enforced, rejected, or named in a
//! warning.

use std::collections::BTreeMap;

use metastore_node::{GroupLabels, PrefixQuota, QuotaRecovery, QuotaRules};

use super::ConfigError;
use crate::flag::limits::parse_size;
use crate::flag::values::Values;
use crate::logging::DeferredEvent;

/// The maximum number of prefixes with a quota. It is limited because each write is compared with
/// all of these prefixes.
const MAX_PREFIXES: usize = 1024;

/// Returns which groups of keys the metrics may name. The name of a group reveals a part of its
/// keys. So while authentication is enabled, all groups are named only if `--group-depth` is set
/// explicitly. A depth of 0 selects `Public`, which names only the resources of Kubernetes, and the
/// prefixes that have a quota.
pub(super) fn group_labels(values: &Values) -> GroupLabels {
    match values.unsigned("group-depth") {
        0 => GroupLabels::Public,
        _ if values.is_set("group-depth") => GroupLabels::All,
        _ => GroupLabels::AllWithoutAuth,
    }
}

pub(super) fn rules(
    values: &Values,
    events: &mut Vec<DeferredEvent>,
) -> Result<QuotaRules, ConfigError> {
    let group_percent = values.unsigned("group-quota-percent");
    if group_percent > 100 {
        return Err(invalid(
            "group-quota-percent",
            &group_percent.to_string(),
            "the maximum is 100",
        ));
    }

    // A negative `--quota-backend-bytes` means that the store has no quota.
    let has_share = group_percent > 0 && values.signed("quota-backend-bytes") >= 0;
    if values.bool("group-quota-enforce") && !has_share {
        events.push(DeferredEvent::warn(
            "--group-quota-enforce has no share to enforce: --group-quota-percent is 0, or the store has no quota",
        ));
    }

    let bytes = limits(values, "prefix-quota-bytes", parse_bytes, events)?;
    let keys = limits(values, "prefix-quota-keys", parse_count, events)?;
    let mut prefixes: Vec<&str> = bytes.keys().chain(keys.keys()).copied().collect();
    prefixes.sort_unstable();
    prefixes.dedup();
    let quota = |prefix: &str| PrefixQuota {
        prefix: prefix.as_bytes().into(),
        max_bytes: bytes.get(prefix).copied(),
        max_keys: keys.get(prefix).copied(),
    };

    Ok(QuotaRules {
        recovery: match values.text("quota-recovery") {
            "always" => QuotaRecovery::Always,
            "never" => QuotaRecovery::Never,
            _ => QuotaRecovery::Kubernetes,
        },
        group_percent,
        is_group_share_enforced: values.bool("group-quota-enforce"),
        prefixes: prefixes.into_iter().map(quota).collect(),
    })
}

type LimitParser = fn(&str) -> Result<u64, &'static str>;

fn parse_count(text: &str) -> Result<u64, &'static str> {
    let count = text.parse().ok().filter(|count| *count > 0);
    count.ok_or("the limit must be a positive number without a unit")
}

fn parse_bytes(text: &str) -> Result<u64, &'static str> {
    let bytes = text.parse().ok().or_else(|| parse_size(text));
    bytes
        .filter(|bytes| *bytes > 0)
        .ok_or("the limit must be a positive number, or a size such as 512Mi, 1.5Gi or 100MB")
}

/// Returns the limit of each prefix, from all occurrences of a flag. A later occurrence can
/// override the limit of a prefix, and an empty one removes all earlier limits. Both cause a
/// warning.
fn limits<'v>(
    values: &'v Values,
    flag: &'static str,
    parse: LimitParser,
    events: &mut Vec<DeferredEvent>,
) -> Result<BTreeMap<&'v str, u64>, ConfigError> {
    let mut warn = |message: &'static str, prefix: &str| {
        let event = DeferredEvent::warn(message).with("flag", flag);
        events.push(event.with("prefix", prefix));
    };

    let mut limits = BTreeMap::new();
    for items in values.limits(flag) {
        if items.is_empty() {
            for prefix in std::mem::take(&mut limits).into_keys() {
                warn("a later, empty value removes the limit of a prefix", prefix);
            }
        }
        for (prefix, limit) in parse_items(items, flag, parse)? {
            if limits.insert(prefix, limit).is_some_and(|old| old != limit) {
                warn("a later value replaces the limit of a prefix", prefix);
            }
            if limits.len() > MAX_PREFIXES {
                return Err(invalid(flag, prefix, "more than 1024 prefixes are listed"));
            }
        }
    }

    for prefix in limits
        .keys()
        .filter(|prefix| prefix.contains(is_suspicious) || prefix.starts_with('-'))
    {
        warn(
            "a prefix looks like a list or a pattern; its limit applies only to keys that start with exactly this text",
            prefix,
        );
    }
    Ok(limits)
}

/// Parses the items of one occurrence of a flag, each of the form `prefix=limit`.
fn parse_items<'v>(
    items: &'v [String],
    flag: &'static str,
    parse: LimitParser,
) -> Result<BTreeMap<&'v str, u64>, ConfigError> {
    let mut limits = BTreeMap::new();
    for item in items {
        let invalid = |reason| invalid(flag, item, reason);
        let (prefix, limit) = item
            .rsplit_once('=')
            .filter(|(prefix, _)| !prefix.is_empty())
            .ok_or_else(|| invalid("expected prefix=number, with no space or comma in the number or before its unit"))?;
        if prefix.trim() != prefix {
            return Err(invalid("the prefix starts or ends with a space"));
        }

        if limits
            .insert(prefix, parse(limit).map_err(invalid)?)
            .is_some()
        {
            return Err(invalid("the prefix is listed twice"));
        }
    }
    Ok(limits)
}

/// Returns whether a character is more likely a separator, a quote, a wildcard or invisible than a
/// part of a key.
fn is_suspicious(character: char) -> bool {
    !character.is_alphanumeric() && !"/-_.:@".contains(character)
}

fn invalid(flag: &'static str, value: &str, reason: &'static str) -> ConfigError {
    let value = value.to_owned();
    ConfigError::InvalidValue {
        flag,
        value,
        reason,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flag::{command_line, environment, file};

    fn read(arguments: &[&str]) -> Result<QuotaRules, String> {
        rules(&command_line::values(arguments), &mut Vec::new()).map_err(|error| error.to_string())
    }

    fn from_flags(texts: &[&str]) -> Values {
        let arguments = texts.iter().flat_map(|text| ["--prefix-quota-bytes", text]);
        command_line::values(&arguments.collect::<Vec<_>>())
    }

    fn from_file(text: &str) -> Values {
        let text = format!("prefix-quota-bytes: {text}");
        file::parse(text.as_bytes(), &mut Vec::new()).expect("a file")
    }

    #[track_caller]
    fn assert_limits(values: &Values, expected: &[(&str, u64)], warnings: usize) {
        let mut events = Vec::new();
        let limits = limits(values, "prefix-quota-bytes", parse_bytes, &mut events);
        assert_eq!(Vec::from_iter(limits.expect("valid")), expected);
        assert_eq!(events.len(), warnings, "{events:?}");
    }

    #[test]
    fn every_way_to_list_two_limits_has_both() {
        let check = |values| assert_limits(&values, &[("/a/", 1024), ("/b/", 2)], 0);
        for separator in [",", " ", ", ", " , ", ";", "\t", "\r\n"] {
            let text = format!("/a/=1Ki{separator}/b/=2{separator}");
            check(from_flags(&[&text]));
            check(from_file(&format!("{text:?}")));
            check(from_file(&format!("[{text:?}]")));
            let mut values = Values::default();
            let variables = [("ETCD_PREFIX_QUOTA_BYTES".to_owned(), text)];
            environment::apply(&mut values, &variables, &mut Vec::new()).expect("valid");
            check(values);
        }
        check(from_flags(&["/a/=1024", "/b/=2"]));
        for text in [
            "[/a/=1Ki, /b/=2]",
            "\n  /a/=1Ki\n  /b/=2",
            "\n  /a/: 1Ki\n  /b/: 2",
            "\n- /a/: 1Ki\n- /b/: 2",
            "[/a/=1Ki]\nprefix-quota-bytes: [/b/=2]",
            "/a/=1Ki\nPrefix-Quota-Bytes: /b/=2",
        ] {
            check(from_file(text));
        }
    }

    #[test]
    fn unusual_prefixes_and_overrides_apply_with_a_warning() {
        for prefix in [
            "/a b/",
            "/a=b c/",
            "/a=1/b c/",
            "/a/*",
            "-/a/",
            "'/a/'",
            "/a/=1|/b/",
        ] {
            assert_limits(&from_flags(&[&format!("{prefix}=010")]), &[(prefix, 10)], 1);
        }
        assert_limits(&from_file("['/a,b/=1']"), &[("/a,b/", 1)], 1);
        assert_limits(&from_file("{'/a=1 b/': 2}"), &[("/a=1 b/", 2)], 1);
        assert_limits(&from_flags(&["/a/=1", "/a/=2"]), &[("/a/", 2)], 1);
        assert_limits(&from_flags(&["/a/=1", ""]), &[], 1);
    }

    #[test]
    fn only_a_depth_that_is_given_names_all_groups() {
        let labels = |flag| group_labels(&command_line::values(&[flag]));
        assert_eq!(labels("--name=a"), GroupLabels::AllWithoutAuth);
        assert_eq!(labels("--group-depth=1"), GroupLabels::All);
        assert_eq!(labels("--group-depth=0"), GroupLabels::Public);
    }

    #[test]
    fn the_quota_rules_follow_their_flags() {
        let default = QuotaRules {
            group_percent: 50,
            ..QuotaRules::default()
        };
        assert_eq!(read(&["--prefix-quota-keys="]), Ok(default));
        let quota = |prefix: &str, max_bytes, max_keys| PrefixQuota {
            prefix: prefix.as_bytes().into(),
            max_bytes,
            max_keys,
        };
        let rules = QuotaRules {
            recovery: QuotaRecovery::Never,
            group_percent: 7,
            is_group_share_enforced: true,
            prefixes: vec![
                quota("/a=b/", Some(1), Some(3)),
                quota("/c/", Some(2), None),
            ],
        };
        let flags = [
            "--quota-recovery=never",
            "--group-quota-percent=7",
            "--group-quota-enforce",
            "--prefix-quota-bytes=/c/=2,/a=b/=1",
            "--prefix-quota-keys=/a=b/=3",
        ];
        assert_eq!(read(&flags), Ok(rules));
    }

    #[test]
    fn an_invalid_quota_is_rejected_with_its_cause() {
        for (flag, cause) in [
            ("--group-quota-percent=101", "the maximum is 100"),
            ("--prefix-quota-keys=/a/", "expected prefix=number"),
            ("--prefix-quota-keys==5", "expected prefix=number"),
            ("--prefix-quota-keys=/a/=0", "positive number"),
            ("--prefix-quota-keys=/a/=1Gi", "without a unit"),
            ("--prefix-quota-bytes=/a/=100m", "such as 512Mi"),
            ("--prefix-quota-bytes=/a/=1 GiB /b/=2", "before its unit"),
            ("--prefix-quota-keys=/a/=1,000", "comma in the number"),
            ("--prefix-quota-keys=/a/,/b/=1", "expected prefix=number"),
            ("--prefix-quota-keys=/a/ = 1", "with a space"),
            ("--prefix-quota-keys=/a/=1,/a/=2", "listed twice"),
        ] {
            let error = read(&[flag]).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
