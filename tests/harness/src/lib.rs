//! Starts real members as child processes, for tests: etcd 3.7 and MetaStore alike.
//!
//! Guarantees: a member serves clients when `start` returns, errors contain the end of its log, no process survives the
//! test, and no two running tests share a port. Tests wait for events, such as a line of the log, until a deadline.

pub mod certificate;
mod client;
mod cluster;
mod codec;
mod collector;
mod handshake;
mod http;
mod identity;
mod idle;
mod member;
mod metrics;
mod name_server;
mod paths;
mod ports;
mod process;
pub mod requests;
mod seed;
mod statistics;
mod terminal;
mod tls;
mod wait;

pub use client::{Clients, connect, connect_tls};
pub use cluster::{Cluster, Spec, TOKEN};
pub use codec::BytesCodec;
pub use collector::Collector;
pub use handshake::{
    TlsClientOptions, TlsResponse, accept_client_name, common_name, exchange, get_over_http2,
    get_over_tls, is_accepted, provider, send, server_certificate, validity_days,
};
pub use http::{HttpResponse, begin_post, first_lines, get, normalize_json, post, request};
pub use identity::{cluster_id, member_id};
pub use idle::idle_connections;
pub use member::{Engine, Member, Target};
pub use metrics::Metrics;
pub use name_server::{NameServer, NameServerFault, in_network_namespace};
pub use paths::{
    binary_of_release, cache_directory, metastore_binary, reference_binary, released_binary,
};
pub use ports::Port;
pub use process::{Exit, Process};
pub use rustix::process::Signal;
pub use seed::seed;
pub use statistics::{median, median_and_range};
pub use terminal::Terminal;
pub use tls::{CertificateAuthority, Identity};
pub use wait::{eventually, retry};
