//! Invalid input on every port: the member must continue to run and to serve clients.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_conformance::build::{get, put, watch};
use metastore_conformance::{Session, Setup, check_with, expect};
use metastore_harness::{Identity, Port, TlsClientOptions, get_over_tls, send};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Mutex;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The start of an incomplete TLS 1.2 handshake.
const HELLO: &[u8] = b"\x16\x03\x01\x00\xc8\x01\x00\x00\xc4\x03\x03";

async fn connect(url: &str) -> Result<TcpStream> {
    TcpStream::connect(url.rsplit('/').next().unwrap_or_default())
        .await
        .with_context(|| format!("connecting to {url}"))
}

/// Timeout until the member closes a connection after invalid data.
const CLOSED_WITHIN: Duration = Duration::from_secs(60);

/// A TLS record with an alert.
const ALERT: &[u8] = b"\x15\x03";

/// Sends bytes and closes the sending side, then reads until the member closes the connection. Fails on a timeout.
async fn send_invalid(url: &str, bytes: &[u8]) -> Result<Vec<u8>> {
    let mut stream = connect(url).await?;
    // The member can close the connection before it has read everything.
    let _ = stream.write_all(bytes).await;
    let _ = stream.shutdown().await;
    let mut response = Vec::new();
    let read = stream.read_to_end(&mut response);
    // A reset also closes the connection.
    let _ = tokio::time::timeout(CLOSED_WITHIN, read)
        .await
        .with_context(|| format!("{url} is still open after {} bytes", bytes.len()))?;
    check_response(&response).with_context(|| format!("{url} was sent {} bytes", bytes.len()))?;
    Ok(response)
}

/// Checks that a client understands the response: no data, an HTTP status, HTTP/2 frames, or a TLS alert.
fn check_response(response: &[u8]) -> Result<()> {
    let is_http1 =
        response.starts_with(b"HTTP/1.") && response.windows(4).any(|end| end == b"\r\n\r\n");
    // The first frame of the member is SETTINGS.
    let is_http2 = response.get(3) == Some(&4) && response.get(5..9) == Some(&[0; 4]);
    let is_known = response.is_empty() || response.starts_with(ALERT) || is_http1 || is_http2;
    ensure!(
        is_known,
        "the answer is no protocol's: {:?}",
        response.escape_ascii().to_string()
    );
    ensure!(
        response.len() < 1 << 16,
        "an answer of {} bytes to rubbish",
        response.len()
    );
    Ok(())
}

/// A member with all types of listeners.
struct Ports {
    session: Session,
    /// URLs for gRPC, peers, metrics and HTTP endpoints.
    urls: [String; 4],
    _reserved: [Port; 2],
}

impl Ports {
    /// Restarts the member with additional ports for metrics and HTTP endpoints.
    async fn open(t: &Session) -> Result<Self> {
        let ports = [Port::reserve()?, Port::reserve()?];
        let [metrics, pages] = ports.each_ref().map(Port::url);
        let flags = [
            format!("--listen-metrics-urls={metrics}"),
            format!("--listen-client-http-urls={pages}"),
        ];
        let [client, peer] = urls(t).await;
        Ok(Self {
            session: t.restart_with(&flags).await?,
            urls: [client, peer, metrics, pages],
            _reserved: ports,
        })
    }

    /// Checks that the member still serves requests on all ports.
    async fn expect_served_on_all_ports(&self) -> Result<()> {
        write_and_read(&self.session).await?;
        for (url, page) in self.urls[1..]
            .iter()
            .zip(["/version", "/health", "/version"])
        {
            let response = metastore_harness::get(url, page).await?;
            expect(url, response.status, 200)?;
        }
        Ok(())
    }
}

async fn urls(t: &Session) -> [String; 2] {
    let cluster = t.cluster().await;
    let member = &cluster.members()[0];
    [member.client_url().to_owned(), member.peer_url().to_owned()]
}

/// Writes on the existing connection and reads on a new one, which it returns.
async fn write_and_read(t: &Session) -> Result<Session> {
    t.put(put("alive", "yes")).await?;
    let new_session = t.reconnect().await?;
    expect("served", new_session.range(get("alive")).await?.count, 1)?;
    Ok(new_session)
}

/// Checks that the member still serves existing and new connections.
async fn expect_served(t: &Session) -> Result<()> {
    let new_session = write_and_read(t).await?;
    expect("health", new_session.http_get("/health").await?.status, 200)
}

