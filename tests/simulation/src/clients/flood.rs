//! Clients that reach the limits of the members: one fills the store again and again, and one reads large lists.

use std::time::Duration;

use anyhow::Result;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::{RangeRequest, RangeResponse};
use metastore_proto::requests::{delete_range, put, range};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tonic::transport::Channel;
use tonic::{Response, Status};

use super::Context;
use super::endpoints::{Endpoints, RETRY_INTERVAL};
use crate::checks::lists::List;
use crate::checks::writes::{Rejection, Write};
use crate::small_limits::GROUPS;

const VALUE_BYTES: usize = 120 << 10;

/// The range of all groups.
const FROM: &str = "flood1";
const TO: &str = "flood4";
/// Number of keys in a group. Few, so that some puts are updates.
const KEYS: u32 = 16;
const MAX_WRITE_PAUSE: Duration = Duration::from_secs(2);
const MAX_LIST_PAUSE: Duration = Duration::from_secs(10);

pub(super) fn start(context: &Context, clients: &mut JoinSet<Result<()>>) {
    clients.spawn(write(context.clone()));
    clients.spawn(read(context.clone()));
}

/// Fills all groups, and deletes them at once, so that the other clients can create keys.
async fn write(context: Context) -> Result<()> {
    let endpoints = context.connect();
    while !context.is_stopped() {
        for group in GROUPS {
            fill(&context, &endpoints, group).await;
        }
        let deleted = endpoints.send_until_executed(|channel| async move {
            let mut client = KvClient::new(channel);
            client.delete_range(delete_range(FROM, TO)).await
        });
        deleted.await?;
    }
    Ok(())
}

/// Puts keys of a group until a quota rejects one.
async fn fill(context: &Context, endpoints: &Endpoints, group: &str) {
    while pause(context, MAX_WRITE_PAUSE).await {
        let key = format!("{group}{}", rand::random_range(0..KEYS));
        let id = rand::random::<u64>().to_string();
        let mut value = vec![b'.'; VALUE_BYTES];
        value[..id.len()].copy_from_slice(id.as_bytes());
        let request = put(key.clone(), value);
        let sent = endpoints.send(|channel| async { KvClient::new(channel).put(request).await });
        match sent.await {
            Ok(response) => {
                let revision = response.header.map_or(0, |header| header.revision);
                context.records.lock().writes.push(Write { key, revision });
            }
            Err(status) if is_rejected_by_quota(&status) => {
                tracing::info!(reason = %status.message(), "a write is rejected");
                let rejection = Rejection { key, id };
                return context.records.lock().rejections.push(rejection);
            }
            Err(_) => sleep(RETRY_INTERVAL).await,
        }
    }
}

fn is_rejected_by_quota(status: &Status) -> bool {
    let message = status.message();
    message.starts_with("etcdserver: quota of prefix") || message.ends_with("space exceeded")
}

/// Returns whether the client continues after a random pause.
async fn pause(context: &Context, max: Duration) -> bool {
    tokio::select! {
        () = context.wait_stopped() => {}
        () = sleep(rand::random_range(Duration::ZERO..max)) => {}
    }
    !context.is_stopped()
}

/// Reads all groups twice at the same time from one member, so that one response waits for the memory of the other.
async fn read(context: Context) -> Result<()> {
    let endpoints = context.connect();
    while pause(&context, MAX_LIST_PAUSE).await {
        let lists = endpoints.send(|channel| async move {
            let mut client = KvClient::new(channel.clone());
            let whole = client.range(range(FROM, TO));
            let (whole, merged) = tokio::try_join!(whole, read_stream(channel, range(FROM, TO)))?;
            Ok(Response::new([whole.into_inner(), merged]))
        });
        let lists = lists.await.into_iter().flatten().map(|response| List {
            key: FROM.to_owned(),
            range_end: TO.to_owned(),
            revision: response.header.map_or(0, |header| header.revision),
            kvs: response.kvs,
        });
        context.records.lock().lists.extend(lists);
    }
    Ok(())
}

/// Returns the merged parts of a streamed range.
async fn read_stream(channel: Channel, request: RangeRequest) -> Result<RangeResponse, Status> {
    let mut client = KvClient::new(channel);
    let mut parts = client.range_stream(request).await?.into_inner();
    let mut merged = RangeResponse::default();
    while let Some(part) = parts.message().await? {
        let part = part.range_response.unwrap_or_default();
        merged.header = part.header;
        merged.kvs.extend(part.kvs);
    }
    Ok(merged)
}
