//! Clients that write, read and swap a few keys, whose responses must be linearizable.

use std::time::Duration;

use anyhow::Result;
use metastore_linearizability::{Registers, Shape};
use metastore_proto::etcdserverpb::kv_client::KvClient;

use super::Context;

/// Runs the clients until they are stopped.
pub(super) async fn run(context: Context, reads_stale_data: bool) -> Result<()> {
    let shape = Shape {
        clients: 4,
        keys: 3,
        max_pause: Duration::from_millis(200),
        request_timeout: Duration::from_secs(5),
        reads_stale_data,
    };
    let endpoints = context.connect();
    let members: Vec<_> = endpoints.channels().map(KvClient::new).collect();
    let registers = Registers::start("register/", &members, shape);
    context.wait_stopped().await;
    let recording = registers.finish().await?;
    context.records.lock().registers = recording;
    Ok(())
}
