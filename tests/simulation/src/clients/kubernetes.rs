//! Requests as kube-apiserver sends them.
//!
//! Each object is created, changed and deleted under the condition that its revision is the last known one. Informers read
//! lists in pages at one revision, and watch from there. Old revisions are compacted regularly.

use std::time::Duration;

use anyhow::Result;
use metastore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::response_op::Response;
use metastore_proto::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest,
    RequestOp, TxnRequest, TxnResponse, WatchCreateRequest,
};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tonic::{Code, Status};

use super::Context;
use super::endpoints::{Endpoints, RETRY_INTERVAL};
use super::watch_stream::{End, follow};
use crate::checks::lists::List;
use crate::checks::watches::Watch;
use crate::checks::writes::Write;

const PODS: &str = "/registry/pods/";
const EVENTS: &str = "/registry/events/";
const NODES: &str = "/registry/leases/kube-node-lease/";
/// The ends of these ranges.
const PODS_END: &str = "/registry/pods0";
const REGISTRY: &str = "/registry/";
const REGISTRY_END: &str = "/registry0";
const COMPACTION_KEY: &str = "compact_rev_key";

const POD_COUNT: u32 = 12;
const NODE_COUNT: u32 = 3;
/// The number of keys on a page of a list.
const PAGE_LIMIT: i64 = 5;
const NODE_LEASE_INTERVAL: Duration = Duration::from_secs(10);
/// kube-apiserver keeps events for an hour.
const EVENT_TTL_SECONDS: i64 = 15;
/// The maximum pause between two changes of pods, or two events.
const MAX_PAUSE: Duration = Duration::from_millis(500);
/// The maximum pause after a page of a list, for a client that reads it slowly.
const MAX_PAGE_PAUSE: Duration = Duration::from_secs(1);
/// kube-apiserver compacts every five minutes. Most simulations are shorter, so some of them compact more often.
const COMPACTION_SECONDS: [u64; 3] = [10, 30, 300];

pub(super) fn start(context: &Context, clients: &mut JoinSet<Result<()>>) {
    clients.spawn(change_pods(context.clone()));
    clients.spawn(write_events(context.clone()));
    for node in 0..NODE_COUNT {
        clients.spawn(renew_node(context.clone(), node));
    }
    clients.spawn(compact(context.clone()));
    clients.spawn(inform(context.clone(), PODS, PODS_END));
    clients.spawn(inform(context.clone(), REGISTRY, REGISTRY_END));
    clients.spawn(list_slowly(context.clone()));
}

/// An object whose last known revision is a condition for changes.
struct Object {
    key: String,
    /// 0 if it does not exist.
    revision: i64,
}

impl Object {
    fn new(key: String) -> Self {
        Self { key, revision: 0 }
    }

    /// Changes or deletes the object if it has the known revision. Otherwise, the next attempt uses the current one.
    async fn change(
        &mut self,
        context: &Context,
        endpoints: &Endpoints,
        is_deleted: bool,
    ) -> Result<(), Status> {
        let change = if is_deleted {
            Request::RequestDeleteRange(DeleteRangeRequest {
                key: self.key.clone().into(),
                ..DeleteRangeRequest::default()
            })
        } else {
            Request::RequestPut(PutRequest {
                key: self.key.clone().into(),
                value: rand::random::<u64>().to_string().into(),
                ..PutRequest::default()
            })
        };
        let response = self.send(endpoints, change).await?;
        let revision = response.header.map_or(0, |header| header.revision);
        if response.succeeded {
            let key = self.key.clone();
            context.records.lock().writes.push(Write { key, revision });
        }
        self.revision = match (response.succeeded, is_deleted) {
            (true, true) => 0,
            (true, false) => revision,
            (false, _) => found_revision(&response),
        };
        Ok(())
    }

    /// Sends a request that is executed if the object has the known revision. Otherwise, returns the object.
    async fn send(&self, endpoints: &Endpoints, change: Request) -> Result<TxnResponse, Status> {
        let condition = Compare {
            key: self.key.clone().into(),
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            target_union: Some(TargetUnion::ModRevision(self.revision)),
            ..Compare::default()
        };
        let read = Request::RequestRange(RangeRequest {
            key: self.key.clone().into(),
            ..RangeRequest::default()
        });
        let txn = TxnRequest {
            compare: vec![condition],
            success: vec![operation(change)],
            failure: vec![operation(read)],
        };
        let sent = endpoints.send(|channel| async move { KvClient::new(channel).txn(txn).await });
        sent.await
    }
}

fn operation(request: Request) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

/// Returns the revision of the object that a transaction has read; 0 if it does not exist.
fn found_revision(response: &TxnResponse) -> i64 {
    let read = response.responses.first();
    match read.and_then(|operation| operation.response.as_ref()) {
        Some(Response::ResponseRange(range)) => range.kvs.first().map_or(0, |kv| kv.mod_revision),
        _ => 0,
    }
}

async fn change_pods(context: Context) -> Result<()> {
    let endpoints = context.connect();
    let pods = (0..POD_COUNT).map(|number| Object::new(format!("{PODS}default/{number}")));
    let mut pods: Vec<_> = pods.collect();
    while !context.is_stopped() {
        let pod = rand::random_range(0..pods.len());
        let is_deleted = pods[pod].revision > 0 && rand::random_ratio(1, 4);
        // After an error, the object may have changed. Then the next attempt finds its revision.
        let changed = pods[pod].change(&context, &endpoints, is_deleted).await;
        sleep(pause(changed.is_ok())).await;
    }
    Ok(())
}

