//! Sends large requests without credentials, and never reads their responses.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use futures::stream::{FuturesUnordered, StreamExt};
use hyper::body::{Body, Frame};
use metastore_harness::connect;
use metastore_proto::description::{Field, Kind, Message, Method};
use prost::encoding::bytes::encode;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::transport::Channel;
use tower::ServiceExt;

/// The size of the large field, or of its text in JSON.
const FIELD_BYTES: usize = 1_400_000;
/// The field for a request that has no string. No message has this number.
const UNKNOWN_FIELD: (u32, &str) = (1000, "unknown");
/// The number of connections with HTTP/2. With JSON, every fifth request has its own one with HTTP/1.1.
const CONNECTIONS: usize = 4;
/// The number of requests that are sent at the same time. The next one follows a response, or the pause. If all were sent at
/// once, most would be refused before their handlers could keep anything.
const CONCURRENCY: usize = 40;
const PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(super) struct Rpc {
    pub(super) service: &'static str,
    pub(super) name: &'static str,
    pub(super) json_paths: &'static [&'static str],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Grpc,
    Json,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// The request is complete.
    Rejected,
    /// The message is complete, and the body does not end.
    LeftOpen,
    /// The last byte of the message is missing.
    Incomplete,
}

#[derive(Clone)]
struct LargeRequest {
    path: String,
    format: Format,
    body: Bytes,
    ending: Ending,
}

/// Requests that stay open until this is dropped.
pub(super) struct Flood {
    url: String,
    format: Format,
    channels: Vec<Channel>,
    requests: JoinSet<()>,
}

impl Flood {
    pub(super) async fn connect(url: &str, format: Format) -> Result<Self> {
        let mut channels = Vec::new();
        for _ in 0..CONNECTIONS {
            channels.push(connect(url).await?);
        }
        Ok(Self {
            url: url.to_owned(),
            format,
            channels,
            requests: JoinSet::new(),
        })
    }

    /// Sends `count` requests of each RPC that has the format.
    pub(super) async fn send(&mut self, rpcs: &[Rpc], ending: Ending, count: usize) -> Result<()> {
        let mut sending = FuturesUnordered::new();
        for rpc in rpcs {
            let Some(request) = LargeRequest::new(rpc, self.format, ending) else {
                continue;
            };
            for _ in 0..count {
                if sending.len() == CONCURRENCY {
                    sending.next().await;
                }
                let (answer, answered) = oneshot::channel();
                let running = self.start(request.clone(), answer).await?;
                self.requests.spawn(running);
                sending.push(timeout(PAUSE, answered));
            }
        }
        sending.count().await;
        Ok(())
    }

    /// Returns a future that keeps the request open. It drops `answer` when the response begins.
    async fn start(
        &self,
        request: LargeRequest,
        answer: oneshot::Sender<()>,
    ) -> Result<BoxFuture<'static, ()>> {
        let number = self.requests.len();
        if self.format == Format::Json && number % (CONNECTIONS + 1) == CONNECTIONS {
            let mut stream = TcpStream::connect(self.url.trim_start_matches("http://")).await?;
            return Ok(Box::pin(async move {
                // The server may refuse the request, and close its connection.
                let _ = request.send_http1(&mut stream).await;
                drop(answer);
                std::future::pending().await
            }));
        }

        let channel = self.channels[number % CONNECTIONS].clone();
        let response = channel.oneshot(request.into_http2()?);
        let keep_unread = async move |_response| {
            drop(answer);
            std::future::pending().await
        };
        Ok(response.then(keep_unread).boxed())
    }
}

impl LargeRequest {
    fn new(rpc: &Rpc, format: Format, ending: Ending) -> Option<Self> {
        let fields = match Method::find(rpc.service, rpc.name) {
            Some(method) => find_string(method.request),
            // The requests of the health service have no description, and begin with a string.
            None => Some(vec![(1, "")]),
        };
        let fields = fields.unwrap_or_else(|| vec![UNKNOWN_FIELD]);
        let (path, mut body) = match format {
            Format::Grpc => (format!("/{}/{}", rpc.service, rpc.name), to_grpc(&fields)),
            Format::Json => (format!("/v3/{}", rpc.json_paths.first()?), to_json(&fields)),
        };
        if ending == Ending::Incomplete {
            body.pop();
        }
        Some(Self {
            path,
            format,
            body: body.into(),
            ending,
        })
    }

    fn into_http2(self) -> Result<http::Request<tonic::body::Body>> {
        let content_type = match self.format {
            Format::Grpc => "application/grpc",
            Format::Json => "application/json",
        };
        let request = http::Request::post(&self.path)
            .header("content-type", content_type)
            .header("te", "trailers");
        Ok(request.body(tonic::body::Body::new(self))?)
    }

    /// Sends the request, and waits for the start of its response.
    async fn send_http1(&self, stream: &mut TcpStream) -> Result<()> {
        let length = match self.ending {
            Ending::Rejected => self.body.len(),
            Ending::LeftOpen | Ending::Incomplete => self.body.len() + 1,
        };
        let path = &self.path;
        let head =
            format!("POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n");
        stream.write_all(head.as_bytes()).await?;
        stream.write_all(&self.body).await?;
        Ok(stream.readable().await?)
    }
}

impl Body for LargeRequest {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if !self.body.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut self.body)))));
        }
        match self.ending {
            Ending::Rejected => Poll::Ready(None),
            Ending::LeftOpen | Ending::Incomplete => Poll::Pending,
        }
    }
}

/// Returns the numbers and names of the fields that lead to the first string of a message, from the innermost one.
fn find_string(message: &Message) -> Option<Vec<(u32, &'static str)>> {
    message.fields.iter().find_map(|field: &Field| {
        let mut fields = match field.kind {
            Kind::String | Kind::Bytes => Vec::new(),
            Kind::Message(inner) => find_string(inner)?,
            _ => return None,
        };
        fields.push((field.number, field.name));
        Some(fields)
    })
}

fn to_grpc(fields: &[(u32, &str)]) -> Vec<u8> {
    let mut message = vec![b'k'; FIELD_BYTES];
    for (number, _) in fields {
        let mut outer = Vec::new();
        encode(*number, &message, &mut outer);
        message = outer;
    }
    [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat()
}

/// The text is valid as a string and as base64. A repeated field lacks its brackets, so that the error can quote the text.
fn to_json(fields: &[(u32, &str)]) -> Vec<u8> {
    let mut json = format!("\"{}\"", "k".repeat(FIELD_BYTES));
    for (_, name) in fields {
        json = format!("{{\"{name}\":{json}}}");
    }
    json.into_bytes()
}
