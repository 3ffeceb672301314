//! The endpoints below `/debug/pprof/`, which the gRPC proxy serves with `--enable-pprof`. They
//! respond as those of a member do.

use axum::Router;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use metastore_transport::pprof;

use crate::profiles::ProcessProfiler;

pub(super) fn router() -> Router {
    Router::new()
        .route("/debug/pprof/", get(page))
        .route("/debug/pprof/{name}", get(page))
}

async fn page(uri: Uri) -> Response {
    let arguments = std::env::args_os();
    let command_line: Vec<_> = arguments
        .map(|argument| argument.to_string_lossy().into_owned())
        .collect();
    let query = uri.query().unwrap_or_default();
    let response = pprof::respond(&ProcessProfiler, &command_line, uri.path(), query).await;
    response.unwrap_or_else(|| StatusCode::NOT_FOUND.into_response())
}
