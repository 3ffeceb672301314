//! The only client of the cluster. It records etcd's own hash of each state, and when that began.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use metastore_cluster_tests::client::lazy_clients;
use metastore_harness::Clients;
use metastore_harness::requests::{all, compaction, delete_range, get, put};
use metastore_proto::etcdserverpb::{
    HashKvRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, sleep, timeout};

const WRITE_INTERVAL: Duration = Duration::from_millis(200);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
const KEYS: u32 = 60;
const LEASES: i64 = 4;

#[derive(Debug, Clone, Copy)]
pub(super) struct State {
    pub(super) revision: i64,
    pub(super) compact_revision: i64,
    pub(super) hash: u32,
    /// The result of [`digest_keys`], which no compaction changes.
    pub(super) keys: u64,
    /// The cluster had it at most between these times.
    pub(super) from: SystemTime,
    pub(super) until: Option<SystemTime>,
}

/// Returns a digest of all keys at a revision, with their values, revisions and leases.
pub(super) async fn digest_keys(clients: &mut Clients, revision: i64) -> Result<u64> {
    let request = RangeRequest { revision, ..all() };
    let keys = clients.kv.range(request).await?.into_inner().kvs;
    let mut hasher = DefaultHasher::new();
    keys.hash(&mut hasher);
    Ok(hasher.finish())
}

pub(super) struct Client {
    members: Vec<Clients>,
    /// The member that has responded last.
    at: usize,
    pub(super) random: StdRng,
    pub(super) states: Vec<State>,
    /// Since when a request has had an unknown result, so that it may still be applied.
    uncertain_since: Option<SystemTime>,
}

impl Client {
    pub(super) async fn start(urls: &[String]) -> Result<Self> {
        let mut client = Self {
            members: urls
                .iter()
                .map(|url| lazy_clients(url))
                .collect::<Result<_>>()?,
            at: 0,
            random: StdRng::seed_from_u64(metastore_harness::seed()),
            states: Vec::new(),
            uncertain_since: None,
        };
        client.observe(SystemTime::now()).await?;
        Ok(client)
    }

    pub(super) fn revision(&self) -> i64 {
        self.states.last().map_or(0, |state| state.revision)
    }

    /// Writes, deletes, revokes and compacts for a while.
    pub(super) async fn run(&mut self, duration: Duration) -> Result<()> {
        let deadline = Instant::now() + duration;
        while Instant::now() < deadline {
            self.change_randomly().await?;
            sleep(WRITE_INTERVAL).await;
        }
        Ok(())
    }

    async fn change_randomly(&mut self) -> Result<()> {
        let number = self.random.random_range(0..KEYS);
        let key = format!("key/{number:02}");
        let value = vec![self.random.random::<u8>(); self.random.random_range(0..2000)];
        let id = self.random.random_range(1..=LEASES);
        match self.random.random_range(0..100) {
            0..2 => self.compact((self.revision() - 150).max(1)).await,
            2..10 => {
                let keys = delete_range(key, format!("key/{:02}", number + 4));
                self.change(async |member| member.kv.delete_range(keys).await.map(drop))
                    .await
            }
            10..13 => {
                let lease = LeaseRevokeRequest { id };
                self.change(async |member| member.lease.lease_revoke(lease).await.map(drop))
                    .await
            }
            13..30 => {
                let request = PutRequest {
                    lease: id,
                    ..put(key, value)
                };
                let attach = async |member: &mut Clients| {
                    // The lease may exist. If it does not, the put fails.
                    let _ = member
                        .lease
                        .lease_grant(LeaseGrantRequest { id, ttl: 86_400 })
                        .await;
                    member.kv.put(request).await.map(drop)
                };
                self.change(attach).await
            }
            _ => self.put(put(key, value)).await,
        }
    }

    pub(super) async fn put(&mut self, request: PutRequest) -> Result<()> {
        self.change(async |member| member.kv.put(request).await.map(drop))
            .await
    }

    pub(super) async fn compact(&mut self, revision: i64) -> Result<()> {
        let request = compaction(revision);
        self.change(async |member| member.kv.compact(request).await.map(drop))
            .await
    }

    async fn change(
        &mut self,
        send: impl AsyncFnOnce(&mut Clients) -> tonic::Result<()>,
    ) -> Result<()> {
        let sent = SystemTime::now();
        let earliest = self.uncertain_since.unwrap_or(sent);
        match timeout(REQUEST_TIMEOUT, send(&mut self.members[self.at])).await {
            Ok(Ok(())) => self.uncertain_since = None,
            _ => self.uncertain_since = Some(earliest),
        }
        self.observe(earliest).await
    }

    /// Ends the current state, because all members are down and are restored.
    pub(super) fn end_history(&mut self) {
        if let Some(last) = self.states.last_mut() {
            last.until = Some(SystemTime::now());
        }
    }

    /// Records the states that have begun since `from`.
    pub(super) async fn observe(&mut self, from: SystemTime) -> Result<()> {
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        loop {
            let result = timeout(REQUEST_TIMEOUT, self.try_observe(from)).await;
            let result = result.map_err(anyhow::Error::from).flatten();
            if result.is_ok() || Instant::now() > deadline {
                return result.context("the cluster does not recover");
            }
            self.at = (self.at + 1) % self.members.len();
            sleep(WRITE_INTERVAL).await;
        }
    }

    async fn try_observe(&mut self, from: SystemTime) -> Result<()> {
        let member = &mut self.members[self.at];
        let header = member.kv.range(get("none")).await?.into_inner().header;
        let newest = header.context("a header")?.revision;
        let current = self.states.last().filter(|last| last.until.is_none());
        let first = current.map_or(newest, |current| newest.min(current.revision + 1));

        for revision in first..=newest {
            // For the revision of a compaction, etcd would return the hash from before that.
            let request = HashKvRequest {
                revision: if revision == newest { 0 } else { revision },
            };
            let hash = member.maintenance.hash_kv(request).await?.into_inner();
            let hashed = hash.header.context("a header")?.revision;
            anyhow::ensure!(hashed == newest, "a late request has been applied");

            let keys = digest_keys(member, revision).await?;

            if let Some(last) = self.states.last_mut() {
                last.until.get_or_insert_with(SystemTime::now);
            }
            self.states.push(State {
                revision,
                compact_revision: hash.compact_revision,
                hash: hash.hash,
                keys,
                from,
                until: None,
            });
        }
        Ok(())
    }
}
