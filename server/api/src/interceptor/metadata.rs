//! Parses the gRPC metadata in the headers of a request. The interceptor does this once at the
//! start of each call.

use std::time::Duration;

use http::{HeaderMap, HeaderValue};
use metastore_grpc::{Encoding, parse_timeout};
use metastore_proto::REQUIRE_AUTH_KEY;

use crate::error::{self, RpcError};

/// The metadata that etcd's clients send (`api/v3rpc/rpctypes/md.go`), parsed in one pass.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Metadata<'a> {
    /// `grpc-timeout`: the time that the client waits, starting when the request is received.
    pub(crate) timeout: Option<Duration>,
    /// `hasleader: true`: the call is rejected or cancelled while there is no leader.
    pub(crate) requires_leader: bool,
    /// [`REQUIRE_AUTH_KEY`]: the call is rejected or cancelled while authentication is disabled.
    pub(crate) requires_auth: bool,
    /// `client-api-version`: the version of the client, `unknown` if missing.
    pub(crate) client_version: &'a str,
    /// `token`, or else `authorization`: the token that identifies the user (`AuthInfoFromCtx` in
    /// etcd's `server/auth/store.go`).
    pub(crate) token: Option<&'a HeaderValue>,
    /// `grpc-encoding`: how the messages are compressed.
    pub(crate) encoding: Encoding,
    /// `grpcgateway-accept`: a gateway forwards the request, so the certificate does not belong to
    /// the user (CVE-2018-16886).
    pub(crate) from_gateway: bool,
}

impl<'a> Metadata<'a> {
    /// Parses the headers of a gRPC request.
    pub(crate) fn read(headers: &'a HeaderMap) -> Result<Self, RpcError> {
        let mut metadata = Self {
            timeout: None,
            requires_leader: false,
            requires_auth: false,
            client_version: "unknown",
            token: None,
            encoding: Encoding::Identity,
            from_gateway: false,
        };

        let mut authorization = None;
        // There are few headers, so comparing each one is faster than hashing the names.
        for (name, value) in headers {
            match name.as_str() {
                "grpc-timeout" => metadata.timeout = Some(parse_timeout(value.as_bytes())?),
                "grpc-encoding" => metadata.encoding = Encoding::parse(value)?,
                "hasleader" => metadata.requires_leader = value == "true",
                REQUIRE_AUTH_KEY => metadata.requires_auth = true,
                "client-api-version" => metadata.client_version = text(value)?,
                "token" => metadata.token = metadata.token.or(Some(value)),
                "grpcgateway-accept" => metadata.from_gateway = true,
                "authorization" => authorization = authorization.or(Some(value)),
                _ => {}
            }
        }

        metadata.token = metadata.token.or(authorization);
        Ok(metadata)
    }
}

fn text(value: &HeaderValue) -> Result<&str, RpcError> {
    std::str::from_utf8(value.as_bytes()).map_err(|_| error::INVALID_CLIENT_API_VERSION)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &'static [u8])]) -> HeaderMap {
        let value = |value| HeaderValue::from_bytes(value).expect("valid");
        let pairs = pairs
            .iter()
            .map(|(name, text)| (http::HeaderName::from_static(name), value(text)));
        pairs.collect()
    }

    #[test]
    fn parses_the_metadata_of_a_client() {
        let headers = headers(&[
            ("te", b"trailers"),
            ("grpc-timeout", b"7S"),
            ("hasleader", b"true"),
            ("client-api-version", b"3.7"),
        ]);
        let metadata = Metadata::read(&headers).expect("valid");
        assert_eq!(metadata.timeout, Some(Duration::from_secs(7)));
        assert_eq!(
            (metadata.requires_leader, metadata.client_version),
            (true, "3.7")
        );
    }

    #[test]
    fn accepts_requests_without_metadata() {
        let headers = HeaderMap::new();
        let metadata = Metadata::read(&headers).expect("valid");
        assert_eq!(metadata.timeout, None);
        assert_eq!(
            (metadata.requires_leader, metadata.client_version),
            (false, "unknown")
        );
    }

    #[test]
    fn falls_back_to_the_authorization_header() {
        let token = |headers: &HeaderMap| {
            let metadata = Metadata::read(headers).expect("valid");
            metadata.token.map(|value| value.as_bytes().to_vec())
        };
        let both = headers(&[("authorization", b"one"), ("token", b"two")]);
        assert_eq!(token(&both), Some(b"two".to_vec()));
        let one = headers(&[("authorization", b"one")]);
        assert_eq!(token(&one), Some(b"one".to_vec()));
    }

    #[test]
    fn detects_gateways() {
        let from_gateway =
            |headers: &HeaderMap| Metadata::read(headers).expect("valid").from_gateway;
        assert!(from_gateway(&headers(&[("grpcgateway-accept", b"*/*")])));
        assert!(!from_gateway(&headers(&[("accept", b"*/*")])));
    }

    #[test]
    fn rejects_versions_that_are_not_text() {
        let headers = headers(&[("client-api-version", b"\xff")]);
        assert_eq!(
            Metadata::read(&headers).expect_err("no text"),
            error::INVALID_CLIENT_API_VERSION
        );
    }
}
