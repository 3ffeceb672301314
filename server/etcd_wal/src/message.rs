//! The protobuf messages in etcd's log, with the fields that an import needs. They are those of
//! etcd's packages `walpb` and `raftpb`, and `InternalRaftRequest` of `etcdserverpb`.

use bytes::Bytes;
use metastore_proto::etcdserverpb::{
    AlarmRequest, AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest,
    AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGrantRoleRequest,
    AuthUserRevokeRoleRequest, CompactionRequest, DeleteRangeRequest, LeaseCheckpointRequest,
    LeaseGrantRequest, LeaseRevokeRequest, PutRequest, TxnRequest,
};
use metastore_proto::membershippb::{
    ClusterMemberAttrSetRequest, ClusterVersionSetRequest, DowngradeInfoSetRequest,
};
use prost::{Message, Oneof};

/// One record of a segment. `kind` says which message `data` contains, and `crc` is the running
/// checksum of the log up to this record.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Record {
    #[prost(int64, tag = "1")]
    pub(crate) kind: i64,
    #[prost(uint32, tag = "2")]
    pub(crate) crc: u32,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) data: Bytes,
}

/// The IDs of the log's owner. In each segment, this record follows the initial checksum.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Metadata {
    #[prost(uint64, tag = "1")]
    pub(crate) member_id: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) cluster_id: u64,
}

/// The position of a snapshot that etcd has made or received.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SnapshotRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) index: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
    /// The members at the snapshot. The field is missing if etcd was older than version 3.5, and in
    /// the record for the start of the log.
    #[prost(message, optional, tag = "3")]
    pub(crate) conf_state: Option<ConfState>,
}

/// The members that take part in raft.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ConfState {
    #[prost(uint64, repeated, packed = "false", tag = "1")]
    pub(crate) voters: Vec<u64>,
    #[prost(uint64, repeated, packed = "false", tag = "2")]
    pub(crate) learners: Vec<u64>,
}

/// The state of raft that a member must not forget.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct HardState {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The member for which the owner of the log has voted in this term, or 0 if it has not voted.
    #[prost(uint64, tag = "2")]
    pub vote: u64,
    /// The newest index that was known to be committed. etcd may have applied later entries.
    #[prost(uint64, tag = "3")]
    pub commit: u64,
}

/// One entry of the raft log. If it is a normal entry, `data` is usually an `InternalRaftRequest`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RaftEntry {
    #[prost(int32, tag = "1")]
    pub(crate) kind: i32,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The index of the entry; the first one is 1.
    #[prost(uint64, tag = "3")]
    pub index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) data: Bytes,
}

/// The values of the field `kind` of a [`RaftEntry`].
pub(crate) mod entry_kind {
    pub(crate) const NORMAL: i32 = 0;
    /// An entry with a [`ConfChange`](super::ConfChange).
    pub(crate) const CONFIGURATION_CHANGE: i32 = 1;
}

/// A change of the members.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct ConfChange {
    #[prost(int32, tag = "2")]
    pub(crate) kind: i32,
    #[prost(uint64, tag = "3")]
    pub(crate) member_id: u64,
}

/// The values of the field `kind` of a [`ConfChange`].
pub(crate) mod change {
    /// Adds a voter, or promotes a learner.
    pub(crate) const ADD_VOTER: i32 = 0;
    pub(crate) const REMOVE: i32 = 1;
    /// Changes only the peer URLs of a member.
    pub(crate) const UPDATE: i32 = 2;
    pub(crate) const ADD_LEARNER: i32 = 3;
}

/// A request of a client or of a member, as etcd writes it to its log.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct InternalRaftRequest {
    #[prost(message, optional, tag = "100")]
    pub(crate) header: Option<RequestHeader>,
    #[prost(
        oneof = "Request",
        tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 1000, 1011, 1012, 1013, 1100, 1101, 1102, 1103, 1104, 1105, 1106, 1107, \
                1200, 1201, 1202, 1203, 1204, 1300, 1301, 1302, 9900"
    )]
    pub(crate) request: Option<Request>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct RequestHeader {
    #[prost(string, tag = "2")]
    pub(crate) username: String,
    #[prost(uint64, tag = "3")]
    pub(crate) auth_revision: u64,
}

