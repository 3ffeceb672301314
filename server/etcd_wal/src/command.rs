//! Converts the entries of etcd's log to MetaStore's commands (etcd: `server/etcdserver/apply`). An
//! import does this for the entries that etcd's database does not include yet.
//!
//! Guarantees: the state machine has the same state after a command as etcd has after the entry.
//! The same entry results in the same command on all members.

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
    let unknown = Error::UnknownRequest(entry.index);
    match entry.kind {
        entry_kind::NORMAL => {
            request_command(&entry.data, min_lease_ttl).map_err(|Unknown| unknown)
        }
        entry_kind::CONFIGURATION_CHANGE => {
            let request = member_change::to_request(&entry.data).ok_or(unknown)?;
            Ok(Some(command(request)))
        }
        _ => Err(unknown),
    }
}

/// The error for a request that the supported versions of etcd do not write.
struct Unknown;

/// Converts the data of a normal entry. Returns `None` if the request changes nothing.
fn request_command(data: &Bytes, min_lease_ttl: i64) -> Result<Option<Command>, Unknown> {
    // The first entry of a new leader is empty.
    if data.is_empty() {
        return Ok(None);
    }

    // Data that is no `InternalRaftRequest` may be a request of etcd's v2 API. Such a request is
    // skipped if it only publishes a member or the cluster version (`is_metadata`). Any other one
    // cannot be imported.
    let Ok(internal) = InternalRaftRequest::decode(data.clone()) else {
        return match V2Request::decode(data.clone()) {
            Ok(v2) if v2.is_metadata() => Ok(None),
            _ => Err(Unknown),
        };
    };

    // The first group of requests changes no key, lease, user or member.
    let request = match internal.request.ok_or(Unknown)? {
        Request::V2(_)
        | Request::Range(_)
        | Request::Authenticate(_)
        | Request::AuthStatus(_)
        | Request::UserGet(_)
        | Request::UserList(_)
        | Request::RoleGet(_)
        | Request::RoleList(_)
        | Request::DowngradeVersionTest(_) => return Ok(None),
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
            None => return Ok(None),
        },
        Request::UserChangePassword(request) => match user_password(request)? {
            Some(request) => CommandRequest::UserPassword(request),
            None => return Ok(None),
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

    Ok(Some(Command {
        caller: internal.header.and_then(caller),
        request: Some(request),
    }))
}

/// Returns the user who has sent a request. There is none if authentication was disabled, or if a
/// member has created the request.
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

/// Converts the addition of a user. Returns `None` if etcd rejects the request because its password
/// hash is invalid.
fn user_add(request: AuthUserAddRequest) -> Result<Option<UserAdd>, Unknown> {
    let has_password = !request.options.is_some_and(|options| options.no_password);
    let hash = if has_password {
        password_hash(&request.password, &request.hashed_password)?
    } else {
        Some(Bytes::new())
    };
    Ok(hash.map(|password_hash| UserAdd {
        name: request.name,
        password_hash,
        options: request.options,
    }))
}

/// Does the same as [`user_add`] for a new password. A user that was created without a password
/// still has none after the command.
fn user_password(request: AuthUserChangePasswordRequest) -> Result<Option<UserPassword>, Unknown> {
    let hash = password_hash(&request.password, &request.hashed_password)?;
    Ok(hash.map(|password_hash| UserPassword {
        name: request.name,
        password_hash,
    }))
}

/// Decodes the bcrypt hash of a password (etcd: `selectPassword` in `server/auth/store.go`).
/// Returns `None` if the encoding of the hash is invalid.
///
/// Fails for an entry from before etcd 3.5. Such an entry contains the password itself, so that
/// each member computes another hash.
fn password_hash(password: &str, hash: &str) -> Result<Option<Bytes>, Unknown> {
    if !password.is_empty() && hash.is_empty() {
        return Err(Unknown);
    }
    Ok(BASE64.decode(hash).ok().map(Bytes::from))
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