#[test]
fn random_bytes_on_every_port() -> Result<()> {
    let seed = metastore_harness::seed();
    eprintln!("METASTORE_SEED={seed}");
    check_with(&Setup::single(), async |t| {
        let mut random = StdRng::seed_from_u64(seed);
        let ports = Ports::open(t).await?;
        for url in &ports.urls {
            for length in [1, 9, 100, 5000, 200_000] {
                let mut bytes = vec![0; length];
                random.fill_bytes(&mut bytes);
                send_invalid(url, &bytes).await?;
                send_invalid(url, &[PREFACE, &bytes].concat()).await?;
                send_invalid(url, &[HELLO, &bytes].concat()).await?;
                send_invalid(
                    url,
                    &[&b"POST /v3/kv/put HTTP/1.1\r\n"[..], &bytes].concat(),
                )
                .await?;
            }
        }
        ports.expect_served_on_all_ports().await
    })
}

#[test]
fn frames_that_break_the_rules_of_http2() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
        let frames: [&[u8]; 6] = [
            // The longest length, an unknown type.
            &[0xff, 0xff, 0xff, 0xee, 0xff, 0xff, 0xff, 0xff, 0xff],
            // HEADERS on stream 0.
            &[0, 0, 1, 1, 5, 0, 0, 0, 0, 0x82],
            // DATA on a stream that was never opened.
            &[0, 0, 1, 0, 0, 0, 0, 0, 5, 0],
            // WINDOW_UPDATE of nothing.
            &[0, 0, 4, 8, 0, 0, 0, 0, 0, 0, 0, 0, 0],
            // HEADERS that cannot be decompressed.
            &[0, 0, 3, 1, 5, 0, 0, 0, 1, 0xff, 0xff, 0xff],
            // A RST_STREAM of the wrong length.
            &[0, 0, 1, 3, 0, 0, 0, 0, 1, 0],
        ];
        let ports = Ports::open(t).await?;
        for url in &ports.urls {
            for frame in frames {
                send_invalid(url, &[PREFACE, &settings, frame].concat()).await?;
            }
        }
        ports.expect_served_on_all_ports().await
    })
}

/// The errors are sent in the protocol that the client uses.
#[test]
fn requests_with_a_wrong_protocol_are_rejected() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let ports = Ports::open(t).await?;
        for url in &ports.urls[1..] {
            for request in [
                &b"GET /version\r\n\r\n"[..],
                b"GET /version HTTP/1.1\r\nno colon\r\n\r\n",
                b"GET /version HTTP/1.1\r\nHost: a b\x01\r\n\r\n",
                b"GET /version HTTP/9.9\r\nHost: x\r\n\r\n",
                b"\x01\x02\x03\x04\r\n\r\n",
            ] {
                let response = send_invalid(url, request).await?;
                let is_rejection = response.is_empty()
                    || response.starts_with(b"HTTP/1.1 4")
                    || response.starts_with(b"HTTP/1.1 505");
                // etcd has a multiplexer before its pages, which closes the connection without a response; for an
                // unknown HTTP version etcd returns 505.
                if *url != ports.urls[3] && !request.starts_with(b"GET /version HTTP/9") {
                    let first = response.split(|byte| *byte == b'\r').next();
                    let status_line = first.unwrap_or_default().escape_ascii();
                    t.record(request.escape_ascii().to_string(), status_line.to_string());
                }
                ensure!(
                    is_rejection,
                    "{} is answered {}",
                    request.escape_ascii(),
                    response.escape_ascii()
                );
            }
        }
        ports.expect_served_on_all_ports().await
    })
}

/// The client port and the peer port, both with TLS.
struct Secure<'a> {
    session: &'a Session,
    urls: [String; 2],
    client: Identity,
}

impl<'a> Secure<'a> {
    async fn of(session: &'a Session) -> Result<Self> {
        let urls = urls(session).await;
        let cluster = session.cluster().await;
        let ca = cluster.ca().context("the cluster has a CA")?;
        let client = ca.issue("abuser", &["127.0.0.1"])?;
        drop(cluster);
        Ok(Self {
            session,
            urls,
            client,
        })
    }

    /// Sends bytes over TLS.
    async fn send_invalid(&self, url: &str, bytes: &[u8]) -> Result<()> {
        let cluster = self.session.cluster().await;
        let ca = cluster.ca().context("the cluster has a CA")?;
        let sent = send(url, bytes, TlsClientOptions::new(ca, Some(&self.client)));
        let response = tokio::time::timeout(CLOSED_WITHIN, sent)
            .await
            .with_context(|| format!("{url} is still open after {} bytes", bytes.len()))??;
        check_response(&response).with_context(|| format!("{url} was sent {} bytes", bytes.len()))
    }

    async fn expect_served_on_all_ports(&self) -> Result<()> {
        let t = self.session;
        write_and_read(t).await?;
        let cluster = t.cluster().await;
        let ca = cluster.ca().context("the cluster has a CA")?;
        for url in &self.urls {
            let response = get_over_tls(
                url,
                "/version",
                TlsClientOptions::new(ca, Some(&self.client)),
            )
            .await?;
            expect(url, response.status_line.as_str(), "HTTP/1.1 200 OK")?;
        }
        Ok(())
    }
}

