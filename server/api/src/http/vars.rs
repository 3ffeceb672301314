//! The HTTP endpoint `/debug/vars`. It shows those of etcd's published variables that apply to this
//! server, as JSON.

use rustix::process::{Resource, getrlimit};
use serde_json::json;

use super::Endpoints;

/// Returns one variable per line, ordered by name. Go's `memstats` is omitted, because there is no
/// equivalent.
pub(super) fn to_json(endpoints: &Endpoints) -> String {
    let variables = [
        ("cmdline", json!(endpoints.command_line)),
        (
            "file_descriptor_limit",
            json!(getrlimit(Resource::Nofile).current),
        ),
        ("raft.status", raft_status(endpoints)),
    ];

    let lines: Vec<_> = variables
        .iter()
        .map(|(name, value)| format!("\"{name}\": {value}"))
        .collect();
    format!("{{\n{}\n}}\n", lines.join(",\n"))
}

fn raft_status(endpoints: &Endpoints) -> serde_json::Value {
    let status = endpoints.node.status();
    let indexes = endpoints.node.reported_indexes(&status);
    let state = match status.leader {
        leader if leader == status.member_id => "StateLeader",
        0 => "StateCandidate",
        _ => "StateFollower",
    };
    json!({
        "id": format!("{:x}", status.member_id),
        "term": status.term,
        "commit": indexes.committed,
        "lead": format!("{:x}", status.leader),
        "raftState": state,
        "applied": indexes.applied,
    })
}
