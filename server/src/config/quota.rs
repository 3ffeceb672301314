//! Reads the quotas of groups and prefixes, and the recovery at the store's quota.

use std::collections::BTreeMap;

use metastore_node::{PrefixQuota, QuotaRecovery, QuotaRules};

use super::ConfigError;
use crate::flag::values::Values;

/// Maximum number of prefixes with a quota. Each write is compared with all of them.
const MAX_PREFIXES: usize = 1024;

pub(super) fn rules(values: &Values) -> Result<QuotaRules, ConfigError> {
    let group_percent = values.unsigned("group-quota-percent");
    if group_percent > 100 {
        return Err(invalid(
            "group-quota-percent",
            &group_percent.to_string(),
            "the maximum is 100",
        ));
    }
    let (bytes, keys) = (
        limits(values, "prefix-quota-bytes")?,
        limits(values, "prefix-quota-keys")?,
    );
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

/// Reads a list of `prefix=number`.
fn limits<'v>(
    values: &'v Values,
    flag: &'static str,
) -> Result<BTreeMap<&'v str, u64>, ConfigError> {
    let mut limits = BTreeMap::new();
    for item in values.list(flag).iter().filter(|item| !item.is_empty()) {
        let invalid = |reason| invalid(flag, item, reason);
        let (prefix, limit) = item
            .rsplit_once('=')
            .filter(|(prefix, _)| !prefix.is_empty())
            .ok_or_else(|| invalid("expected prefix=number"))?;
        // A space after a comma would result in a quota that matches no key.
        if prefix.trim() != prefix {
            return Err(invalid("the prefix starts or ends with a space"));
        }
        let limit = limit.parse().ok().filter(|limit| *limit > 0);
        let limit =
            limit.ok_or_else(|| invalid("the limit must be a positive number without a unit"))?;
        if limits.insert(prefix, limit).is_some() {
            return Err(invalid("the prefix is listed twice"));
        }
        if limits.len() > MAX_PREFIXES {
            return Err(invalid("more than 1024 prefixes are listed"));
        }
    }
    Ok(limits)
}

fn invalid(flag: &'static str, value: &str, reason: &'static str) -> ConfigError {
    let value = value.to_owned();
    ConfigError::Quota {
        flag,
        value,
        reason,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flag::command_line;

    fn read(arguments: &[&str]) -> Result<QuotaRules, String> {
        let line = command_line::parse(arguments).expect("a command line");
        rules(&line.values).map_err(|error| error.to_string())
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
            ("--prefix-quota-bytes=/a/=1Gi", "without a unit"),
            ("--prefix-quota-keys=/a/=1, /b/=1", "with a space"),
            ("--prefix-quota-keys=/a/=1,/a/=2", "listed twice"),
        ] {
            let error = read(&[flag]).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
