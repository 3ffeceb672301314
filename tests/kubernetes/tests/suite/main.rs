//! Cases of the operator on a real Kubernetes; see the crate's documentation.

mod alerts;
mod backup;
mod ca_rotation;
mod cert_manager;
mod certificate_renewal;
mod charts;
mod copied_volumes;
mod corrupt_member;
mod crd_validation;
mod customization;
mod damaged_member;
mod evictions;
mod gitops;
mod halted_member;
mod ip_families;
mod issuer_change;
mod jobs;
mod kubectl_plugin;
mod leader_zone;
mod maintenance;
mod manual_changes;
mod migration_from_etcd;
mod mistakes;
mod network_partition;
mod pod_security;
mod quorum_recovery;
mod quotas;
mod restart;
mod rolling_update;
mod scaling;
mod serial;
mod spec_changes;
mod tasks;
mod tls;
mod tls_rollout;
mod user_provided_certificates;
mod users;

use std::time::Duration;

/// Timeout for the start of three members, and for the replacement of one.
const TIMEOUT: Duration = Duration::from_secs(300);
