//! The HTTP pages on the client port (`server/etcdserver/api/etcdhttp`): health, version, metrics and variables, with
//! the same content as in etcd.

mod access;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod gzip;
mod health;
mod profile;
mod query;
mod vars;

use std::sync::Arc;
use std::time::Duration;

use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, HeaderMap, HeaderValue};
use http::{Method, Request, Response, StatusCode};
use hyper::body::Body as _;
use metastore_grpc::Body;
use metastore_node::{Node, Status};
use metastore_transport::clean_path::redirect_to_clean_path;
use prometheus::{Registry, TextEncoder};
use tokio::sync::watch;

use crate::connection::{ConnectionInfo, RequestBody};
use crate::gateway;
use crate::http_response::{document, error_page, method_not_allowed, not_found};
use crate::interceptor::Interceptor;
use crate::metrics::Metrics;
pub use access::AccessControl;
pub use profile::{Profile, Profiler, profile_page};

/// The content type of the metrics in etcd.
const METRICS: &str = "text/plain; version=0.0.4; charset=utf-8; escaping=underscores";
const JSON: &str = "application/json";
const JSON_UTF8: &str = "application/json; charset=utf-8";

/// The warning for a client whose certificate is ignored.
const CERTIFICATE_IGNORED: &str = "CommonName of client sending a request against gateway will be ignored and not used as expected";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PageSet {
    /// All pages, on the client port.
    All,
    /// Only `/metrics` and the health pages (`--listen-metrics-urls`).
    Metrics,
}

/// What the pages show, and their access control. [`crate::Options`] describes the settings.
pub(crate) struct Pages {
    pub(crate) node: Node,
    pub(crate) status: watch::Receiver<Status>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) registry: Registry,
    pub(crate) access: AccessControl,
    /// Executes the calls of the JSON gateway, if it is enabled.
    pub(crate) gateway: Option<Arc<Interceptor>>,
    pub(crate) users_by_certificate: bool,
    pub(crate) profiles: Option<Arc<dyn Profiler>>,
    pub(crate) command_line: Vec<String>,
    /// Maximum duration of the read of a health check.
    pub(crate) request_timeout: Duration,
}

impl Pages {
    pub(crate) async fn handle_request(
        &self,
        request: Request<RequestBody>,
        pages: PageSet,
        connection_info: ConnectionInfo<'_>,
    ) -> Response<Body> {
        let access = &self.access;
        if pages == PageSet::All
            && !connection_info.secure
            && let Some(rejection) = access.check_host(&request)
        {
            return rejection;
        }
        let is_for_gateway =
            pages == PageSet::All && gateway::is_gateway_path(request.uri().path());
        let gateway = self.gateway.as_ref().filter(|_| is_for_gateway);
        if gateway.is_some() && self.sends_ignored_certificate(connection_info.client) {
            return error_page(StatusCode::BAD_REQUEST, CERTIFICATE_IGNORED);
        }
        let origin = access.allowed_origin(&request);
        let is_head = request.method() == Method::HEAD;
        let mut response = if request.method() == Method::OPTIONS && pages == PageSet::All {
            Response::new(Body::empty())
        } else if let Some(redirect) = redirect_to_clean_path(&request, &self.directories(pages)) {
            redirect.map(Body::document)
        } else if let Some(interceptor) = gateway {
            gateway::handle_request(interceptor, request, connection_info).await
        } else {
            self.page(&request, pages).await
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
    fn directories(&self, pages: PageSet) -> Vec<&'static str> {
        let gateway = self.gateway.as_ref().map(|_| gateway::PATH);
        let profiles = self.profiles.as_ref().map(|_| profile::PATH);
        let directories = gateway.into_iter().chain(profiles);
        directories.filter(|_| pages == PageSet::All).collect()
    }

    async fn page(&self, request: &Request<RequestBody>, pages: PageSet) -> Response<Body> {
        let path = request.uri().path();
        let query = request.uri().query().unwrap_or_default();
        let get = request.method() == Method::GET;
        match (path, pages) {
            ("/metrics", _) => metrics(self, request.headers()).await,
            ("/health", _) if get => health::health(self, query).await,
            ("/version", PageSet::All) if get => document(JSON, version_page(&self.node)),
            ("/debug/vars", PageSet::All) if get => document(JSON_UTF8, vars::page(self)),
            ("/health", _) | ("/version" | "/debug/vars", PageSet::All) => method_not_allowed(),
            _ => match health::checks_at(path) {
                Some(_) if !get => method_not_allowed(),
                Some(checks) => health::run(self, checks, query).await,
                None if pages == PageSet::All => {
                    let profile = profile::page(self, path, query).await;
                    profile.unwrap_or_else(not_found)
                }
                None => not_found(),
            },
        }
    }

    /// Returns whether a client may expect to be authenticated by its certificate: the gateway accepts only tokens.
    fn sends_ignored_certificate(&self, client: Option<&Arc<str>>) -> bool {
        self.users_by_certificate
            && client.is_some_and(|name| !name.is_empty())
            && self.node.view().is_auth_enabled()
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
async fn metrics(pages: &Pages, headers: &HeaderMap) -> Response<Body> {
    let registry = pages.registry.clone();
    let compressed = gzip::is_accepted(headers);
    let text = metastore_blocking::spawn_blocking(move || {
        let text = TextEncoder::new().encode_to_string(&registry.gather())?;
        Ok::<_, prometheus::Error>(if compressed {
            gzip::compress(text.as_bytes())?
        } else {
            text.into_bytes()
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
