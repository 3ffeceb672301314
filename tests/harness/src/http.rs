//! Plain HTTP/1.1 requests to a member.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

const CONNECTION: [&str; 4] = ["date", "content-length", "transfer-encoding", "connection"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpResponse {
    pub status: u16,
    /// The headers by lower-case name, without those that describe the connection (`date`, `content-length`,
    /// `transfer-encoding`, `connection`).
    pub headers: BTreeMap<String, String>,
    /// The complete body, after [`normalize_json`].
    pub body: String,
}

/// Requests `GET <url><path>`.
pub async fn get(url: &str, path: &str) -> Result<HttpResponse> {
    request(url, path, "GET", "").await
}

/// Requests `<method> <url><path>` with a JSON body.
pub async fn request(url: &str, path: &str, method: &str, body: &str) -> Result<HttpResponse> {
    read(open(url, path, method, &[], body).await?).await
}

/// Requests `POST <url><path>` with additional headers and a JSON body.
pub async fn post(
    url: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Result<HttpResponse> {
    read(open(url, path, "POST", headers, body).await?).await
}

/// Like [`post`], but returns after the headers. The result reads the body.
pub async fn begin_post(
    url: &str,
    path: &str,
    body: &str,
) -> Result<impl Future<Output = Result<HttpResponse>> + use<>> {
    Ok(read(open(url, path, "POST", &[], body).await?))
}

/// Like [`post`], but returns only the first lines of the response, which does not have to end.
pub async fn first_lines(url: &str, path: &str, body: &str, count: usize) -> Result<Vec<String>> {
    let mut response = open(url, path, "POST", &[], body).await?;
    let mut text = Vec::new();
    let lines = |text: &[u8]| text.iter().filter(|byte| **byte == b'\n').count();
    while lines(&text) < count {
        let frame = response.body_mut().frame().await;
        let frame = frame.with_context(|| format!("the response ends after {text:?}"))??;
        text.extend(frame.into_data().unwrap_or_default());
    }
    let text = normalize_json(&String::from_utf8_lossy(&text));
    Ok(text.lines().take(count).map(str::to_owned).collect())
}

/// Removes the spaces after commas from JSON objects; other texts are unchanged. Go's protobuf library writes these spaces
/// in some builds of etcd and not in others, depending on a hash of the binary.
pub fn normalize_json(text: &str) -> String {
    let mut text = text.to_owned();
    if text.starts_with('{') {
        let (mut is_in_string, mut is_escaped, mut previous) = (false, false, '{');
        text.retain(|character| {
            let is_kept = is_in_string || (previous, character) != (',', ' ');
            is_in_string ^= character == '"' && !is_escaped;
            is_escaped = character == '\\' && !is_escaped;
            previous = character;
            is_kept
        });
    }
    text
}

async fn open(
    url: &str,
    path: &str,
    method: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Result<Response<Incoming>> {
    let host = url.trim_start_matches("http://");
    let stream = TcpStream::connect(host)
        .await
        .with_context(|| format!("connecting to {url}"))?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
        .await
        .context("the HTTP handshake")?;
    // The task ends when the response has been read or dropped.
    tokio::spawn(connection);
    let mut request = Request::builder()
        .method(method)
        .uri(path)
        .header("host", host)
        .header("content-type", "application/json");
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request
        .body(Full::new(Bytes::copy_from_slice(body.as_bytes())))
        .context("building a request")?;
    let response = sender.send_request(request).await;
    response.with_context(|| format!("{method} {url}{path}"))
}

/// Requests `GET <url><path>` over HTTP/2, which the connection must have negotiated.
pub(crate) async fn over_http2<S>(stream: S, url: &str, path: &str) -> Result<HttpResponse>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let executor = TokioExecutor::new();
    let (mut sender, connection) =
        hyper::client::conn::http2::handshake(executor, TokioIo::new(stream))
            .await
            .context("the HTTP/2 handshake")?;
    let connection = tokio::spawn(connection);
    let request = Request::builder()
        .uri(format!("{url}{path}"))
        .body(Full::new(Bytes::new()))
        .context("building a request")?;
    let response = sender
        .send_request(request)
        .await
        .with_context(|| format!("GET {url}{path} over HTTP/2"))?;
    let reply = read(response).await?;
    connection.abort();
    Ok(reply)
}

async fn read(response: Response<Incoming>) -> Result<HttpResponse> {
    let status = response.status().as_u16();
    let mut headers = BTreeMap::new();
    for (name, value) in response.headers() {
        if !CONNECTION.contains(&name.as_str()) {
            headers.insert(
                name.to_string(),
                String::from_utf8_lossy(value.as_bytes()).into_owned(),
            );
        }
    }
    let body = response
        .into_body()
        .collect()
        .await
        .context("reading the body")?
        .to_bytes();
    Ok(HttpResponse {
        status,
        headers,
        body: normalize_json(&String::from_utf8_lossy(&body)),
    })
}
