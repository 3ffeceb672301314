//! The table of all RPCs on the client port. The module `rpc` generates the enum `Method` from it,
//! and the module `services` generates the code that calls the handlers.
//!
//! This file imports nothing, because a cluster test includes it to walk its rows.

/// Passes the table to the macro `$generate`.
///
/// Each service begins with its full name and the name of its field in `Services`. Each of its
/// methods has a row with these columns:
///
/// 1. The variant of `Method`.
/// 2. The name of the method in the path of a gRPC request.
/// 3. The `Kind`, which says who sends a stream. The service, the name and the kind are the labels
///    of the metrics `grpc_server_*`.
/// 4. The handler, which is a function of the service. With `(inline)` the future of the handler
///    is not boxed. That saves an allocation, but makes the future of every unary call larger.
/// 5. The `Permission` that the caller needs while authentication is enabled. With `ByHandler`,
///    the handler or the state machine checks it.
/// 6. What a learner does with a call (`OnLearner`).
/// 7. Whether a call changes the store or the cluster (`Effect`). A read-only member rejects the
///    calls that do.
/// 8. The paths of the JSON gateway below `/v3/` (`google.api.http` in etcd's `rpc.proto`,
///    `v3lock.proto` and `v3election.proto`).
macro_rules! with_rpcs {
    ($generate:ident) => {
        $generate! {
            "etcdserverpb.KV" kv {
                Put          "Put"          Unary         put(inline)    ByHandler  Rejected   Write      ["kv/put"];
                Range        "Range"        Unary         range(inline)  ByHandler  ByHandler  Read       ["kv/range"];
                Txn          "Txn"          Unary         txn(inline)    ByHandler  Rejected   ByRequest  ["kv/txn"];
                DeleteRange  "DeleteRange"  Unary         delete_range   ByHandler  Rejected   Write      ["kv/deleterange"];
                RangeStream  "RangeStream"  ServerStream  range_stream   ByHandler  Rejected   Read       [];
                Compact      "Compact"      Unary         compact        Root       Rejected   Write      ["kv/compaction"];
            }
            "etcdserverpb.Watch" watch {
                Watch  "Watch"  BidiStream  watch  ByHandler  Rejected  Read   ["watch"];
            }
            "etcdserverpb.Lease" lease {
                LeaseGrant       "LeaseGrant"       Unary       grant         ByHandler  Rejected  Write  ["lease/grant"];
                LeaseRevoke      "LeaseRevoke"      Unary       revoke        ByHandler  Rejected  Write  ["lease/revoke", "kv/lease/revoke"];
                LeaseKeepAlive   "LeaseKeepAlive"   BidiStream  keep_alive    ByHandler  Rejected  Write  ["lease/keepalive"];
                LeaseTimeToLive  "LeaseTimeToLive"  Unary       time_to_live  ByHandler  Rejected  Read   ["lease/timetolive", "kv/lease/timetolive"];
                LeaseLeases      "LeaseLeases"      Unary       leases        ByHandler  Rejected  Read   ["lease/leases", "kv/lease/leases"];
            }
            "etcdserverpb.Cluster" cluster {
                MemberAdd      "MemberAdd"      Unary  member_add      Root       Rejected  Write  ["cluster/member/add"];
                MemberRemove   "MemberRemove"   Unary  member_remove   Root       Rejected  Write  ["cluster/member/remove"];
                MemberUpdate   "MemberUpdate"   Unary  member_update   Root       Rejected  Write  ["cluster/member/update"];
                MemberList     "MemberList"     Unary  member_list     ByHandler  Rejected  Read   ["cluster/member/list"];
                MemberPromote  "MemberPromote"  Unary  member_promote  Root       Rejected  Write  ["cluster/member/promote"];
            }
            "etcdserverpb.Maintenance" maintenance {
                Alarm       "Alarm"       Unary         alarm        ByHandler  Rejected  ByRequest  ["maintenance/alarm"];
                Status      "Status"      Unary         status       AnyUser    Served    Read       ["maintenance/status"];
                Defragment  "Defragment"  Unary         defragment   Root       Served    Write      ["maintenance/defragment"];
                Hash        "Hash"        Unary         hash         Root       Rejected  Read       ["maintenance/hash"];
                HashKv      "HashKV"      Unary         hash_kv      Root       Rejected  Read       ["maintenance/hashkv"];
                Snapshot    "Snapshot"    ServerStream  snapshot     Root       Served    Read       ["maintenance/snapshot"];
                MoveLeader  "MoveLeader"  Unary         move_leader  Root       Rejected  Write      ["maintenance/transfer-leadership"];
                Downgrade   "Downgrade"   Unary         downgrade    Root       Rejected  Write      ["maintenance/downgrade"];
            }
            "etcdserverpb.Auth" auth {
                AuthEnable            "AuthEnable"            Unary  enable           ByHandler  Rejected  Write  ["auth/enable"];
                AuthDisable           "AuthDisable"           Unary  disable          ByHandler  Rejected  Write  ["auth/disable"];
                AuthStatus            "AuthStatus"            Unary  status           Public     Rejected  Read   ["auth/status"];
                Authenticate          "Authenticate"          Unary  authenticate     Public     Rejected  Read   ["auth/authenticate"];
                UserAdd               "UserAdd"               Unary  user_add         ByHandler  Rejected  Write  ["auth/user/add"];
                UserGet               "UserGet"               Unary  user_get         ByHandler  Rejected  Read   ["auth/user/get"];
                UserList              "UserList"              Unary  user_list        ByHandler  Rejected  Read   ["auth/user/list"];
                UserDelete            "UserDelete"            Unary  user_delete      ByHandler  Rejected  Write  ["auth/user/delete"];
                UserChangePassword    "UserChangePassword"    Unary  change_password  ByHandler  Rejected  Write  ["auth/user/changepw"];
                UserGrantRole         "UserGrantRole"         Unary  user_grant       ByHandler  Rejected  Write  ["auth/user/grant"];
                UserRevokeRole        "UserRevokeRole"        Unary  user_revoke      ByHandler  Rejected  Write  ["auth/user/revoke"];
                RoleAdd               "RoleAdd"               Unary  role_add         ByHandler  Rejected  Write  ["auth/role/add"];
                RoleGet               "RoleGet"               Unary  role_get         ByHandler  Rejected  Read   ["auth/role/get"];
                RoleList              "RoleList"              Unary  role_list        ByHandler  Rejected  Read   ["auth/role/list"];
                RoleDelete            "RoleDelete"            Unary  role_delete      ByHandler  Rejected  Write  ["auth/role/delete"];
                RoleGrantPermission   "RoleGrantPermission"   Unary  role_grant       ByHandler  Rejected  Write  ["auth/role/grant"];
                RoleRevokePermission  "RoleRevokePermission"  Unary  role_revoke      ByHandler  Rejected  Write  ["auth/role/revoke"];
            }
            "metastorepb.Usage" usage {
                Usage  "Usage"  Unary  usage  Root  Served  Read   [];
            }
            "grpc.health.v1.Health" health {
                HealthCheck  "Check"  Unary         check  Public  Rejected  Read   [];
                HealthList   "List"   Unary         list   Public  Rejected  Read   [];
                HealthWatch  "Watch"  ServerStream  watch  Public  Rejected  Read   [];
            }
            "v3lockpb.Lock" lock {
                Lock    "Lock"    Unary  lock    ByHandler  Rejected  Write  ["lock/lock"];
                Unlock  "Unlock"  Unary  unlock  ByHandler  Rejected  Write  ["lock/unlock"];
            }
            "v3electionpb.Election" election {
                Campaign  "Campaign"  Unary         campaign  ByHandler  Rejected  Write  ["election/campaign"];
                Proclaim  "Proclaim"  Unary         proclaim  ByHandler  Rejected  Write  ["election/proclaim"];
                Leader    "Leader"    Unary         leader    ByHandler  Rejected  Read   ["election/leader"];
                Observe   "Observe"   ServerStream  observe   ByHandler  Rejected  Read   ["election/observe"];
                Resign    "Resign"    Unary         resign    ByHandler  Rejected  Write  ["election/resign"];
            }
        }
    };
}
pub(crate) use with_rpcs;
