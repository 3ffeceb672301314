//! Creates responses like Go's HTTP library.

use bytes::Bytes;
use http::header::{ALLOW, CONTENT_TYPE, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use http::{Response, StatusCode};
use metastore_grpc::Body;

pub(crate) const PLAIN: &str = "text/plain; charset=utf-8";

/// Creates a successful response.
pub(crate) fn document(content_type: &'static str, content: impl Into<Bytes>) -> Response<Body> {
    let mut response = Response::new(Body::document(content));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Does the same as [`document`], with a header that prevents browsers from guessing the content type.
pub(crate) fn plain(content: String) -> Response<Body> {
    let mut response = document(PLAIN, content);
    response
        .headers_mut()
        .insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// Creates the response of Go's `http.Error`: the message and a line feed.
pub(crate) fn error_page(status: StatusCode, text: &str) -> Response<Body> {
    let mut response = plain(format!("{text}\n"));
    *response.status_mut() = status;
    response
}

pub(crate) fn not_found() -> Response<Body> {
    error_page(StatusCode::NOT_FOUND, "404 page not found")
}

pub(crate) fn method_not_allowed() -> Response<Body> {
    let mut response = error_page(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
    response
        .headers_mut()
        .insert(ALLOW, HeaderValue::from_static("GET"));
    response
}
