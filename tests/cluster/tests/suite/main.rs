//! Durability and clusters, end to end; see the crate's documentation. What is ignored here is long, and run by
//! `make soak`.

mod cluster;
mod crashes;
mod descriptors;
mod disk;
mod etcd_directory;
mod failover;
mod frozen_leader;
mod fsync;
mod huge;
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
mod memory_limit;
mod offline;
mod one_way;
mod power_loss;
mod snapshot;
mod unreachable_member_logs;
mod upgrade;
