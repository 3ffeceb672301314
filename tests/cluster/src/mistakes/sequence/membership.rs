//! Founds the cluster, and changes its members.

use std::cmp::Reverse;
use std::time::Instant;

use anyhow::{Result, ensure};
use metastore_harness::Signal;
use metastore_proto::etcdserverpb::{
    HashRequest, Member, MemberAddRequest, MemberListRequest, MemberRemoveRequest,
};
use tokio::time::{sleep, timeout};

use super::addresses::Address;
use super::clients::{NOTICE_TIMEOUT, RESPONSE_TIMEOUT};
use super::{POLL_INTERVAL, Sequence, TIMEOUT};
use crate::client::{retry, write};
use crate::mistakes::files;
use crate::mistakes::step::{Binary, Node};
use crate::mistakes::verdict::{Violation, require};
use crate::mistakes::writes::Writes;

impl Sequence {
    /// Leaves a cluster whose members all know each other, and have the first writes.
    pub(super) async fn bootstrap(&mut self) -> Result<()> {
        let binary = self.setup.first_binary;
        for node in 0..self.setup.size {
            if node >= self.setup.founders() {
                self.cluster.member(node - 1).ready().await?;
                self.add_member(node, &Vec::from_iter(0..node)).await?;
            }
            self.start(&[node], binary, &[]).await?;
        }
        for node in 0..self.setup.size {
            self.cluster.member(node).ready().await?;
        }
        if self.setup.is_kubernetes {
            for key in ["compact_rev_key", "/registry/namespaces/kube-system"] {
                write(self.cluster.member(0).client_url(), key, "1").await?;
            }
        }
        if binary != Binary::Etcd && self.setup.founders() < self.setup.size {
            self.wait_for_votes().await?;
        }
        self.write(0).await?;
        self.first_ids = self.member_ids(0).await?;
        for node in (0..self.setup.size).filter(|_| binary == Binary::Etcd) {
            // This commits etcd's database. An import refuses one that lacks several changes of the members.
            self.clients(node)?.maintenance.hash(HashRequest {}).await?;
        }
        Ok(())
    }

    pub(super) async fn replace(&mut self, node: Node) -> Result<()> {
        if !self.checker.can_replace(node) {
            return Ok(());
        }
        self.end(&[node], Signal::KILL).await?;
        let peers = self.checker.running_nodes();
        retry("removing a member", TIMEOUT, async || {
            if let Some(id) = self.find_member(node, peers[0]).await? {
                self.clients(peers[0])?
                    .cluster
                    .member_remove(MemberRemoveRequest { id })
                    .await?;
            }
            Ok(())
        })
        .await?;
        self.add_member(node, &peers).await?;
        files::empty(&self.data_dir(node))?;
        self.checker.record_replacement(node, peers[0]);
        self.start(&[node], Binary::Tested, &self.joining_flags())
            .await?;
        self.cluster.member(node).ready().await?;
        self.wait_for_votes().await?;
        self.write(node).await
    }

    /// Returns when all `peers` list the member.
    async fn add_member(&self, node: Node, peers: &[Node]) -> Result<()> {
        let request = MemberAddRequest {
            peer_urls: vec![self.addresses[node].peer_url.clone()],
            is_learner: false,
        };
        retry("adding a member", TIMEOUT, async || {
            if self.find_member(node, peers[0]).await?.is_none() {
                self.clients(peers[0])?
                    .cluster
                    .member_add(request.clone())
                    .await?;
            }
            for &peer in &peers[1..] {
                ensure!(
                    self.find_member(node, peer).await?.is_some(),
                    "node {peer} does not list it"
                );
            }
            Ok(())
        })
        .await
    }

    pub(super) async fn list_members(&self, node: Node) -> Result<Vec<Member>> {
        let mut cluster = self.clients(node)?.cluster;
        let list = cluster.member_list(MemberListRequest { linearizable: true });
        Ok(list.await?.into_inner().members)
    }

    /// Returns the sorted ids that a serving member lists.
    pub(super) async fn member_ids(&self, node: Node) -> Result<Vec<u64>> {
        let members = retry("the members", TIMEOUT, || self.list_members(node)).await?;
        let mut ids: Vec<_> = members.iter().map(|member| member.id).collect();
        ids.sort_unstable();
        Ok(ids)
    }

