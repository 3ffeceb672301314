//! Clients that renew a lease in time for a while, and then let it expire.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest,
    PutRequest, RangeRequest,
};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use super::Context;
use super::endpoints::{Endpoints, RETRY_INTERVAL};
use crate::checks::leases::{Lease, MAX_DELAY};
use crate::virtual_time::elapsed;

const CLIENTS: usize = 3;
/// Members grant at least two seconds.
const MAX_TTL_SECONDS: i64 = 6;
/// As in etcd's client.
const RENEWALS_PER_TTL: u32 = 3;
const MAX_RENEWALS: u32 = 20;

pub(super) fn start(context: &Context, clients: &mut JoinSet<Result<()>>) {
    for _ in 0..CLIENTS {
        clients.spawn(run(context.clone()));
    }
}

async fn run(context: Context) -> Result<()> {
    let endpoints = context.connect();
    while !context.is_stopped() {
        let Ok(mut lease) = grant(&endpoints).await else {
            sleep(RETRY_INTERVAL).await;
            continue;
        };
        let key = format!("leased/{}", lease.id);
        let has_key = attach(&endpoints, &key, lease.id).await.is_ok();
        for _ in 0..rand::random_range(0..MAX_RENEWALS) {
            if lease.ended.is_some() || context.is_stopped() {
                break;
            }
            sleep(lease.ttl / RENEWALS_PER_TTL).await;
            renew(&endpoints, &mut lease).await;
            if has_key && lease.ended.is_none() {
                check_key(&endpoints, &key, &mut lease).await;
            }
        }
        wait_ended(&context, &endpoints, &mut lease).await;
        if lease.ended.is_some() && revoke_ended(&endpoints, lease.id).await? {
            let remains = exists(&endpoints, &key).await.unwrap_or(false);
            ensure!(!remains, "{key} exists after its lease had ended");
        }
        context.records.lock().leases.push(lease);
    }
    Ok(())
}

async fn grant(endpoints: &Endpoints) -> Result<Lease, Status> {
    let sent = elapsed();
    let request = LeaseGrantRequest {
        ttl: rand::random_range(1..=MAX_TTL_SECONDS),
        id: 0,
    };
    let granted = endpoints.send(|channel| async move {
        let mut client = LeaseClient::new(channel);
        client.lease_grant(request).await
    });
    let granted = granted.await?;
    Ok(Lease {
        id: granted.id,
        ttl: Duration::from_secs(granted.ttl.unsigned_abs()),
        renewals: vec![sent],
        last_attempt: elapsed(),
        ended: None,
    })
}

/// Writes a key that exists as long as the lease.
async fn attach(endpoints: &Endpoints, key: &str, lease: i64) -> Result<(), Status> {
    let request = PutRequest {
        key: key.to_owned().into(),
        lease,
        ..PutRequest::default()
    };
    let written =
        endpoints.send(|channel| async move { KvClient::new(channel).put(request).await });
    written.await.map(|_| ())
}

/// Renews the lease through one member after another, until one responds or the time of the lease is over.
async fn renew(endpoints: &Endpoints, lease: &mut Lease) {
    let end = elapsed() + lease.ttl;
    while elapsed() < end {
        let (sent, id) = (elapsed(), lease.id);
        let renewed = endpoints.send(|channel| keep_alive(channel, id)).await;
        lease.last_attempt = elapsed();
        match renewed {
            Ok(0) => {
                lease.ended = Some(elapsed());
                return;
            }
            Ok(_) => {
                lease.renewals.push(sent);
                return;
            }
            Err(_) => sleep(RETRY_INTERVAL).await,
        }
    }
}

/// Renews a lease once. Returns its TTL, or 0 if it does not exist.
async fn keep_alive(channel: Channel, id: i64) -> Result<Response<i64>, Status> {
    let requests = tokio_stream::iter([LeaseKeepAliveRequest { id }]);
    let mut client = LeaseClient::new(channel);
    let mut responses = client.lease_keep_alive(requests).await?.into_inner();
    let response = responses.message().await?;
    let response = response.ok_or_else(|| Status::unavailable("the stream has ended"))?;
    Ok(Response::new(response.ttl))
}

/// Reads the key of a lease. If it does not exist, neither does the lease.
async fn check_key(endpoints: &Endpoints, key: &str, lease: &mut Lease) {
    if exists(endpoints, key).await.is_ok_and(|has_key| !has_key) {
        lease.ended = Some(elapsed());
    }
}

async fn exists(endpoints: &Endpoints, key: &str) -> Result<bool, Status> {
    let request = RangeRequest {
        key: key.to_owned().into(),
        ..RangeRequest::default()
    };
    let read = endpoints.send(|channel| async move { KvClient::new(channel).range(request).await });
    read.await.map(|response| !response.kvs.is_empty())
}

/// Waits until the lease does not exist any more. Gives up long after the faults have ended.
async fn wait_ended(context: &Context, endpoints: &Endpoints, lease: &mut Lease) {
    let id = lease.id;
    while lease.ended.is_none() && !context.has_waited(lease.ttl + MAX_DELAY + RETRY_INTERVAL) {
        let response = endpoints.send(|channel| async move {
            let request = LeaseTimeToLiveRequest { id, keys: false };
            let mut client = LeaseClient::new(channel);
            client.lease_time_to_live(request).await
        });
        match response.await {
            Ok(response) if response.ttl < 0 => lease.ended = Some(elapsed()),
            _ => sleep(RETRY_INTERVAL).await,
        }
    }
}

/// Revokes a lease that has ended, as a client does that closes its session too late. Other leases must not be affected.
/// Returns whether a member has confirmed that the lease does not exist.
async fn revoke_ended(endpoints: &Endpoints, id: i64) -> Result<bool> {
    let revoked = endpoints.send(|channel| async move {
        let mut client = LeaseClient::new(channel);
        client.lease_revoke(LeaseRevokeRequest { id }).await
    });
    match revoked.await {
        Ok(_) => bail!("lease {id} exists after it had ended"),
        Err(status) => Ok(status.code() == Code::NotFound),
    }
}
