//! Forwards a client's request to etcd while this member waits in a switch. `client_port.rs` calls
//! [`forward`] for each request that the member can read and does not answer itself.
//!
//! Guarantees: if authentication is enabled, no forwarded request runs as the user that this
//! member's certificate names.

use std::convert::Infallible;
use std::error::Error;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use futures::{FutureExt, StreamExt};
use http::header::{AUTHORIZATION, CONNECTION, HOST, HeaderName};
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, Uri, Version};
use http_body_util::{BodyExt, BodyStream, Full, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use metastore_proto::PREFIX_BYTES;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::{RangeRequest, ResponseHeader, StatusResponse};
use metastore_proto::requests::get;
use metastore_transport::http_response::{document, http_error};
use metastore_transport::http2::is_grpc;
use metastore_transport::stream::Stream;
use prost::Message;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tower::ServiceExt;

use crate::state::{AnonymousAccess, WaitingMember};
use crate::upstream::{NoUpstream, Transport};

const TOKEN_HEADER: HeaderName = HeaderName::from_static("token");
/// The token for forwarded requests that have none. etcd ignores it while authentication is off,
/// and rejects the request while authentication is on (`AuthInfoFromCtx` in
/// `server/auth/store.go`). Early versions of 3.5 always reject it, as if authentication were on.
const INVALID_TOKEN: HeaderValue = HeaderValue::from_static("forwarded");
const ACCESS_CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// The paths of `Defragment` in gRPC and in the gateway. That request is not forwarded, because it
/// would block another member at a time when etcd may not be able to spare one.
const DEFRAGMENT_PATHS: [&str; 3] = [
    "/etcdserverpb.Maintenance/Defragment",
    "/v3/maintenance/defragment",
    "/v3beta/maintenance/defragment",
];
const STATUS_METHOD: &str = "/etcdserverpb.Maintenance/Status";
/// The methods from whose responses tools read the ID of the local member. This member puts its own
/// ID into their responses.
const IDENTIFYING_METHODS: [&str; 3] = [
    STATUS_METHOD,
    "/etcdserverpb.Maintenance/Alarm",
    "/etcdserverpb.Cluster/MemberList",
];
const MAX_IDENTIFYING_RESPONSE_BYTES: usize = 1 << 20;
const NO_FILES: &str = "too many requests are being forwarded for the limit of open files";

type ForwardError = Box<dyn Error + Send + Sync>;

/// Forwards a request to etcd, and returns the response. gRPC uses `channel`, which must have the
/// same `transport`.
pub(crate) async fn forward(
    member: &WaitingMember,
    transport: Transport,
    channel: Channel,
    mut request: Request<Incoming>,
) -> Response<axum::body::Body> {
    if transport == Transport::OwnTls {
        hide_own_identity(request.headers_mut());
    }

    if DEFRAGMENT_PATHS.contains(&request.uri().path()) {
        return reject_defragmentation(&request);
    }

    if !is_grpc(&request) {
        let response = forward_http(member, transport, request).await;
        let failure = |error| http_error(StatusCode::SERVICE_UNAVAILABLE, &format!("{error}"));
        return response.map_or_else(failure, |response| response.map(axum::body::Body::new));
    }

    let is_identifying = IDENTIFYING_METHODS.contains(&request.uri().path());
    let is_status = request.uri().path() == STATUS_METHOD;
    let response = match channel.oneshot(request.map(Body::new)).await {
        // A response with its status in the headers has no messages, and gRPC requires it to end
        // with those headers. So the body is dropped.
        Ok(response) if response.headers().contains_key(Status::GRPC_STATUS) => {
            Ok(response.map(|_| Body::empty()))
        }
        Ok(response) if is_identifying => {
            with_fields(response, &own_fields(member, is_status)).await
        }
        Ok(response) => Ok(response.map(end_with_status)),
        Err(error) => Err(error.into()),
    };

    let response = response.unwrap_or_else(|error| unavailable(&*error).into_http());
    response.map(axum::body::Body::new)
}

/// Asks etcd whether it serves a client without a user. The result is `Unknown` if etcd does not
/// answer.
pub(crate) async fn check_anonymous_access(channel: Channel) -> AnonymousAccess {
    let mut headers = HeaderMap::new();
    hide_own_identity(&mut headers);
    let mut request = tonic::Request::new(RangeRequest {
        serializable: true,
        ..get("health")
    });
    *request.metadata_mut() = MetadataMap::from_headers(headers);

    let mut client = KvClient::new(channel);
    match tokio::time::timeout(ACCESS_CHECK_TIMEOUT, client.range(request)).await {
        Ok(Ok(_)) => AnonymousAccess::Allowed,
        Ok(Err(status)) if status.code() == Code::Unauthenticated => AnonymousAccess::Denied,
        _ => AnonymousAccess::Unknown,
    }
}

fn reject_defragmentation(request: &Request<Incoming>) -> Response<axum::body::Body> {
    let message = "the member waits for a majority, and has nothing to defragment";
    if is_grpc(request) {
        return Status::failed_precondition(message).into_http();
    }
    let error = serde_json::json!({ "code": Code::FailedPrecondition as i32, "message": message });
    let mut response = document("application/json", error.to_string());
    *response.status_mut() = StatusCode::BAD_REQUEST;
    response
}

/// Keeps etcd from taking this member's certificate as the identity of a request. The request gets
/// an invalid token unless it has a token, because etcd uses the certificate only for requests
/// without one.
fn hide_own_identity(headers: &mut HeaderMap) {
    // With the header `Connection`, a client could mark the token as one that must not be
    // forwarded.
    headers.remove(CONNECTION);
    if !headers.contains_key(TOKEN_HEADER) && !headers.contains_key(AUTHORIZATION) {
        headers.insert(TOKEN_HEADER, INVALID_TOKEN);
    }
}

/// Forwards a request that is not gRPC, over a connection of its own. That uses HTTP/2 only with
/// TLS, because without TLS etcd serves HTTP/2 only for gRPC.
async fn forward_http(
    member: &WaitingMember,
    transport: Transport,
    mut request: Request<Incoming>,
) -> Result<Response<Incoming>, ForwardError> {
    // The new connection needs a place in the limit of connections. With HTTP/1.1 a client has one
    // request at a time, and the limit already allows one connection to etcd for each client. With
    // HTTP/2 it can have many, so each takes a further place.
    let reserve = || member.options.client_limit.try_reserve().ok_or(NO_FILES);
    let slot = (request.version() == Version::HTTP_2)
        .then(reserve)
        .transpose()?;

    let stream = member.connect(transport).await?;
    let path = request
        .uri()
        .path_and_query()
        .ok_or("the path is missing")?;
    if matches!(stream, Stream::TcpTls(_)) {
        *request.uri_mut() = format!("https://etcd{path}").parse()?;
        request.headers_mut().remove(HOST);
        let (mut sender, connection) =
            http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
        tokio::spawn(connection.map(|_| drop(slot)));
        return Ok(sender.send_request(request).await?);
    }

    let path = Uri::from(path.clone());
    if let Some(authority) = std::mem::replace(request.uri_mut(), path).authority() {
        let host = authority.as_str().parse()?;
        request.headers_mut().insert(HOST, host);
    }
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection.map(|_| drop(slot)));
    Ok(sender.send_request(request).await?)
}

