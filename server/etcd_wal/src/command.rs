//! Converts the entries of etcd's log to commands (etcd: `server/etcdserver/apply`).
//!
//! Guarantees: the state machine has the same state after a command as etcd after the entry. The
//! same entry results in the same command on all members.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use metastore_proto::commandpb::command::Request as CommandRequest;
use metastore_proto::commandpb::{
    Caller, ClusterVersion, Command, Downgrade, MemberAttributes, UserAdd, UserPassword,
};
use metastore_proto::etcdserverpb::{AuthUserAddRequest, AuthUserChangePasswordRequest};
use metastore_proto::membershippb::{ClusterMemberAttrSetRequest, DowngradeInfoSetRequest};
use metastore_proto::requests::command;
use prost::Message;

use crate::message::{
    InternalRaftRequest, RaftEntry, Request, RequestHeader, V2Request, entry_kind,
};
use crate::{Error, member_change};

/// Returns the command of an entry, or none if the entry changes nothing. `min_lease_ttl` is the
/// minimum TTL in seconds, which etcd enforces when it applies a grant.
pub fn to_command(entry: &RaftEntry, min_lease_ttl: i64) -> Result<Option<Command>, Error> {
    let command = match entry.kind {
        entry_kind::NORMAL => request_command(&entry.data, min_lease_ttl),
        entry_kind::CONFIGURATION_CHANGE => {
            member_change::to_request(&entry.data).map(|request| Some(command(request)))
        }
        _ => None,
    };
    command.ok_or(Error::UnknownRequest(entry.index))
}

/// The outer option is none if the request is unknown, the inner one if it changes nothing.
fn request_command(data: &Bytes, min_lease_ttl: i64) -> Option<Option<Command>> {
    // The first entry of a new leader.
    if data.is_empty() {
        return Some(None);
    }
    let Ok(internal) = InternalRaftRequest::decode(data.clone()) else {
        let v2 = V2Request::decode(data.clone()).ok()?;
        return v2.is_metadata().then_some(None);
    };
    let request = internal.request?;
    let request = match request {
        Request::V2(_)
        | Request::Range(_)
        | Request::Authenticate(_)
        | Request::AuthStatus(_)
        | Request::UserGet(_)
        | Request::UserList(_)
        | Request::RoleGet(_)
        | Request::RoleList(_)
        | Request::DowngradeVersionTest(_) => return Some(None),
        Request::Put(request) => CommandRequest::Put(request),
        Request::DeleteRange(request) => CommandRequest::DeleteRange(request),
        Request::Txn(request) => CommandRequest::Txn(request),
        Request::Compaction(request) => CommandRequest::Compaction(request),
        Request::LeaseGrant(mut request) => {
            request.ttl = request.ttl.max(min_lease_ttl);
            CommandRequest::LeaseGrant(request)
        }
        Request::LeaseRevoke(request) => CommandRequest::LeaseRevoke(request),
        Request::LeaseCheckpoint(request) => CommandRequest::LeaseCheckpoint(request),
        Request::Alarm(request) => CommandRequest::Alarm(request),
        Request::AuthEnable(request) => CommandRequest::AuthEnable(request),
        Request::AuthDisable(request) => CommandRequest::AuthDisable(request),
        Request::UserAdd(request) => match user_add(request)? {
            Some(request) => CommandRequest::UserAdd(request),
            None => return Some(None),
        },
        Request::UserChangePassword(request) => match user_password(request)? {
            Some(request) => CommandRequest::UserPassword(request),
            None => return Some(None),
        },
        Request::UserDelete(request) => CommandRequest::UserDelete(request),
        Request::UserGrantRole(request) => CommandRequest::UserGrantRole(request),
        Request::UserRevokeRole(request) => CommandRequest::UserRevokeRole(request),
        Request::RoleAdd(request) => CommandRequest::RoleAdd(request),
        Request::RoleDelete(request) => CommandRequest::RoleDelete(request),
        Request::RoleGrantPermission(request) => CommandRequest::RoleGrantPermission(request),
        Request::RoleRevokePermission(request) => CommandRequest::RoleRevokePermission(request),
        Request::ClusterVersionSet(request) => CommandRequest::ClusterVersion(ClusterVersion {
            version: request.ver,
        }),
        Request::ClusterMemberAttrSet(request) => member_attributes(request),
        Request::DowngradeInfoSet(request) => downgrade(request),
    };
    Some(Some(Command {
        caller: internal.header.and_then(caller),
        request: Some(request),
    }))
}

/// Returns the client, unless authentication was disabled or a member created the request.
fn caller(header: RequestHeader) -> Option<Caller> {
    (!header.username.is_empty()).then_some(Caller {
        user: header.username,
        auth_revision: header.auth_revision,
    })
}

fn member_attributes(request: ClusterMemberAttrSetRequest) -> CommandRequest {
    let attributes = request.member_attributes.unwrap_or_default();
    CommandRequest::MemberAttributes(MemberAttributes {
        member_id: request.member_id,
        name: attributes.name,
        client_urls: attributes.client_urls,
    })
}

fn downgrade(request: DowngradeInfoSetRequest) -> CommandRequest {
    let target_version = if request.enabled {
        request.ver
    } else {
        String::new()
    };
    CommandRequest::Downgrade(Downgrade {
        enabled: request.enabled,
        target_version,
    })
}

