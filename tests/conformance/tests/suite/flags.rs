//! Flags whose values change the behaviour of a member; `server/src/flag/flag_tests.rs` names the case for each flag.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use metastore_conformance::build::{WatchExt, all, get, physical_compaction, put, watch};
use metastore_conformance::errors::{COMPACTED, TOO_MANY_OPS};
use metastore_conformance::{Session, Setup, check_with, expect, fails, time_limit};
use metastore_harness::{Clients, Engine, Exit, Port, Target};
use metastore_proto::etcdserverpb::MemberListRequest;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Waits for a line of the member's log.
async fn wait_for_log_line(t: &Session, expected: &str) -> Result<String> {
    let mut cluster = t.cluster().await;
    let process = cluster.member(t.index()).process()?;
    let line = process.wait_for_text(expected, Duration::from_secs(60));
    line.await
        .with_context(|| format!("no line holds {expected:?}"))
}

async fn has_logged(t: &Session, text: &str) -> Result<bool> {
    let lines = t.cluster().await.member(t.index()).process()?.lines();
    Ok(lines.iter().any(|line| line.contains(text)))
}

#[test]
fn the_election_timeout_is_a_multiple_of_the_heartbeat_interval() -> Result<()> {
    // The election timeout is rounded to five heartbeats, and the shortest TTL is 3/2 of it, rounded down.
    let flags = ["--heartbeat-interval=1000", "--election-timeout=5999"];
    check_with(&Setup::single().flags(&flags), async |t| {
        expect("ttl", t.lease_grant(1, 7).await?.ttl, 7)
    })
}

#[test]
fn slow_requests_are_logged_above_the_configured_durations() -> Result<()> {
    const APPLY: &str = "apply request took too long";
    const UNARY: &str = "\"request stats\"";
    check_with(&Setup::single(), async |t| {
        t.put(put("a", "1")).await?;
        t.range(get("a")).await?;
        let flags = [
            "--warning-apply-duration=1ns",
            "--warning-unary-request-duration=1ns",
        ];
        let t = t.restart_with(&flags).await?;
        t.put(put("secret", "1")).await?;
        t.range(get("secret")).await?;
        let line = wait_for_log_line(&t, APPLY).await?;
        ensure!(
            line.contains("\"took\":") && line.contains("\"expected-duration\":\"1ns\""),
            "{line}"
        );
        let line = wait_for_log_line(&t, "\"prefix\":\"read-only range \"").await?;
        ensure!(line.contains("secret") && line.contains(APPLY), "{line}");
        let line = wait_for_log_line(&t, UNARY).await?;
        ensure!(
            line.contains("\"time spent\":")
                && line.contains("\"response type\":\"/etcdserverpb.KV/"),
            "{line}"
        );
        let flags = [
            "--warning-apply-duration=1h",
            "--warning-unary-request-duration=1h",
        ];
        let t = t.restart_with(&flags).await?;
        t.put(put("a", "1")).await?;
        t.range(get("a")).await?;
        expect("a slow apply", has_logged(&t, APPLY).await?, false)?;
        expect("a slow request", has_logged(&t, UNARY).await?, false)
    })
}

#[test]
fn compaction_uses_the_configured_batch_size_and_pause() -> Result<()> {
    let flags = [
        "--compaction-batch-limit=10",
        "--compaction-sleep-interval=500ms",
    ];
    check_with(&Setup::single().flags(&flags), async |t| {
        let elapsed = compact_sixty_revisions(t).await?;
        ensure!(
            elapsed >= Duration::from_secs(2),
            "{elapsed:?} for five pauses and more"
        );
        let large_batches = [
            "--compaction-batch-limit=1000",
            "--compaction-sleep-interval=15s",
        ];
        let t = t.restart_with(&large_batches).await?;
        // The pauses between batches of ten would exceed the timeout of the request.
        compact_sixty_revisions(&t).await?;
        let single_revisions = [
            "--compaction-batch-limit=1",
            "--compaction-sleep-interval=50ms",
        ];
        let t = t.restart_with(&single_revisions).await?;
        let elapsed = compact_sixty_revisions(&t).await?;
        ensure!(
            elapsed >= Duration::from_secs(2),
            "{elapsed:?} for sixty pauses"
        );
        Ok(())
    })
}

