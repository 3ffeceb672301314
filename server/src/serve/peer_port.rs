//! Serves a peer port, at which the other members call this one. Besides their gRPC calls, the port
//! answers etcd's `/version` and `/members`.
//!
//! A running member serves the routes of [`router`]. A member without a running node, such as one
//! that waits for a switch or a repair, passes other routes to [`serve`].

mod usage;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use hyper::body::Incoming;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use metastore_member_id::MemberId;
use metastore_node::Node;
use metastore_switch::{Member, switched_members_route};
use metastore_transport::accept::Acceptor;
use metastore_transport::clean_path::redirect_to_clean_path;
use metastore_transport::connection_limit::ConnectionLimit;
use metastore_transport::http2::{FlowControl, ListenerSettings};
use metastore_transport::listen::BoundListener;
use metastore_transport::tls::{EndpointKind, ServerTls};
use tokio::io::{AsyncRead, AsyncWrite};

use usage::Usage;

const HTTP2_SETTINGS: ListenerSettings = ListenerSettings {
    flow_control: FlowControl::PEER_REQUESTS,
    max_concurrent_streams: 200,
    keepalive_interval: Some(Duration::from_secs(30)),
    keepalive_timeout: Duration::from_secs(20),
};

/// Returns the routes of a member whose node runs.
pub(super) fn router(node: &Node) -> Router {
    // Each of these handlers owns a clone of the node.
    let members = node.clone();
    let version = node.clone();
    let switch = node.clone();

    node.peer_routes()
        .into_axum_router()
        .route(
            "/members",
            get(move || async move { members_page(&members) }),
        )
        .route(
            "/version",
            get(move || async move { version_response(&version) }),
        )
        // This route tells waiting members which members have already switched from etcd.
        .merge(switched_members_route(move || {
            let members = switch.switched_members();
            members.into_iter().map(MemberId::get).collect()
        }))
        .fallback(async |request: axum::extract::Request| {
            let redirect = redirect_to_clean_path(&request, &[]);
            redirect.map_or_else(not_found, IntoResponse::into_response)
        })
}

/// Returns the response to `/members`, like `peerMembersHandler` in etcd's
/// `server/etcdserver/api/etcdhttp/peer.go`.
fn members_page(node: &Node) -> Response {
    let members = Vec::from_iter(node.view().members().iter().map(Member::from));
    // Only the cluster ID of this response header is needed, so its revision is 0.
    let cluster = format!("{:x}", node.header(0).cluster_id);
    let headers = [
        ("X-Etcd-Cluster-ID", cluster),
        ("Content-Type", "application/json".to_owned()),
    ];
    let page = serde_json::to_string(&members).expect("plain structs always become JSON");
    (headers, format!("{page}\n")).into_response()
}

/// Returns the same response as Go's http.NotFound.
fn not_found() -> Response {
    let headers = [
        ("Content-Type", "text/plain; charset=utf-8"),
        ("X-Content-Type-Options", "nosniff"),
    ];
    (StatusCode::NOT_FOUND, headers, "404 page not found\n").into_response()
}

fn version_response(node: &Node) -> Response {
    let headers = [("Content-Type", "application/json")];
    (headers, node.versions_json()).into_response()
}

/// Serves one listener until the future is dropped, which closes its connections.
pub(super) async fn serve(
    listener: &BoundListener,
    tls: Option<Arc<ServerTls>>,
    router: Router,
    limit: Arc<ConnectionLimit>,
) {
    let acceptor = Acceptor {
        listener,
        tls,
        limit,
    };

    let serving = acceptor.serve(|connection| {
        let router = router.clone();
        let usage = Arc::new(Usage::default());
        serve_until_closed(acceptor.limit.clone(), usage.clone(), async move {
            let source = connection.remote().ip().to_canonical();
            if let Ok(stream) = connection.handshake(EndpointKind::Peer).await {
                serve_http(stream, source, router, usage).await;
            }
        })
    });
    serving.await;
}

/// Serves a connection until it ends, or until `usage` shows that no member has used it in time.
async fn serve_until_closed(
    limit: Arc<ConnectionLimit>,
    usage: Arc<Usage>,
    connection: impl Future<Output = ()>,
) {
    tokio::select! {
        () = connection => {}
        () = usage.wait_for_timeout(&limit) => {
            tracing::debug!("closed a connection to the peer port that no member uses");
        }
    }
}

