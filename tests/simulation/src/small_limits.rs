//! The limits of the members in a simulation with the clients `flood`.

use metastore_node::{PrefixQuota, QuotaRecovery, QuotaRules};

/// More than 1 MiB, from which a list is sent as it is read.
pub(crate) const QUOTA_BYTES: u64 = 1_500 << 10;
/// Less than one list.
pub(crate) const RESPONSE_MEMORY_BYTES: u64 = 1 << 20;
/// The client fills the first group up to the limit of its prefix, the second one up to its share, and with the third one
/// the store.
pub(crate) const GROUPS: [&str; 3] = ["flood1/", "flood2/", "flood3/"];

pub(crate) fn quota_rules() -> QuotaRules {
    QuotaRules {
        recovery: QuotaRecovery::Always,
        group_percent: 50,
        is_group_share_enforced: true,
        prefixes: vec![PrefixQuota {
            prefix: GROUPS[0].as_bytes().into(),
            max_bytes: Some(400 << 10),
            max_keys: None,
        }],
    }
}
