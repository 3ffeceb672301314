//! The maintenance requests of `MemberClient`: defragmentation, hashes, usage, compaction and
//! alarms. Some of them take a time that depends on the size of the data, and so have a long
//! timeout.

use std::time::Duration;

use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use metastore_proto::etcdserverpb::{
    AlarmMember, AlarmRequest, CompactionRequest, DefragmentRequest, HashKvRequest, HashKvResponse,
};
use metastore_proto::metastorepb::usage_client::UsageClient;
use metastore_proto::metastorepb::{GroupUsage, UsageRequest};
use tonic::{Code, Status};

use super::{MemberClient, REQUEST_TIMEOUT};

/// Timeout of requests that process all data. If one takes longer, the member still completes it.
const MAINTENANCE_TIMEOUT: Duration = Duration::from_secs(120);
/// Error of a compaction to a revision that has been compacted already.
const COMPACTED_ERROR: &str = "etcdserver: mvcc: required revision has been compacted";

fn is_deadline_exceeded(status: &Status) -> bool {
    matches!(status.code(), Code::Cancelled | Code::DeadlineExceeded)
}

impl MemberClient {
    /// Defragments one member. Returns when it has finished or the timeout has passed.
    pub(crate) async fn defragment(&self, url: &str) -> Result<(), Status> {
        let mut maintenance =
            MaintenanceClient::new(self.connect_for(url, MAINTENANCE_TIMEOUT).await?);
        match maintenance.defragment(DefragmentRequest {}).await {
            // A timeout counts as success. The member continues, and a retry would start a second
            // defragmentation at the same time.
            Err(status) if is_deadline_exceeded(&status) => Ok(()),
            result => result.map(drop),
        }
    }

    /// Returns the hash of one member's data up to a revision.
    pub(crate) async fn hash(&self, url: &str, revision: i64) -> Result<HashKvResponse, Status> {
        let mut maintenance =
            MaintenanceClient::new(self.connect_for(url, MAINTENANCE_TIMEOUT).await?);
        let response = maintenance.hash_kv(HashKvRequest { revision }).await?;
        Ok(response.into_inner())
    }

    /// Returns the usage of each group of keys, the largest first. The list is empty if the member
    /// is of an earlier version, which lacks this request.
    pub(crate) async fn groups(&self) -> Result<Vec<GroupUsage>, Status> {
        self.read_any(|channel| async move {
            match UsageClient::new(channel)
                .usage(UsageRequest::default())
                .await
            {
                // This is not returned as an error, because `read_any` would then close the
                // connection.
                Err(status) if status.code() == Code::Unimplemented => Ok(Vec::new()),
                response => Ok(response?.into_inner().groups),
            }
        })
        .await
    }

    /// Compacts the old revisions before `revision`. Returns when their space can be reused. It
    /// also succeeds if they were compacted already.
    pub(crate) async fn compact(&self, revision: i64) -> Result<(), Status> {
        let request = CompactionRequest {
            revision,
            physical: true,
        };
        let compact = |channel| async move { KvClient::new(channel).compact(request).await };
        match self.call_each(MAINTENANCE_TIMEOUT, compact).await {
            Err(status) if status.message() == COMPACTED_ERROR => Ok(()),
            result => result.map(drop),
        }
    }

    /// Disarms an alarm; succeeds if it is not active.
    pub(crate) async fn disarm_alarm(&self, alarm: AlarmMember) -> Result<(), Status> {
        let request = AlarmRequest {
            action: AlarmAction::Deactivate.into(),
            member_id: alarm.member_id,
            alarm: alarm.alarm,
        };
        let disarm = |channel| async move { MaintenanceClient::new(channel).alarm(request).await };
        self.call_each(REQUEST_TIMEOUT, disarm).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_timeouts_from_unreachable_members() {
        assert!(is_deadline_exceeded(&Status::cancelled("Timeout expired")));
        assert!(!is_deadline_exceeded(&Status::unavailable("it has ended")));
    }
}
