//! Founds the cluster, and changes its members.

use std::cmp::Reverse;
use std::time::Instant;

use anyhow::{Result, ensure};
use metastore_harness::Signal;
use metastore_proto::etcdserverpb::{
    HashRequest, MemberAddRequest, MemberListRequest, MemberRemoveRequest,
};
use tokio::time::timeout;

use super::clients::{NOTICE_TIMEOUT, RESPONSE_TIMEOUT};
use super::{Sequence, TIMEOUT};
use crate::client::{retry, write};
use crate::mistakes::files;
use crate::mistakes::step::{Binary, Node};
use crate::mistakes::writes::Writes;

impl Sequence {
    /// Leaves a cluster whose members all know each other, and have the first writes.
    pub(super) async fn bootstrap(&mut self) -> Result<()> {
        let binary = self.setup.first_binary;
        for node in 0..self.setup.size {
            if self.setup.has_founder && node > 0 {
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
        if binary != Binary::Etcd && self.setup.has_founder {
            self.wait_for_votes().await?;
        }
        self.write(0).await?;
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
            peer_urls: vec![self.cluster.members()[node].peer_url().to_owned()],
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

    /// Returns the id that `peer` lists for the address of `node`.
    async fn find_member(&self, node: Node, peer: Node) -> Result<Option<u64>> {
        let url = self.cluster.members()[node].peer_url();
        let list = self
            .clients(peer)?
            .cluster
            .member_list(MemberListRequest { linearizable: true })
            .await?;
        let mut members = list.get_ref().members.iter();
        Ok(members
            .find(|member| member.peer_urls == [url])
            .map(|member| member.id))
    }

    /// Waits until the votes of added members count.
    async fn wait_for_votes(&self) -> Result<()> {
        for member in self.cluster.members() {
            retry("three voters", TIMEOUT, async || {
                let metrics = metastore_harness::get(member.client_url(), "/metrics").await?;
                ensure!(
                    metrics.body.contains("\nmetastore_raft_voters 3"),
                    "{} has fewer",
                    member.name()
                );
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    pub(super) fn initial_cluster_flag(&self) -> String {
        let members = self.cluster.members().iter();
        let members: Vec<_> = members
            .map(|member| format!("{}={}", member.name(), member.peer_url()))
            .collect();
        format!("--initial-cluster={}", members.join(","))
    }

    pub(super) fn joining_flags(&self) -> [String; 2] {
        [
            self.initial_cluster_flag(),
            "--initial-cluster-state=existing".to_owned(),
        ]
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
