//! `/debug/pprof/` of the proxy, as for a member.

use axum::Router;
use axum::body::Body;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use metastore_api::profile_page;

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
    let page = profile_page(&ProcessProfiler, &command_line, uri.path(), query).await;
    match page {
        Some(page) => page.map(Body::new),
        None => StatusCode::NOT_FOUND.into_response(),
    }
}
