//! The configured limits of prefixes, of groups and of the store's current data. For the admission
//! of a write, this file says which limits apply to a key, and how much of each is used. It also
//! reports the limits in metrics and to `metastore top`.

use metastore_metrics::{Scrape, report};
use metastore_mvcc::{Group, Grouping, Growth, Store, Usage, revision_bytes};
use metastore_proto::commandpb::Command;
use metastore_proto::metastorepb::{PrefixUsage, UsageResponse};
use metastore_proto::printable_key;
use metastore_state_machine::Error as ApplyError;

use super::growth::{Growths, Scope, growth_of, measure_puts};
use super::ledger::{Excess, Level, Levels};
use crate::error::{Error, QuotaExceeded};
use crate::options::{PrefixQuota, QuotaRules};

/// The limits of all scopes.
///
/// Several methods take `recovers`, which says whether the store compacts old revisions by itself
/// at its quota. If it does, only current revisions count towards the limits, and small updates can
/// use a reserve. Otherwise old revisions count too, because they could fill the store.
pub(super) struct ScopeLimits {
    store_quota: u64,
    prefixes: Vec<PrefixQuota>,
    grouping: Grouping,
    /// The bytes that any one group may use, if there is such a limit.
    group_share: Option<u64>,
    is_group_share_enforced: bool,
    store: Store,
}

impl ScopeLimits {
    pub(super) fn new(rules: &QuotaRules, store_quota: u64, store: Store) -> Self {
        let share = u128::from(store_quota) * u128::from(rules.group_percent) / 100;
        let group_share = u64::try_from(share).ok().filter(|share| *share > 0);
        Self {
            store_quota,
            prefixes: rules.prefixes.clone(),
            grouping: store.grouping(),
            group_share,
            is_group_share_enforced: rules.is_group_share_enforced && group_share.is_some(),
            store,
        }
    }

    pub(super) fn group_share(&self) -> Option<u64> {
        self.group_share
    }

    /// Returns whether the share applies to the group with this prefix. With
    /// `Grouping::Resources(0)`, all keys outside of `/registry/` form one group with an empty
    /// prefix. That group has no share, because a share for it would only be a smaller quota of the
    /// store.
    fn has_share(&self, group: &[u8]) -> bool {
        !group.is_empty() || self.grouping != Grouping::Resources(0)
    }

    /// Returns the largest group to which the share applies. The store lists its groups largest
    /// first. The entry without a prefix sums up those that it does not count separately.
    pub(super) fn largest_group_with_share(&self) -> Option<Group> {
        let mut groups = self.store.groups().into_iter();
        groups.find(|group| {
            group
                .prefix
                .as_ref()
                .is_none_or(|prefix| self.has_share(prefix))
        })
    }

    /// Returns the share for metrics and `metastore top`, or 0 if it applies to no key.
    fn reported_share(&self) -> u64 {
        // If the share applies to the group with the empty prefix, it applies to all groups.
        let applies = self.has_share(b"") || self.largest_group_with_share().is_some();
        match self.group_share {
            Some(share) if applies => share,
            _ => 0,
        }
    }

    /// Returns whether a command puts a key whose prefix or group has a limit.
    #[inline]
    pub(super) fn is_limited(&self, command: &Command) -> bool {
        (self.is_group_share_enforced || !self.prefixes.is_empty())
            && measure_puts(command, |put| self.scopes(&put.key).next().is_some())
    }

    /// Returns the prefixes and the group whose limits apply to a key.
    fn scopes(&self, key: &[u8]) -> impl Iterator<Item = Scope> {
        let prefixes =
            (0..self.prefixes.len()).filter(|index| key.starts_with(&self.prefixes[*index].prefix));
        let group = self
            .is_group_share_enforced
            .then(|| self.grouping.prefix(key));
        let group = group.filter(|group| self.has_share(group));
        prefixes
            .map(Scope::Prefix)
            .chain(group.map(|group| Scope::Group(group.into())))
    }

    /// Returns how many keys and bytes a command adds to each scope.
    pub(super) fn growths(&self, command: &Command, recovers: bool) -> Growths {
        measure_puts(command, |put| {
            let mut growth = growth_of(put, &self.store);
            // If old revisions count, even an update adds its whole size.
            if !recovers {
                let written = revision_bytes((put.key.len() + put.value.len()) as u32);
                growth.bytes = growth.bytes.max(written);
            }

            // A store that recovers has no alarm to limit its current data, so it is a scope too.
            let scopes = self
                .scopes(&put.key)
                .chain(recovers.then_some(Scope::Store));
            let scopes = scopes.filter(|scope| self.is_counted(scope, growth));
            scopes.map(|scope| (scope, growth)).collect()
        })
    }

