//! Implements the proxy's `--resolver-prefix`: a list of all proxies that is stored in the cluster
//! (`server/proxy/grpcproxy/register.go`).
//!
//! One background task keeps this proxy's key in the list, and another one watches the list. The
//! Cluster service of the proxy returns the list to clients in place of the members. This registry
//! is unrelated to that of discovery.
//!
//! Guarantees: a proxy is listed while it runs. Its key has a lease, so the key disappears with the
//! proxy. Keys and values are those of etcd, so etcd's proxies can be in the same list.

#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use metastore_proto::KeyRange;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseRevokeRequest, Member, PutRequest, RangeRequest,
};
use metastore_proto::mvccpb::{Event, KeyValue};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use tonic::Status;
use tonic::metadata::MetadataMap;

use crate::caller::Caller;
use crate::kv::KvProxy;
use crate::member_channel::MemberChannel;
use crate::renewals::Renewals;
use crate::watch::Watches;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Where and how long the proxy is registered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    /// The prefix of the keys of all proxies in the list.
    pub prefix: String,
    /// TTL of the proxy's key in seconds.
    pub ttl: i64,
}

/// Maintains this proxy's entry in the list, and a copy of the whole list.
pub(crate) struct Registry {
    pub(crate) registration: Registration,
    pub(crate) host_name: String,
    pub(crate) address: String,
    pub(crate) kv: KvProxy,
    pub(crate) leases: LeaseClient<MemberChannel>,
    pub(crate) renewals: Arc<Renewals>,
    pub(crate) watches: Watches,
    pub(crate) state: Mutex<RegistryState>,
}

#[derive(Default)]
pub(crate) struct RegistryState {
    /// The known proxies by their keys.
    proxies: BTreeMap<Bytes, Member>,
    /// The lease of this proxy's key.
    lease: Option<i64>,
}

