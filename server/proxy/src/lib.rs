//! The gRPC proxy: a stateless process between clients and members, the counterpart of etcd's
//! `server/proxy/grpcproxy`. The subcommand `grpc-proxy` starts a [`Proxy`] and serves its routes.
//!
//! Guarantees: clients get the responses of the members, except that serializable reads may come
//! from a cache. Watches and lease renewals of several clients are combined. All queues and caches
//! are limited. The crate does not depend on raft or the engine.

mod cache;
mod call_metrics;
mod caller;
mod cluster;
mod forward;
mod kv;
mod leader;
mod lease;
mod member_channel;
mod metrics;
mod namespace;
mod pages;
mod proxy;
mod registry;
mod renewals;
mod request_check;
mod status;
mod watch;

pub use member_channel::MemberAccess;
pub use proxy::{Options, Proxy};
pub use registry::Registration;

/// The entry points through which the fuzzer feeds mutated input to the decoders of this crate.
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing {
    pub use crate::registry::fuzzing::REGISTRY;
    pub use crate::request_check::fuzzing::REQUESTS;
}