async fn compact_sixty_revisions(t: &Session) -> Result<Duration> {
    let unrecorded = t.unrecorded();
    let mut revision = 0;
    for _ in 0..60 {
        revision = unrecorded
            .put(put("a", "1"))
            .await?
            .header
            .context("a header")?
            .revision;
    }
    let started = Instant::now();
    unrecorded.compact(physical_compaction(revision)).await?;
    Ok(started.elapsed())
}

/// Writes until a revision has been compacted automatically, or the timeout expires.
async fn is_compacted_automatically(t: &Session, timeout: Duration) -> Result<bool> {
    let unrecorded = t.unrecorded();
    let started = Instant::now();
    while started.elapsed() < timeout {
        unrecorded.put(put("a", "1")).await?;
        let mut old_read = get("a");
        old_read.revision = 2;
        if let Err(status) = unrecorded.range(old_read).await {
            fails::<()>(Err(status), COMPACTED)?;
            return Ok(true);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(false)
}

#[test]
fn history_is_compacted_automatically_after_the_retention() -> Result<()> {
    let flags = [
        "--auto-compaction-mode=periodic",
        "--auto-compaction-retention=1s",
    ];
    check_with(&Setup::single().flags(&flags), async |t| {
        expect(
            "compacted",
            is_compacted_automatically(t, Duration::from_secs(60)).await?,
            true,
        )?;
        expect(
            "the newest is kept",
            t.unrecorded().range(get("a")).await?.count,
            1,
        )?;
        wait_for_log_line(t, "completed auto periodic compaction").await?;
        Ok(())
    })
}

#[test]
fn in_mode_revision_the_retention_is_a_number_of_revisions() -> Result<()> {
    // The same value means one second in the other mode.
    let flags = [
        "--auto-compaction-mode=revision",
        "--auto-compaction-retention=1s",
    ];
    check_with(&Setup::single().flags(&flags), async |t| {
        expect(
            "compacted",
            is_compacted_automatically(t, Duration::from_secs(4)).await?,
            false,
        )
    })
}

#[test]
fn the_number_of_streams_of_a_connection_is_limited() -> Result<()> {
    let setup = Setup::single().flags(&["--max-concurrent-streams=2"]);
    check_with(&setup, async |t| {
        let t = &t.unrecorded();
        let (mut first, mut second) = (t.watch(), t.watch());
        first.created(watch("a")).await?;
        second.created(watch("b")).await?;
        let third = tokio::time::timeout(Duration::from_secs(1), t.range(get("a"))).await;
        expect("a third is served", third.is_ok(), false)?;
        drop(second);
        let third = tokio::time::timeout(Duration::from_secs(60), t.range(get("a"))).await;
        expect("it is served when there is room", third.is_ok(), true)
    })
}

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const SETTINGS: &[u8] = &[0, 0, 0, 4, 0, 0, 0, 0, 0];
const PING: u8 = 6;

/// Sends nothing after the handshake. Returns the types of the received frames, and the time until the member has
/// closed the connection.
async fn frames_until_closed(url: &str, timeout: Duration) -> Result<(Vec<u8>, Option<Duration>)> {
    let mut stream = TcpStream::connect(url.trim_start_matches("http://")).await?;
    stream.write_all(&[PREFACE, SETTINGS].concat()).await?;
    let started = Instant::now();
    let mut types = Vec::new();
    let frames = async {
        let mut header = [0; 9];
        while stream.read_exact(&mut header).await.is_ok() {
            types.push(header[3]);
            let length = u32::from_be_bytes([0, header[0], header[1], header[2]]);
            let mut body = vec![0; length as usize];
            if stream.read_exact(&mut body).await.is_err() {
                break;
            }
        }
    };
    let is_closed = tokio::time::timeout(timeout, frames).await.is_ok();
    Ok((types, is_closed.then(|| started.elapsed())))
}

#[test]
fn an_idle_connection_is_pinged_and_closed_after_the_configured_times() -> Result<()> {
    let flags = [
        "--grpc-keepalive-interval=1s",
        "--grpc-keepalive-timeout=1s",
    ];
    check_with(&Setup::single().flags(&flags), async |t| {
        let (types, closed_after) = frames_until_closed(t.url(), Duration::from_secs(60)).await?;
        ensure!(types.contains(&PING), "frames of the types {types:?}");
        ensure!(
            closed_after.is_some_and(|took| took < time_limit(Duration::from_secs(15))),
            "ended after {closed_after:?}"
        );
        // With a longer timeout, the connection is not closed.
        let t = t.restart_with(&["--grpc-keepalive-timeout=1h"]).await?;
        let (types, closed_after) = frames_until_closed(t.url(), Duration::from_secs(10)).await?;
        ensure!(
            types.contains(&PING) && closed_after.is_none(),
            "{types:?}, ended after {closed_after:?}"
        );
        // With a longer interval, there are no pings.
        let t = t.restart_with(&["--grpc-keepalive-interval=1h"]).await?;
        let (types, closed_after) = frames_until_closed(t.url(), Duration::from_secs(3)).await?;
        ensure!(
            !types.contains(&PING) && closed_after.is_none(),
            "{types:?}, ended after {closed_after:?}"
        );
        Ok(())
    })
}

#[test]
fn extensive_metrics_contain_the_duration_of_each_method() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let has_durations = async |t: &Session| -> Result<bool> {
            t.range(all()).await?;
            let page = metastore_harness::get(t.url(), "/metrics").await?;
            Ok(page.body.contains("grpc_server_handling_seconds_bucket"))
        };
        expect("basic", has_durations(t).await?, false)?;
        let t = t.restart_with(&["--metrics=extensive"]).await?;
        expect("extensive", has_durations(&t).await?, true)
    })
}

