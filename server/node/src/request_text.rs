//! Formats requests for the log lines about slow and rejected requests. It uses protobuf's text
//! format, as etcd does (`api/etcdserverpb/raft_internal_stringer.go`).
//!
//! Guarantees: a text contains no value, password or token. Keys and names are escaped, and long
//! ones are shortened. Nothing is formatted until the result is displayed.

use std::fmt::{self, Display, Formatter, from_fn};

use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::etcdserverpb::compare::TargetUnion;
use metastore_proto::etcdserverpb::request_op::Request as Operation;
use metastore_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};

/// Longer keys are shortened, so that a line has room for the fields after them.
const MAX_KEY_BYTES: usize = 512;

pub fn range(request: &RangeRequest) -> impl Display {
    from_fn(|f| {
        Fields::of(f)
            .key("key", &request.key)
            .key("range_end", &request.range_end)
            .scalar("limit", request.limit)
            .scalar("revision", request.revision)
            .variant("sort_order", request.sort_order(), |v| v.as_str_name())
            .variant("sort_target", request.sort_target(), |v| v.as_str_name())
            .scalar("serializable", request.serializable)
            .scalar("keys_only", request.keys_only)
            .scalar("count_only", request.count_only)
            .scalar("min_mod_revision", request.min_mod_revision)
            .scalar("max_mod_revision", request.max_mod_revision)
            .scalar("min_create_revision", request.min_create_revision)
            .scalar("max_create_revision", request.max_create_revision)
            .result
    })
}

/// Returns the text of a put, with the size of its value.
pub fn put(request: &PutRequest) -> impl Display {
    from_fn(|f| {
        Fields::of(f)
            .key("key", &request.key)
            .scalar("value_size", request.value.len())
            .scalar("lease", request.lease)
            .scalar("prev_kv", request.prev_kv)
            .scalar("ignore_value", request.ignore_value)
            .scalar("ignore_lease", request.ignore_lease)
            .result?;
        f.write_str(" ")
    })
}

pub fn delete_range(request: &DeleteRangeRequest) -> impl Display {
    from_fn(|f| {
        Fields::of(f)
            .key("key", &request.key)
            .key("range_end", &request.range_end)
            .scalar("prev_kv", request.prev_kv)
            .result
    })
}

pub fn txn(request: &TxnRequest) -> impl Display {
    from_fn(|f| write_txn(f, request))
}

/// Returns the text of a command, with its user.
pub(crate) fn command(command: &Command) -> impl Display {
    from_fn(|f| {
        f.write_str("header:<")?;
        if let Some(caller) = &command.caller {
            Fields::of(f)
                .key("username", caller.user.as_bytes())
                .scalar("auth_revision", caller.auth_revision)
                .result?;
        }

        f.write_str("> ")?;
        let request = command.request.as_ref();
        request.map_or(Ok(()), |request| write_request(f, request))
    })
}

fn write_request(f: &mut Formatter<'_>, request: &Request) -> fmt::Result {
    let mut named = |kind, name: &str| write!(f, "{kind}:<name:{}>", quoted(name.as_bytes()));
    match request {
        Request::Authentication(r) => named("authenticate", &r.user),
        Request::UserAdd(r) => named("auth_user_add", &r.name),
        Request::UserPassword(r) => named("auth_user_change_password", &r.name),
        Request::UserDelete(r) => named("auth_user_delete", &r.name),
        Request::UserGrantRole(r) => named("auth_user_grant_role", &r.user),
        Request::UserRevokeRole(r) => named("auth_user_revoke_role", &r.name),
        Request::RoleAdd(r) => named("auth_role_add", &r.name),
        Request::RoleDelete(r) => named("auth_role_delete", &r.role),
        Request::RoleGrantPermission(r) => named("auth_role_grant_permission", &r.name),
        Request::RoleRevokePermission(r) => named("auth_role_revoke_permission", &r.role),
        Request::AuthEnable(_) => f.write_str("auth_enable:<>"),
        Request::AuthDisable(_) => f.write_str("auth_disable:<>"),
        Request::Put(r) => write!(f, "put:<{}>", put(r)),
        Request::DeleteRange(r) => write!(f, "delete_range:<{}>", delete_range(r)),
        Request::Txn(r) => write!(f, "txn:<{}>", txn(r)),
        Request::Compaction(r) => write!(f, "compaction:<revision:{}>", r.revision),
        Request::LeaseGrant(r) => write!(f, "lease_grant:<ttl:{}-second id:{:016x}>", r.ttl, r.id),
        Request::LeaseRevoke(r) => write!(f, "lease_revoke:<id:{:016x}>", r.id),
        Request::LeaseCheckpoint(_) => f.write_str("lease_checkpoint:<>"),
        Request::Alarm(r) => {
            let action = r.action().as_str_name();
            let alarm = r.alarm().as_str_name();
            write!(f, "alarm:<action:{action} alarm:{alarm}>")
        }
        Request::MemberAttributes(r) => write!(f, "cluster_member_attr_set:<id:{:x}>", r.member_id),
        Request::ClusterVersion(_) => f.write_str("cluster_version_set:<>"),
        Request::Downgrade(r) => write!(f, "downgrade_info_set:<enabled:{}>", r.enabled),
        Request::MemberAdd(r) => write!(f, "member_add:<id:{:x}>", r.member_id),
        Request::MemberRemove(r) => write!(f, "member_remove:<id:{:x}>", r.member_id),
        Request::MemberUpdate(r) => write!(f, "member_update:<id:{:x}>", r.member_id),
        Request::MemberPromote(r) => write!(f, "member_promote:<id:{:x}>", r.member_id),
        Request::OnlyMember(r) => write!(f, "only_member:<id:{:x}>", r.member_id),
    }
}

