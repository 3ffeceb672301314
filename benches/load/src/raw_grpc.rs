//! gRPC calls whose responses are not decoded, because the client shares the machine with the servers.

use anyhow::{Context, Result, ensure};
use bytes::{BufMut, Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tokio::net::TcpStream;

/// Returns a message with its gRPC prefix.
pub(crate) fn encode(request: &impl Message) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_u8(0);
    bytes.put_u32(request.encoded_len() as u32);
    bytes.put(&request.encode_to_vec()[..]);
    bytes.freeze()
}

/// Clones share the connection.
#[derive(Clone)]
pub(crate) struct Connection {
    url: String,
    requests: http2::SendRequest<Full<Bytes>>,
}

impl Connection {
    /// Opens a connection with adaptive flow control windows, like Go's client.
    pub(crate) async fn open(url: &str) -> Result<Self> {
        let address = url.strip_prefix("http://").context("a plain address")?;
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (requests, connection) = http2::Builder::new(TokioExecutor::new())
            .adaptive_window(true)
            .handshake(TokioIo::new(stream))
            .await?;
        tokio::spawn(connection);
        let url = url.to_owned();
        Ok(Self { url, requests })
    }

    /// Sends an encoded message to a method such as `KV/Range`.
    pub(crate) async fn call(&mut self, method: &str, message: Bytes) -> Result<Response> {
        let request = Request::post(format!("{}/etcdserverpb.{method}", self.url))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(Full::new(message))?;
        self.requests.ready().await?;
        let (head, body) = self.requests.send_request(request).await?.into_parts();
        let headers = head.headers;
        ensure!(!headers.contains_key("grpc-status"), "{headers:?}");
        Ok(Response(body))
    }
}

pub(crate) struct Response(Incoming);

impl Response {
    /// Returns the next bytes, or `None` if the call has succeeded.
    pub(crate) async fn next_chunk(&mut self) -> Result<Option<Bytes>> {
        let frame = self.0.frame().await.context("no status")??;
        if let Some(trailers) = frame.trailers_ref() {
            let status = trailers.get("grpc-status");
            ensure!(status.is_some_and(|status| status == "0"), "{trailers:?}");
        }
        Ok(frame.into_data().ok())
    }
}