    /// Returns whether a growth matters to a scope. A prefix without a limit of bytes counts only
    /// keys.
    fn is_counted(&self, scope: &Scope, growth: Growth) -> bool {
        match scope {
            Scope::Prefix(index) if self.prefixes[*index].max_bytes.is_none() => growth.keys > 0,
            _ => growth.bytes > 0,
        }
    }

    /// Returns the limits of a scope, and how much of them the applied data uses.
    pub(super) fn levels(&self, scope: &Scope, recovers: bool) -> Levels {
        let (usage, max_keys, max_bytes) = match scope {
            Scope::Store => {
                let usage = Usage {
                    bytes: self.store.in_use_bytes(),
                    ..Usage::default()
                };
                (usage, None, Some(self.store_quota))
            }
            Scope::Prefix(index) => {
                let quota = &self.prefixes[*index];
                (self.usage(quota), quota.max_keys, quota.max_bytes)
            }
            Scope::Group(prefix) => (self.store.group_usage(prefix), None, self.group_share),
        };

        Levels {
            keys: Level::new(usage.keys, max_keys),
            bytes: Level::new(counted_bytes(usage, recovers), max_bytes),
            has_reserve: recovers,
        }
    }

    /// Returns the error for a write that would exceed a limit.
    pub(super) fn error(&self, excess: &Excess) -> Error {
        let prefix = match &excess.scope {
            Scope::Store => return ApplyError::NoSpace.into(),
            Scope::Prefix(index) => &self.prefixes[*index].prefix,
            Scope::Group(prefix) => prefix,
        };
        Error::QuotaExceeded(Box::new(QuotaExceeded {
            prefix: printable_key(prefix),
            unit: excess.unit,
            used: excess.level.used,
            limit: excess.level.limit,
        }))
    }

    fn usage(&self, quota: &PrefixQuota) -> Usage {
        self.store.prefix_usage(&quota.prefix).unwrap_or_default()
    }

    /// Returns a response to a request for the usage, in which only the quotas of prefixes and
    /// groups are filled in.
    pub(super) fn describe(&self) -> UsageResponse {
        let describe = |quota: &PrefixQuota| {
            let usage = self.usage(quota);
            PrefixUsage {
                prefix: quota.prefix.clone().into(),
                keys: usage.keys,
                bytes: usage.bytes,
                history_bytes: usage.history_bytes,
                max_keys: quota.max_keys.unwrap_or(0),
                max_bytes: quota.max_bytes.unwrap_or(0),
            }
        };
        UsageResponse {
            prefix_quotas: self.prefixes.iter().map(describe).collect(),
            group_quota: self.reported_share(),
            is_group_quota_enforced: self.is_group_share_enforced,
            ..UsageResponse::default()
        }
    }

    pub(super) fn report(&self, recovers: bool, scrape: &mut Scrape) {
        let each = |value: &dyn Fn(&PrefixQuota) -> Option<u64>| {
            let quotas = self.prefixes.iter();
            quotas
                .map(|quota| ([printable_key(&quota.prefix)], value(quota)))
                .collect::<Vec<_>>()
        };
        report! { scrape,
            Gauge "metastore_group_quota_bytes" = self.reported_share(), "The share of the quota for any one group, in bytes; 0 if there is none.";
            Gauge "metastore_prefix_bytes" ["prefix"] = each(&|quota| Some(counted_bytes(self.usage(quota), recovers))), "Bytes that count towards the quota of a prefix.";
            Gauge "metastore_prefix_keys" ["prefix"] = each(&|quota| Some(self.usage(quota).keys)), "Number of keys below a prefix with a quota.";
            Gauge "metastore_prefix_quota_bytes" ["prefix"] = each(&|quota| quota.max_bytes), "Maximum bytes below a prefix.";
            Gauge "metastore_prefix_quota_keys" ["prefix"] = each(&|quota| quota.max_keys), "Maximum number of keys below a prefix.";
        }
    }
}

fn counted_bytes(usage: Usage, recovers: bool) -> u64 {
    if recovers {
        usage.bytes
    } else {
        usage.total_bytes()
    }
}
