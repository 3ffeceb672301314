//! Reads and writes. A short timeout can hide a fault on a busy machine, but never causes a failure.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use futures::future::join_all;
use metastore_harness::requests::put;
use metastore_proto::etcdserverpb::PutRequest;
use tokio::time::{sleep, timeout};

use super::addresses::Address;
use super::machines::now;
use super::{POLL_INTERVAL, Sequence, TIMEOUT};
use crate::client::lazy_clients;
use crate::mistakes::step::Node;
use crate::mistakes::verdict::{Violation, require};
use crate::mistakes::writes::View;

/// How long to wait for a member that may refuse.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_millis(3500);
/// How long a member may go on after it could have noticed that it must not.
pub(super) const NOTICE_TIMEOUT: Duration = Duration::from_secs(30);

impl Sequence {
    /// Reads from all running members, and returns the responses.
    pub(super) async fn read_all(&mut self) -> Result<BTreeMap<Node, View>> {
        let mut nodes = self.checker.running_nodes();
        nodes.retain(|node| self.frozen != Some(*node));
        let mut views = self.read(nodes).await?;
        let began = Instant::now();
        while views.contains_key(&0) && self.checker.is_founder_in_contact(0) {
            require(
                began.elapsed() < NOTICE_TIMEOUT,
                Violation::FounderServesAfterContact(0),
            )?;
            sleep(POLL_INTERVAL + began.elapsed() / 2).await;
            views.remove(&0);
            views.extend(self.read(vec![0]).await?);
        }
        Ok(views)
    }

    pub(super) async fn read(&mut self, mut nodes: Vec<Node>) -> Result<BTreeMap<Node, View>> {
        let began = Instant::now();
        let mut views = BTreeMap::new();
        loop {
            let responses = join_all(nodes.iter().map(|node| self.request_view(*node))).await;
            // A member that has exited meanwhile can no longer object to a loss. But its own response came first.
            let answered = nodes
                .iter()
                .zip(&responses)
                .filter(|(_, response)| response.is_ok());
            self.reap_except(&Vec::from_iter(answered.map(|(node, _)| *node)))
                .await?;
            for (node, response) in std::mem::take(&mut nodes).into_iter().zip(responses) {
                let limit = if self.checker.must_serve(node) {
                    TIMEOUT
                } else {
                    self.response_timeout(node)
                };
                match response {
                    Ok(view) => {
                        self.check_read(node, &view)?;
                        views.insert(node, view);
                    }
                    Err(_) if self.checker.binary(node).is_none() => {}
                    Err(_) if began.elapsed() < limit => nodes.push(node),
                    Err(error) => {
                        self.note(node, format!("does not serve: {error}"));
                        self.statistics.count("reads", "not answered");
                        require(
                            !self.checker.must_serve(node),
                            Violation::IntactQuorumDoesNotServe(node),
                        )?;
                    }
                }
            }
            if nodes.is_empty() {
                self.reap().await?;
                views.retain(|node, _| self.checker.binary(*node).is_some());
                return Ok(views);
            }
            sleep(POLL_INTERVAL * 2).await;
        }
    }

    fn response_timeout(&self, node: Node) -> Duration {
        if self.checker.must_serve(node) {
            TIMEOUT / 6
        } else if self.checker.may_serve(node) {
            RESPONSE_TIMEOUT
        } else {
            RESPONSE_TIMEOUT / 8
        }
    }

    async fn request_view(&self, node: Node) -> Result<View> {
        self.request_view_at(&self.addresses[node], self.response_timeout(node))
            .await
    }

    /// Reads from any process, and tells the checker nothing.
    pub(super) async fn request_view_at(&self, address: &Address, limit: Duration) -> Result<View> {
        let mut kv = lazy_clients(&address.client_url)?.kv;
        let response = timeout(limit, kv.range(self.workload.read_request())).await??;
        Ok(self.workload.decode(response.get_ref()))
    }

    fn check_read(&mut self, node: Node, view: &View) -> Result<()> {
        let verdict = self.checker.check_read(node, view);
        let cluster = self.checker.cluster_of(node);
        self.past.record_read(node, now(), cluster, view.writes());

        let outcome = match &verdict {
            Ok(None) => "complete".to_owned(),
            Ok(Some(excuse)) => format!("{excuse:?}"),
            Err(_) => "wrong".to_owned(),
        };
        self.note(
            node,
            format!(
                "serves {:?} at revision {}: {outcome}",
                view.writes(),
                view.revision
            ),
        );
        self.statistics.count("reads", outcome);
        Ok(verdict.map(drop)?)
    }

    pub(super) async fn write(&mut self, preferred: Node) -> Result<()> {
        let serving: Vec<_> = self.read_all().await?.into_keys().collect();
        let writable = serving
            .iter()
            .filter(|node| self.checker.takes_writes(**node));
        let Some(&node) = writable.min_by_key(|node| **node != preferred) else {
            return Ok(());
        };
        let began = Instant::now();
        let mut remaining = 2;
        while remaining > 0 {
            let (id, request) = self.workload.next_write();
            self.past.record_sent(id, now());
            match self.put(node, request).await {
                Ok(revision) => {
                    self.note(node, format!("acknowledges {id} at revision {revision}"));
                    self.statistics.count("writes", "acknowledged");
                    self.checker.check_write(node, id, revision)?;
                    remaining -= 1;
                }
                Err(error) => {
                    self.note(node, format!("does not acknowledge {id}: {error}"));
                    self.statistics.count("writes", "not acknowledged");
                    self.reap().await?;
                    if !self.checker.must_serve(node) {
                        break;
                    }
                    require(
                        began.elapsed() < TIMEOUT,
                        Violation::IntactQuorumDoesNotServe(node),
                    )?;
                    sleep(POLL_INTERVAL + began.elapsed() / 2).await;
                }
            }
        }
        self.read(serving).await?;
        self.check_clone().await
    }

    pub(super) async fn fill_log(&mut self) -> Result<()> {
        if let Some((node, _)) = self.read_all().await?.pop_first() {
            for _ in 0..3 {
                let result = self.put(node, put("ballast", vec![b'x'; 400_000])).await;
                self.note(node, format!("is sent ballast: {:?}", result.ok()));
            }
        }
        Ok(())
    }

    /// Returns the revision of the write.
    pub(super) async fn put(&self, node: Node, request: PutRequest) -> Result<i64> {
        let response = timeout(
            self.response_timeout(node),
            self.clients(node)?.kv.put(request),
        )
        .await??;
        Ok(response.into_inner().header.unwrap_or_default().revision)
    }
}
