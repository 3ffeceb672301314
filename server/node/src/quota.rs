//! Decides before a command is proposed whether there is space for it: in the store (etcd: server/storage/quota.go), in its
//! group, and below its prefixes.
//!
//! Guarantees: what a log entry does never depends on these decisions, so members with different limits stay equal.

mod growth;
mod prefixes;
mod recovery;

use std::sync::Arc;
use std::time::{Duration, Instant};

use metastore_metrics::{Collect, Scrape, metrics};
use metastore_mvcc::{Store, human_size};
use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::etcdserverpb::{
    AlarmRequest, AlarmType, PutRequest, RequestOp, TxnRequest, alarm_request::AlarmAction,
    request_op,
};
use metastore_proto::metastorepb::UsageResponse;
use metastore_proto::printable_key;
use metastore_proto::requests::command;
use metastore_raft::RaftHandle;
use metastore_state_machine::{Error as ApplyError, StateView};
use parking_lot::Mutex;

use crate::error::Error;
use crate::options::Options;
pub use prefixes::PendingGrowth;
use prefixes::PrefixQuotas;
pub use recovery::PendingWrite;
use recovery::Recovery;

/// Bytes that etcd adds for each key and value (kvOverhead).
const KEY_VALUE_OVERHEAD: usize = 256;
/// Bytes that etcd counts for a lease (leaseOverhead).
const LEASE_OVERHEAD: usize = 64;
/// Interval between two checks of whether a group exceeds its share, and between two warnings of the same kind.
const SHARE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

metrics! {
    struct QuotaMetrics {
        rejections: CounterVec<1>(["quota"]) = "metastore_quota_rejections_total", "Writes that this member has rejected before proposing them, by the quota that they would exceed.";
        compactions: Counter = "metastore_quota_compactions_total", "Compactions that this member has started because the store had reached its quota.";
    }
}

pub struct Quota {
    /// 0 if there is no quota.
    limit: u64,
    member_id: u64,
    raft: RaftHandle,
    store: Store,
    view: StateView,
    prefixes: Arc<PrefixQuotas>,
    recovery: Arc<Recovery>,
    metrics: Arc<QuotaMetrics>,
    next_share_check: Mutex<Instant>,
    next_full_warning: Mutex<Instant>,
}

impl Quota {
    pub(crate) fn new(options: &Options, raft: RaftHandle, store: Store, view: StateView) -> Self {
        let (limit, rules) = (options.limits.quota_backend_bytes, &options.quota_rules);
        let metrics = Arc::<QuotaMetrics>::default();
        let recovery = Recovery::new(
            rules.recovery,
            limit,
            raft.clone(),
            store.clone(),
            view.clone(),
            metrics.clone(),
        );
        Self {
            limit,
            member_id: options.member_id,
            prefixes: Arc::new(PrefixQuotas::new(rules, limit, store.clone())),
            recovery: Arc::new(recovery),
            raft,
            store,
            view,
            metrics,
            next_share_check: Mutex::new(Instant::now()),
            next_full_warning: Mutex::new(Instant::now()),
        }
    }