async fn serve_http<S>(stream: S, source: IpAddr, router: Router, usage: Arc<Usage>)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let routes = TowerToHyperService::new(router);
    let service = service_fn(move |mut request: Request<Incoming>| {
        usage.record(request.headers());
        // The handlers get the sender's address, so that a message about a twin of a member can
        // name it.
        request.extensions_mut().insert(source);
        routes.call(request)
    });

    let result = HTTP2_SETTINGS
        .server()
        .serve_connection_with_upgrades(TokioIo::new(stream), service)
        .await;
    if let Err(error) = result {
        tracing::debug!(error = %error, "a peer's connection ended");
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::Poll;

    use axum::http::{HeaderMap, HeaderValue};
    use futures::FutureExt;
    use metastore_proto::peerpb::SENDER_KEY;
    use metastore_transport::connection_limit::Limited;
    use metastore_transport::http2::HEADER_READ_TIMEOUT;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
    use tokio::time::{Instant, timeout};

    use super::*;

    fn port(limit: &Arc<ConnectionLimit>) -> DuplexStream {
        let (client, server) = tokio::io::duplex(64 << 10);
        let (router, usage) = (Router::new().fallback(async || "hello"), Arc::default());
        let connection = serve_http(
            server,
            IpAddr::from([127, 0, 0, 1]),
            router,
            Arc::clone(&usage),
        );
        tokio::spawn(serve_until_closed(limit.clone(), usage, connection));
        client
    }

    fn limit_with_capacity() -> Arc<ConnectionLimit> {
        ConnectionLimit::new("peer", 100)
    }

    /// Returns a limit whose only connection is in use, while another one waits.
    async fn limit_at_capacity() -> (Arc<ConnectionLimit>, Limited<()>) {
        let limit = ConnectionLimit::new("peer", 1);
        let accept = || limit.accept(|_| Poll::Ready(Ok(())));
        let open = accept().await;
        assert!(accept().now_or_never().is_none());
        (limit, open)
    }

    /// Returns how long the port waits for more bytes.
    async fn time_until_closed(mut stream: DuplexStream) -> Duration {
        let started = Instant::now();
        let mut received = Vec::new();
        stream.read_to_end(&mut received).await.expect("the end");
        started.elapsed()
    }

    /// Sends a request with a header, and reads the start of its response.
    async fn request_members(stream: &mut DuplexStream, header: &str) {
        let request = format!("GET /members HTTP/1.1\r\nHost: here\r\n{header}\r\n");
        stream.write_all(request.as_bytes()).await.expect("open");
        let mut status_line = [0; 15];
        stream
            .read_exact(&mut status_line)
            .await
            .expect("a response");
        assert_eq!(&status_line, b"HTTP/1.1 200 OK");
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_without_a_request_is_closed() {
        let (full_limit, _open) = limit_at_capacity().await;
        for start in [
            &b""[..],
            b"PRI * HT",
            b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0",
            b"GET /members HTTP/1.1\r\nHost: ",
        ] {
            let mut stream = port(&limit_with_capacity());
            stream.write_all(start).await.expect("open");
            assert_eq!(time_until_closed(stream).await.as_secs(), 10, "{start:?}");
            let mut stream = port(&full_limit);
            stream.write_all(start).await.expect("open");
            assert_eq!(time_until_closed(stream).await.as_secs(), 1, "{start:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_with_requests_stays_open_while_others_are_accepted() {
        let (full_limit, _open) = limit_at_capacity().await;
        for (limit, seconds) in [
            (limit_with_capacity(), HEADER_READ_TIMEOUT.as_secs()),
            (full_limit, 5),
        ] {
            let mut stream = port(&limit);
            request_members(&mut stream, "").await;
            stream.write_all(b"GET /mem").await.expect("open");
            assert_eq!(time_until_closed(stream).await.as_secs(), seconds);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_keeps_its_connection_at_the_limit() {
        let (full_limit, _open) = limit_at_capacity().await;
        let mut stream = port(&full_limit);
        request_members(&mut stream, &format!("{}: 7\r\n", SENDER_KEY)).await;
        stream.write_all(b"GET /mem").await.expect("open");
        assert_eq!(
            time_until_closed(stream).await.as_secs(),
            HEADER_READ_TIMEOUT.as_secs()
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_of_a_member_just_before_the_timeout_keeps_the_connection() {
        let (full_limit, _open) = limit_at_capacity().await;
        let usage = Usage::default();
        let mut headers = HeaderMap::new();
        usage.record(&headers);

        // The next check is at 5 s, when the connection of another client is closed.
        let mut closing = pin!(usage.wait_for_timeout(&full_limit));
        let result = timeout(Duration::from_millis(4750), &mut closing).await;
        assert!(result.is_err(), "closed before the timeout");

        headers.insert(SENDER_KEY, HeaderValue::from_static("7"));
        usage.record(&headers);
        let result = timeout(Duration::from_secs(60), closing).await;
        assert!(result.is_err(), "closed although a member uses it");
    }
}
