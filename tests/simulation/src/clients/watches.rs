//! Clients that watch keys with different options, and one that changes these keys.

use std::time::Duration;

use anyhow::Result;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::watch_create_request::FilterType;
use metastore_proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RequestOp, TxnRequest, WatchCreateRequest,
};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Context;
use super::endpoints::RETRY_INTERVAL;
use super::watch_stream::{End, follow};
use crate::checks::watches::Watch;

/// The changed keys are this prefix and a digit.
const PREFIX: &str = "watched/";
/// The end of the range of these keys.
const END: &str = "watched0";
const KEYS: u32 = 5;
/// The maximum pause between two changes.
const MAX_PAUSE: Duration = Duration::from_millis(400);

pub(super) fn start(context: &Context, clients: &mut JoinSet<Result<()>>) {
    let prefix = WatchCreateRequest {
        key: PREFIX.into(),
        range_end: END.into(),
        ..WatchCreateRequest::default()
    };
    let requests = [
        WatchCreateRequest {
            key: format!("{PREFIX}0").into(),
            ..WatchCreateRequest::default()
        },
        WatchCreateRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            prev_kv: true,
            progress_notify: true,
            ..WatchCreateRequest::default()
        },
        WatchCreateRequest {
            filters: vec![FilterType::Noput.into()],
            progress_notify: true,
            ..prefix.clone()
        },
        WatchCreateRequest {
            filters: vec![FilterType::Nodelete.into()],
            prev_kv: true,
            ..prefix
        },
    ];
    for request in requests {
        clients.spawn(watch(context.clone(), request));
    }
    clients.spawn(write(context.clone()));
}

async fn watch(context: Context, request: WatchCreateRequest) -> Result<()> {
    let endpoints = context.connect();
    let mut first = 0;
    loop {
        let mut watch = Watch {
            request: request.clone(),
            first,
            next: first,
            ..Watch::default()
        };
        let end = follow(&context, &endpoints, &mut watch).await;
        context.records.lock().watches.push(watch);
        match end {
            End::Stopped => return Ok(()),
            End::Compacted(revision) => first = revision + 1,
        }
    }
}

/// Changes one key or several ones at a time. Writes without a response can be executed too; the history of the store
/// shows which ones were.
async fn write(context: Context) -> Result<()> {
    let endpoints = context.connect();
    while !context.is_stopped() {
        let txn = TxnRequest {
            success: operations(),
            ..TxnRequest::default()
        };
        let written =
            endpoints.send(|channel| async move { KvClient::new(channel).txn(txn).await });
        let pause = match written.await {
            Ok(_) => rand::random_range(Duration::ZERO..MAX_PAUSE),
            Err(_) => RETRY_INTERVAL,
        };
        sleep(pause).await;
    }
    Ok(())
}

/// Returns the operations of one transaction.
fn operations() -> Vec<RequestOp> {
    let operation = |request| RequestOp {
        request: Some(request),
    };
    if rand::random_ratio(1, 10) {
        return vec![operation(Request::RequestDeleteRange(DeleteRangeRequest {
            key: PREFIX.into(),
            range_end: END.into(),
            prev_kv: false,
        }))];
    }
    let first = rand::random_range(0..KEYS);
    let count: u32 = rand::random_range(1..=3);
    let keys = (first..first + count).map(|number| format!("{PREFIX}{}", number % KEYS));
    let requests = keys.map(|key| {
        if rand::random_ratio(1, 4) {
            Request::RequestDeleteRange(DeleteRangeRequest {
                key: key.into(),
                ..DeleteRangeRequest::default()
            })
        } else {
            Request::RequestPut(PutRequest {
                key: key.into(),
                value: rand::random::<u32>().to_string().into(),
                ..PutRequest::default()
            })
        }
    });
    requests.map(operation).collect()
}
