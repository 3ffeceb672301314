//! The table of all RPCs on the client port. The methods and their dispatch are generated from its rows, so a method
//! cannot exist without a handler, a permission, a rule for learners and a list of JSON paths.

use metastore_grpc::Code;

use crate::error::RpcError;

/// Passes the table to the macro `$generate`. A service has its full name, and its field in `Services`. A row has:
///
/// 1. the variant of [`Method`];
/// 2. the name in the path, and 3. the [`Kind`]. With the service, these are the labels of the metrics `grpc_server_*`;
/// 4. the handler, a function of the service. With `(inline)` its future is not boxed, which makes that of every call larger;
/// 5. the [`Permission`];
/// 6. the rule for learners, [`OnLearner`];
/// 7. the paths of the JSON gateway below `/v3/` (`google.api.http` in etcd's `rpc.proto`, `v3lock.proto` and `v3election.proto`).
macro_rules! with_rpcs {
    ($generate:ident) => {
        $generate! {
            "etcdserverpb.KV" kv {
                Put          "Put"          Unary         put(inline)    ByHandler  Rejected   ["kv/put"];
                Range        "Range"        Unary         range(inline)  ByHandler  ByHandler  ["kv/range"];
                Txn          "Txn"          Unary         txn(inline)    ByHandler  Rejected   ["kv/txn"];
                DeleteRange  "DeleteRange"  Unary         delete_range   ByHandler  Rejected   ["kv/deleterange"];
                RangeStream  "RangeStream"  ServerStream  range_stream   ByHandler  Rejected   [];
                Compact      "Compact"      Unary         compact        Root       Rejected   ["kv/compaction"];
            }
            "etcdserverpb.Watch" watch {
                Watch  "Watch"  BidiStream  watch  ByHandler  Rejected  ["watch"];
            }
            "etcdserverpb.Lease" lease {
                LeaseGrant       "LeaseGrant"       Unary       grant         ByHandler  Rejected  ["lease/grant"];
                LeaseRevoke      "LeaseRevoke"      Unary       revoke        ByHandler  Rejected  ["lease/revoke", "kv/lease/revoke"];
                LeaseKeepAlive   "LeaseKeepAlive"   BidiStream  keep_alive    ByHandler  Rejected  ["lease/keepalive"];
                LeaseTimeToLive  "LeaseTimeToLive"  Unary       time_to_live  ByHandler  Rejected  ["lease/timetolive", "kv/lease/timetolive"];
                LeaseLeases      "LeaseLeases"      Unary       leases        ByHandler  Rejected  ["lease/leases", "kv/lease/leases"];
            }
            "etcdserverpb.Cluster" cluster {
                MemberAdd      "MemberAdd"      Unary  member_add      Root       Rejected  ["cluster/member/add"];
                MemberRemove   "MemberRemove"   Unary  member_remove   Root       Rejected  ["cluster/member/remove"];
                MemberUpdate   "MemberUpdate"   Unary  member_update   Root       Rejected  ["cluster/member/update"];
                MemberList     "MemberList"     Unary  member_list     ByHandler  Rejected  ["cluster/member/list"];
                MemberPromote  "MemberPromote"  Unary  member_promote  Root       Rejected  ["cluster/member/promote"];
            }
            "etcdserverpb.Maintenance" maintenance {
                Alarm       "Alarm"       Unary         alarm        ByHandler  Rejected  ["maintenance/alarm"];
                Status      "Status"      Unary         status       AnyUser    Served    ["maintenance/status"];
                Defragment  "Defragment"  Unary         defragment   Root       Served    ["maintenance/defragment"];
                Hash        "Hash"        Unary         hash         Root       Rejected  ["maintenance/hash"];
                HashKv      "HashKV"      Unary         hash_kv      Root       Rejected  ["maintenance/hashkv"];
                Snapshot    "Snapshot"    ServerStream  snapshot     Root       Served    ["maintenance/snapshot"];
                MoveLeader  "MoveLeader"  Unary         move_leader  Root       Rejected  ["maintenance/transfer-leadership"];
                Downgrade   "Downgrade"   Unary         downgrade    Root       Rejected  ["maintenance/downgrade"];
            }
            "etcdserverpb.Auth" auth {
                AuthEnable            "AuthEnable"            Unary  enable           ByHandler  Rejected  ["auth/enable"];
                AuthDisable           "AuthDisable"           Unary  disable          ByHandler  Rejected  ["auth/disable"];
                AuthStatus            "AuthStatus"            Unary  status           Public     Rejected  ["auth/status"];
                Authenticate          "Authenticate"          Unary  authenticate     Public     Rejected  ["auth/authenticate"];
                UserAdd               "UserAdd"               Unary  user_add         ByHandler  Rejected  ["auth/user/add"];
                UserGet               "UserGet"               Unary  user_get         ByHandler  Rejected  ["auth/user/get"];
                UserList              "UserList"              Unary  user_list        ByHandler  Rejected  ["auth/user/list"];
                UserDelete            "UserDelete"            Unary  user_delete      ByHandler  Rejected  ["auth/user/delete"];
                UserChangePassword    "UserChangePassword"    Unary  change_password  ByHandler  Rejected  ["auth/user/changepw"];
                UserGrantRole         "UserGrantRole"         Unary  user_grant       ByHandler  Rejected  ["auth/user/grant"];
                UserRevokeRole        "UserRevokeRole"        Unary  user_revoke      ByHandler  Rejected  ["auth/user/revoke"];
                RoleAdd               "RoleAdd"               Unary  role_add         ByHandler  Rejected  ["auth/role/add"];
                RoleGet               "RoleGet"               Unary  role_get         ByHandler  Rejected  ["auth/role/get"];
                RoleList              "RoleList"              Unary  role_list        ByHandler  Rejected  ["auth/role/list"];
                RoleDelete            "RoleDelete"            Unary  role_delete      ByHandler  Rejected  ["auth/role/delete"];
                RoleGrantPermission   "RoleGrantPermission"   Unary  role_grant       ByHandler  Rejected  ["auth/role/grant"];
                RoleRevokePermission  "RoleRevokePermission"  Unary  role_revoke      ByHandler  Rejected  ["auth/role/revoke"];
            }
            "metastorepb.Usage" usage {
                Usage  "Usage"  Unary  usage  Root  Served  [];
            }
            "grpc.health.v1.Health" health {
                HealthCheck  "Check"  Unary         check  Public  Rejected  [];
                HealthList   "List"   Unary         list   Public  Rejected  [];
                HealthWatch  "Watch"  ServerStream  watch  Public  Rejected  [];
            }
            "v3lockpb.Lock" lock {
                Lock    "Lock"    Unary  lock    ByHandler  Rejected  ["lock/lock"];
                Unlock  "Unlock"  Unary  unlock  ByHandler  Rejected  ["lock/unlock"];
            }
            "v3electionpb.Election" election {
                Campaign  "Campaign"  Unary         campaign  ByHandler  Rejected  ["election/campaign"];
                Proclaim  "Proclaim"  Unary         proclaim  ByHandler  Rejected  ["election/proclaim"];
                Leader    "Leader"    Unary         leader    ByHandler  Rejected  ["election/leader"];
                Observe   "Observe"   ServerStream  observe   ByHandler  Rejected  ["election/observe"];
                Resign    "Resign"    Unary         resign    ByHandler  Rejected  ["election/resign"];
            }
        }
    };
}
pub(crate) use with_rpcs;

