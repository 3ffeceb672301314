//! Unusual requests of clients: compressed messages, unclean paths, many headers, and an invalid `:authority`.

use anyhow::{Context, Result, ensure};
use metastore_conformance::build::{create_watch, get, put, watch};
use metastore_conformance::{Session, Setup, check_with, expect};
use metastore_harness::request;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::Code;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::metadata::MetadataMap;

fn encoding(metadata: &MetadataMap) -> String {
    format!("{:?}", metadata.get("grpc-encoding"))
}

#[test]
fn messages_may_be_compressed() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let channel = t.channel();
        let mut kv = KvClient::new(channel.clone())
            .send_compressed(Gzip)
            .accept_compressed(Gzip);
        for length in [0, 10, 100_000, 1_500_000] {
            let stored = kv.put(put("a", vec![b'v'; length])).await;
            t.record(
                format!("put of {length} bytes"),
                match &stored {
                    Ok(response) => encoding(response.metadata()),
                    Err(status) => format!("{} {}", status.code(), status.message()),
                },
            );
            let read = kv.range(get("a")).await?;
            t.record("range", encoding(read.metadata()));
            if stored.is_ok() {
                let kvs = &read.get_ref().kvs;
                expect("the value's length", kvs[0].value.len(), length)?;
            }
        }
        let oversized = kv.put(put("a", vec![b'v'; 20 << 20])).await;
        let rejection = oversized.err().context("20 MiB are too much")?;
        t.record("a compressed message above the limit", rejection.message());
        expect("its code", rejection.code(), Code::ResourceExhausted)?;

        let mut watches = WatchClient::new(channel)
            .send_compressed(Gzip)
            .accept_compressed(Gzip);
        let create = create_watch(watch("a"));
        let (sender, receiver) = tokio::sync::mpsc::channel(1);
        sender.send(create).await?;
        let stream = tokio_stream::wrappers::ReceiverStream::new(receiver);
        let response = watches.watch(stream).await?;
        t.record("watch", encoding(response.metadata()));
        let mut responses = response.into_inner();
        let created = responses.message().await?.context("a watch")?;
        expect("created", created.created, true)?;
        kv.put(put("a", "event")).await?;
        let reply = responses.message().await?.context("an event")?;
        expect("events", reply.events.len(), 1)
    })
}

#[test]
fn metrics_are_compressed_on_request() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for accepted in ["gzip", "gzip;q=0", "deflate, gzip;q=0.5", "identity", "*"] {
            let request = format!(
                "GET /metrics HTTP/1.1\r\nHost: a\r\nAccept-Encoding: {accepted}\r\nConnection: close\r\n\r\n"
            );
            let response = exchange(t.url(), request.as_bytes()).await?;
            let is_gzip = response
                .to_ascii_lowercase()
                .contains("content-encoding: gzip");
            t.record(format!("metrics for {accepted}"), is_gzip.to_string());
        }
        Ok(())
    })
}

/// Sends bytes and returns the complete response as text.
async fn exchange(url: &str, bytes: &[u8]) -> Result<String> {
    let mut stream = connect(url).await?;
    stream.write_all(bytes).await?;
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await?;
    Ok(String::from_utf8_lossy(&response).into_owned())
}

async fn connect(url: &str) -> Result<TcpStream> {
    let address = url.rsplit('/').next().unwrap_or_default();
    TcpStream::connect(address)
        .await
        .with_context(|| format!("connecting to {url}"))
}

#[test]
fn unclean_paths_are_redirected() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for path in [
            "//health",
            "//version",
            "///metrics//",
            "//livez?verbose&exclude=a%2Fb",
            "/./version",
            "/a/../version",
            "/..",
            "//nothing",
            "//",
            "/v3",
            "//v3",
            "/version/",
            "/debug/pprof",
            "/%2e/version",
        ] {
            for method in ["GET", "POST", "HEAD"] {
                t.http(method, path).await?;
            }
        }
        for path in ["//v3/kv/range", "/v3//kv/range", "//v3beta/kv/range"] {
            let response = request(t.url(), path, "POST", r#"{"key":"YQ=="}"#).await?;
            t.record(
                format!("POST {path}"),
                format!("{} {:?}", response.status, response.body),
            );
        }
        let peer = t.cluster().await.members()[t.index()].peer_url().to_owned();
        t.http_at(&peer, "//members").await?;
        t.http_at(&peer, "//version").await?;
        Ok(())
    })
}

