//! `/debug/vars`: etcd's published variables, as far as they apply.

use rustix::process::{Resource, getrlimit};
use serde_json::json;

use crate::client_api::ClientApi;

/// Returns one variable per line, ordered by name. Go's `memstats` is omitted, because there is no equivalent.
pub(super) fn page(api: &ClientApi) -> String {
    let variables = [
        ("cmdline", json!(api.options.command_line)),
        (
            "file_descriptor_limit",
            json!(getrlimit(Resource::Nofile).current),
        ),
        ("raft.status", raft_status(api)),
    ];
    let lines: Vec<_> = variables
        .iter()
        .map(|(name, value)| format!("\"{name}\": {value}"))
        .collect();
    format!("{{\n{}\n}}\n", lines.join(",\n"))
}

fn raft_status(api: &ClientApi) -> serde_json::Value {
    let status = api.node.status();
    let indexes = api.node.reported_indexes(&status);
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