fn pause(has_succeeded: bool) -> Duration {
    if has_succeeded {
        rand::random_range(Duration::ZERO..MAX_PAUSE)
    } else {
        RETRY_INTERVAL
    }
}

/// Updates the lease of a node, an object like the others, as its kubelet does.
async fn renew_node(context: Context, node: u32) -> Result<()> {
    let endpoints = context.connect();
    let mut lease = Object::new(format!("{NODES}{node}"));
    while !context.is_stopped() {
        let pause = match lease.change(&context, &endpoints, false).await {
            Ok(()) => NODE_LEASE_INTERVAL,
            Err(_) => RETRY_INTERVAL,
        };
        tokio::select! {
            () = context.wait_stopped() => {}
            () = sleep(pause) => {}
        }
    }
    Ok(())
}

/// Writes events, which are deleted together with the lease that they share.
async fn write_events(context: Context) -> Result<()> {
    let endpoints = context.connect();
    let (mut lease, mut left) = (0, 0);
    while !context.is_stopped() {
        if left == 0 {
            let granted = endpoints.send(|channel| async move {
                let mut client = LeaseClient::new(channel);
                let ttl = EVENT_TTL_SECONDS;
                client.lease_grant(LeaseGrantRequest { ttl, id: 0 }).await
            });
            let Ok(granted) = granted.await else {
                sleep(RETRY_INTERVAL).await;
                continue;
            };
            (lease, left) = (granted.id, 10);
        }
        let event = PutRequest {
            key: format!("{EVENTS}default/{}", rand::random::<u32>()).into(),
            lease,
            ..PutRequest::default()
        };
        let put = endpoints.send(|channel| async move { KvClient::new(channel).put(event).await });
        let written = put.await;
        // The lease can have expired.
        left = if written.is_ok() { left - 1 } else { 0 };
        sleep(pause(written.is_ok())).await;
    }
    Ok(())
}

/// Compacts the revisions before the previous interval.
async fn compact(context: Context) -> Result<()> {
    let endpoints = context.connect();
    let interval = COMPACTION_SECONDS[rand::random_range(0..COMPACTION_SECONDS.len())];
    let mut object = Object::new(COMPACTION_KEY.to_owned());
    loop {
        tokio::select! {
            () = context.wait_stopped() => return Ok(()),
            () = sleep(Duration::from_secs(interval)) => {}
        }
        // The revision of the last change, one interval ago.
        let revision = object.revision;
        if object.change(&context, &endpoints, false).await.is_err() || revision == 0 {
            continue;
        }
        let request = CompactionRequest {
            revision,
            physical: false,
        };
        let compacted = endpoints.send(|channel| async move {
            let mut client = KvClient::new(channel);
            client.compact(request).await
        });
        if let Err(status) = compacted.await {
            tracing::debug!(%status, revision, "a compaction has failed");
        }
    }
}

/// Reads a list, and watches it from its revision on. Starts again when that revision is compacted.
async fn inform(context: Context, key: &'static str, range_end: &'static str) -> Result<()> {
    let endpoints = context.connect();
    loop {
        let list = match list(&context, &endpoints, (key, range_end), Duration::ZERO).await {
            Ok(list) => list,
            // The revision was compacted between two pages.
            Err(status) if status.code() == Code::OutOfRange => continue,
            Err(status) => return Err(status.into()),
        };
        let next = list.revision + 1;
        context.records.lock().lists.push(list);
        let mut watch = Watch {
            request: WatchCreateRequest {
                key: key.into(),
                range_end: range_end.into(),
                prev_kv: true,
                progress_notify: true,
                ..WatchCreateRequest::default()
            },
            first: next,
            next,
            ..Watch::default()
        };
        let end = follow(&context, &endpoints, &mut watch).await;
        context.records.lock().watches.push(watch);
        if let End::Stopped = end {
            return Ok(());
        }
    }
}

/// Reads one list after another with pauses between the pages, so that revisions are compacted meanwhile. A list is
/// complete as long as its own revision is not compacted.
async fn list_slowly(context: Context) -> Result<()> {
    let (endpoints, range) = (context.connect(), (REGISTRY, REGISTRY_END));
    while !context.is_stopped() {
        match list(&context, &endpoints, range, MAX_PAGE_PAUSE).await {
            Ok(list) => context.records.lock().lists.push(list),
            Err(status) if status.code() == Code::OutOfRange => {}
            Err(status) => return Err(status.into()),
        }
    }
    Ok(())
}

/// Reads all pages of a list at the revision of the first one. Pauses after each page.
async fn list(
    context: &Context,
    endpoints: &Endpoints,
    (key, range_end): (&'static str, &'static str),
    max_pause: Duration,
) -> Result<List, Status> {
    let mut list = List {
        key: key.to_owned(),
        range_end: range_end.to_owned(),
        ..List::default()
    };
    let mut request = RangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        limit: PAGE_LIMIT,
        ..RangeRequest::default()
    };
    loop {
        let page = endpoints.send_until_executed(|channel| {
            let request = request.clone();
            async move { KvClient::new(channel).range(request).await }
        });
        let page = page.await?;
        if list.revision == 0 {
            list.revision = page.header.map_or(0, |header| header.revision);
        }
        if let Some(last) = page.kvs.last().filter(|_| page.more) {
            request.key = [&last.key[..], b"\0"].concat().into();
        }
        request.revision = list.revision;
        list.kvs.extend(page.kvs);
        tokio::select! {
            () = context.wait_stopped() => {}
            () = sleep(rand::random_range(Duration::ZERO..=max_pause)) => {}
        }
        if !page.more {
            return Ok(list);
        }
    }
}