#[test]
fn a_request_may_have_many_headers() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for count in [90, 120, 900] {
            let headers: String = (0..count)
                .map(|n| format!("X-Header-{n}: {n}\r\n"))
                .collect();
            let request =
                format!("GET /health HTTP/1.1\r\nHost: a\r\nConnection: close\r\n{headers}\r\n");
            let response = exchange(t.url(), request.as_bytes()).await?;
            let status = response.lines().next().unwrap_or_default().to_owned();
            expect("the status", status.as_str(), "HTTP/1.1 200 OK")?;
            t.record(format!("{count} headers"), status);
        }
        Ok(())
    })
}

#[test]
fn an_oversized_message_ends_its_stream() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let oversized = || bytes::Bytes::from(vec![b'x'; 3 << 20]);
        let mut stream = t.watch();
        stream.created(watch("a")).await?;
        stream.send_bytes(oversized()).await?;
        let status = stream.wait_ended().await?;
        expect("the code", status.code(), Code::ResourceExhausted)?;
        let mut second_stream = t.watch();
        second_stream.send_bytes(oversized()).await?;
        second_stream.wait_ended().await?;
        Ok(())
    })
}

/// Returns the headers of a call to `KV/Range` over plain HTTP/2 with this `:authority`. Later calls can refer to them.
fn call_headers(authority: &[u8]) -> Result<Vec<u8>> {
    let mut headers = vec![0x83, 0x86];
    let mut add = |name: &[u8], value: &[u8]| -> Result<()> {
        headers.extend_from_slice(name);
        headers.push(u8::try_from(value.len()).context("a short value")?);
        headers.extend_from_slice(value);
        Ok(())
    };
    // The numbers are those of the names in the static table of RFC 7541.
    add(&[0x04], b"/etcdserverpb.KV/Range")?;
    add(&[0x41], authority)?;
    add(&[0x0f, 0x10], b"application/grpc")?;
    add(&[0x00, 2, b't', b'e'], b"trailers")?;
    Ok(headers)
}

fn frame(frame_type: u8, flags: u8, stream: u8, payload: &[u8]) -> Result<Vec<u8>> {
    let length = u32::try_from(payload.len())?.to_be_bytes();
    let header = [
        length[1], length[2], length[3], frame_type, flags, 0, 0, 0, stream,
    ];
    Ok([&header[..], payload].concat())
}

async fn response_frame_types(connection: &mut TcpStream, stream: u8) -> Result<Vec<u8>> {
    const DATA: u8 = 0;
    const RST_STREAM: u8 = 3;
    const END_STREAM: u8 = 1;
    let mut frame_types = Vec::new();
    loop {
        let mut header = [0; 9];
        connection.read_exact(&mut header).await?;
        let length = u32::from_be_bytes([0, header[0], header[1], header[2]]);
        let mut payload = vec![0; length as usize];
        connection.read_exact(&mut payload).await?;
        let (frame_type, flags) = (header[3], header[4]);
        if header[8] != stream {
            continue;
        }
        frame_types.push(frame_type);
        if frame_type == RST_STREAM || (frame_type <= DATA + 1 && flags & END_STREAM != 0) {
            return Ok(frame_types);
        }
    }
}

async fn call_with(t: &Session, authority: &str) -> Result<Vec<Vec<u8>>> {
    let mut connection = connect(t.url()).await?;
    let message = [0, 0, 0, 0, 3, 10, 1, b'a'];
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    connection.write_all(preface).await?;
    connection.write_all(&frame(4, 0, 0, &[])?).await?;
    let mut responses = Vec::new();
    for (stream, headers) in [
        (1, call_headers(authority.as_bytes())?),
        (3, call_headers(authority.as_bytes())?),
    ] {
        let call = [
            frame(1, 4, stream, &headers)?,
            frame(0, 1, stream, &message)?,
        ];
        connection.write_all(&call.concat()).await?;
        responses.push(response_frame_types(&mut connection, stream).await?);
    }
    Ok(responses)
}

#[test]
fn an_invalid_authority_is_accepted() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for authority in [
            "localhost:2379",
            "10.0.0.1:2379,10.0.0.2:2379",
            "#initially=[http://127.0.0.1:2379]",
            "/run/etcd/etcd.sock",
            "%2Frun%2Fetcd.sock",
            "etcd endpoints",
        ] {
            let responses = call_with(t, authority).await?;
            ensure!(
                responses.iter().all(|frame_types| frame_types.len() >= 2),
                "{authority}: {responses:?}"
            );
            t.record(authority, format!("{responses:?}"));
        }
        Ok(())
    })
}
