//! The table of all RPCs on the client port. It imports nothing, because a cluster test includes
//! this file to walk its rows.

/// Passes the table to the macro `$generate`. A service has its full name, and its field in
/// `Services`. A row has:
///
/// 1. the variant of `Method`;
/// 2. the name in the path, and 3. the `Kind`. With the service, these are the labels of the
///    metrics `grpc_server_*`;
/// 4. the handler, a function of the service. With `(inline)` its future is not boxed, which makes
///    that of every call larger;
/// 5. the `Permission`;
/// 6. the rule for learners, `OnLearner`;
/// 7. the paths of the JSON gateway below `/v3/` (`google.api.http` in etcd's `rpc.proto`,
///    `v3lock.proto` and `v3election.proto`).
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
