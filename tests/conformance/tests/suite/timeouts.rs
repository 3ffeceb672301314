//! Errors of requests without a quorum, over gRPC and as JSON.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::future::join_all;
use metastore_conformance::build::{IntoOp, RangeExt, get, put, txn};
use metastore_conformance::errors::{EtcdError, UNHEALTHY};
use metastore_conformance::{Session, Setup, check_with, expect, fails};
use metastore_harness::{HttpResponse, eventually, post};
use metastore_proto::etcdserverpb::{LeaseGrantRequest, MemberAddRequest, MemberListRequest};
use prost::Message;
use tonic::Code;

use crate::json::masked;

const TIMED_OUT: EtcdError<'_> = (Code::Unavailable, "etcdserver: request timed out");
const TOO_LATE: EtcdError<'_> = (Code::DeadlineExceeded, "context deadline exceeded");
const STREAM_RESET: &str = "stream terminated by RST_STREAM with error code: CANCEL";

/// A request as a gRPC message and as JSON.
struct EncodedRequest {
    method: &'static str,
    message: Bytes,
    path: &'static str,
    text: &'static str,
}

impl EncodedRequest {
    fn new(
        method: &'static str,
        message: &impl Message,
        path: &'static str,
        text: &'static str,
    ) -> Self {
        Self {
            method,
            message: message.encode_to_vec().into(),
            path,
            text,
        }
    }
}

/// Requests that wait for the log.
fn writes() -> [EncodedRequest; 3] {
    let transaction = txn([], [put("a", "2").op()], []);
    [
        EncodedRequest::new(
            "etcdserverpb.KV/Put",
            &put("a", "2"),
            "/v3/kv/put",
            r#"{"key":"YQ==","value":"Mg=="}"#,
        ),
        EncodedRequest::new(
            "etcdserverpb.KV/Txn",
            &transaction,
            "/v3/kv/txn",
            r#"{"success":[{"request_put":{"key":"YQ==","value":"Mg=="}}]}"#,
        ),
        EncodedRequest::new(
            "etcdserverpb.Lease/LeaseGrant",
            &LeaseGrantRequest { ttl: 600, id: 7 },
            "/v3/lease/grant",
            r#"{"TTL":"600","ID":"7"}"#,
        ),
    ]
}

/// Requests that need the leader for a linearizable read.
fn reads() -> [EncodedRequest; 2] {
    [
        EncodedRequest::new(
            "etcdserverpb.KV/Range",
            &get("a"),
            "/v3/kv/range",
            r#"{"key":"YQ=="}"#,
        ),
        EncodedRequest::new(
            "etcdserverpb.Cluster/MemberList",
            &MemberListRequest { linearizable: true },
            "/v3/cluster/member/list",
            r#"{"linearizable":true}"#,
        ),
    ]
}

fn member_add() -> EncodedRequest {
    let request = MemberAddRequest {
        peer_urls: vec!["http://127.0.0.1:9".to_owned()],
        is_learner: false,
    };
    EncodedRequest::new(
        "etcdserverpb.Cluster/MemberAdd",
        &request,
        "/v3/cluster/member/add",
        r#"{"peerURLs":["http://127.0.0.1:9"]}"#,
    )
}

/// Sends all requests concurrently, because each waits for seconds, and checks their errors.
async fn expect_errors(t: &Session, expected: &[(EncodedRequest, EtcdError<'_>)]) -> Result<()> {
    let unrecorded = &t.unrecorded();
    let calls = expected.iter().map(|(request, _)| async move {
        tokio::join!(
            unrecorded.send_encoded(request.method, request.message.clone()),
            post(t.url(), request.path, &[], request.text),
        )
    });
    let responses = join_all(calls).await;
    for ((request, (code, text)), (over_grpc, as_json)) in expected.iter().zip(responses) {
        fails(over_grpc, (*code, *text)).context(request.method)?;
        let response = as_json?;
        record(t, request.path, &response);
        ensure!(
            response.body.contains(text),
            "{}: {response:?}",
            request.path
        );
    }
    Ok(())
}

fn record(t: &Session, path: &str, response: &HttpResponse) {
    let (status, headers) = (response.status, &response.headers);
    let text = format!("{status} {headers:?} {}", masked(&response.body));
    t.record_text(format!("POST {path}"), &text);
}

#[test]
fn without_a_quorum_only_serializable_reads_succeed() -> Result<()> {
    let setup = Setup::three().flags(&["--election-timeout=3000"]);
    check_with(&setup, async |t| {
        t.put(put("a", "1")).await?;
        t.cluster().await.kill_all_but(t.index())?;
        // The members have not detected the loss of the leader or of the quorum yet, so writes are accepted and time
        // out.
        let requests = writes().into_iter().chain(reads());
        let requests: Vec<_> = requests.map(|request| (request, TIMED_OUT)).collect();
        expect_errors(t, &requests).await?;
        let serializable = get("a").with_serializable();
        let page = t.range(serializable).await?;
        expect("value", page.kvs[0].value.as_ref(), b"1")?;
        let local_member_list = MemberListRequest {
            linearizable: false,
        };
        expect(
            "members",
            t.member_list(local_member_list).await?.members.len(),
            3,
        )?;
        expect_errors(t, &[(member_add(), UNHEALTHY)]).await
    })
}

#[test]
fn without_a_leader_writes_exceed_their_deadline_and_reads_time_out() -> Result<()> {
    // Short election timeouts reduce the timeout of requests.
    let flags = [
        "--heartbeat-interval=50",
        "--election-timeout=500",
        "--strict-reconfig-check=false",
    ];
    check_with(&Setup::three().flags(&flags), async |t| {
        t.cluster().await.kill_all_but(t.index())?;
        let unrecorded = t.unrecorded();
        let has_no_leader = async || Ok(unrecorded.status().await?.leader == 0);
        eventually("a leader stays", has_no_leader).await?;
        let writes = writes().map(|request| (request, TOO_LATE));
        let reads = reads().map(|request| (request, TIMED_OUT));
        let requests: Vec<_> = writes.into_iter().chain(reads).collect();
        expect_errors(t, &requests).await?;
        // etcd has no timeout for membership changes, so the client sets one.
        let EncodedRequest { path, text, .. } = member_add();
        let mut response = post(t.url(), path, &[("grpc-timeout", "1S")], text).await?;
        // etcd's gateway returns this error if the server detects the timeout first.
        response.body = response.body.replace(STREAM_RESET, TOO_LATE.1);
        record(t, path, &response);
        ensure!(response.body.contains(TOO_LATE.1), "{response:?}");
        expect("status", response.status, 504)
    })
}
