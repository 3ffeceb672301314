//! The client API: etcd's gRPC services and HTTP endpoints on the client port.
//!
//! Guarantees: messages, codes, headers, endpoints and metric names are the same as in etcd 3.7.
//! This crate validates requests, calls the member (`metastore-node`) and encodes the responses; it
//! makes no decisions about data.
//!
//! The server creates one [`ClientApi`], and serves it on each [`ClientListener`]. A request passes
//! through these modules:
//!
//! ```text
//! serve ─► gRPC ────────────► interceptor ─► services ─► the member
//!      └─► http ─► gateway ─► interceptor
//! ```
//!
//! The table in `rpc` has one row for each method, which names its handler and its permission.

mod caller;
mod check;
mod client_api;
mod clients;
mod connection;
mod damage;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod gateway;
mod http;
mod interceptor;
mod metrics;
mod read_only;
mod response_budget;
mod rpc;
mod serve;
mod services;
mod slow_log;
mod token;
mod trace;
mod unary_response;

pub use self::http::AccessControl;
pub use client_api::{ClientApi, Options};
pub use metrics::Feature;
pub use serve::{
    ClientListener, ConnectionOptions, Listener, ListenerRole, TlsSource, serve_stream,
};
pub use services::ReadPeerUrls;
pub use token::{TokenClaims, TokenProvider, TokenSigner};
pub use trace::RequestTracer;
