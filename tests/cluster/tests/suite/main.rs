//! Durability and clusters, end to end; see the crate's documentation. Cases that need root are in [`privileged`].
//!
//! `make soak` runs the ignored cases: those that are long, need the previous release, or limit real time. The names of
//! the last start with `soak_timing_`. All other cases only have deadlines against a hang.

mod backup_command;
mod backups;
mod change_archive;
mod cluster;
mod control_planes;
mod corrupt_files;
mod crashes;
mod damage_while_running;
mod descriptors;
mod etcd_directory;
mod failover;
mod feature_level;
mod frozen_leader;
mod fsync;
mod guards;
mod hanging_sync;
mod huge;
mod identity;
mod invalid_peer_data;
mod joining;
mod large_requests;
mod leases;
mod linearizable;
mod log_corruption;
mod maintenance;
mod members;
mod memory;
mod memory_demand;
mod mistakes;
mod names_and_certificates;
mod offline;
mod one_way;
mod past;
mod privileged;
mod quota_recovery;
mod repair;
mod resources;
mod revision_bump;
mod runbooks;
mod slow;
mod snapshot;
mod switch;
mod unreachable_member_logs;
mod upgrade;
