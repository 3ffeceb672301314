//! The HTTP endpoints of the proxy (`server/proxy/grpcproxy/{health,metrics}.go`).
//!
//! `/health` and `/metrics` describe the member that the proxy currently uses. `/proxy/health` and
//! `/proxy/metrics` describe the proxy itself.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use axum::Router;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bytes::Bytes;
use http::header::{ALLOW, CONTENT_TYPE, HOST, X_CONTENT_TYPE_OPTIONS};
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Empty, Limited};
use hyper_util::rt::{TokioExecutor, TokioIo};
use metastore_metrics::{Collect, TEXT_CONTENT_TYPE};
use metastore_proto::KeyRange;
use metastore_proto::etcdserverpb::RangeRequest;
use metastore_transport::stream::Stream;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use crate::caller::Caller;
use crate::kv::KvProxy;
use crate::member_channel::MemberChannel;
use crate::metrics::Metrics;
use crate::watch::Watches;

/// The key that the health checks read and watch. It need not exist.
const HEALTH_KEY: Bytes = Bytes::from_static(b"a");
const READ_TIMEOUT: Duration = Duration::from_secs(1);
const WATCH_TIMEOUT: Duration = Duration::from_secs(3);
const METRICS_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_METRICS_BYTES: usize = 16 << 20;

/// What the handlers of the endpoints need.
pub(crate) struct Pages {
    pub(crate) members: MemberChannel,
    pub(crate) kv: KvProxy,
    pub(crate) watches: Watches,
    pub(crate) metrics: Arc<Metrics>,
    /// Whether the proxy advertises an address to its clients. Without one, `/proxy/health` fails,
    /// as in etcd.
    pub(crate) is_advertised: bool,
}

pub(crate) fn router(pages: Pages) -> Router {
    let health = get(member_health).fallback(method_not_allowed);
    let proxy_health = get(proxy_health).fallback(method_not_allowed);
    Router::new()
        .route("/health", health)
        .route("/proxy/health", proxy_health)
        .route("/metrics", get(member_metrics))
        .route("/proxy/metrics", get(proxy_metrics))
        .with_state(Arc::new(pages))
}

async fn member_health(State(pages): State<Arc<Pages>>) -> Response {
    health_page(pages.check_read().await)
}

async fn proxy_health(State(pages): State<Arc<Pages>>) -> Response {
    let health = if pages.is_advertised {
        pages.check_read().await
    } else {
        Err("no connection to proxy".to_owned())
    };
    health_page(match health {
        Ok(()) => pages.check_watch().await,
        Err(reason) => Err(reason),
    })
}

impl Pages {
    /// Reads a key through a member. A denied permission counts as healthy, because the check has
    /// no token.
    async fn check_read(&self) -> Result<(), String> {
        let request = RangeRequest {
            key: HEALTH_KEY,
            ..RangeRequest::default()
        };
        let metadata = MetadataMap::new();
        let read = timeout(READ_TIMEOUT, self.kv.read(&metadata, request)).await;
        let read =
            read.unwrap_or_else(|_| Err(Status::deadline_exceeded("context deadline exceeded")));

        match read {
            Err(status) if status.code() != Code::PermissionDenied => {
                Err(format!("GET ERROR:{}", status.message()))
            }
            _ => Ok(()),
        }
    }

    /// Checks that a member responds to the creation of a watch.
    async fn check_watch(&self) -> Result<(), String> {
        let range = KeyRange::single(&HEALTH_KEY);
        let watch = self.watches.open(&range, 0, &Caller::default());
        let mut watch = watch.map_err(|status| status.message().to_owned())?;
        // As in etcd, a rejection also counts as healthy, because the member has responded.
        let created = timeout(WATCH_TIMEOUT, watch.wait_created()).await;
        created.map(drop).map_err(|_| "WATCH TIMEOUT".to_owned())
    }
}

fn health_page(health: Result<(), String>) -> Response {
    match health {
        Ok(()) => r#"{"health":"true","reason":""}"#.into_response(),
        Err(reason) => {
            let reason = serde_json::Value::from(reason);
            let output = format!(r#"{{"health":"false","reason":{reason}}}"#);
            tracing::warn!(output, status_code = 503, "/health error");
            error_page(StatusCode::SERVICE_UNAVAILABLE, &output)
        }
    }
}

async fn proxy_metrics(State(pages): State<Arc<Pages>>) -> Response {
    let page = pages.metrics.scrape().to_sorted_text();
    ([(CONTENT_TYPE, TEXT_CONTENT_TYPE)], page).into_response()
}

async fn member_metrics(State(pages): State<Arc<Pages>>) -> Response {
    let page = timeout(METRICS_TIMEOUT, read_metrics(&pages.members)).await;
    match page.map_err(anyhow::Error::from).flatten() {
        Ok(page) => ([(CONTENT_TYPE, TEXT_CONTENT_TYPE)], page).into_response(),
        Err(error) => {
            tracing::warn!(%error, "failed to read the metrics of a member");
            error_page(StatusCode::INTERNAL_SERVER_ERROR, "Internal server error")
        }
    }
}

/// Reads `/metrics` from a member. Over TLS the connection uses HTTP/2, otherwise HTTP/1.1.
async fn read_metrics(members: &MemberChannel) -> anyhow::Result<Bytes> {
    let stream = members.dial().await?;
    let is_secure = matches!(stream, Stream::TcpTls(_) | Stream::UnixTls(_));
    let stream = TokioIo::new(stream);

    let request = |uri| Request::get(uri).body(Empty::<Bytes>::new());
    // The task of the connection must run until the body is read.
    let _connection;
    let response = if is_secure {
        let (mut sender, connection) =
            hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await?;
        _connection = AbortOnDropHandle::new(tokio::spawn(connection));
        let request = request("https://members.metastore/metrics")?;
        sender.send_request(request).await?
    } else {
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
        _connection = AbortOnDropHandle::new(tokio::spawn(connection));
        let mut request = request("/metrics")?;
        let host = http::HeaderValue::from_static("members.metastore");
        request.headers_mut().insert(HOST, host);
        sender.send_request(request).await?
    };

    let body = Limited::new(response.into_body(), MAX_METRICS_BYTES)
        .collect()
        .await;
    let body = body.map_err(anyhow::Error::from_boxed);
    Ok(body.context("read the page")?.to_bytes())
}

async fn method_not_allowed() -> Response {
    let page = error_page(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
    ([(ALLOW, "GET")], page).into_response()
}

/// Returns the response of Go's `http.NotFound`.
pub(crate) fn not_found() -> Response {
    error_page(StatusCode::NOT_FOUND, "404 page not found")
}

/// Returns the response of Go's `http.Error`.
fn error_page(status: StatusCode, text: &str) -> Response {
    let headers = [
        (CONTENT_TYPE, "text/plain; charset=utf-8"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (status, headers, format!("{text}\n")).into_response()
}
