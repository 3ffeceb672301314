//! Decides how the certificates of a running cluster change: when a CA is replaced, when the
//! cluster moves to another issuer, and when TLS is enabled. `condition` reports these changes in
//! the cluster's status.

pub mod ca_rotation;
pub mod condition;
pub mod issuer_change;
pub mod tls_rollout;