#[test]
fn only_allowed_origins_and_hosts_are_accepted() -> Result<()> {
    let flags = [
        "--cors=http://good.example:80",
        "--host-whitelist=good.example",
    ];
    check_with(&Setup::single(), async |t| {
        // With these flags, the member would reject the requests of the harness after its first start.
        let t = t.restart_with(&flags).await?;
        for (host, origin) in [
            ("good.example", "http://good.example:80"),
            ("good.example", "http://bad.example:80"),
            ("bad.example", "http://good.example:80"),
            ("good.example:2379", ""),
        ] {
            let text = get_version_as(t.url(), host, origin).await?;
            t.record(format!("GET /version as {host} from {origin:?}"), text);
        }
        Ok(())
    })
}

/// Requests `GET /version` with these headers. Returns the status line and the header that allows an origin.
async fn get_version_as(url: &str, host: &str, origin: &str) -> Result<String> {
    let mut stream = TcpStream::connect(url.trim_start_matches("http://")).await?;
    let origin = match origin {
        "" => String::new(),
        origin => format!("Origin: {origin}\r\n"),
    };
    let request =
        format!("GET /version HTTP/1.1\r\nHost: {host}\r\n{origin}Connection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    let status = response.lines().next().context("a status line")?;
    let allowed = response.lines().find(|line| {
        line.to_ascii_lowercase()
            .starts_with("access-control-allow-origin")
    });
    Ok(format!("{status} {}", allowed.unwrap_or("no origin")))
}

#[test]
fn a_configuration_file_overrides_flags_and_variables() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let mut cluster = t.cluster().await;
        let directory = cluster.directory().to_owned();
        // The configuration file replaces the flag for the engine.
        let engine = match cluster.target() {
            Target::Etcd => "",
            Target::MetaStore(Engine::RocksDb) => "storage-engine: rocksdb\n",
            Target::MetaStore(Engine::Memory) => "storage-engine: memory\n",
        };
        let member = cluster.member(0);
        member.stop().await?;
        let (client, peer) = (member.client_url().to_owned(), member.peer_url().to_owned());
        // Durations are integer nanoseconds.
        let text = format!(
            "name: m1\ndata-dir: {}\nlisten-client-urls: {client}\nadvertise-client-urls: {client}\n\
             listen-peer-urls: {peer}\ninitial-advertise-peer-urls: {peer}\ninitial-cluster: m1={peer}\n\
             initial-cluster-token: metastore-test\nmax-txn-ops: 2\nwatch-progress-notify-interval: 300000000\n{engine}",
            member.data_dir().display()
        );
        let file = directory.join("member.yaml");
        std::fs::write(&file, text)?;
        member.add_flag(format!("--config-file={}", file.display()));
        member.add_flag("--max-txn-ops=100");
        member
            .environment_mut()
            .push(("ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL".into(), "1h".into()));
        member.start().await?;
        drop(cluster);
        use metastore_conformance::build::{IntoOp, txn};
        let t = &t.reconnect().await?;
        let ops = ["a", "b", "c"].map(|key| put(key, "1").op());
        fails(t.txn(txn([], ops, [])).await, TOO_MANY_OPS)?;
        let mut stream = t.watch();
        let request = watch("a").with_progress_notify();
        stream.created(request).await?;
        let progress = stream.next().await?;
        expect(
            "events of a progress notification",
            progress.events.len(),
            0,
        )
    })
}