/// The fields of `InternalRaftRequest`, of which etcd sets exactly one.
#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Request {
    /// A request of the v2 API, which etcd 3.5 used to publish members.
    #[prost(message, tag = "2")]
    V2(IgnoredMessage),
    #[prost(message, tag = "3")]
    Range(IgnoredMessage),
    #[prost(message, tag = "4")]
    Put(PutRequest),
    #[prost(message, tag = "5")]
    DeleteRange(DeleteRangeRequest),
    #[prost(message, tag = "6")]
    Txn(TxnRequest),
    #[prost(message, tag = "7")]
    Compaction(CompactionRequest),
    #[prost(message, tag = "8")]
    LeaseGrant(LeaseGrantRequest),
    #[prost(message, tag = "9")]
    LeaseRevoke(LeaseRevokeRequest),
    #[prost(message, tag = "10")]
    Alarm(AlarmRequest),
    #[prost(message, tag = "11")]
    LeaseCheckpoint(LeaseCheckpointRequest),
    #[prost(message, tag = "1000")]
    AuthEnable(AuthEnableRequest),
    #[prost(message, tag = "1011")]
    AuthDisable(AuthDisableRequest),
    #[prost(message, tag = "1012")]
    Authenticate(IgnoredMessage),
    #[prost(message, tag = "1013")]
    AuthStatus(IgnoredMessage),
    #[prost(message, tag = "1100")]
    UserAdd(AuthUserAddRequest),
    #[prost(message, tag = "1101")]
    UserDelete(AuthUserDeleteRequest),
    #[prost(message, tag = "1102")]
    UserGet(IgnoredMessage),
    #[prost(message, tag = "1103")]
    UserChangePassword(AuthUserChangePasswordRequest),
    #[prost(message, tag = "1104")]
    UserGrantRole(AuthUserGrantRoleRequest),
    #[prost(message, tag = "1105")]
    UserRevokeRole(AuthUserRevokeRoleRequest),
    #[prost(message, tag = "1106")]
    UserList(IgnoredMessage),
    #[prost(message, tag = "1107")]
    RoleList(IgnoredMessage),
    #[prost(message, tag = "1200")]
    RoleAdd(AuthRoleAddRequest),
    #[prost(message, tag = "1201")]
    RoleDelete(AuthRoleDeleteRequest),
    #[prost(message, tag = "1202")]
    RoleGet(IgnoredMessage),
    #[prost(message, tag = "1203")]
    RoleGrantPermission(AuthRoleGrantPermissionRequest),
    #[prost(message, tag = "1204")]
    RoleRevokePermission(AuthRoleRevokePermissionRequest),
    #[prost(message, tag = "1300")]
    ClusterVersionSet(ClusterVersionSetRequest),
    #[prost(message, tag = "1301")]
    ClusterMemberAttrSet(ClusterMemberAttrSetRequest),
    #[prost(message, tag = "1302")]
    DowngradeInfoSet(DowngradeInfoSetRequest),
    /// A request that etcd uses only in tests.
    #[prost(message, tag = "9900")]
    DowngradeVersionTest(IgnoredMessage),
}

/// A message whose content is not needed.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct IgnoredMessage {}

/// An entry of etcd 3.5 that is not an `InternalRaftRequest`: a request of the v2 API.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct V2Request {
    #[prost(string, tag = "2")]
    pub(crate) method: String,
    #[prost(string, tag = "3")]
    pub(crate) path: String,
}

impl V2Request {
    /// Returns whether the request publishes a member or the cluster version. etcd 3.7 ignores such
    /// requests, because members publish themselves again. It rejects all other requests of the v2
    /// API.
    pub(crate) fn is_metadata(&self) -> bool {
        let is_member_path = self.path.contains("/members/");
        self.method == "PUT"
            && ((self.path.ends_with("/version") && !is_member_path)
                || (self.path.ends_with("/attributes") && is_member_path))
    }
}
