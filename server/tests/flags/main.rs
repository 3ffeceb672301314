//! Flags that only MetaStore has, flags whose effect is visible in its files, and flags that need a cluster of three.
//! `src/flag/flag_tests.rs` names the test of each flag.

mod auth;
mod client_commands;
mod cluster;
mod disk;
mod password_port;
mod profiles;
mod quotas;
mod reclaimable;
mod requests;
mod secrets;
mod status;
mod tls;

use metastore_harness::{Engine, Spec, Target};

/// Returns the specification of a single member with these flags.
fn member(engine: Engine, flags: &[&str]) -> Spec {
    Spec::new(Target::MetaStore(engine), 1).with_flags(flags.iter().copied())
}

/// Returns the specification of three members with the memory engine and these flags.
fn three_members(flags: &[&str]) -> Spec {
    Spec::new(Target::MetaStore(Engine::Memory), 3).with_flags(flags.iter().copied())
}