    /// Checks a request against the quota of the whole store. If the store is full, the request waits for its recovery, or
    /// it is rejected and raises the alarm NOSPACE. The caller must keep the result until the request is applied.
    pub async fn check(&self, request: &Request) -> Result<Option<PendingWrite<'_>>, Error> {
        let cost = estimate_bytes(request) as u64;
        // Like etcd, this accepts requests that add no data, such as a transaction without puts (quota.go Available).
        if self.limit == 0 || cost == 0 {
            return Ok(None);
        }
        let size = self.store.logical_bytes();
        if self
            .prefixes
            .group_share()
            .is_some_and(|share| size > share)
        {
            self.warn_of_large_group();
        }
        let is_full = size + self.recovery.admitted_bytes() + cost >= self.limit;
        if is_full || self.view.has_alarm(AlarmType::Nospace) {
            Box::pin(self.check_full(request, cost)).await?;
        }
        Ok(self.recovery.count_admitted(cost))
    }

    async fn check_full(&self, request: &Request, cost: u64) -> Result<(), Error> {
        if self.recovery.applies_to(request) {
            if self.recovery.admit(request, cost).await {
                return Ok(());
            }
            if is_due(&self.next_full_warning, WARNING_INTERVAL) {
                self.warn_full("the store is full; rejecting writes that add data");
            }
        } else if self.store.logical_bytes() + cost < self.limit {
            // If there is an alarm, the state machine rejects it.
            return Ok(());
        } else {
            self.raise_alarm().await?;
        }
        self.metrics.rejections.with(["store"]).inc();
        Err(Error::Apply(ApplyError::NoSpace))
    }

    /// Checks a command against the quotas of its group and its prefixes. The caller must keep the result until the command
    /// is applied, so that concurrent commands cannot exceed a quota together.
    pub fn admit(&self, command: &Command) -> Result<Option<PendingGrowth>, Error> {
        let Some(request) = command
            .request
            .as_ref()
            .filter(|_| self.prefixes.has_limits())
        else {
            return Ok(None);
        };
        self.prefixes
            .admit(request, self.recovery.is_active())
            .map_err(|(quota, exceeded)| {
                // The error reveals sizes, which only a user with the permission for the keys may learn.
                if let Err(denied) = self.view.check_command(command) {
                    return denied.into();
                }
                self.metrics.rejections.with([quota]).inc();
                Error::QuotaExceeded(exceeded)
            })
    }

    /// Returns a response with only the quotas.
    pub(crate) fn describe(&self) -> UsageResponse {
        UsageResponse {
            quota: self.limit,
            ..self.prefixes.describe()
        }
    }

    async fn raise_alarm(&self) -> Result<(), Error> {
        let alarms = self.view.alarms(AlarmType::Nospace);
        if alarms.iter().any(|alarm| alarm.member_id == self.member_id) {
            return Ok(());
        }
        if alarms.is_empty() {
            self.warn_full("message exceeded backend quota; raising alarm");
        }
        let alarm = AlarmRequest {
            action: AlarmAction::Activate.into(),
            member_id: self.member_id,
            alarm: AlarmType::Nospace.into(),
        };
        self.raft.propose(command(Request::Alarm(alarm))).await??;
        Ok(())
    }

    fn warn_full(&self, message: &str) {
        let (largest_group, usage) = largest_group(&self.store).unzip();
        tracing::warn!(
            quota_size_bytes = self.limit,
            quota_size = human_size(self.limit),
            error = "etcdserver: no space",
            largest_group,
            largest_group_bytes = usage.map(|usage| usage.bytes),
            largest_group_history_bytes = usage.map(|usage| usage.history_bytes),
            "{message}"
        );
    }

    fn warn_of_large_group(&self) {
        let share = self.prefixes.group_share().unwrap_or(u64::MAX);
        if is_due(&self.next_share_check, SHARE_CHECK_INTERVAL)
            && let Some((group, usage)) = largest_group(&self.store)
            && usage.total_bytes() > share
        {
            *self.next_share_check.lock() += WARNING_INTERVAL;
            tracing::warn!(
                group,
                bytes = usage.bytes,
                history_bytes = usage.history_bytes,
                share_bytes = share,
                "a group of keys uses more than its share of the quota"
            );
        }
    }
}

impl Collect for Quota {
    fn collect_metrics(&self, scrape: &mut Scrape) {
        // An alert can see the first rejection only if the series has existed before.
        for quota in ["store", "group", "prefix"] {
            self.metrics.rejections.with([quota]);
        }
        self.metrics.collect_metrics(scrape);
        self.prefixes.report(self.recovery.is_active(), scrape);
    }
}

/// Returns whether `next` has come, and then moves it by `interval`.
fn is_due(next: &Mutex<Instant>, interval: Duration) -> bool {
    let (mut next, now) = (next.lock(), Instant::now());
    let is_due = now >= *next;
    if is_due {
        *next = now + interval;
    }
    is_due
}

/// Returns the printable name and the usage of the largest group.
fn largest_group(store: &Store) -> Option<(String, metastore_mvcc::Usage)> {
    let group = store.groups().into_iter().next()?;
    let name = group.prefix.as_deref().unwrap_or(b"other");
    Some((printable_key(name), group.usage))
}

/// Returns the estimated number of bytes that a request adds.
fn estimate_bytes(request: &Request) -> usize {
    match request {
        Request::Put(put) => put_cost(put),
        Request::Txn(txn) => txn_cost(txn),
        Request::LeaseGrant(_) => LEASE_OVERHEAD,
        _ => 0,
    }
}

/// Returns whether a command is rejected if the disk is full. The same commands are rejected if the quota is exceeded.
/// Compactions and deletions are accepted, because they release space.
pub(crate) fn needs_space(command: &Command) -> bool {
    command
        .request
        .as_ref()
        .is_some_and(|request| estimate_bytes(request) > 0)
}

fn put_cost(put: &PutRequest) -> usize {
    KEY_VALUE_OVERHEAD + put.key.len() + put.value.len()
}

/// Returns the estimated number of bytes that the larger branch of a transaction adds.
fn txn_cost(txn: &TxnRequest) -> usize {
    let branch = |ops: &[RequestOp]| {
        ops.iter()
            .map(|op| match &op.request {
                Some(request_op::Request::RequestPut(put)) => put_cost(put),
                // etcd does not count these, so that they can fill its disk.
                Some(request_op::Request::RequestTxn(nested)) => txn_cost(nested),
                _ => 0,
            })
            .sum::<usize>()
    };
    branch(&txn.success).max(branch(&txn.failure))
}

#[cfg(test)]
mod tests {
    use metastore_proto::requests::{IntoOp, put, txn};

    use super::*;

    #[test]
    fn a_transaction_costs_its_more_expensive_branch() {
        let put = |bytes| put("k", vec![0; bytes]);
        let nested = txn([], [put(10).op()], []);
        let txn = txn([], [put(1).op()], [put(10).op(), nested.op()]);
        assert_eq!(txn_cost(&txn), 2 * (256 + 1 + 10));
        assert_eq!(put_cost(&put(1)), 258);
    }
}
