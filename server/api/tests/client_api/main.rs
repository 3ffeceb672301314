//! Tests the client API of a real member through its port.

mod connections;
mod fixture;
mod permissions;
mod services;
mod snapshots;
mod trace;
