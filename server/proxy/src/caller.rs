//! Carries a client's identity and options from the proxy to the members.
//!
//! The proxy authenticates no client itself. A service that passes one request on uses
//! [`forwarded`]. Watches, renewals and the cache work for several clients at once, and use a
//! [`Caller`] to keep apart the clients with different tokens.

use tonic::Request;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};

/// The metadata with which a request requires a leader.
pub(crate) const REQUIRE_LEADER: &str = "hasleader";
/// The forwarded metadata of a request: its token, whether it requires a leader, and its timeout.
pub(crate) const FORWARDED_METADATA: [&str; 3] = ["token", REQUIRE_LEADER, "grpc-timeout"];

/// Creates the request for a member from the message and the metadata of a client's request.
pub(crate) fn forwarded<T>(metadata: &MetadataMap, message: T) -> Request<T> {
    let mut request = Request::new(message);
    for name in FORWARDED_METADATA {
        if let Some(value) = metadata.get(name) {
            request.metadata_mut().insert(name, value.clone());
        }
    }
    request
}

/// The user on whose behalf the proxy sends requests of its own, identified by its token. The
/// default has no token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Caller {
    token: Option<MetadataValue<Ascii>>,
}

impl Caller {
    /// Returns the client that has sent the metadata.
    pub(crate) fn new(metadata: &MetadataMap) -> Self {
        Self {
            token: metadata.get("token").cloned(),
        }
    }

    #[cfg(test)]
    pub(crate) fn with_token(token: &'static str) -> Self {
        Self {
            token: Some(MetadataValue::from_static(token)),
        }
    }

    /// Creates a request with this caller's token. The request requires a leader: it fails at a
    /// member without one, so that the proxy switches to another member.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = self.local_request(message);
        let metadata = request.metadata_mut();
        metadata.insert(REQUIRE_LEADER, MetadataValue::from_static("true"));
        request
    }

    /// Creates a request with this caller's token. A member executes it even if it has no leader.
    pub(crate) fn local_request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.clone());
        }
        request
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_metadata_is_forwarded() {
        let mut metadata = MetadataMap::new();
        for name in ["token", "hasleader", "x-other"] {
            metadata.insert(name, MetadataValue::from_static("true"));
        }
        let request = forwarded(&metadata, ());
        assert_eq!(request.metadata().len(), 2);
        assert!(request.metadata().get("x-other").is_none());
        let request = Caller::new(&metadata).request(());
        assert_eq!(request.metadata().get("token"), metadata.get("token"));
    }
}