fn write_txn(f: &mut Formatter<'_>, request: &TxnRequest) -> fmt::Result {
    write_list(f, "compare", &request.compare, write_compare)?;
    write_list(f, " success", &request.success, write_operation)?;
    write_list(f, " failure", &request.failure, write_operation)
}

fn write_list<T>(
    f: &mut Formatter<'_>,
    name: &str,
    items: &[T],
    write_item: fn(&mut Formatter<'_>, &T) -> fmt::Result,
) -> fmt::Result {
    write!(f, "{name}:<")?;
    for (index, item) in items.iter().enumerate() {
        f.write_str(if index == 0 { "" } else { " " })?;
        write_item(f, item)?;
    }
    f.write_str(">")
}

fn write_operation(f: &mut Formatter<'_>, operation: &RequestOp) -> fmt::Result {
    match &operation.request {
        Some(Operation::RequestRange(r)) => write!(f, "request_range:{{{}}}", range(r)),
        Some(Operation::RequestPut(r)) => write!(f, "request_put:<{}>", put(r)),
        Some(Operation::RequestDeleteRange(r)) => {
            write!(f, "request_delete_range:{{{}}}", delete_range(r))
        }
        Some(Operation::RequestTxn(r)) => write!(f, "request_txn:<{}>", txn(r)),
        None => Ok(()),
    }
}

fn write_compare(f: &mut Formatter<'_>, compare: &Compare) -> fmt::Result {
    let mut fields = Fields::of(f);
    fields
        .variant("result", compare.result(), |v| v.as_str_name())
        .variant("target", compare.target(), |v| v.as_str_name())
        .key("key", &compare.key);
    match &compare.target_union {
        Some(TargetUnion::Version(number)) => fields.add("version", number),
        Some(TargetUnion::CreateRevision(number)) => fields.add("create_revision", number),
        Some(TargetUnion::ModRevision(number)) => fields.add("mod_revision", number),
        Some(TargetUnion::Lease(number)) => fields.add("lease", number),
        Some(TargetUnion::Value(value)) => fields.scalar("value_size", value.len()),
        None => &mut fields,
    }
    .key("range_end", &compare.range_end)
    .result
}

/// Returns a key or a name in quotes, escaped and shortened to [`MAX_KEY_BYTES`].
fn quoted(key: &[u8]) -> impl Display {
    from_fn(move |f| {
        let (start, rest) = key.split_at(key.len().min(MAX_KEY_BYTES));
        let ellipsis = if rest.is_empty() { "" } else { "..." };
        write!(f, "\"{}\"{ellipsis}", start.escape_ascii())
    })
}

/// Writes the fields of one message, separated by spaces. Fields with the default value are
/// omitted.
struct Fields<'a, 'f> {
    formatter: &'a mut Formatter<'f>,
    separator: &'static str,
    /// The first error of the formatter. After an error, no further field is written.
    result: fmt::Result,
}

impl<'a, 'f> Fields<'a, 'f> {
    fn of(formatter: &'a mut Formatter<'f>) -> Self {
        Self {
            formatter,
            separator: "",
            result: Ok(()),
        }
    }

    fn add(&mut self, name: &str, value: impl Display) -> &mut Self {
        let separator = std::mem::replace(&mut self.separator, " ");
        self.result = self
            .result
            .and_then(|()| write!(self.formatter, "{separator}{name}:{value}"));
        self
    }

    fn add_if(&mut self, is_set: bool, name: &str, value: impl Display) -> &mut Self {
        if is_set { self.add(name, value) } else { self }
    }

    fn scalar<T: Display + Default + PartialEq>(&mut self, name: &str, value: T) -> &mut Self {
        self.add_if(value != T::default(), name, value)
    }

    fn variant<T: Default + PartialEq>(
        &mut self,
        name: &str,
        value: T,
        text: fn(&T) -> &'static str,
    ) -> &mut Self {
        self.add_if(value != T::default(), name, text(&value))
    }

    fn key(&mut self, name: &str, key: &[u8]) -> &mut Self {
        self.add_if(!key.is_empty(), name, quoted(key))
    }
}

#[cfg(test)]
mod tests {
    use metastore_proto::commandpb::{Caller, UserAdd};
    use metastore_proto::requests;

    use super::*;

    #[test]
    fn keys_are_escaped_and_shortened() {
        let text = |key: Vec<u8>| put(&requests::put(key, "secret")).to_string();
        assert_eq!(
            text(b"a\n\"\xff".to_vec()),
            r#"key:"a\n\"\xff" value_size:6 "#
        );
        let start = "k".repeat(MAX_KEY_BYTES);
        assert_eq!(
            text(vec![b'k'; 1 << 20]),
            format!("key:\"{start}\"... value_size:6 ")
        );
    }

    #[test]
    fn a_command_has_its_user_and_no_password() {
        let addition = Command {
            caller: Some(Caller {
                user: "root".to_owned(),
                auth_revision: 3,
            }),
            request: Some(Request::UserAdd(UserAdd {
                name: "ann".to_owned(),
                password_hash: "secret".into(),
                options: None,
            })),
        };
        assert_eq!(
            command(&addition).to_string(),
            r#"header:<username:"root" auth_revision:3> auth_user_add:<name:"ann">"#
        );
    }
}
