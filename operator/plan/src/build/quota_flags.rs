//! Translates `spec.quotas` into flags for the members' pod template. A field that is absent from
//! the spec gets no flag, because members of earlier versions do not know these flags, and would
//! exit.

use metastore_crd::{GroupQuotaMode, PrefixQuota, QuotaRecovery, Quotas};

use crate::volumes::parse_quantity;

pub(super) fn quota_flags(quotas: &Quotas) -> impl Iterator<Item = (&'static str, String)> {
    let enforce = quotas
        .group_mode
        .map(|mode| mode == GroupQuotaMode::Enforce);
    let recovery = quotas.recovery.map(|recovery| match recovery {
        QuotaRecovery::Kubernetes => "kubernetes",
        QuotaRecovery::Always => "always",
        QuotaRecovery::Never => "never",
    });
    let bytes = prefix_limits(quotas, |quota| parse_quantity(quota.bytes.as_ref()?));
    let text = |number: i32| number.to_string();

    let flags = [
        ("group-depth", quotas.group_depth.map(text)),
        ("group-quota-percent", quotas.group_percent.map(text)),
        (
            "group-quota-enforce",
            enforce.map(|value| value.to_string()),
        ),
        ("prefix-quota-bytes", bytes),
        (
            "prefix-quota-keys",
            prefix_limits(quotas, |quota| quota.keys),
        ),
        ("quota-recovery", recovery.map(str::to_owned)),
    ];

    let flags = flags.into_iter();
    flags.filter_map(|(name, value)| Some((name, value?)))
}

/// Returns one limit of all prefixes as a list such as `/a/=100,/b/=200`; `None` if no prefix has
/// that limit. The list is sorted, so that another order in the spec restarts no member.
fn prefix_limits(quotas: &Quotas, limit: impl Fn(&PrefixQuota) -> Option<i64>) -> Option<String> {
    let item = |quota: &PrefixQuota| {
        // The kubelet replaces `$(NAME)` in arguments with a variable, and `$$` with `$`.
        let prefix = quota.prefix.replace('$', "$$");
        Some(format!("{prefix}={}", limit(quota)?))
    };
    let mut items: Vec<_> = quotas.prefixes.iter().filter_map(item).collect();
    items.sort();
    (!items.is_empty()).then(|| items.join(","))
}
