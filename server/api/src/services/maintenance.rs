//! The handlers of the Maintenance service (`server/etcdserver/api/v3rpc/maintenance.go`), which
//! administrators and the operator call: status, alarms, hashes, defragmentation, leadership and
//! downgrades. `Snapshot` is in the submodule.
//!
//! The caller's permission is checked before a handler runs, except for `Alarm`, where it depends
//! on the action.

mod snapshot;

use std::sync::Arc;

use bytes::Bytes;
use metastore_grpc::{EncodedMessage, decode};
use metastore_member_id::MemberId;
use metastore_node::Node;
use metastore_proto::commandpb::command::Request;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::downgrade_request::DowngradeAction;
use metastore_proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DefragmentResponse, DowngradeInfo,
    DowngradeRequest, DowngradeResponse, HashKvRequest, HashKvResponse, HashResponse,
    MoveLeaderRequest, MoveLeaderResponse, StatusResponse,
};
use metastore_state_machine::Response;

use super::reply::{Reply, current_header};
use super::write_submitter::WriteSubmitter;
use crate::caller::{Authorizer, Credentials};
use crate::error::{self, unexpected_response_error};
use crate::metrics::Metrics;
use crate::read_only;

pub(super) struct MaintenanceService {
    pub(super) node: Node,
    pub(super) authorizer: Authorizer,
    pub(super) submitter: WriteSubmitter,
    pub(super) metrics: Arc<Metrics>,
}

impl MaintenanceService {
    pub(super) async fn status(&self, _: &Credentials, _: Bytes) -> Reply {
        let status = self.node.status();
        // etcd's fields get these indexes, to which the revision is added for the sake of etcd's
        // tools. The real positions in the log are in `committed_log_index` and
        // `applied_log_index`.
        let indexes = self.node.reported_indexes(&status);
        let versions = self.node.versions();
        let store = self.node.store();
        let size = bytes(store.logical_bytes());
        let members = self.node.view().members();
        let downgrade = members.downgrade_target().map(str::to_owned);
        let memory = self.node.required_memory(self.metrics.connections.get());

        let mut errors = Vec::new();
        if !status.has_leader() {
            errors.push(error::NO_LEADER.text().to_owned());
        }
        // `AlarmType::None` selects the alarms of all types.
        let alarms = self.node.view().alarms(AlarmType::None);
        errors.extend(alarms.iter().map(describe));
        errors.extend(self.node.damage().as_ref().map(ToString::to_string));

        Ok(EncodedMessage::encode(&StatusResponse {
            header: Some(self.node.header(indexes.revision)),
            version: versions.server.clone(),
            db_size: size,
            leader: MemberId::to_optional(status.leader),
            raft_index: indexes.committed,
            raft_term: status.term,
            raft_applied_index: indexes.applied,
            errors,
            // In etcd, the difference to `db_size` is the space that a compaction has freed and
            // only a defragmentation returns. This server has no such difference.
            db_size_in_use: size,
            is_learner: status.is_learner,
            storage_version: self.node.storage_version(),
            db_size_quota: self.node.limits().reported_quota(),
            downgrade_info: Some(DowngradeInfo {
                enabled: downgrade.is_some(),
                target_version: downgrade.unwrap_or_default(),
            }),
            required_memory: bytes(memory),
            committed_log_index: status.committed_index,
            applied_log_index: status.applied_index,
            history_size: bytes(store.history_bytes()),
            is_disk_full: self.node.is_disk_full(),
        }))
    }

    /// Lists, raises or disarms alarms, always through the log.
    pub(super) async fn alarm(&self, credentials: &Credentials, message: Bytes) -> Reply {
        let size = message.len();
        let request: AlarmRequest = decode(message)?;
        match AlarmAction::try_from(request.action) {
            Ok(AlarmAction::Get) => self.authorizer.require_authenticated(credentials).await?,
            _ => {
                read_only::check_write(&self.node)?;
                self.authorizer.require_root(credentials).await?;
            }
        }

        let applied = self
            .submitter
            .propose(credentials, Request::Alarm(request), size)
            .await?;
        let Response::Alarm { alarms } = applied.response else {
            return Err(unexpected_response_error(&applied.response));
        };
        Ok(EncodedMessage::encode(&AlarmResponse {
            header: Some(self.node.header(applied.revision)),
            alarms,
        }))
    }

    /// Makes another member the leader. The response has a header, as it has from etcd 3.8 on.
    pub(super) async fn move_leader(&self, _: &Credentials, message: Bytes) -> Reply {
        let request: MoveLeaderRequest = decode(message)?;
        self.node
            .membership()
            .move_leader(MemberId::new(request.target_id))
            .await?;
        Ok(EncodedMessage::encode(&MoveLeaderResponse {
            header: Some(current_header(&self.node)),
        }))
    }

    /// Validates, enables or cancels a downgrade to the previous minor version.
    pub(super) async fn downgrade(&self, _: &Credentials, message: Bytes) -> Reply {
        let request: DowngradeRequest = decode(message)?;
        let downgrade = self.node.downgrade();
        let result = match DowngradeAction::try_from(request.action) {
            Ok(DowngradeAction::Validate) => downgrade.check(&request.version).await.map(drop),
            Ok(DowngradeAction::Enable) => downgrade.enable(&request.version).await,
            Ok(DowngradeAction::Cancel) => downgrade.cancel().await,
            Err(_) => return Err(error::UNKNOWN_METHOD),
        };
        result.inspect_err(|error| tracing::warn!(%error, "reject downgrade request"))?;

        Ok(EncodedMessage::encode(&DowngradeResponse {
            header: Some(current_header(&self.node)),
            version: self.node.short_cluster_version().unwrap_or_default(),
        }))
    }

    /// Defragments this member. The response has a header, as it has from etcd 3.8 on.
    pub(super) async fn defragment(&self, _: &Credentials, _: Bytes) -> Reply {
        tracing::info!("starting defragment");
        if let Err(error) = self.node.defragment().await {
            tracing::warn!(%error, "failed to defragment");
            return Err(error.into());
        }
        tracing::info!("finished defragment");
        Ok(EncodedMessage::encode(&DefragmentResponse {
            header: Some(current_header(&self.node)),
        }))
    }

    pub(super) async fn hash(&self, _: &Credentials, _: Bytes) -> Reply {
        let header = current_header(&self.node);
        let hash = self.node.hash().await?;
        Ok(EncodedMessage::encode(&HashResponse {
            header: Some(header),
            hash,
        }))
    }

    pub(super) async fn hash_kv(&self, _: &Credentials, message: Bytes) -> Reply {
        let request: HashKvRequest = decode(message)?;
        let hash = self.node.hash_kv(request.revision).await?;
        Ok(EncodedMessage::encode(&HashKvResponse {
            header: Some(self.node.header(hash.current_revision)),
            hash: hash.hash,
            compact_revision: hash.compact_revision,
            hash_revision: hash.hash_revision,
        }))
    }
}

/// Formats an alarm in protobuf's text format, like etcd's `errors`.
fn describe(alarm: &AlarmMember) -> String {
    let kind = alarm.alarm().as_str_name();
    format!("memberID:{} alarm:{kind}", alarm.member_id)
}

/// Converts a number of bytes to the signed type of the protocol.
fn bytes(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarms_are_formatted_as_in_etcd() {
        let alarm = AlarmMember {
            member_id: 10_276_657_743_932_975_437,
            alarm: AlarmType::Nospace as i32,
        };
        assert_eq!(
            describe(&alarm),
            "memberID:10276657743932975437 alarm:NOSPACE"
        );
    }
}
