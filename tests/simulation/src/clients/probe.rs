//! Writes and reads through one member, which show that it serves clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, PutRequest, RangeRequest,
};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};
use tonic::Status;
use tonic::transport::Channel;

use super::endpoints::{Connection, RETRY_INTERVAL};
use crate::address::Address;
use crate::network::Network;

/// Writes and reads through a member until both succeed. Then the result becomes true.
pub(crate) fn start(network: &Network, runtime: &Handle, member: Address) -> Arc<AtomicBool> {
    start_with_value(network, runtime, member, 0)
}

/// As [`start`], with a value of this size.
pub(crate) fn start_with_value(
    network: &Network,
    runtime: &Handle,
    member: Address,
    value_bytes: usize,
) -> Arc<AtomicBool> {
    let has_responded = Arc::new(AtomicBool::new(false));
    let (network, result) = (network.clone(), has_responded.clone());
    runtime.spawn(async move {
        let connection = Connection::new(&network, vec![member]);
        while let Err(status) = write_and_read(&connection.channel, member, value_bytes).await {
            tracing::info!(%status, member, "a member does not serve clients");
            sleep(RETRY_INTERVAL).await;
        }
        result.store(true, Relaxed);
    });
    has_responded
}

/// Writes, reads and renews a lease through a member for `time`. Returns the number of responses, or the first error.
pub(crate) async fn repeat(
    network: Network,
    member: Address,
    value_bytes: usize,
    time: Duration,
) -> Result<usize, Status> {
    let (channel, end) = (
        Connection::new(&network, vec![member]).channel,
        Instant::now() + time,
    );
    let mut leases = LeaseClient::new(channel.clone());
    let grant = LeaseGrantRequest { ttl: 86_400, id: 0 };
    let id = leases.lease_grant(grant).await?.into_inner().id;
    let mut responses = 1;
    while Instant::now() < end {
        write_and_read(&channel, member, value_bytes).await?;
        let renewal = leases.lease_keep_alive(tokio_stream::once(LeaseKeepAliveRequest { id }));
        let renewed = renewal.await?.into_inner().message().await?;
        if renewed.is_none_or(|renewed| renewed.ttl == 0) {
            return Err(Status::data_loss("the lease is missing"));
        }
        responses += 3;
    }
    Ok(responses)
}

async fn write_and_read(
    channel: &Channel,
    member: Address,
    value_bytes: usize,
) -> Result<(), Status> {
    let key = format!("probe/{member}");
    let mut client = KvClient::new(channel.clone());
    let write = PutRequest {
        key: key.clone().into(),
        value: vec![0; value_bytes].into(),
        ..PutRequest::default()
    };
    client.put(write).await?;
    let read = RangeRequest {
        key: key.into(),
        ..RangeRequest::default()
    };
    match client.range(read).await?.into_inner().count {
        1 => Ok(()),
        _ => Err(Status::data_loss("the key is missing")),
    }
}
