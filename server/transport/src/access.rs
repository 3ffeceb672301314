//! Access control of the HTTP endpoints: the host names of `--host-whitelist` and the origins of
//! `--cors` (`accessController` in `server/embed/serve.go`). A member applies it to its client
//! ports, also while it waits in a switch.

use std::collections::HashSet;

use bytes::Bytes;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, HOST,
    HeaderMap, HeaderValue, ORIGIN,
};
use http::{Request, Response, StatusCode};

use crate::http_response::http_error;

/// Stands for any host or origin.
const WILDCARD: &str = "*";

#[derive(Debug, Clone)]
pub struct AccessControl {
    /// Allowed host names of requests without TLS; `*` for any.
    pub hosts: HashSet<String>,
    /// Allowed origins of web pages; `*` for any.
    pub origins: HashSet<String>,
}

impl Default for AccessControl {
    /// Allows everything, like the defaults of etcd's flags.
    fn default() -> Self {
        Self {
            hosts: [WILDCARD.to_owned()].into(),
            origins: [WILDCARD.to_owned()].into(),
        }
    }
}

impl AccessControl {
    /// Returns an error response if the host of a request without TLS is not allowed. This
    /// protects against DNS rebinding.
    pub fn check_host<B, R: From<Bytes>>(&self, request: &Request<B>) -> Option<Response<R>> {
        if self.hosts.is_empty() || self.hosts.contains(WILDCARD) {
            return None;
        }

        let header = request
            .headers()
            .get(HOST)
            .and_then(|host| host.to_str().ok());
        let authority = request.uri().authority().map(http::uri::Authority::as_str);
        let host = host_name(header.or(authority).unwrap_or_default());
        if self.hosts.contains(host) {
            return None;
        }

        tracing::warn!(
            host,
            "rejecting HTTP request to prevent DNS rebinding attacks"
        );
        Some(http_error(
            StatusCode::MISDIRECTED_REQUEST,
            &unknown_host(host),
        ))
    }

    pub fn allows_all_origins(&self) -> bool {
        self.origins.contains(WILDCARD)
    }

    /// Returns the value for the header `Access-Control-Allow-Origin`, or `None` if the origin of
    /// the request may not read the response.
    pub fn allowed_origin<B>(&self, request: &Request<B>) -> Option<HeaderValue> {
        if self.allows_all_origins() {
            return Some(HeaderValue::from_static(WILDCARD));
        }
        let origin = request.headers().get(ORIGIN)?;
        self.origins
            .contains(origin.to_str().ok()?)
            .then(|| origin.clone())
    }
}

/// Sets the CORS headers so that only `origin` may read a response. It replaces existing ones,
/// because the response may be forwarded from a member that allows other origins.
pub fn set_allowed_origin(headers: &mut HeaderMap, origin: Option<HeaderValue>) {
    let Some(origin) = origin else {
        headers.remove(ACCESS_CONTROL_ALLOW_METHODS);
        headers.remove(ACCESS_CONTROL_ALLOW_ORIGIN);
        headers.remove(ACCESS_CONTROL_ALLOW_HEADERS);
        return;
    };

    headers.insert(
        ACCESS_CONTROL_ALLOW_METHODS,
        HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE"),
    );
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(
        ACCESS_CONTROL_ALLOW_HEADERS,
        HeaderValue::from_static("accept, content-type, authorization"),
    );
}

/// Returns the host of a `Host` header without its port, and without the brackets of an IPv6
/// address.
fn host_name(host: &str) -> &str {
    if let Some((address, _)) = host.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        return address;
    }
    host.rsplit_once(':').map_or(host, |(name, _)| name)
}

/// Returns etcd's text for a rejected host.
fn unknown_host(host: &str) -> String {
    format!(
        "\netcd received your request, but the Host header was unrecognized.\n\n\
         To fix this, choose one of the following options:\n\
         - Enable TLS, then any HTTPS request will be allowed.\n\
         - Add the hostname you want to use to the whitelist in settings.\n  \
         - e.g. etcd --host-whitelist {host:?}\n\n\
         This requirement has been added to help prevent \"DNS Rebinding\" attacks (CVE-2018-5702).\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(host: &str) -> Request<()> {
        Request::builder()
            .header(HOST, host)
            .body(())
            .expect("valid")
    }

    fn rejection(access: &AccessControl, host: &str) -> Option<StatusCode> {
        let response: Response<Bytes> = access.check_host(&request(host))?;
        Some(response.status())
    }

    #[test]
    fn by_default_all_origins_and_hosts_are_allowed() {
        let access = AccessControl::default();
        assert_eq!(rejection(&access, "evil.example:2379"), None);
        assert_eq!(
            access.allowed_origin(&request("x")),
            Some(HeaderValue::from_static("*"))
        );
    }

    #[test]
    fn rejects_hosts_that_are_not_listed() {
        let access = AccessControl {
            hosts: ["etcd.example".to_owned(), "::1".to_owned()].into(),
            ..AccessControl::default()
        };
        assert_eq!(rejection(&access, "etcd.example:2379"), None);
        assert_eq!(rejection(&access, "[::1]:2379"), None);
        assert_eq!(
            rejection(&access, "evil.example:2379"),
            Some(StatusCode::MISDIRECTED_REQUEST)
        );
    }

    #[test]
    fn rejects_origins_that_are_not_listed() {
        let access = AccessControl {
            origins: ["https://good.example".to_owned()].into(),
            ..AccessControl::default()
        };
        let from = |origin: &str| {
            let request = Request::builder()
                .header(ORIGIN, origin)
                .body(())
                .expect("valid");
            access.allowed_origin(&request)
        };
        assert_eq!(
            from("https://good.example"),
            Some(HeaderValue::from_static("https://good.example"))
        );
        assert_eq!(from("https://evil.example"), None);
    }
}
