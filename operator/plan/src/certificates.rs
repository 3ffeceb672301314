//! Changes to the certificates of a running cluster, and the condition that reports them.

pub mod ca_rotation;
pub mod condition;
pub mod issuer_change;
pub mod tls_rollout;