/// The value of a proxy's key (`client/v3/naming/endpoints/internal/update.go`).
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Endpoint {
    /// The operation, which is 0 for adding the endpoint.
    op: u8,
    addr: String,
    /// A [`Host`], encoded as JSON.
    #[serde(default)]
    metadata: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Host {
    name: String,
}

impl Registry {
    /// Registers this proxy, and registers it again whenever its lease has expired. This function
    /// never returns.
    pub(crate) async fn register(&self) {
        loop {
            match self.register_once().await {
                Ok(lease) => {
                    let address = self.address.as_str();
                    let ttl = self.registration.ttl;
                    tracing::info!(
                        addr = address,
                        lease_ttl = ttl,
                        "registered session with lease"
                    );
                    self.keep_alive(lease).await;
                    tracing::warn!("session expired; creating a new session to rejoin");
                }
                Err(status) => {
                    tracing::warn!(error = status.message(), "failed to create a session");
                }
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Removes this proxy from the list, by revoking the lease of its key.
    pub(crate) async fn unregister(&self) {
        let Some(id) = self.state.lock().lease.take() else {
            return;
        };
        let request = Caller::default().request(LeaseRevokeRequest { id });
        if let Err(status) = self.leases.clone().lease_revoke(request).await {
            tracing::warn!(
                error = status.message(),
                "failed to revoke the proxy's lease; it expires"
            );
        }
    }

    /// Grants a lease, puts this proxy's key with it, and returns the lease.
    async fn register_once(&self) -> Result<i64, Status> {
        let request = LeaseGrantRequest {
            ttl: self.registration.ttl,
            id: 0,
        };
        let request = Caller::default().request(request);
        let lease = self
            .leases
            .clone()
            .lease_grant(request)
            .await?
            .into_inner()
            .id;
        self.state.lock().lease = Some(lease);

        let request = PutRequest {
            key: format!("{}/{}", self.registration.prefix, self.address).into(),
            value: encode(&self.address, &self.host_name).into(),
            lease,
            ..PutRequest::default()
        };
        let result = self.kv.write(&MetadataMap::new(), request).await;
        if result.is_err() {
            // The lease is revoked, because each failed attempt would otherwise leave one behind.
            self.unregister().await;
        }
        result.map(|_| lease)
    }

    /// Renews the lease until it has expired, or until a member rejects the renewal.
    async fn keep_alive(&self, lease: i64) {
        let ttl = u64::try_from(self.registration.ttl).unwrap_or_default();
        loop {
            sleep(Duration::from_secs(ttl) / 3).await;
            let result = self.renewals.renew(lease, &Caller::default()).await;
            if !result.is_ok_and(|response| response.ttl > 0) {
                return;
            }
        }
    }

    /// Keeps the copy of the list current. This function never returns.
    pub(crate) async fn watch(&self) {
        loop {
            if let Err(status) = self.watch_once().await {
                tracing::warn!(
                    error = status.message(),
                    "failed to watch the registered proxies"
                );
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Reads the list, and then applies its changes until the watch ends.
    async fn watch_once(&self) -> Result<(), Status> {
        // The keys begin with the prefix and a slash. The range ends at `0`, which is the character
        // after the slash.
        let [key, end] =
            ["/", "0"].map(|end| Bytes::from(format!("{}{end}", self.registration.prefix)));
        let range = KeyRange::new(&key, &end);
        let request = RangeRequest {
            key,
            range_end: end,
            ..RangeRequest::default()
        };

        let response = self.kv.read(&MetadataMap::new(), request).await?;
        let revision = response.header.unwrap_or_default().revision;
        let proxies = response.kvs.iter().filter_map(decode).collect();
        self.state.lock().proxies = proxies;

        let next_revision = revision.saturating_add(1);
        let mut watch = self
            .watches
            .open(&range, next_revision, &Caller::default())?;
        loop {
            let response = watch.next().await?;
            if response.canceled {
                return Ok(());
            }
            let mut state = self.state.lock();
            for event in &response.events {
                state.apply(event);
            }
        }
    }

    pub(crate) fn proxies(&self) -> Vec<Member> {
        self.state.lock().proxies.values().cloned().collect()
    }
}

impl RegistryState {
    fn apply(&mut self, event: &Event) {
        let Some(record) = &event.kv else {
            return;
        };
        // A deleted key has no value, so it cannot be decoded, and its proxy is removed.
        match decode(record) {
            Some((key, proxy)) => self.proxies.insert(key, proxy),
            None => self.proxies.remove(&record.key),
        };
    }
}

fn encode(address: &str, host_name: &str) -> String {
    let host = Host {
        name: host_name.to_owned(),
    };
    let endpoint = Endpoint {
        op: 0,
        addr: address.to_owned(),
        metadata: serde_json::to_string(&host).ok(),
    };
    serde_json::to_string(&endpoint).expect("texts and numbers are JSON")
}

fn decode(record: &KeyValue) -> Option<(Bytes, Member)> {
    let endpoint: Endpoint = serde_json::from_slice(&record.value).ok()?;
    let host = endpoint
        .metadata
        .and_then(|metadata| serde_json::from_str::<Host>(&metadata).ok());
    let member = Member {
        name: host.map_or_else(String::new, |host| host.name),
        client_urls: vec![endpoint.addr],
        ..Member::default()
    };
    Some((record.key.clone(), member))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_has_the_format_of_etcd() {
        let text = encode("127.0.0.1:23790", "host");
        let expected = r#"{"Op":0,"Addr":"127.0.0.1:23790","Metadata":"{\"name\":\"host\"}"}"#;
        assert_eq!(text, expected);
        let mut record = KeyValue {
            key: "proxies/1".into(),
            value: text.into(),
            ..KeyValue::default()
        };
        let mut state = RegistryState::default();
        let event = |record: &KeyValue| Event {
            kv: Some(record.clone()),
            ..Event::default()
        };
        state.apply(&event(&record));
        let proxy = &state.proxies[&record.key];
        assert_eq!((proxy.name.as_str(), proxy.client_urls.len()), ("host", 1));
        record.value = Bytes::new();
        state.apply(&event(&record));
        assert!(state.proxies.is_empty());
    }
}
