//! Clients that record the revisions of responses, also those of reads that are not linearizable.

use std::time::Duration;

use anyhow::Result;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::{PutRequest, RangeRequest, ResponseHeader};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tonic::transport::Channel;

use super::Context;
use super::endpoints::{REQUEST_TIMEOUT, RETRY_INTERVAL};
use crate::checks::revisions::Response;
use crate::virtual_time::elapsed;

const CLIENTS: usize = 3;
const KEY: &str = "reader";
/// The maximum pause after a response.
const MAX_PAUSE: Duration = Duration::from_millis(300);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Write,
    LinearizableRead,
    SerializableRead,
}

pub(super) fn start(context: &Context, clients: &mut JoinSet<Result<()>>) {
    for _ in 0..CLIENTS {
        clients.spawn(run(context.clone()));
    }
}

async fn run(context: Context) -> Result<()> {
    let endpoints = context.connect();
    while !context.is_stopped() {
        let connection = endpoints.connection();
        let kind = match rand::random_range(0..4) {
            0 => Kind::Write,
            1 => Kind::LinearizableRead,
            _ => Kind::SerializableRead,
        };
        let (id, begin) = (connection.id(), elapsed());
        let response = timeout(REQUEST_TIMEOUT, send(connection.channel.clone(), kind)).await;
        let Ok(Ok(Some(header))) = response else {
            sleep(RETRY_INTERVAL).await;
            continue;
        };
        context.records.lock().responses.push(Response {
            begin,
            end: elapsed(),
            revision: header.revision,
            is_linearizable: kind != Kind::SerializableRead,
            connection: (connection.id() == id).then_some(id),
        });
        sleep(rand::random_range(Duration::ZERO..MAX_PAUSE)).await;
    }
    Ok(())
}

/// Sends a request, and returns the header of its response.
async fn send(channel: Channel, kind: Kind) -> Result<Option<ResponseHeader>, Status> {
    let mut client = KvClient::new(channel);
    if kind == Kind::Write {
        let request = PutRequest {
            key: KEY.into(),
            ..PutRequest::default()
        };
        return Ok(client.put(request).await?.into_inner().header);
    }
    let request = RangeRequest {
        key: KEY.into(),
        serializable: kind == Kind::SerializableRead,
        ..RangeRequest::default()
    };
    Ok(client.range(request).await?.into_inner().header)
}
