//! The lines that administrators and alert rules look for: their levels, messages and fields.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_conformance::build::{
    IntoOp, compare, delete_range, get, physical_compaction, prefix, put, txn, unchanged_since,
};
use metastore_conformance::{Session, Setup, check_with, expect};
use metastore_harness::eventually;
use metastore_proto::etcdserverpb::compare::{CompareResult, TargetUnion};
use metastore_proto::etcdserverpb::{
    MemberAddRequest, MemberAddResponse, MemberRemoveRequest, MemberUpdateRequest,
};
use metastore_proto::v3lockpb::LockRequest;
use serde_json::{Map, Value};

use crate::etcdctl::{etcdctl, etcdctl_with};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Fields that only one of the binaries has.
const OWN_FIELDS: [&str; 6] = [
    "caller",
    "path",
    "stacktrace",
    "grpc code",
    "disk-size-bytes",
    "disk-size-bytes-diff",
];
/// Parts of the names of fields whose values differ between two runs, or between the binaries.
const VARYING_FIELDS: [&str; 8] = [
    "-id",
    "took",
    "time",
    "db-size",
    "remote",
    "address",
    "response size",
    "alarm",
];

type Line = Map<String, Value>;

/// Waits for the first line with this message that also contains `text`.
async fn find_line(t: &Session, message: &str, text: &str) -> Result<Line> {
    let message = format!("\"msg\":\"{message}\"");
    let mut cluster = t.cluster().await;
    let process = cluster.member(t.index()).process()?;
    let matches = |line: &str| line.contains(&message) && line.contains(text);
    let line = process.wait_for_line(matches, TIMEOUT).await;
    let line = line.with_context(|| format!("no line has {message} and {text:?}"))?;
    Ok(serde_json::from_str(&line)?)
}

/// Records a line for the comparison, without the fields `except`. Of varying fields only the type is compared.
fn record(t: &Session, line: &Line, except: &[&str]) {
    let is_compared =
        |name: &str| name != "ts" && !OWN_FIELDS.contains(&name) && !except.contains(&name);
    let fields = line.iter().filter(|(name, _)| is_compared(name));
    let fields = fields.map(|(name, value)| {
        if VARYING_FIELDS.iter().any(|part| name.contains(part)) {
            return format!("{name}: is a number: {}", value.is_number());
        }
        // Go's text format of protobuf varies its spaces on purpose.
        format!("{name}: {}", value.to_string().replace(' ', ""))
    });
    let mut fields: Vec<_> = fields.collect();
    fields.sort();
    t.record(line["msg"].to_string(), fields.join("\n"));
}

async fn record_lines(t: &Session, messages: &[&str]) -> Result<()> {
    for message in messages {
        record(t, &find_line(t, message, "").await?, &[]);
    }
    Ok(())
}

async fn run_commands(t: &Session, commands: &[&str]) -> Result<()> {
    for command in commands {
        let arguments: Vec<_> = command.split(' ').collect();
        etcdctl(&t.unrecorded(), &arguments).await?;
    }
    Ok(())
}