#[test]
fn a_member_reports_the_name_and_client_urls_of_its_flags() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let urls = "http://127.0.0.1:1,http://other.example:2";
        let flags = [
            "--name=other".to_owned(),
            format!("--advertise-client-urls={urls}"),
        ];
        let t = t.restart_with(&flags).await?;
        let response = t
            .member_list(MemberListRequest { linearizable: true })
            .await?;
        let [member] = &response.members[..] else {
            anyhow::bail!("{response:?}")
        };
        expect("name", member.name.as_str(), "other")?;
        expect("urls", member.client_urls.join(",").as_str(), urls)
    })
}

#[test]
fn the_ids_follow_the_peer_urls_and_the_token() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let directory = t.cluster().await.directory().to_owned();
        let peer = t.cluster().await.members()[0]
            .peer_url()
            .replace("127.0.0.1", "localhost");
        let data = directory.join("another");
        let flags = [
            format!("--data-dir={}", data.display()),
            "--initial-cluster-token=another".to_owned(),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster=m1={peer}"),
        ];
        let t = t.restart_with(&flags).await?.unrecorded();
        let header = t.range(all()).await?.header.context("a header")?;
        let member = metastore_harness::member_id(&[&peer], "another");
        expect("member", header.member_id, member)?;
        expect(
            "cluster",
            header.cluster_id,
            metastore_harness::cluster_id(&[member]),
        )?;
        expect(
            "data is where the flag says",
            data.join("member").is_dir(),
            true,
        )
    })
}

#[test]
fn the_log_is_written_to_the_configured_directory() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let directory = t.cluster().await.directory().to_owned();
        let (data, log) = (directory.join("data"), directory.join("log"));
        let flags = [
            format!("--data-dir={}", data.display()),
            format!("--wal-dir={}", log.display()),
        ];
        let t = t.restart_with(&flags).await?;
        t.put(put("a", "1")).await?;
        ensure!(
            std::fs::read_dir(&log)?.count() > 0,
            "nothing in {}",
            log.display()
        );
        expect(
            "a log beside the data",
            data.join("member/wal").exists(),
            false,
        )?;
        expect("kept", t.restart().await?.range(get("a")).await?.count, 1)
    })
}

#[test]
fn a_member_without_data_joins_only_an_existing_cluster() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        t.put(put("a", "1")).await?;
        let t = t
            .restart_with(&["--initial-cluster-state=existing"])
            .await?;
        expect("kept", t.range(get("a")).await?.count, 1)?;
        let mut cluster = t.cluster().await;
        let data = cluster.directory().join("blank");
        let member = cluster.member(0);
        member.stop().await?;
        member.add_flag(format!("--data-dir={}", data.display()));
        member.launch()?;
        let exit = member.process()?.wait(Duration::from_secs(60)).await?;
        expect("ending", exit, Exit::Code(1))
    })
}