/// The outer option is as for [`password_hash`]. The inner one is none if etcd rejects the request.
fn user_add(request: AuthUserAddRequest) -> Option<Option<UserAdd>> {
    let has_password = !request.options.is_some_and(|options| options.no_password);
    let hash = if has_password {
        password_hash(&request.password, &request.hashed_password)?
    } else {
        Some(Bytes::new())
    };
    Some(hash.map(|password_hash| UserAdd {
        name: request.name,
        password_hash,
        options: request.options,
    }))
}

/// Does the same as [`user_add`] for a new password. A user that was created without a password
/// keeps none.
fn user_password(request: AuthUserChangePasswordRequest) -> Option<Option<UserPassword>> {
    let hash = password_hash(&request.password, &request.hashed_password)?;
    Some(hash.map(|password_hash| UserPassword {
        name: request.name,
        password_hash,
    }))
}

/// Decodes the bcrypt hash of a password (etcd: `selectPassword` in `server/auth/store.go`).
/// Returns none for an entry from before etcd 3.5, which contains the password itself, so that each
/// member has another hash. The inner option is none if the hash is invalid.
fn password_hash(password: &str, hash: &str) -> Option<Option<Bytes>> {
    let is_old = !password.is_empty() && hash.is_empty();
    (!is_old).then(|| BASE64.decode(hash).ok().map(Bytes::from))
}

#[cfg(test)]
mod tests {
    use metastore_proto::authpb::UserAddOptions;
    use metastore_proto::etcdserverpb::{LeaseGrantRequest, PutRequest};

    use super::*;
    use crate::message::IgnoredMessage;

    fn entry(data: impl Into<Bytes>) -> RaftEntry {
        RaftEntry {
            kind: entry_kind::NORMAL,
            term: 2,
            index: 9,
            data: data.into(),
        }
    }

    fn request(request: Request) -> RaftEntry {
        let request = InternalRaftRequest {
            header: Some(RequestHeader {
                username: "alice".to_owned(),
                auth_revision: 5,
            }),
            request: Some(request),
        };
        entry(request.encode_to_vec())
    }

    fn converted(entry: &RaftEntry) -> Option<CommandRequest> {
        let command = to_command(entry, 2).expect("converted");
        command.and_then(|command| command.request)
    }

    #[test]
    fn put_keeps_its_caller() {
        let put = PutRequest {
            lease: 7,
            ..metastore_proto::requests::put("a", "b")
        };
        let command = to_command(&request(Request::Put(put.clone())), 2).expect("converted");
        let command = command.expect("a command");
        assert_eq!(command.request, Some(CommandRequest::Put(put)));
        let caller = command.caller.expect("a caller");
        assert_eq!((caller.user.as_str(), caller.auth_revision), ("alice", 5));
    }

    #[test]
    fn leases_have_the_minimum_ttl() {
        for (ttl, expected) in [(1, 2), (60, 60)] {
            let grant = LeaseGrantRequest { id: 3, ttl };
            let granted = converted(&request(Request::LeaseGrant(grant)));
            let expected = LeaseGrantRequest {
                id: 3,
                ttl: expected,
            };
            assert_eq!(granted, Some(CommandRequest::LeaseGrant(expected)));
        }
    }

    #[test]
    fn entries_without_effect_have_no_command() {
        assert_eq!(converted(&entry("")), None);
        assert_eq!(
            converted(&request(Request::Authenticate(IgnoredMessage {}))),
            None
        );
        for path in ["/0/members/8e9e05c52164694d/attributes", "/0/version"] {
            let published = V2Request {
                method: "PUT".to_owned(),
                path: path.to_owned(),
            };
            assert_eq!(converted(&entry(published.encode_to_vec())), None);
        }
    }

    #[test]
    fn password_hashes_are_decoded() {
        let add = |password: &str, hashed: &str, no_password| {
            let add = AuthUserAddRequest {
                name: "bob".to_owned(),
                password: password.to_owned(),
                options: Some(UserAddOptions { no_password }),
                hashed_password: hashed.to_owned(),
            };
            to_command(&request(Request::UserAdd(add)), 2)
        };
        let hash = |command: Result<Option<Command>, Error>| {
            let command = command.expect("converted");
            match command.and_then(|command| command.request) {
                Some(CommandRequest::UserAdd(add)) => Some(add.password_hash),
                _ => None,
            }
        };
        assert_eq!(hash(add("", "JDJh", false)), Some("$2a".into()));
        assert_eq!(hash(add("", "", true)), Some(Bytes::new()));
        assert_eq!(hash(add("", "!", false)), None);
        let unhashed = add("secret", "", false);
        assert!(matches!(unhashed, Err(Error::UnknownRequest(9))));
    }

    #[test]
    fn unsupported_entries_are_errors() {
        // etcd does not use the other type of configuration changes.
        let change = RaftEntry {
            kind: 2,
            ..entry("")
        };
        // Field 9901 is not known.
        let newer = entry(vec![0xea, 0xea, 0x04, 0]);
        let v2 = V2Request {
            method: "PUT".to_owned(),
            path: "/1/key".to_owned(),
        };
        for entry in [change, newer, entry(v2.encode_to_vec())] {
            let result = to_command(&entry, 2);
            assert!(matches!(result, Err(Error::UnknownRequest(9))), "{entry:?}");
        }
    }
}
