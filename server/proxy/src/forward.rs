//! Forwards requests from the proxy to a member without decoding them. The proxy routes the
//! services `Auth`, `Maintenance`, `Lock` and `Election` to [`forward`], because it changes nothing
//! in their messages.

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::header::{CONTENT_TYPE, TE};
use http::{HeaderName, Method, Version};
use tonic::body::Body;
use tower::Service;

use crate::caller::FORWARDED_METADATA;
use crate::member_channel::{MemberChannel, Traffic};

/// The services of which every request is forwarded.
pub(crate) const FORWARDED_SERVICES: [&str; 4] = [
    "etcdserverpb.Auth",
    "etcdserverpb.Maintenance",
    "v3lockpb.Lock",
    "v3electionpb.Election",
];
const ENCODING_HEADERS: [&str; 2] = ["grpc-encoding", "grpc-accept-encoding"];

/// Sends a request to a member, and returns its response as it arrives.
pub(crate) async fn forward(State(members): State<MemberChannel>, request: Request) -> Response {
    // The two streaming methods use other connections. A client that reads a stream slowly must not
    // fill the flow-control window of the connection that all requests share.
    let mut members = match request.uri().path() {
        "/etcdserverpb.Maintenance/Snapshot" => members.with_traffic(Traffic::Snapshots),
        "/v3electionpb.Election/Observe" => members.with_traffic(Traffic::Observers),
        _ => members,
    };

    let (received, body) = request.into_parts();
    let mut request = http::Request::new(Body::new(body));
    *request.method_mut() = Method::POST;
    *request.version_mut() = Version::HTTP_2;
    *request.uri_mut() = received.uri;

    let headers = request.headers_mut();
    let names = FORWARDED_METADATA.iter().chain(&ENCODING_HEADERS);
    for name in names
        .copied()
        .map(HeaderName::from_static)
        .chain([CONTENT_TYPE, TE])
    {
        if let Some(value) = received.headers.get(&name) {
            headers.insert(name, value.clone());
        }
    }

    match members.call(request).await {
        Ok(response) => response.map(axum::body::Body::new).into_response(),
        Err(status) => status.into_http::<Body>().map(axum::body::Body::new),
    }
}
