//! The gRPC gateway: all methods as JSON over HTTP, compared byte by byte.

mod paths;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::{SinkExt, StreamExt};
use metastore_conformance::build::{physical_compaction, put};
use metastore_conformance::{Session, Setup, check, check_with, expect};
use metastore_harness::{HttpResponse, first_lines, normalize_json, post};
use tokio::net::TcpStream;
use tokio_tungstenite::client_async;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;

/// Fields whose values differ between runs: those of raft and of the storage, and random values.
const MASKED: [&str; 8] = [
    "raft_term",
    "raftTerm",
    "raftIndex",
    "raftAppliedIndex",
    "dbSize",
    "dbSizeInUse",
    "token",
    "hash",
];

/// Paths whose responses have a header from etcd 3.8 on.
const WITH_NEWER_HEADER: [&str; 2] = ["/defragment", "/transfer-leadership"];

/// Removes the header from a response, for comparisons with an etcd that sends none.
fn without_header(text: &str) -> String {
    let parts = text.split_once(r#""header":{"#);
    let parts = parts.and_then(|(before, rest)| Some((before, rest.split_once('}')?.1)));
    parts.map_or_else(
        || text.to_owned(),
        |(before, after)| format!("{before}{}", after.trim_start_matches(',')),
    )
}

/// Replaces the values of the fields in [`MASKED`] by `#`, and removes `leader_id`, which etcd sends from 3.8 on.
pub(crate) fn masked(text: &str) -> String {
    let mut text = text.to_owned();
    while let Some(start) = text.find(r#","leader_id":"#) {
        let length = text[start..].find('}').unwrap_or(text.len() - start);
        text.replace_range(start..start + length, "");
    }
    for name in MASKED {
        let name = format!("\"{name}\":");
        let mut searched = 0;
        while let Some(position) = text[searched..].find(&name) {
            let start = searched + position + name.len();
            let end = text[start..]
                .find([',', '}'])
                .map_or(text.len(), |length| start + length);
            text.replace_range(start..end, "#");
            searched = start;
        }
    }
    // The space after this word differs between builds of Go.
    text.replace("proto:\u{a0}", "proto: ")
}

async fn call_with(
    t: &Session,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Result<HttpResponse> {
    let mut response = post(t.url(), path, headers, body).await?;
    if WITH_NEWER_HEADER.iter().any(|end| path.ends_with(end)) {
        response.body = without_header(&response.body);
    }
    let text = format!(
        "{} {:?} {}",
        response.status,
        response.headers,
        masked(&response.body)
    );
    t.record_text(format!("POST {path} {headers:?} {body:.200}"), &text);
    Ok(response)
}

async fn call(t: &Session, path: &str, body: &str) -> Result<HttpResponse> {
    call_with(t, path, &[], body).await
}

#[test]
fn keys_are_written_and_read_as_json() -> Result<()> {
    check(async |t| {
        for (path, body) in [
            ("/v3/kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#),
            (
                "/v3/kv/put",
                r#"{"key":"Zm9v","value":"YmFyMg==","prevKv":true}"#,
            ),
            (
                "/v3/kv/put",
                r#"{"key":"Zm9w","value":"-_8","prev_kv":true}"#,
            ),
            ("/v3/kv/range", r#"{"key":"Zm9v"}"#),
            ("/v3beta/kv/range", r#"{"key":"Zm9v"}"#),
            (
                "/v3/kv/range",
                r#"{"key":"AA==","range_end":"AA==","sortOrder":"DESCEND","limit":1}"#,
            ),
            (
                "/v3/kv/range",
                r#"{"key":"AA==","rangeEnd":"AA==","count_only":true,"limit":"1"}"#,
            ),
            (
                "/v3/kv/range",
                r#"{"key":"bm9uZQ==","serializable":true,"unknown":[{"a":null}]}"#,
            ),
            (
                "/v3/kv/txn",
                r#"{"compare":[{"key":"Zm9v","target":"VERSION","result":"EQUAL","version":"2"}],
                    "success":[{"requestRange":{"key":"Zm9v"}},{"request_put":{"key":"YQ==","value":"Yg=="}},
                    {"request_delete_range":{"key":"Zm9w","prev_kv":true}}],"failure":[]}"#,
            ),
            (
                "/v3/kv/txn",
                r#"{"compare":[{"key":"Zm9v","target":4,"lease":"7"}],"failure":[{"request_txn":{}}]}"#,
            ),
            ("/v3/kv/txn", "{}"),
            ("/v3/kv/deleterange", r#"{"key":"YQ==","prev_kv":true}"#),
            ("/v3/kv/deleterange", r#"{"key":"YQ=="}"#),
            ("/v3/kv/compaction", r#"{"revision":"3","physical":true}"#),
            ("/v3/kv/range", r#"{"key":"Zm9v","revision":2}"#),
            ("/v3/kv/compaction", r#"{"revision":2}"#),
        ] {
            call(t, path, body).await?;
        }
        Ok(())
    })
}

#[test]
fn leases_and_maintenance_are_available_as_json() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for (path, body) in [
            ("/v3/lease/grant", r#"{"ID":"7","TTL":"1000"}"#),
            ("/v3/lease/grant", r#"{"ID":7,"TTL":1000}"#),
            ("/v3/kv/put", r#"{"key":"Zm9v","value":"YmFy","lease":7}"#),
            ("/v3/lease/leases", ""),
            ("/v3/kv/lease/leases", "{}"),
            ("/v3/lease/keepalive", r#"{"ID":7}{"ID":"8"}"#),
            ("/v3/lease/timetolive", r#"{"ID":8,"keys":true}"#),
            ("/v3/kv/lease/timetolive", r#"{"ID":8}"#),
            ("/v3/lease/revoke", r#"{"ID":7}"#),
            ("/v3/kv/lease/revoke", r#"{"ID":7}"#),
            (
                "/v3/maintenance/alarm",
                r#"{"action":"ACTIVATE","alarm":"NOSPACE","memberID":"0"}"#,
            ),
            ("/v3/maintenance/alarm", r#"{"action":"GET"}"#),
            ("/v3/kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#),
            ("/v3/maintenance/alarm", r#"{"action":2,"alarm":1}"#),
            ("/v3/maintenance/status", "{}"),
            ("/v3/maintenance/defragment", "{}"),
            ("/v3/maintenance/hash", "{}"),
            ("/v3/maintenance/hashkv", r#"{"revision":0}"#),
            ("/v3/cluster/member/list", r#"{"linearizable":true}"#),
        ] {
            call(t, path, body).await?;
        }
        let response = post(t.url(), "/v3/lease/grant", &[], r#"{"TTL":"60"}"#).await?;
        ensure!(
            response.body.contains(r#","TTL":"60"}"#),
            "{}",
            response.body
        );
        Ok(())
    })
}

#[test]
fn invalid_requests_are_rejected_with_the_errors_of_etcd() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for body in [
            "",
            " \n",
            "{",
            "[]",
            "null",
            "7",
            "{\"key\"}",
            "{\"key\":\"Zm9v\",}",
            "{\"key\":\"Zm9v\"}rubbish",
            "rubbish",
            "{\"key\":5}",
            "{\"key\":\"***\"}",
            "{\"key\":\"Zm9v\",\n\"ä\":\"ö\", \"limit\":\"1.5\"}",
            "{\"key\":\"Zm9v\",\"limit\":9223372036854775808}",
            "{\"key\":\"Zm9v\",\"limit\":1e2}",
            "{\"key\":\"Zm9v\",\"sort_order\":\"SIDEWAYS\"}",
            "{\"key\":\"Zm9v\",\"sort_order\":true}",
            "{\"key\":\"Zm9v\",\"sort_order\":17}",
            "{\"key\":\"Zm9v\",\"serializable\":\"true\"}",
            "{\"key\":\"Zm9v\",\"key\":\"Zm9v\"}",
            "{\"key\":\"Zm9v\",\"a\":\"\\ud800\"}",
            "{\"key\":\"Zm9v\",\"a\":\"\\x\"}",
            "{\"key\":\"Zm9v\",\"limit\":tru}",
            "{\"key\":\"Zm9v\"\t\"limit\":1}",
            "{\"key\":\"Zm9v\",\"revision\":100}",
        ] {
            call(t, "/v3/kv/range", body).await?;
        }
        for (path, body) in [
            ("/v3/", ""),
            ("/v3/kv", ""),
            ("/v3/kv/range/", r#"{"key":"Zm9v"}"#),
            ("/v3/nothing", ""),
            (
                "/v3/kv/txn",
                r#"{"success":[{"request_put":{},"request_range":{}}]}"#,
            ),
            ("/v3/kv/txn", r#"{"success":{"request_put":{}}}"#),
            ("/v3/maintenance/snapshot", "{x"),
        ] {
            call(t, path, body).await?;
        }
        for method in ["GET", "PUT", "DELETE", "OPTIONS"] {
            t.http(method, "/v3/kv/range").await?;
        }
        Ok(())
    })
}

#[test]
fn headers_become_metadata() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for headers in [
            &[("grpc-timeout", "1n")][..],
            &[("grpc-timeout", "5S"), ("grpc-metadata-hasleader", "true")],
            &[("grpc-timeout", "soon")],
            &[("content-type", "text/plain"), ("accept", "text/html")],
        ] {
            call_with(t, "/v3/kv/range", headers, r#"{"key":"Zm9v"}"#).await?;
        }
        Ok(())
    })
}

#[test]
fn a_request_may_be_as_large_as_over_grpc() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for size in [1_000_000, 1_570_000, 1_600_000, 2_200_000] {
            let value = STANDARD.encode(vec![7; size]);
            let body = format!(r#"{{"key":"Zm9v","value":"{value}"}}"#);
            call(t, "/v3/kv/put", &body).await?;
        }
        Ok(())
    })
}

#[test]
fn a_watch_sends_one_event_per_line() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        t.put(put("foo", "1")).await?;
        t.put(put("foo", "<2>")).await?;
        let body = r#"{"create_request":{"key":"Zm9v","startRevision":"2","prev_kv":true}}
            {"create_request":{"key":"YQ==","watch_id":"9","filters":["NOPUT"]}}"#;
        let lines = first_lines(t.url(), "/v3/watch", body, 3).await?;
        // The order of responses to requests and of events is undefined.
        let mut lines: Vec<_> = lines.iter().map(|line| masked(line)).collect();
        lines.sort();
        t.record_text("a watch", &lines.join("\n"));
        let compacted = r#"{"create_request":{"key":"Zm9v","start_revision":1}}"#;
        t.compact(physical_compaction(3)).await?;
        for line in first_lines(t.url(), "/v3/watch", compacted, 2).await? {
            t.record_text("a watch of the past", &masked(&line));
        }
        Ok(())
    })
}

#[test]
fn the_paths_exist_only_with_the_flag() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let t = t.restart_with(&["--enable-grpc-gateway=false"]).await?;
        let response = call(&t, "/v3/kv/range", r#"{"key":"Zm9v"}"#).await?;
        expect("status", response.status, 404)
    })
}

const USERS_AND_ROLES: &[(&str, &str)] = &[
    ("/v3/auth/status", ""),
    ("/v3/auth/role/add", r#"{"name":"root"}"#),
    ("/v3/auth/role/add", r#"{"name":"reader"}"#),
    (
        "/v3/auth/role/grant",
        r#"{"name":"reader","perm":{"permType":"READ","key":"Zm9v","range_end":"Zm9w"}}"#,
    ),
    ("/v3/auth/role/get", r#"{"role":"reader"}"#),
    ("/v3/auth/role/list", "{}"),
    ("/v3/auth/user/add", r#"{"name":"root","password":"r"}"#),
    (
        "/v3/auth/user/add",
        r#"{"name":"ann","options":{"no_password":false},"password":"a"}"#,
    ),
    ("/v3/auth/user/add", r#"{"name":""}"#),
    ("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#),
    ("/v3/auth/user/grant", r#"{"user":"ann","role":"reader"}"#),
    ("/v3/auth/user/get", r#"{"name":"ann"}"#),
    ("/v3/auth/user/list", ""),
    ("/v3/auth/enable", "{}"),
    (
        "/v3/auth/authenticate",
        r#"{"name":"ann","password":"wrong"}"#,
    ),
    ("/v3/kv/range", r#"{"key":"Zm9v"}"#),
    ("/v3/maintenance/snapshot", ""),
];

#[test]
fn users_and_roles_are_managed_with_json_and_a_token() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for (path, body) in USERS_AND_ROLES {
            call(t, path, body).await?;
        }
        let ann = token(t, "ann", "a").await?;
        let as_ann = [("authorization", ann.as_str())];
        for (path, headers, body) in [
            ("/v3/kv/range", &as_ann, r#"{"key":"Zm9v"}"#),
            (
                "/v3/kv/range",
                &[("grpc-metadata-token", ann.as_str())],
                r#"{"key":"Zm9v"}"#,
            ),
            (
                "/v3/kv/range",
                &[("authorization", "wrong")],
                r#"{"key":"Zm9v"}"#,
            ),
            (
                "/v3/lease/keepalive",
                &[("authorization", "wrong")],
                r#"{"ID":"7"}"#,
            ),
            ("/v3/kv/put", &as_ann, r#"{"key":"Zm9v"}"#),
            ("/v3/auth/role/delete", &as_ann, r#"{"role":"reader"}"#),
        ] {
            let response = post(t.url(), path, headers, body).await?;
            let text = format!(
                "{} {:?} {}",
                response.status,
                response.headers,
                masked(&response.body)
            );
            t.record_text(format!("POST {path} as {}", headers[0].0), &text);
        }
        let root = token(t, "root", "r").await?;
        for (path, body) in [
            ("/v3/auth/user/changepw", r#"{"name":"ann","password":"b"}"#),
            ("/v3/auth/user/revoke", r#"{"name":"ann","role":"reader"}"#),
            (
                "/v3/auth/role/revoke",
                r#"{"role":"reader","key":"Zm9v","range_end":"Zm9w"}"#,
            ),
            ("/v3/auth/user/delete", r#"{"name":"ann"}"#),
            ("/v3/auth/role/delete", r#"{"role":"reader"}"#),
            ("/v3/auth/disable", ""),
        ] {
            let response = post(t.url(), path, &[("authorization", &root)], body).await?;
            t.record_text(format!("POST {path} as root"), &masked(&response.body));
        }
        Ok(())
    })
}

#[test]
fn locks_and_elections_are_available_as_json() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for (path, body) in [
            ("/v3/lease/grant", r#"{"ID":"7","TTL":"1000"}"#),
            ("/v3/lock/lock", r#"{"name":"bG9jaw==","lease":"7"}"#),
            ("/v3/lock/unlock", r#"{"key":"bG9jay83"}"#),
            ("/v3/election/leader", r#"{"name":"am9i"}"#),
            (
                "/v3/election/campaign",
                r#"{"name":"am9i","lease":7,"value":"YW5u"}"#,
            ),
            ("/v3/election/leader", r#"{"name":"am9i"}"#),
        ] {
            call(t, path, body).await?;
        }
        let line = first_lines(t.url(), "/v3/election/observe", r#"{"name":"am9i"}"#, 1).await?;
        t.record_text("the first line of observe", &masked(&line[0]));
        let leader = r#""leader":{"name":"am9i","key":"am9iLzc=","rev":"4","lease":"7"}"#;
        call(
            t,
            "/v3/election/proclaim",
            &format!(r#"{{{leader},"value":"Ym9i"}}"#),
        )
        .await?;
        call(t, "/v3/election/resign", &format!("{{{leader}}}")).await?;
        Ok(())
    })
}

/// Authenticates a user and returns the token.
pub(crate) async fn token(t: &Session, name: &str, password: &str) -> Result<String> {
    let body = format!(r#"{{"name":"{name}","password":"{password}"}}"#);
    let response = post(t.url(), "/v3/auth/authenticate", &[], &body).await?;
    let token = response
        .body
        .split_once(r#""token":""#)
        .context("a token")?
        .1;
    Ok(token.trim_end_matches("\"}").to_owned())
}

/// Sends `messages` over a WebSocket that was requested with an additional header. Returns the first `count` responses.
pub(crate) async fn exchange_messages(
    t: &Session,
    path: &str,
    header: Option<(&'static str, &str)>,
    messages: &[&str],
    count: usize,
) -> Result<Vec<String>> {
    let url = t.url().replace("http://", "ws://");
    let stream = TcpStream::connect(t.url().trim_start_matches("http://")).await?;
    let mut request = format!("{url}{path}").into_client_request()?;
    if let Some((name, value)) = header {
        request.headers_mut().insert(name, value.parse()?);
    }
    let (mut socket, _) = client_async(request, stream).await?;
    for message in messages {
        socket.send(Message::text(*message)).await?;
    }
    let mut responses = Vec::new();
    while responses.len() < count {
        let response = socket
            .next()
            .await
            .with_context(|| format!("{path} ends after {responses:?}"))?;
        responses.push(masked(&normalize_json(response?.to_text()?)));
    }
    // The server can have closed the connection first.
    let _ = socket.close(None).await;
    Ok(responses)
}

#[test]
fn streams_are_available_over_websockets() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        t.put(put("foo", "1")).await?;
        for (path, messages, count) in [
            (
                "/v3/watch",
                &[r#"{"create_request":{"key":"Zm9v","start_revision":"2"}}"#][..],
                2,
            ),
            (
                "/v3/lease/keepalive",
                &[r#"{"ID":"7"}"#, r#"{"ID":"8"}"#],
                2,
            ),
            ("/v3/nothing", &["{}"], 1),
            ("/v3/kv/range", &["{x"], 1),
        ] {
            let responses = exchange_messages(t, path, None, messages, count).await?;
            t.record_text(format!("{path} with {messages:?}"), &responses.join("\n"));
        }
        Ok(())
    })
}

/// Replaces the headers of responses, which the document omits.
fn without_headers(text: &str) -> String {
    let mut text = text.to_owned();
    while let Some(start) = text.find("{\"cluster_id\"") {
        let length = text[start..].find('}').map_or(0, |length| length + 1);
        text.replace_range(start..start + length, "{…}");
    }
    text
}

#[test]
fn the_examples_of_the_document_have_the_documented_responses() -> Result<()> {
    let document = include_str!("../../../../docs/en/json-gateway.md");
    check_with(&Setup::single(), async |t| {
        let mut lines = document.lines().peekable();
        let mut count = 0;
        while let Some(line) = lines.next() {
            let Some((_, command)) = line
                .split_once("$ETCD")
                .filter(|_| line.starts_with("$ curl"))
            else {
                continue;
            };
            let (path, body) = command.split_once(" -d ").context("a body")?;
            let is_response = |line: &&str| line.starts_with('{');
            let expected: Vec<_> = std::iter::from_fn(|| lines.next_if(is_response)).collect();
            let response = if line.contains("curl -N") {
                first_lines(t.url(), path, body.trim_matches('\''), expected.len()).await?
            } else {
                vec![
                    post(t.url(), path, &[], body.trim_matches('\''))
                        .await?
                        .body,
                ]
            };
            let response: Vec<_> = response.iter().map(|line| without_headers(line)).collect();
            expect(
                line,
                response,
                expected.iter().map(|line| (*line).to_owned()).collect(),
            )?;
            count += 1;
        }
        expect("examples", count, 6)
    })
}
