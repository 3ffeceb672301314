//! Rejects requests that would exceed the quota (etcd: server/storage/quota.go).

use metastore_mvcc::{Store, human_size};
use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::etcdserverpb::{
    AlarmRequest, AlarmType, PutRequest, RequestOp, TxnRequest, alarm_request::AlarmAction,
    request_op,
};
use metastore_proto::requests::command;
use metastore_raft::RaftHandle;
use metastore_state_machine::StateView;

use crate::error::Error;

/// Bytes that etcd adds for each key and value (kvOverhead).
const KEY_VALUE_OVERHEAD: usize = 256;
/// Bytes that etcd counts for a lease (leaseOverhead).
const LEASE_OVERHEAD: usize = 64;

pub struct Quota {
    /// 0 if there is no quota.
    pub(crate) limit: u64,
    pub(crate) member_id: u64,
    pub(crate) raft: RaftHandle,
    pub(crate) store: Store,
    pub(crate) view: StateView,
}

impl Quota {
    /// Rejects a request that would exceed the quota, and raises the alarm NOSPACE.
    pub async fn check(&self, request: &Request) -> Result<(), Error> {
        let cost = estimate_bytes(request);
        // Like etcd, this accepts requests that add no data, such as a transaction without puts (quota.go Available).
        if self.limit == 0 || cost == 0 || self.store.logical_bytes() + (cost as u64) < self.limit {
            return Ok(());
        }
        self.warn_exceeded();
        let alarm = AlarmRequest {
            action: AlarmAction::Activate.into(),
            member_id: self.member_id,
            alarm: AlarmType::Nospace.into(),
        };
        self.raft.propose(command(Request::Alarm(alarm))).await??;
        Err(Error::Apply(metastore_state_machine::Error::NoSpace))
    }

    #[cold]
    fn warn_exceeded(&self) {
        if self.view.has_alarm(AlarmType::Nospace) {
            return;
        }
        tracing::warn!(
            quota_size_bytes = self.limit,
            quota_size = human_size(self.limit),
            error = "etcdserver: no space",
            "message exceeded backend quota; raising alarm"
        );
    }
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
        let txn = txn([], [put(1).op()], [put(10).op(), put(10).op()]);
        assert_eq!(txn_cost(&txn), 2 * (256 + 1 + 10));
        assert_eq!(put_cost(&put(1)), 258);
    }
}
