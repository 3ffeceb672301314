//! The quotas of prefixes, and the share of the store's quota for each group.
//!
//! Guarantees: the commands that this member has admitted and not applied count, too. Those of other members do not.

use std::collections::BTreeMap;
use std::sync::Arc;

use metastore_metrics::{Scrape, report};
use metastore_mvcc::{Growth, Store, Usage, revision_bytes};
use metastore_proto::commandpb::command::Request;
use metastore_proto::metastorepb::{PrefixUsage, UsageResponse};
use metastore_proto::printable_key;
use parking_lot::Mutex;

use super::growth::{Reserve, growth_of, limited_puts};
use crate::error::QuotaExceeded;
use crate::options::{PrefixQuota, QuotaRules};

/// The keys to which one quota applies.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    /// The index of a configured prefix.
    Prefix(usize),
    Group(Box<[u8]>),
}

/// The label of the quota in the metrics, and the error.
type Rejection = (&'static str, Box<QuotaExceeded>);

#[derive(Default)]
struct Admissions {
    /// The growth of the commands that are not applied yet.
    pending: BTreeMap<Scope, Growth>,
    /// The reserves of the scopes that have reached their limit.
    reserves: BTreeMap<Scope, Reserve>,
}

pub(super) struct PrefixQuotas {
    prefixes: Vec<PrefixQuota>,
    group_share: Option<u64>,
    is_group_share_enforced: bool,
    store: Store,
    admissions: Mutex<Admissions>,
}

/// Counts the growth of a command towards its quotas until it is dropped.
pub struct PendingGrowth {
    quotas: Arc<PrefixQuotas>,
    growths: BTreeMap<Scope, Growth>,
}

impl PrefixQuotas {
    pub(super) fn new(rules: &QuotaRules, store_quota: u64, store: Store) -> Self {
        let share = u128::from(store_quota) * u128::from(rules.group_percent) / 100;
        let group_share = u64::try_from(share).ok().filter(|share| *share > 0);
        Self {
            prefixes: rules.prefixes.clone(),
            group_share,
            is_group_share_enforced: rules.is_group_share_enforced && group_share.is_some(),
            store,
            admissions: Mutex::default(),
        }
    }

    pub(super) fn group_share(&self) -> Option<u64> {
        self.group_share
    }

    pub(super) fn has_limits(&self) -> bool {
        self.is_group_share_enforced || !self.prefixes.is_empty()
    }

    /// Rejects a request that would exceed a quota. If the store `recovers` from too much history, only current revisions
    /// count, and small updates can use a reserve. Otherwise the history counts, because it could fill the store.
    pub(super) fn admit(
        self: &Arc<Self>,
        request: &Request,
        recovers: bool,
    ) -> Result<Option<PendingGrowth>, Rejection> {
        let growths = self.growths(request, recovers);
        if growths.is_empty() {
            return Ok(None);
        }
        let mut admissions = self.admissions.lock();
        for (scope, growth) in &growths {
            self.check(scope, *growth, recovers, &mut admissions)?;
        }
        for (scope, growth) in &growths {
            *admissions.pending.entry(scope.clone()).or_default() += *growth;
        }
        let quotas = self.clone();
        Ok(Some(PendingGrowth { quotas, growths }))
    }

    /// Returns the scopes in which a request adds something.
    fn growths(&self, request: &Request, recovers: bool) -> BTreeMap<Scope, Growth> {
        let mut growths = BTreeMap::<Scope, Growth>::new();
        for put in limited_puts(request) {
            let prefixes = self.prefixes.iter().enumerate();
            let prefixes = prefixes.filter(|(_, quota)| put.key.starts_with(&quota.prefix));
            let group = self
                .is_group_share_enforced
                .then(|| self.store.grouping().prefix(&put.key));
            let scopes = prefixes.map(|(index, _)| Scope::Prefix(index));
            for scope in scopes.chain(group.map(|prefix| Scope::Group(prefix.into()))) {
                let mut growth = growth_of(put, &self.store);
                if !recovers {
                    let written = revision_bytes((put.key.len() + put.value.len()) as u32);
                    growth.bytes = growth.bytes.max(written);
                }
                if growth.bytes > 0 {
                    *growths.entry(scope).or_default() += growth;
                }
            }
        }
        growths
    }

    fn check(
        &self,
        scope: &Scope,
        growth: Growth,
        recovers: bool,
        admissions: &mut Admissions,
    ) -> Result<(), Rejection> {
        let (quota, prefix, usage, max_bytes, max_keys) = match scope {
            Scope::Prefix(index) => {
                let quota = &self.prefixes[*index];
                (
                    "prefix",
                    &quota.prefix,
                    self.usage(quota),
                    quota.max_bytes,
                    quota.max_keys,
                )
            }
            Scope::Group(prefix) => (
                "group",
                prefix,
                self.store.group_usage(prefix),
                self.group_share,
                None,
            ),
        };
        let exceeded = |unit, used, limit| {
            let prefix = printable_key(prefix);
            Err((
                quota,
                Box::new(QuotaExceeded {
                    prefix,
                    unit,
                    used,
                    limit,
                }),
            ))
        };
        let pending = admissions.pending.get(scope).copied().unwrap_or_default();
        let keys = usage.keys + pending.keys;
        if let Some(limit) = max_keys.filter(|limit| growth.keys > 0 && keys + growth.keys > *limit)
        {
            return exceeded("keys", keys, limit);
        }
        let bytes = counted_bytes(usage, recovers) + pending.bytes;
        let Some(limit) = max_bytes.filter(|limit| bytes + growth.bytes > *limit) else {
            admissions.reserves.remove(scope);
            return Ok(());
        };
        // Only updates get a reserve, so that rejected creations in arbitrary groups need no memory.
        if recovers && growth.keys == 0 {
            let reserve = admissions.reserves.entry(scope.clone()).or_default();
            if reserve.spend(limit, usage.bytes, growth) {
                return Ok(());
            }
        }
        exceeded("bytes", bytes, limit)
    }

    fn usage(&self, quota: &PrefixQuota) -> Usage {
        self.store.prefix_usage(&quota.prefix).unwrap_or_default()
    }

    /// Returns a response with only these quotas.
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
            group_quota: self.group_share.unwrap_or(0),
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
            Gauge "metastore_group_quota_bytes" = self.group_share.unwrap_or(0), "The share of the quota for any one group, in bytes; 0 if there is none.";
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

impl Drop for PendingGrowth {
    fn drop(&mut self) {
        let pending = &mut self.quotas.admissions.lock().pending;
        for (scope, growth) in &self.growths {
            if let Some(sum) = pending.get_mut(scope) {
                sum.keys -= growth.keys;
                sum.bytes -= growth.bytes;
                if *sum == Growth::default() {
                    pending.remove(scope);
                }
            }
        }
    }
}
