//! Flags that only MetaStore has, flags whose effect is visible in its files, and flags that need a cluster of three.
//! `src/flag/flag_tests.rs` names the test of each flag.

mod auth;
mod cluster;
mod disk;
mod profiles;
mod requests;
mod secrets;
mod tls;

use anyhow::{Context, Result};
use metastore_harness::{Clients, Cluster, Engine, Spec, Target};
use metastore_proto::etcdserverpb::{PutRequest, RangeRequest};

/// Returns the specification of a single member with these flags.
fn member(engine: Engine, flags: &[&str]) -> Spec {
    Spec::new(Target::MetaStore(engine), 1).with_flags(flags.iter().copied())
}

fn run(test: impl Future<Output = Result<()>>) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("a runtime")?;
    runtime.block_on(test)
}

async fn clients(cluster: &Cluster) -> Result<Clients> {
    cluster.clients(0).await
}

fn put(key: impl Into<String>, value: Vec<u8>) -> PutRequest {
    PutRequest {
        key: key.into().into_bytes().into(),
        value: value.into(),
        ..PutRequest::default()
    }
}

fn get(key: &str) -> RangeRequest {
    RangeRequest {
        key: key.to_owned().into_bytes().into(),
        ..RangeRequest::default()
    }
}
