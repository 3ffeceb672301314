//! Creates HTTP responses with the same headers and texts as Go's HTTP library, so that the HTTP
//! endpoints of a member answer like those of etcd.

use bytes::Bytes;
use http::header::{ALLOW, CONTENT_TYPE, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use http::{Response, StatusCode};

pub const PLAIN: &str = "text/plain; charset=utf-8";

/// Creates a successful response.
pub fn document<B: From<Bytes>>(
    content_type: &'static str,
    content: impl Into<Bytes>,
) -> Response<B> {
    let mut response = Response::new(B::from(content.into()));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Does the same as [`document`], with a header that prevents browsers from guessing the content
/// type.
pub fn plain<B: From<Bytes>>(content: String) -> Response<B> {
    let mut response = document(PLAIN, content);
    response
        .headers_mut()
        .insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// Creates the response of Go's `http.Error`: the message and a line feed.
pub fn http_error<B: From<Bytes>>(status: StatusCode, text: &str) -> Response<B> {
    let mut response = plain(format!("{text}\n"));
    *response.status_mut() = status;
    response
}

pub fn not_found<B: From<Bytes>>() -> Response<B> {
    http_error(StatusCode::NOT_FOUND, "404 page not found")
}

pub fn method_not_allowed<B: From<Bytes>>() -> Response<B> {
    let mut response = http_error(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
    response
        .headers_mut()
        .insert(ALLOW, HeaderValue::from_static("GET"));
    response
}
