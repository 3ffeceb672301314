//! All paths, and requests about members and leaders.

use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use metastore_conformance::build::put;
use metastore_conformance::{Setup, check_with, expect};
use metastore_harness::{post, reference_binary};

use super::{call, masked, without_header};
use crate::snapshot::output;

/// All paths of etcd's `rpc.proto`, `v3lock.proto` and `v3election.proto`, but for those that answer an empty request with a
/// stream without an end, or with something chosen at random: these have cases of their own.
const PATHS: [&str; 43] = [
    "kv/range",
    "kv/put",
    "kv/deleterange",
    "kv/txn",
    "lease/revoke",
    "kv/lease/revoke",
    "lease/keepalive",
    "lease/timetolive",
    "kv/lease/timetolive",
    "lease/leases",
    "kv/lease/leases",
    "cluster/member/add",
    "cluster/member/remove",
    "cluster/member/update",
    "cluster/member/list",
    "cluster/member/promote",
    "maintenance/alarm",
    "maintenance/status",
    "maintenance/defragment",
    "maintenance/hash",
    "maintenance/hashkv",
    "maintenance/transfer-leadership",
    "maintenance/downgrade",
    "auth/enable",
    "auth/disable",
    "auth/status",
    "auth/authenticate",
    "auth/user/add",
    "auth/user/get",
    "auth/user/list",
    "auth/user/delete",
    "auth/user/changepw",
    "auth/user/grant",
    "auth/user/revoke",
    "auth/role/add",
    "auth/role/get",
    "auth/role/list",
    "auth/role/delete",
    "auth/role/grant",
    "auth/role/revoke",
    "lock/unlock",
    "election/resign",
    // After `hashkv`, because etcd would return the hash of this compaction once it has finished.
    "kv/compaction",
];

#[test]
fn every_path_accepts_an_empty_request() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for path in PATHS {
            call(t, &format!("/v3/{path}"), "{}").await?;
        }
        Ok(())
    })
}

/// Returns the sorted members of a response without their ids, because both differ between runs.
fn members(body: &str) -> Result<String> {
    let (_, list) = body.split_once("\"members\":[{").context("members")?;
    let mut members: Vec<_> = list.trim_end_matches("}]}").split("},{").collect();
    let without_id = |member: &mut &str| {
        if let Some((_, fields)) = member.split_once(',') {
            *member = fields;
        }
    };
    members.iter_mut().for_each(without_id);
    members.sort_unstable();
    Ok(members.join("\n"))
}

#[test]
fn members_are_added_changed_and_removed() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let learner = r#"{"peerURLs":["http://127.0.0.1:9"],"isLearner":true}"#;
        let added = post(t.url(), "/v3/cluster/member/add", &[], learner).await?;
        t.record_text("members with a learner", &members(&added.body)?);
        let id = added.body.split_once("\"member\":{\"ID\":\"");
        let id = id.and_then(|(_, from_id)| from_id.split_once('"'));
        let id = id.context("the learner's id")?.0;
        for (path, fields) in [
            ("promote", ""),
            ("update", r#","peerURLs":["http://127.0.0.1:10"]"#),
            ("remove", ""),
            ("remove", ""),
        ] {
            let (path, body) = (
                format!("/v3/cluster/member/{path}"),
                format!(r#"{{"ID":"{id}"{fields}}}"#),
            );
            let response = post(t.url(), &path, &[], &body).await?;
            let result = members(&response.body).unwrap_or_else(|_| masked(&response.body));
            t.record_text(path, &format!("{} {result}", response.status));
        }
        Ok(())
    })
}

#[test]
fn leadership_is_transferred_and_downgrades_are_validated() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let request = format!(r#"{{"targetID":"{}"}}"#, t.member_id());
        let unrecorded = t.unrecorded();
        let response = call(&unrecorded, "/v3/maintenance/transfer-leadership", &request).await?;
        t.record_text("leadership to itself", &masked(&response.body));
        for (path, body) in [
            ("transfer-leadership", r#"{"targetID":"7"}"#),
            ("downgrade", r#"{"action":"VALIDATE","version":"3.6"}"#),
            ("downgrade", r#"{"action":"VALIDATE","version":"3.5"}"#),
            ("downgrade", r#"{"action":"CANCEL"}"#),
        ] {
            call(t, &format!("/v3/maintenance/{path}"), body).await?;
        }
        Ok(())
    })
}

/// Returns the bytes in a line of a snapshot, and the names of its fields.
fn decode_part(line: &str) -> Result<(Vec<u8>, Vec<&str>)> {
    // Names are between quotation marks and before a colon.
    let parts: Vec<_> = line.split('"').collect();
    let names = parts.windows(2).filter(|pair| pair[1].starts_with(':'));
    let names: Vec<_> = names.map(|pair| pair[0]).collect();
    let blob = parts.iter().position(|part| *part == "blob");
    let blob = blob
        .and_then(|position| parts.get(position + 2))
        .context("a blob")?;
    Ok((STANDARD.decode(blob)?, names))
}

#[test]
fn a_snapshot_in_json_lines_is_accepted_by_etcdutl() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        // There are several parts.
        t.put(put("a", vec![b'x'; 500_000])).await?;
        let response = post(t.url(), "/v3/maintenance/snapshot", &[], "{}").await?;
        let first = without_header(response.body.lines().next().context("a line")?);
        let names = vec!["result", "remaining_bytes", "blob", "version"];
        expect("names", decode_part(&first)?.1, names)?;
        let mut bytes = Vec::new();
        for line in response.body.lines() {
            bytes.extend(decode_part(line)?.0);
        }
        let directory = t.cluster().await.directory().to_owned();
        let file = directory.join("as-json.db");
        std::fs::write(&file, bytes)?;
        // etcdutl verifies the hash at the end of the file.
        let restore = [
            "snapshot".to_owned(),
            "restore".to_owned(),
            file.display().to_string(),
            format!("--data-dir={}", directory.join("restored").display()),
        ];
        output(reference_binary("etcdutl")?, &restore).await?;
        Ok(())
    })
}
