//! The HTTP endpoint `/debug/vars`. It shows those of etcd's published variables that apply to this
//! server, as JSON.

use metastore_member_id::MemberId;
use metastore_node::Node;
use rustix::process::{Resource, getrlimit};
use serde_json::json;

/// Returns one variable per line, ordered by name. Go's `memstats` is omitted, because there is no
/// equivalent.
pub(super) fn to_json(node: &Node, command_line: &[String]) -> String {
    let variables = [
        ("cmdline", json!(command_line)),
        (
            "file_descriptor_limit",
            json!(getrlimit(Resource::Nofile).current),
        ),
        ("raft.status", raft_status(node)),
    ];

    let lines: Vec<_> = variables
        .iter()
        .map(|(name, value)| format!("\"{name}\": {value}"))
        .collect();
    format!("{{\n{}\n}}\n", lines.join(",\n"))
}

fn raft_status(node: &Node) -> serde_json::Value {
    let status = node.status();
    // These are the indexes for etcd's tools, to which the revision is added. They are not
    // positions in the log.
    let indexes = node.reported_indexes(&status);
    let state = match status.leader {
        Some(leader) if leader == status.member_id => "StateLeader",
        Some(_) => "StateFollower",
        None => "StateCandidate",
    };
    json!({
        "id": format!("{:x}", status.member_id),
        "term": status.term,
        "commit": indexes.committed,
        "lead": format!("{:x}", MemberId::to_optional(status.leader)),
        "raftState": state,
        "applied": indexes.applied,
    })
}