#[test]
fn random_bytes_on_ports_with_tls() -> Result<()> {
    let seed = metastore_harness::seed();
    eprintln!("METASTORE_SEED={seed}");
    let setup = Setup {
        client_tls: true,
        peer_tls: true,
        ..Setup::single()
    };
    check_with(&setup, async |t| {
        let mut random = StdRng::seed_from_u64(seed);
        let secure = Secure::of(t).await?;
        for url in &secure.urls {
            for length in [1, 9, 100, 5000, 200_000] {
                let mut bytes = vec![0; length];
                random.fill_bytes(&mut bytes);
                send_invalid(url, &bytes).await?;
                send_invalid(url, &[HELLO, &bytes].concat()).await?;
                send_invalid(url, &[PREFACE, &bytes].concat()).await?;
                secure.send_invalid(url, &bytes).await?;
                secure
                    .send_invalid(url, &[PREFACE, &bytes].concat())
                    .await?;
                let put = &b"POST /v3/kv/put HTTP/1.1\r\n"[..];
                secure.send_invalid(url, &[put, &bytes].concat()).await?;
            }
            // The client uses http for a port with TLS.
            let response = send_invalid(url, b"GET /health HTTP/1.1\r\nHost: x\r\n\r\n").await?;
            let is_rejection = response.is_empty()
                || response.starts_with(ALERT)
                || response.starts_with(b"HTTP/1.0 400");
            ensure!(
                is_rejection,
                "no TLS is answered {}",
                response.escape_ascii()
            );
        }
        secure.expect_served_on_all_ports().await
    })
}

#[test]
fn messages_with_a_wrong_length() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for method in [
            "etcdserverpb.KV/Put",
            "etcdserverpb.KV/Txn",
            "etcdserverpb.Lease/LeaseGrant",
        ] {
            for body in [
                &b"\x0a\xff\xff\xff\xff\xff\xff\xff\xff\x7f"[..],
                b"\x0a\x80\x80\x80\x80\x10",
                b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff",
                b"\x0b\x0b\x0b\x0b",
            ] {
                let response = t.unrecorded().send_raw(method, body).await;
                ensure!(response.is_err(), "{method} takes {body:?}");
            }
        }
        expect_served(t).await
    })
}

#[test]
fn a_very_deeply_nested_transaction() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        // Each transaction contains the next one: field 2 (success) contains field 4 (request_txn).
        let mut body = Vec::new();
        for _ in 0..20_000 {
            let mut op = vec![0x22];
            prost::encode_length_delimiter(body.len(), &mut op)?;
            op.append(&mut body);
            body = vec![0x12];
            prost::encode_length_delimiter(op.len(), &mut body)?;
            body.append(&mut op);
        }
        let response = t.unrecorded().send_raw("etcdserverpb.KV/Txn", &body).await;
        ensure!(response.is_err(), "a transaction of 20 000 levels is taken");
        expect_served(t).await
    })
}

#[test]
fn requests_that_are_never_finished() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let mut open = Vec::new();
        let ports = Ports::open(t).await?;
        for url in &ports.urls {
            for start in [
                &b""[..],
                b"GET /hea",
                b"GET /health HTTP/1.1\r\nHost: x\r\nX: ",
                PREFACE,
                HELLO,
            ] {
                for _ in 0..20 {
                    let mut stream = connect(url).await?;
                    stream.write_all(start).await?;
                    open.push(stream);
                }
            }
        }
        ports.expect_served_on_all_ports().await
    })
}

/// Only one target is tested at a time, because the open file limit of this process may not suffice for more.
static CONNECTED: Mutex<()> = Mutex::const_new(());

#[test]
fn ten_thousand_idle_connections() -> Result<()> {
    // The timeout includes the wait for the other targets.
    let setup = Setup::single().with_timeout(Duration::from_secs(600));
    check_with(&setup, async |t| {
        let lock = CONNECTED.lock().await;
        for url in urls(t).await {
            let mut open = Vec::new();
            for _ in 0..10_000 {
                open.push(connect(&url).await?);
            }
            expect_served(t).await?;
            let version = metastore_harness::get(&url, "/version").await?;
            expect("a page of the port", version.status, 200)?;
        }
        drop(lock);
        expect_served(t).await
    })
}

#[test]
fn repeated_connections_of_a_client_leave_nothing_open() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for _ in 0..100 {
            let session = t.reconnect().await?.unrecorded();
            let mut stream = session.watch();
            stream.created(watch("a")).await?;
            session.put(put("a", "1")).await?;
            // The connection is dropped before the event has been read.
        }
        expect_served(t).await
    })
}