#[test]
fn a_port_can_be_shared_with_the_flag() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let mut cluster = t.cluster().await;
        let member = cluster.member(0);
        member.stop().await?;
        let shared = shared_listener(member.client_url())?;
        member.launch()?;
        let exit = member.process()?.wait(Duration::from_secs(60)).await?;
        expect("ending", exit, Exit::Code(1))?;
        member.add_flag("--socket-reuse-port");
        member.start().await?;
        drop(shared);
        Ok(())
    })
}

/// Listens on the port of `url` and lets others listen too.
fn shared_listener(url: &str) -> Result<std::net::TcpListener> {
    let address: std::net::SocketAddr = url.trim_start_matches("http://").parse()?;
    let socket = tokio::net::TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.set_reuseport(true)?;
    socket.bind(address)?;
    Ok(socket.listen(16)?.into_std()?)
}

#[test]
fn a_member_serves_clients_on_all_its_urls() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let ports = [Port::reserve()?, Port::reserve()?];
        let [client, peer] = [&ports[0], &ports[1]].map(Port::url);
        let mut cluster = t.cluster().await;
        let directory = cluster.directory().to_owned();
        let member = cluster.member(0);
        let socket = directory.join("client.sock");
        let (first_client, first_peer) =
            (member.client_url().to_owned(), member.peer_url().to_owned());
        drop(cluster);
        let flags = [
            format!(
                "--listen-client-urls={first_client},{client},unix://{}",
                socket.display()
            ),
            format!("--listen-peer-urls={first_peer},{peer}"),
        ];
        let t = t.restart_with(&flags).await?;
        t.put(put("a", "1")).await?;
        let mut second_client = Clients::new(metastore_harness::connect(&client).await?);
        expect(
            "the second client port",
            second_client.kv.range(get("a")).await?.into_inner().count,
            1,
        )?;
        let page = metastore_harness::get(&peer, "/version").await?;
        expect("the second peer port", page.status, 200)?;
        let mut stream = tokio::net::UnixStream::connect(&socket).await?;
        stream
            .write_all(b"GET /health HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            .await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        ensure!(response.starts_with("HTTP/1.1 200 OK"), "{response}");
        Ok(())
    })
}

#[test]
fn http_pages_can_have_their_own_port() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let port = Port::reserve()?;
        let http_url = port.url();
        let t = t
            .restart_with(&[format!("--listen-client-http-urls={http_url}")])
            .await?;
        for path in [
            "/health",
            "/version",
            "/livez",
            "/readyz?verbose",
            "/nothing",
        ] {
            t.http_at(&http_url, path).await?;
        }
        expect(
            "/metrics",
            metastore_harness::get(&http_url, "/metrics").await?.status,
            200,
        )?;
        t.put(put("a", "1")).await?;
        let page = metastore_harness::get(t.url(), "/health").await;
        ensure!(
            page.is_err() || page.as_ref().is_ok_and(|page| page.status != 200),
            "a page on the port for gRPC: {page:?}"
        );
        let serves_grpc = match metastore_harness::connect(&http_url).await {
            Err(_) => false,
            Ok(channel) => Clients::new(channel).kv.range(get("a")).await.is_ok(),
        };
        expect("gRPC on the port for pages", serves_grpc, false)
    })
}

#[test]
fn profiles_are_served_only_with_the_flag() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let response = t.unrecorded().http_get("/debug/pprof/heap").await?;
        expect("status without it", response.status, 404)
    })?;
    check_with(&Setup::single().flags(&["--enable-pprof"]), async |t| {
        for path in ["profile?seconds=1", "heap", "allocs"] {
            let page = format!("/debug/pprof/{path}");
            let session = t.unrecorded();
            // The profile of an idle member can be empty.
            let writes = async { while session.put(put("a", "")).await.is_ok() {} };
            let response = tokio::select! {
                response = session.http_get(&page) => response?,
                () = writes => bail!("a write has failed"),
            };
            ensure!(response.body.len() > 100, "{path} is {}", response.body);
            t.record(path, format!("{} {:?}", response.status, response.headers));
        }
        for path in ["", "goroutine", "threadcreate", "cmdline", "symbol", "x"] {
            let page = format!("/debug/pprof/{path}");
            let response = t.unrecorded().http_get(&page).await?;
            t.record(path, response.status.to_string());
        }
        Ok(())
    })
}