    /// Returns the id that `peer` lists for the address of `node`.
    pub(super) async fn find_member(&self, node: Node, peer: Node) -> Result<Option<u64>> {
        let url = self.addresses[node].peer_url.as_str();
        let mut members = self.list_members(peer).await?.into_iter();
        Ok(members
            .find(|member| member.peer_urls == [url])
            .map(|member| member.id))
    }

    /// Waits until the votes of added members count.
    async fn wait_for_votes(&self) -> Result<()> {
        let expected = format!("\nmetastore_raft_voters {}", self.setup.size);
        for Address { client_url, .. } in &self.addresses {
            retry("all voters", TIMEOUT, async || {
                let metrics = metastore_harness::get(client_url, "/metrics").await?;
                ensure!(metrics.body.contains(&expected), "{client_url} has fewer");
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    pub(super) fn initial_cluster_flag(&self) -> String {
        let members = self.cluster.members().iter().zip(&self.addresses);
        let members: Vec<_> = members
            .map(|(member, address)| format!("{}={}", member.name(), address.peer_url))
            .collect();
        format!("--initial-cluster={}", members.join(","))
    }

    pub(super) fn joining_flags(&self) -> [String; 2] {
        [
            self.initial_cluster_flag(),
            "--initial-cluster-state=existing".to_owned(),
        ]
    }

    /// Lets emptied founders begin a cluster of their own, and then starts the other members. If
    /// those have a quorum, the founders must stop. The checker cannot follow this split.
    pub(super) async fn check_emptied_founders(&mut self, founders: &[Node]) -> Result<()> {
        let first = founders[0];
        let (id, request) = self.workload.next_write();
        let mut is_acknowledged = false;
        let began = Instant::now();
        while self.checker.binary(first).is_some() && began.elapsed() < NOTICE_TIMEOUT / 2 {
            is_acknowledged = self.put(first, request.clone()).await.is_ok();
            if is_acknowledged {
                self.note(first, format!("acknowledges {id} in a cluster of founders"));
                break;
            }
            sleep(POLL_INTERVAL * 10).await;
            self.reap().await?;
        }

        let mut others = Vec::from_iter(0..self.setup.size);
        others.retain(|node| !founders.contains(node));
        self.start(&others, Binary::Tested, &[]).await?;
        others.retain(|node| self.checker.must_serve(*node));
        let Some((witness, expected)) = self.read(others).await?.pop_first() else {
            return Ok(());
        };
        if self.member_ids(witness).await? != self.first_ids {
            return Ok(());
        }

        let began = Instant::now();
        for &node in founders {
            while let Ok(view) = self
                .request_view_at(&self.addresses[node], RESPONSE_TIMEOUT)
                .await
                && !view.writes().is_superset(&expected.writes())
            {
                require(
                    began.elapsed() < TIMEOUT,
                    Violation::FounderServesAfterContact(node),
                )?;
                sleep(POLL_INTERVAL * 10).await;
            }
        }
        self.statistics.count("emptied founders", "stopped");

        let mut copies =
            (0..self.setup.size).map(|node| self.workload.find_in(&self.data_dir(node)));
        let is_kept = !is_acknowledged || copies.any(|found| found.contains(&id));
        Ok(require(
            is_kept,
            Violation::LastCopyDestroyed(first, [id].into()),
        )?)
    }

    pub(super) async fn recover_quorum(&mut self) -> Result<()> {
        let mut promised = self.checker.promised_by_status();
        let mut indexes = Vec::new();
        for node in self.checker.running_nodes() {
            match timeout(RESPONSE_TIMEOUT, self.clients(node)?.status()).await {
                Ok(Ok(status)) => {
                    self.note(node, format!("has raft index {}", status.raft_index));
                    indexes.push((Reverse(status.raft_index), node));
                }
                _ => promised.clear(),
            }
        }
        match indexes.into_iter().min() {
            Some((_, node)) => self.force(node, &promised).await,
            None => Ok(()),
        }
    }

    pub(super) async fn force(&mut self, node: Node, promised: &Writes) -> Result<()> {
        if !self.checker.is_own_member(node) {
            return Ok(());
        }
        self.end(&self.checker.running_nodes(), Signal::TERM)
            .await?;
        self.checker.record_force(node, promised);
        self.start(&[node], Binary::Tested, &["--force-new-cluster".to_owned()])
            .await?;
        let began = Instant::now();
        while !self.is_over && self.read_all().await?.is_empty() {
            // Nothing tells whether a member that does not serve has removed the others.
            self.is_over = self.checker.binary(node).is_none() || began.elapsed() > NOTICE_TIMEOUT;
        }
        Ok(())
    }
}
