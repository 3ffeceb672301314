//! The HTTP pages on the client port (`server/etcdserver/api/etcdhttp`): health, version, metrics and variables, with
//! the same content as in etcd.

mod access;
mod clean_path;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod gzip;
mod health;
mod profile;
mod query;
mod response;
mod vars;

use std::net::SocketAddr;
use std::sync::Arc;

use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, HeaderMap, HeaderValue};
use http::{Method, Request, Response, StatusCode};
use hyper::body::Body as _;
use metastore_node::Node;
use prometheus::TextEncoder;

pub use access::AccessControl;
pub use clean_path::redirect_to_clean_path;
pub use profile::{Profile, Profiler, profile_page};

use crate::client_api::ClientApi;
use crate::gateway;
use crate::grpc::{Body, ConnectionBudget};
use crate::serve::{RequestBody, UpgradedConnections};
pub(crate) use response::error_page;
use response::{document, method_not_allowed, not_found};

/// The content type of the metrics in etcd.
const METRICS: &str = "text/plain; version=0.0.4; charset=utf-8; escaping=underscores";
const JSON: &str = "application/json";
const JSON_UTF8: &str = "application/json; charset=utf-8";

/// The pages of a listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PageSet {
    /// All pages, on the client port.
    All,
    /// Only `/metrics` and the health pages (`--listen-metrics-urls`).
    Metrics,
}

/// The connection of a request.
pub(crate) struct ConnectionInfo<'a> {
    /// Whether it uses TLS.
    pub(crate) secure: bool,
    /// The common name of the verified client certificate.
    pub(crate) client: Option<&'a Arc<str>>,
    /// The address of the client, if it uses TCP.
    pub(crate) remote: Option<SocketAddr>,
    /// The budget for its incomplete requests.
    pub(crate) connection_budget: ConnectionBudget,
    /// Runs the connection after it has been upgraded to another protocol.
    pub(crate) upgrades: &'a UpgradedConnections,
}

/// Handles a request for a page.
pub(crate) async fn handle_request(
    api: &Arc<ClientApi>,
    request: Request<RequestBody>,
    pages: PageSet,
    connection_info: ConnectionInfo<'_>,
) -> Response<Body> {
    let access = &api.options.access;
    if pages == PageSet::All
        && !connection_info.secure
        && let Some(rejection) = access.check_host(&request)
    {
        return rejection;
    }
    let for_gateway = pages == PageSet::All
        && api.options.gateway
        && gateway::is_gateway_path(request.uri().path());
    if for_gateway && gateway::sends_ignored_certificate(api, connection_info.client) {
        return error_page(StatusCode::BAD_REQUEST, gateway::CERTIFICATE_IGNORED);
    }
    let origin = access.allowed_origin(&request);
    let is_head = request.method() == Method::HEAD;
    let mut response = if request.method() == Method::OPTIONS && pages == PageSet::All {
        Response::new(Body::empty())
    } else if let Some(redirect) = redirect_to_clean_path(&request, &page_directories(api, pages)) {
        redirect.map(Body::document)
    } else if for_gateway {
        gateway::handle_request(api, request, connection_info).await
    } else {
        page(api, &request, pages).await
    };
    if let Some(origin) = origin
        && pages == PageSet::All
    {
        access::allow(response.headers_mut(), origin);
    }
    if is_head {
        let length = response.body().size_hint().exact().unwrap_or_default();
        response.headers_mut().insert(CONTENT_LENGTH, length.into());
        *response.body_mut() = Body::empty();
    }
    response
}

/// Returns the paths below which there are pages.
fn page_directories(api: &ClientApi, pages: PageSet) -> Vec<&'static str> {
    let gateway = api.options.gateway.then_some(gateway::PATH);
    let profiles = api.options.profiles.as_ref().map(|_| profile::PATH);
    let directories = gateway.into_iter().chain(profiles);
    directories.filter(|_| pages == PageSet::All).collect()
}

async fn page(
    api: &Arc<ClientApi>,
    request: &Request<RequestBody>,
    pages: PageSet,
) -> Response<Body> {
    let path = request.uri().path();
    let query = request.uri().query().unwrap_or_default();
    let get = request.method() == Method::GET;
    match (path, pages) {
        ("/metrics", _) => metrics(api, request.headers()).await,
        ("/health", _) if get => health::health(api, query).await,
        ("/version", PageSet::All) if get => document(JSON, version_page(&api.node)),
        ("/debug/vars", PageSet::All) if get => document(JSON_UTF8, vars::page(api)),
        ("/health", _) | ("/version" | "/debug/vars", PageSet::All) => method_not_allowed(),
        _ => match health::checks_at(path) {
            Some(_) if !get => method_not_allowed(),
            Some(checks) => health::run(api, checks, query).await,
            None if pages == PageSet::All => {
                let profile = profile::page(api, path, query).await;
                profile.unwrap_or_else(not_found)
            }
            None => not_found(),
        },
    }
}

/// Returns the content of `/version` for the client and the peer port.
pub fn version_page(node: &Node) -> String {
    let server = &node.versions().server;
    let members = node.view().members();
    let cluster = members.cluster_version().unwrap_or("not_decided");
    let storage = node.storage_version();
    format!(r#"{{"etcdserver":"{server}","etcdcluster":"{cluster}","storage":"{storage}"}}"#)
}

/// Runs on a thread for blocking work, because the metrics read from the kernel and the engine.
async fn metrics(api: &ClientApi, headers: &HeaderMap) -> Response<Body> {
    let registry = api.options.registry.clone();
    let compressed = gzip::is_accepted(headers);
    let text = metastore_blocking::spawn_blocking(move || {
        let text = TextEncoder::new().encode_to_string(&registry.gather())?;
        Ok::<_, prometheus::Error>(match compressed {
            true => gzip::compress(text.as_bytes())?,
            false => text.into_bytes(),
        })
    });
    match text.await {
        Ok(Ok(text)) => {
            let mut response = document(METRICS, text);
            if compressed {
                let headers = response.headers_mut();
                headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
            }
            response
        }
        Ok(Err(error)) => error_page(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()),
        Err(error) => error_page(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()),
    }
}