/// The clients that may call a method while authentication is enabled (etcd: `AuthAdmin` in `api/v3rpc/auth.go`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Permission {
    /// Users with the role root. Is checked before the handler runs.
    Root,
    /// Every authenticated user. Is checked before the handler runs.
    AnyUser,
    /// Nothing is checked before the handler runs, because the permission depends on the request, or because etcd reports
    /// other errors first. The handler must check it, or propose a command, which the state machine checks.
    ByHandler,
    /// Clients without credentials, too.
    Public,
}

/// What a learner does with a call (etcd: `isRPCSupportedForLearner`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnLearner {
    Rejected,
    Served,
    /// The handler decides by the request.
    ByHandler,
}

/// The type of a method (the label `grpc_type` of etcd's metrics).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// One request, one response.
    Unary,
    /// One request, many responses.
    ServerStream,
    /// Many requests and responses.
    BidiStream,
}

impl Kind {
    /// Returns the value of the label.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Unary => "unary",
            Self::ServerStream => "server_stream",
            Self::BidiStream => "bidi_stream",
        }
    }
}

macro_rules! methods {
    ($($service:literal $field:ident {
        $($variant:ident $name:literal $kind:ident $handler:ident $(($inline:ident))? $permission:ident $on_learner:ident [$($path:literal),*];)*
    })*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[repr(u8)]
        pub(crate) enum Method { $($($variant,)*)* }

        impl Method {
            /// All methods in the order of their numbers.
            pub(crate) const ALL: &[Self] = &[$($(Self::$variant,)*)*];

            /// Returns the full name of the service.
            pub(crate) const fn service(self) -> &'static str {
                match self { $($(Self::$variant => $service,)*)* }
            }

            /// Returns the name of the method without its service.
            pub(crate) const fn name(self) -> &'static str {
                match self { $($(Self::$variant => $name,)*)* }
            }

            pub(crate) const fn kind(self) -> Kind {
                match self { $($(Self::$variant => Kind::$kind,)*)* }
            }

            pub(crate) const fn permission(self) -> Permission {
                match self { $($(Self::$variant => Permission::$permission,)*)* }
            }

            pub(crate) const fn on_learner(self) -> OnLearner {
                match self { $($(Self::$variant => OnLearner::$on_learner,)*)* }
            }

            pub(crate) const fn json_paths(self) -> &'static [&'static str] {
                match self { $($(Self::$variant => &[$($path),*],)*)* }
            }

            /// Returns the method of a path such as `/etcdserverpb.KV/Put`. An unknown one gets grpc-go's error.
            pub(crate) fn find(path: &str) -> Result<Self, RpcError> {
                match path {
                    $($(concat!("/", $service, "/", $name) => Ok(Self::$variant),)*)*
                    _ => Err(unknown(path)),
                }
            }
        }

        const SERVICES: &[&str] = &[$($service),*];
    };
}

with_rpcs!(methods);

#[cold]
fn unknown(path: &str) -> RpcError {
    let text = match path
        .strip_prefix('/')
        .and_then(|path| path.rsplit_once('/'))
    {
        Some((service, method)) if SERVICES.contains(&service) => {
            format!("unknown method {method} for service {service}")
        }
        Some((service, _)) => format!("unknown service {service}"),
        None => format!("malformed method name: {path:?}"),
    };
    RpcError::with_text(Code::Unimplemented, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_method_is_found_at_its_path() {
        for &method in Method::ALL {
            let path = format!("/{}/{}", method.service(), method.name());
            assert_eq!(Method::find(&path), Ok(method));
        }
    }

    #[test]
    fn an_unknown_path_is_rejected_with_the_error_of_grpc_go() {
        let text = |path| Method::find(path).expect_err("unknown").text().to_owned();
        assert_eq!(
            text("/etcdserverpb.KV/Get"),
            "unknown method Get for service etcdserverpb.KV"
        );
        assert_eq!(text("/foo.Bar/Get"), "unknown service foo.Bar");
        assert_eq!(text("foo"), "malformed method name: \"foo\"");
    }
}
