//! The settings with which the proxy connects to the members. The subcommand `grpc-proxy` derives
//! them from its flags, and each pool of connections applies them.

use std::time::Duration;

use metastore_transport::tls::PeerClientTls;

/// How the proxy reaches the members.
#[derive(Clone, Default)]
pub struct MemberAccess {
    /// The client endpoints of the members, as URLs or as `host:port`.
    pub endpoints: Vec<String>,
    /// TLS for the connections to the members, if it is configured.
    pub tls: Option<PeerClientTls>,
    /// Idle time after which a ping is sent; `None` for the default.
    pub keepalive_time: Option<Duration>,
    pub keepalive_timeout: Duration,
    /// Whether pings are sent while no request is in progress.
    pub pings_while_idle: bool,
    /// Whether the proxy asks the members to refuse its calls as long as authentication is
    /// disabled. The operator's password port needs this. etcd and earlier versions of this server
    /// ignore that demand.
    pub requires_auth: bool,
}
