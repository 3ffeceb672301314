//! The background tasks of a member, which `start.rs` spawns on every member. Most of them act only
//! while their member is the leader. Each ends when the member stops.

mod auto_compaction;
mod cluster_version;
mod consistency_check;
mod lease_checkpoint;
mod lease_expiry;
mod lessor_updates;

pub(crate) use auto_compaction::{run_periodic_compactor, run_revision_compactor};
pub(crate) use cluster_version::{run_downgrade_monitor, run_version_monitor};
pub(crate) use consistency_check::{initial_check, run_compact_hash_check, run_periodic_check};
pub(crate) use lease_checkpoint::run_lease_checkpointer;
pub(crate) use lease_expiry::run_lease_expiry;
pub(crate) use lessor_updates::run_lessor;
