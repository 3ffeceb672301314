//! Changes the keys that can be undeleted, and reads the histories of the live clusters.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, stream};
use metastore_harness::Clients;
use metastore_harness::requests::{
    IntoOp, PutExt, RangeExt, WatchExt, all, create_watch, delete, delete_range, prefix_end, put,
    txn, watch,
};
use metastore_proto::etcdserverpb::{LeaseGrantRequest, PutRequest, RequestOp};
use rand::RngExt;

use super::{Sequence, TIMEOUT};
use crate::client::{lazy_clients, retry};
use crate::mistakes::timeline::{History, Keys, PREFIX, by_key};

/// More keys than `undelete` creates at once, so that a kill can find it in the middle.
const KEYS: usize = 60;
/// The first keys are changed often.
pub(super) const BUSY_KEYS: usize = 4;
/// An accident also deletes this key, which lacks the prefix that is undeleted.
const NEIGHBOUR: &str = "/apple";
const LEASE_SECONDS: i64 = 3600;

pub(super) fn key_name(number: usize) -> String {
    format!("{PREFIX}{number:02}")
}

/// The transactions of a step.
#[derive(Clone, Copy)]
pub(super) enum Edit {
    Fill,
    Change,
    DeleteAll,
}

impl Sequence {
    pub(super) async fn edit_keys(&mut self, edit: Edit) -> Result<()> {
        let mut nodes = self.commands.live.keys().copied();
        let Some(node) = nodes.find(|node| self.checker.must_serve(*node)) else {
            return Ok(());
        };
        self.note(node, "has its keys changed");
        let url = self.addresses[node].client_url.clone();
        self.edit_keys_at(&url, edit).await
    }

    pub(super) async fn edit_keys_at(&mut self, url: &str, edit: Edit) -> Result<()> {
        let lease = retry("a lease", TIMEOUT, async || {
            let ttl = LEASE_SECONDS;
            let mut leases = lazy_clients(url)?.lease;
            let granted = leases.lease_grant(LeaseGrantRequest { id: 0, ttl }).await?;
            Ok(granted.get_ref().id)
        })
        .await?;

        for operations in self.draw_transactions(edit, lease) {
            let request = txn([], operations, []);
            retry("a transaction", TIMEOUT, async || {
                Ok(lazy_clients(url)?.kv.txn(request.clone()).await?)
            })
            .await?;
        }
        Ok(())
    }

    fn draw_transactions(&mut self, edit: Edit, lease: i64) -> Vec<Vec<RequestOp>> {
        match edit {
            Edit::Fill => {
                let keys = (0..KEYS).map(key_name).chain([NEIGHBOUR.to_owned()]);
                vec![keys.map(|key| self.draw_put(key, lease).op()).collect()]
            }
            Edit::Change => Vec::from_iter((0..4).map(|_| {
                let key = key_name(self.random.random_range(0..BUSY_KEYS));
                if self.random.random_bool(0.2) {
                    vec![delete(key).op()]
                } else {
                    vec![self.draw_put(key, lease).op()]
                }
            })),
            Edit::DeleteAll => {
                let too_short = PREFIX.trim_end_matches('/');
                vec![vec![delete_range(too_short, prefix_end(too_short)).op()]]
            }
        }
    }

    /// The value is binary, and can be empty.
    fn draw_put(&mut self, key: String, lease: i64) -> PutRequest {
        let mut value = vec![0_u8; self.random.random_range(0..20)];
        self.random.fill(&mut value[..]);
        let request = put(key, value);
        if self.random.random_bool(0.15) {
            return request.with_lease(lease);
        }
        request
    }

    /// Records the history of each member that serves. Nothing was written since the quiet times
    /// that are new.
    pub(super) async fn observe(&mut self) -> Result<()> {
        let mut live = BTreeMap::new();
        for node in self.read_all().await?.into_keys() {
            let clients = self.clients(node)?;
            let history = retry("the history", TIMEOUT, || read_history(clients.clone())).await;
            self.reap().await?;
            if self.checker.binary(node).is_some() {
                let history = history?;
                self.commands.timeline.record(&history);
                live.insert(node, history);
            }
        }

        for time in self.past.shown_quiet_times(0) {
            let states = || live.values().map(History::newest_state).collect();
            self.commands
                .quiet_states
                .entry(time)
                .or_insert_with(states);
        }
        self.commands.live = live;
        Ok(())
    }
}

/// Reads all changes that the cluster has not compacted.
pub(super) async fn read_history(mut clients: Clients) -> Result<History> {
    let newest = clients.kv.range(all()).await?.into_inner();
    let revision = newest.header.context("no header")?.revision;
    let mut history = History {
        first_revision: 1,
        first_keys: Keys::new(),
        changes: Vec::new(),
    };

    while history.revision() < revision {
        let request = watch("\0").with_range_end("\0");
        let request = create_watch(request.with_start_revision(history.revision() + 1));
        let requests = stream::iter([request]).chain(stream::pending());
        let mut responses = clients.watch.watch(requests).await?.into_inner();
        while history.revision() < revision {
            let response = responses.message().await?.context("the watch has ended")?;
            if response.compact_revision > 0 {
                let first = all().with_revision(response.compact_revision);
                history.first_revision = response.compact_revision;
                history.first_keys = by_key(clients.kv.range(first).await?.into_inner().kvs);
                break;
            }
            let changes = response.events.into_iter().filter_map(|event| event.kv);
            history.changes.extend(changes);
        }
    }

    ensure!(
        history.keys_at(revision) == Some(by_key(newest.kvs)),
        "a watch and a read of revision {revision} differ"
    );
    Ok(history)
}
