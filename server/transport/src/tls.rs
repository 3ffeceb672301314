//! TLS for the client port, the peer port and outgoing connections, configured by etcd's flags.
//! [`ServerTls`] serves a listener, and [`PeerClientTls`] connects to a server.
//!
//! The module follows etcd's rules: setting a trusted CA makes client certificates mandatory, even
//! without `--client-cert-auth`, and revoked certificates, names and hosts are checked as in
//! `client/pkg/transport`. Unlike in etcd, outgoing connections consult the revocation list, too.
//!
//! All files, certificates **and CAs**, are reloaded when they change, and the next handshake uses
//! them. If the new files are invalid, the old ones stay in use and a warning is logged.

mod alert;
pub mod cipher;
mod client;
mod error;
mod extensions;
mod files;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod handshake;
#[cfg(test)]
mod handshake_tests;
mod hostname;
mod names;
mod options;
mod passthrough;
mod path;
#[cfg(test)]
mod path_tests;
pub mod pem;
mod san;
mod self_signed;
mod server;
mod signature;
mod system;
mod verify;
mod x509;

pub use client::PeerClientTls;
pub use error::Error;
pub use handshake::{HANDSHAKE_TIMEOUT, handshake_text, with_handshake_text};
pub use hostname::verify_same_hosts;
pub use names::common_name;
pub use options::{TlsOptions, Version};
pub use server::{EndpointKind, ServerTls};
