//! The building blocks for the connections of a member: URLs, listeners and their limits, TLS,
//! settings of HTTP/2, name resolution, and clients of other clusters. The crate is the counterpart
//! of etcd's `client/pkg/transport`.
//!
//! Guarantees: URLs, certificates and addresses are accepted or rejected as in etcd, with its
//! messages. The crate depends neither on the flags, nor on what is sent over a connection.

pub mod accept;
pub mod access;
pub mod authority_filter;
pub mod clean_path;
pub mod connection_limit;
pub mod dial;
pub mod dns;
pub mod go_errors;
pub mod http2;
pub mod http_response;
pub mod listen;
mod lookup_cache;
pub mod pprof;
pub mod query;
pub mod reload;
pub mod remote;
pub mod stream;
pub mod tls;
pub mod url;
