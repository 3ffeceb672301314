//! The HTTP endpoints on the client port: health, version, metrics and variables, with the same
//! content as in etcd (`server/etcdserver/api/etcdhttp`).
//!
//! A connection passes each request that is not gRPC to [`Endpoints::handle_request`], which also
//! leads to the JSON gateway and to the profiles.

#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod gzip;
mod health;
mod vars;

use std::sync::Arc;

use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, HeaderMap, HeaderValue};
use http::{Method, Request, Response, StatusCode};
use hyper::body::Body as _;
use metastore_grpc::Body;
use metastore_metrics::Collect;
use metastore_node::Node;
use metastore_transport::access::set_allowed_origin;
use metastore_transport::clean_path::redirect_to_clean_path;
use metastore_transport::http_response::{document, http_error, method_not_allowed, not_found};
use metastore_transport::pprof::{self, Profiler};

use crate::connection::{ConnectionInfo, RequestBody};
use crate::gateway;
use crate::interceptor::Interceptor;
use crate::metrics::Exporter;
pub(crate) use health::MemberHealth;
pub use metastore_transport::access::AccessControl;

/// The content type of the metrics in etcd.
const METRICS: &str = "text/plain; version=0.0.4; charset=utf-8; escaping=underscores";
const JSON: &str = "application/json";
const JSON_UTF8: &str = "application/json; charset=utf-8";

/// etcd's error for a request to the gateway whose client certificate would be ignored.
const CERTIFICATE_IGNORED: &str = "CommonName of client sending a request against gateway will be ignored and not used as expected";

/// The endpoints that a listener serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EndpointSet {
    /// All endpoints, on the client port.
    All,
    /// Only `/metrics` and the health endpoints (`--listen-metrics-urls`).
    Metrics,
}

/// The state and the access control of the endpoints. [`crate::Options`] describes the settings.
pub(crate) struct Endpoints {
    pub(crate) node: Node,
    pub(crate) health: MemberHealth,
    pub(crate) exporter: Arc<Exporter>,
    pub(crate) access: AccessControl,
    /// Executes the calls of the JSON gateway, if it is enabled.
    pub(crate) gateway: Option<Arc<Interceptor>>,
    pub(crate) users_by_certificate: bool,
    pub(crate) profiles: Option<Arc<dyn Profiler>>,
    pub(crate) command_line: Vec<String>,
}

impl Endpoints {
    /// Responds to a request on a listener that serves the endpoints `served`.
    pub(crate) async fn handle_request(
        &self,
        request: Request<RequestBody>,
        served: EndpointSet,
        connection_info: ConnectionInfo<'_>,
    ) -> Response<Body> {
        let access = &self.access;
        // Without TLS, only the allowed hosts are served. This protects against DNS rebinding.
        if served == EndpointSet::All
            && !connection_info.secure
            && let Some(rejection) = access.check_host(&request)
        {
            return rejection;
        }

        let is_for_gateway =
            served == EndpointSet::All && gateway::is_gateway_path(request.uri().path());
        let gateway = self.gateway.as_ref().filter(|_| is_for_gateway);
        if gateway.is_some() && self.sends_ignored_certificate(connection_info.client) {
            return http_error(StatusCode::BAD_REQUEST, CERTIFICATE_IGNORED);
        }

        let origin = access.allowed_origin(&request);
        let is_head = request.method() == Method::HEAD;
        // `OPTIONS` is a browser's preflight request, which needs only the headers for CORS that
        // are added below.
        let mut response = if request.method() == Method::OPTIONS && served == EndpointSet::All {
            Response::new(Body::empty())
        } else if let Some(redirect) = redirect_to_clean_path(&request, &self.directories(served)) {
            redirect.map(Body::document)
        } else if let Some(interceptor) = gateway {
            gateway::handle_request(interceptor, request, connection_info).await
        } else {
            self.respond(&request, served).await
        };

        if served == EndpointSet::All {
            set_allowed_origin(response.headers_mut(), origin);
        }
        if is_head {
            let length = response.body().size_hint().exact().unwrap_or_default();
            response.headers_mut().insert(CONTENT_LENGTH, length.into());
            *response.body_mut() = Body::empty();
        }
        response
    }

    /// Returns the paths that have endpoints below them. A request for such a path without its
    /// final slash is redirected to the path with the slash.
    fn directories(&self, served: EndpointSet) -> Vec<&'static str> {
        let gateway = self.gateway.as_ref().map(|_| gateway::PATH);
        let profiles = self.profiles.as_ref().map(|_| pprof::PATH);
        let directories = gateway.into_iter().chain(profiles);
        directories.filter(|_| served == EndpointSet::All).collect()
    }

    /// Responds to a request for any endpoint other than the gateway.
    async fn respond(&self, request: &Request<RequestBody>, served: EndpointSet) -> Response<Body> {
        let path = request.uri().path();
        let query = request.uri().query().unwrap_or_default();
        let get = request.method() == Method::GET;

        match (path, served) {
            ("/metrics", _) => metrics(self, request.headers()).await,
            ("/health", _) if get => health::health(&self.health, query).await,
            ("/version", EndpointSet::All) if get => document(JSON, self.node.versions_json()),
            ("/debug/vars", EndpointSet::All) if get => {
                document(JSON_UTF8, vars::to_json(&self.node, &self.command_line))
            }
            ("/health", _) | ("/version" | "/debug/vars", EndpointSet::All) => method_not_allowed(),
            _ => match health::checks_at(path) {
                Some(_) if !get => method_not_allowed(),
                Some(checks) => health::run(&self.health, checks, query).await,
                None if let (Some(profiler), EndpointSet::All) = (&self.profiles, served) => {
                    let profile = pprof::respond(&**profiler, &self.command_line, path, query);
                    profile.await.unwrap_or_else(not_found)
                }
                None => not_found(),
            },
        }
    }

    /// Returns whether a client may expect to be authenticated by its certificate, whose common
    /// name is `client`. The gateway cannot do that, because it accepts only tokens.
    fn sends_ignored_certificate(&self, client: Option<&Arc<str>>) -> bool {
        self.users_by_certificate
            && client.is_some_and(|name| !name.is_empty())
            && self.node.view().is_auth_enabled()
    }
}

/// Responds to `/metrics`. The metrics are collected on a thread for blocking work, because some of
/// them are read from the kernel and the engine.
async fn metrics(endpoints: &Endpoints, headers: &HeaderMap) -> Response<Body> {
    let exporter = endpoints.exporter.clone();
    let compressed = gzip::is_accepted(headers);
    let text = metastore_blocking::spawn_blocking(move || {
        let text = exporter.scrape().to_sorted_text();
        if compressed {
            gzip::compress(text.as_bytes())
        } else {
            Ok(text.into_bytes())
        }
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
        Ok(Err(error)) => http_error(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()),
        Err(error) => http_error(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()),
    }
}
