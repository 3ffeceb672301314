//! Keys and certificates for the controllers: generating them, the operator's CAs and their
//! rotation, and TLS handshakes that check which certificates a member accepts. Nothing here sends
//! a request to the API server.

mod ca;
mod issue;
mod leaf;
mod probe;
mod validity;

pub(crate) use ca::Ca;
#[cfg(test)]
pub(crate) use issue::issue_ca;
pub(crate) use issue::{PemKeyPair, Subject, common_name, issue_leaf, not_after};
pub(crate) use leaf::{NAMES_ANNOTATION, TLS_SECRET_TYPE, is_still_valid, new_certificate};
#[cfg(test)]
pub(crate) use probe::provider;
pub(crate) use probe::{TlsProber, client_config, host_and_port};
pub(crate) use validity::{merge_certificates, share_certificate, validities};
