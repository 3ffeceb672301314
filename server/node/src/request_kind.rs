//! The kinds of requests, under the names that etcd gives them. The metric for the duration of
//! applied requests uses them as the values of its label `op`.

use metastore_proto::commandpb::{Command, command::Request};

macro_rules! request_kinds {
    ($($name:ident),* $(,)?) => {
        /// The kind of a command or of a read, with etcd's name (`dispatch` in
        /// `server/etcdserver/apply/uber_applier.go`).
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum RequestKind { $($name,)* Unknown }

        impl RequestKind {
            /// The label of each variant, in the order of the variants.
            pub const NAMES: &[&str] = &[$(stringify!($name),)* "unknown"];
        }
    };
}

request_kinds! {
    Range, ReadonlyTxn, Put, DeleteRange, Txn, Compaction, Alarm,
    LeaseGrant, LeaseRevoke, LeaseCheckpoint,
    ClusterMemberAttrSet, ClusterVersionSet, DowngradeInfoSet,
    AuthEnable, AuthDisable, AuthStatus, Authenticate,
    AuthUserAdd, AuthUserDelete, AuthUserChangePassword, AuthUserGrantRole, AuthUserRevokeRole, AuthUserGet, AuthUserList,
    AuthRoleAdd, AuthRoleDelete, AuthRoleGrantPermission, AuthRoleRevokePermission, AuthRoleGet, AuthRoleList,
    // etcd does not measure changes of the members, so this name is not one of its labels.
    ConfChange,
}

impl RequestKind {
    #[inline]
    pub fn of(command: &Command) -> Self {
        let Some(request) = &command.request else {
            return Self::Unknown;
        };
        match request {
            Request::Put(_) => Self::Put,
            Request::DeleteRange(_) => Self::DeleteRange,
            Request::Txn(_) => Self::Txn,
            Request::Compaction(_) => Self::Compaction,
            Request::LeaseGrant(_) => Self::LeaseGrant,
            Request::LeaseRevoke(_) => Self::LeaseRevoke,
            Request::LeaseCheckpoint(_) => Self::LeaseCheckpoint,
            Request::Alarm(_) => Self::Alarm,
            Request::MemberAttributes(_) => Self::ClusterMemberAttrSet,
            Request::ClusterVersion(_) => Self::ClusterVersionSet,
            Request::AuthEnable(_) => Self::AuthEnable,
            Request::AuthDisable(_) => Self::AuthDisable,
            Request::Authentication(_) => Self::Authenticate,
            Request::UserAdd(_) => Self::AuthUserAdd,
            Request::UserPassword(_) => Self::AuthUserChangePassword,
            Request::UserDelete(_) => Self::AuthUserDelete,
            Request::UserGrantRole(_) => Self::AuthUserGrantRole,
            Request::UserRevokeRole(_) => Self::AuthUserRevokeRole,
            Request::RoleAdd(_) => Self::AuthRoleAdd,
            Request::RoleDelete(_) => Self::AuthRoleDelete,
            Request::RoleGrantPermission(_) => Self::AuthRoleGrantPermission,
            Request::RoleRevokePermission(_) => Self::AuthRoleRevokePermission,
            Request::Downgrade(_) => Self::DowngradeInfoSet,
            Request::MemberAdd(_)
            | Request::MemberRemove(_)
            | Request::MemberUpdate(_)
            | Request::MemberPromote(_)
            | Request::OnlyMember(_) => Self::ConfChange,
        }
    }
}