/// Returns the status for a failed connection to etcd, after which clients retry.
fn unavailable(error: &(dyn Error + 'static)) -> Status {
    let mut causes = std::iter::successors(Some(error), |&error| error.source());
    if causes.any(<dyn Error>::is::<NoUpstream>) {
        return Status::unavailable(NoUpstream.to_string());
    }
    Status::unavailable(format!("the connection to etcd has failed: {error}"))
}

/// Makes a response end with a gRPC status if its connection to etcd fails. Otherwise the stream
/// would be reset, after which a client does not retry.
fn end_with_status(body: Body) -> Body {
    let frames = BodyStream::new(body).map(|frame| {
        Ok::<_, Infallible>(frame.unwrap_or_else(|error| {
            let mut trailers = HeaderMap::new();
            // Adding the header cannot fail, because its message is encoded.
            let _ = unavailable(&error).add_header(&mut trailers);
            Frame::trailers(trailers)
        }))
    });
    Body::new(StreamBody::new(frames))
}

/// Returns the encoded fields that describe this member in a response. They are valid for each of
/// the identifying methods, because the header is the first field of every response.
fn own_fields(member: &WaitingMember, is_status: bool) -> Vec<u8> {
    let record = member.record();
    let mut fields = StatusResponse {
        header: Some(ResponseHeader {
            member_id: record.member_id,
            ..ResponseHeader::default()
        }),
        ..StatusResponse::default()
    };
    if is_status {
        // Administrators compare the indexes to find the member with the newest data.
        fields.raft_index = record.applied_index;
        fields.raft_applied_index = record.applied_index;
    }
    fields.encode_to_vec()
}

/// Overrides the encoded `fields` in a response that consists of one message.
async fn with_fields(
    response: Response<Body>,
    fields: &[u8],
) -> Result<Response<Body>, ForwardError> {
    let (parts, body) = response.into_parts();
    let body = Limited::new(body, MAX_IDENTIFYING_RESPONSE_BYTES);
    let body = body.collect().await?;
    let trailers = body.trailers().cloned().map(Ok);
    let message = Full::new(append_fields(body.to_bytes(), fields));
    let body = message.with_trailers(std::future::ready(trailers));
    Ok(Response::from_parts(parts, Body::new(body)))
}

/// Appends fields to a gRPC message, unless it is compressed. A decoder merges repeated occurrences
/// of a field, so the appended values replace the original ones.
fn append_fields(framed: Bytes, fields: &[u8]) -> Bytes {
    let Some(([0, ..], message)) = framed.split_first_chunk::<PREFIX_BYTES>() else {
        return framed;
    };

    let message = [message, fields].concat();
    let mut replaced = vec![0];
    replaced.put_u32(u32::try_from(message.len()).unwrap_or(u32::MAX));
    replaced.extend(message);
    replaced.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_request_has_a_token_that_cannot_be_removed() {
        let forwarded = |pairs: &[(&'static str, &'static str)]| {
            let pair = |&(name, value)| {
                (
                    HeaderName::from_static(name),
                    HeaderValue::from_static(value),
                )
            };
            let mut headers: HeaderMap = pairs.iter().map(pair).collect();
            hide_own_identity(&mut headers);
            format!("{headers:?}")
        };
        let hop = ("connection", "token");
        assert_eq!(forwarded(&[hop]), r#"{"token": "forwarded"}"#);
        assert_eq!(forwarded(&[hop, ("token", "a")]), r#"{"token": "a"}"#);
        let authorization = forwarded(&[("authorization", "a")]);
        assert_eq!(authorization, r#"{"authorization": "a"}"#);
    }
}
