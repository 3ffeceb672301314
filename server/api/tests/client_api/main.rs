//! Tests the client API of a real member through its port.

mod connections;
mod consistent_reads;
mod fixture;
mod metrics;
mod permissions;
mod quotas;
mod requests;
mod responses;
mod services;
mod snapshots;
mod trace;
mod usage;