#[test]
fn changes_of_users_and_roles_are_logged() -> Result<()> {
    check_with(&Setup::single().flags(&["--bcrypt-cost=4"]), async |t| {
        let commands = [
            "user add ann:hidden",
            "role add keys",
            "role grant-permission keys readwrite a/ --prefix",
            "role revoke-permission keys a/ --prefix",
            "user grant-role ann keys",
            "user grant-role ann keys",
            "user add root:hidden",
            "auth enable",
            "--user=root:hidden auth enable",
            "--user=root:hidden user delete root",
            "--user=root:hidden role delete root",
            "--user=root:hidden user revoke-role root root",
            "--user=ann:hidden-too get a",
        ];
        run_commands(t, &commands).await?;
        let unrecorded = t.unrecorded();
        let rejected = unrecorded.with_token("hidden.1")?.range(get("a")).await;
        ensure!(rejected.is_err(), "an invalid token is accepted");
        run_commands(t, &["--user=root:hidden auth disable"]).await?;
        let change = ["user", "passwd", "ann", "--interactive=false"];
        etcdctl_with(&unrecorded, &change, "hidden\n", &[]).await?;
        let removals = [
            "user revoke-role ann keys",
            "role delete keys",
            "user delete ann",
        ];
        run_commands(t, &removals).await?;
        let messages = [
            "added a user",
            "created a role",
            "granted/updated a permission to a user",
            "revoked a permission on range",
            "granted a role to a user",
            "ignored grant role request to a user",
            "enabled authentication",
            "authentication is already enabled; ignored auth enable request",
            "cannot delete 'root' user",
            "cannot delete 'root' role",
            "'root' user cannot revoke 'root' role",
            "invalid password",
            "invalid authentication was requested",
            "invalid auth token",
            "disabled authentication",
            "changed a password of a user",
            "revoked a role from a user",
            "deleted a role",
            "deleted a user",
        ];
        record_lines(t, &messages).await?;
        let lines = t.cluster().await.member(0).process()?.lines();
        let leaked = lines.iter().find(|line| line.contains("hidden"));
        ensure!(t.is_etcd().await || leaked.is_none(), "{leaked:?}");
        Ok(())
    })
}

#[test]
fn maintenance_and_changes_of_members_are_logged() -> Result<()> {
    let flags = ["--quota-backend-bytes=500000"];
    check_with(&Setup::single().flags(&flags), async |t| {
        let unrecorded = t.unrecorded();
        for value in ["1", "2", "3"] {
            unrecorded.put(put("a", value)).await?;
        }
        unrecorded.compact(physical_compaction(4)).await?;
        unrecorded.defragment().await?;
        let id = add_update_and_remove_learner(&unrecorded).await?;
        let added = find_line(t, "added member", &format!("{id:x}")).await?;
        record(t, &added, &[]);
        let revoked = unrecorded.lease_revoke(7).await;
        ensure!(revoked.is_err(), "an unknown lease is revoked");
        let failed = find_line(
            t,
            "failed to apply request",
            "lease_revoke:<id:0000000000000007>",
        );
        record(t, &failed.await?, &["request", "response"]);
        let too_large = unrecorded.put(put("a", vec![0; 500_000])).await;
        ensure!(too_large.is_err(), "the quota is exceeded");
        unrecorded.http_get("/health").await?;
        run_commands(t, &["alarm disarm"]).await?;
        let messages = [
            "serving client traffic insecurely; this is strongly discouraged!",
            "set initial cluster version",
            "compact tree index",
            "defragmenting",
            "finished defragmenting directory",
            "updated member",
            "removed member",
            "serving /health false due to an alarm",
        ];
        record_lines(t, &messages).await?;
        // MetaStore computes this hash only when it is needed.
        let compacted = find_line(t, "finished scheduled compaction", "").await?;
        record(t, &compacted, &["hash"]);
        // etcd 3.7 raises and disarms this alarm silently.
        if !t.is_etcd().await {
            find_line(t, "message exceeded backend quota; raising alarm", "500 kB").await?;
            for message in ["alarm raised", "alarm disarmed"] {
                let line = find_line(t, message, "NOSPACE").await?;
                expect(
                    "from",
                    &line["from"],
                    &format!("{:x}", t.member_id()).into(),
                )?;
            }
        }
        Ok(())
    })
}

/// Returns the id of the learner, which never starts.
async fn add_update_and_remove_learner(t: &Session) -> Result<u64> {
    let addition = MemberAddRequest {
        peer_urls: vec!["unix://learner:1".to_owned()],
        is_learner: true,
    };
    let added: MemberAddResponse = t.call("etcdserverpb.Cluster/MemberAdd", &addition).await?;
    let id = added.member.context("a member")?.id;
    let peer_urls = vec!["unix://learner:2".to_owned()];
    let update = MemberUpdateRequest { id, peer_urls };
    t.send("etcdserverpb.Cluster/MemberUpdate", &update).await?;
    let removal = MemberRemoveRequest { id };
    t.send("etcdserverpb.Cluster/MemberRemove", &removal)
        .await?;
    Ok(id)
}

fn all_requests_are_slow() -> Setup {
    Setup::single().flags(&[
        "--warning-apply-duration=1ns",
        "--warning-unary-request-duration=1ns",
        "--bcrypt-cost=4",
    ])
}

#[test]
fn slow_requests_are_logged_with_their_client_keys_and_sizes() -> Result<()> {
    check_with(&all_requests_are_slow(), async |t| {
        run_commands(t, &["user add root:pw", "auth enable"]).await?;
        let root = t.unrecorded().authenticated("root", "pw").await?;
        root.put(put("k/put", "hidden")).await?;
        let same_value = TargetUnion::Value("hidden".into());
        let compares = [
            compare("k/put", CompareResult::Equal, same_value),
            unchanged_since("k/txn", 0),
        ];
        let success = [put("k/txn", "hidden").op(), get("k/put").op()];
        root.txn(txn(compares, success, [get("k/txn").op()]))
            .await?;
        root.range(prefix("k/")).await?;
        root.txn(txn([], [prefix("k").op()], [])).await?;
        root.delete(delete_range("k/a", "k/z")).await?;
        let mut lines = Vec::new();
        for text in ["KV/Put", "KV/Txn", r#"\"k0\""#, "KV/DeleteRange"] {
            let line = find_line(t, "request stats", text).await?;
            record(t, &line, &["user"]);
            let remote = line["remote"].as_str().context("an address")?;
            ensure!(remote.parse::<SocketAddr>()?.ip().is_loopback(), "{remote}");
            ensure!(line["response size"].as_i64() > Some(0), "{line:?}");
            ensure!(line["start time"].is_string(), "{line:?}");
            lines.push(line);
        }
        for text in [r#"\"k0\""#, "read-only txn "] {
            let line = find_line(t, "apply request took too long", text).await?;
            record(t, &line, &["user", "remote", "response"]);
            let response = line["response"].as_str().context("a response")?;
            t.record(text, response.split("size:").next().unwrap_or_default());
            lines.push(line);
        }
        let write = find_line(t, "apply request took too long", "k/put").await?;
        let request = write["request"].as_str().context("a request")?;
        let has_all = request.contains("root") && request.contains("value_size:6");
        ensure!(has_all, "{request}");
        if !t.is_etcd().await {
            ensure!(lines.iter().all(|line| line["user"] == "root"), "{lines:?}");
        }
        let log = t.cluster().await.member(0).process()?.lines();
        let leaked = log.iter().find(|line| line.contains("hidden"));
        ensure!(leaked.is_none(), "{leaked:?}");
        Ok(())
    })
}

#[test]
fn a_slow_request_that_the_client_cancels_is_logged() -> Result<()> {
    check_with(&all_requests_are_slow(), async |t| {
        let unrecorded = t.unrecorded();
        let lock = async |lease| {
            unrecorded.lease_grant(600, lease).await?;
            let name = "lock".into();
            let request = LockRequest { name, lease };
            unrecorded.send("v3lockpb.Lock/Lock", &request).await
        };
        lock(1).await?;
        tokio::select! {
            result = lock(2) => anyhow::bail!("the second lock does not wait: {result:?}"),
            queued = find_line(t, "apply request took too long", "lock/2") => queued?,
        };
        let is_logged = async || {
            let lines = t.cluster().await.member(0).process()?.lines();
            let locks = lines.iter().filter(|line| {
                line.contains("\"request stats\"") && line.contains("/v3lockpb.Lock/Lock")
            });
            Ok(locks.count() == 2)
        };
        eventually("both locks should be logged", is_logged).await
    })
}
