//! Changes of the members: one joins the cluster for a while, or an initial one is replaced.
//!
//! Any member executes the requests, as `server/api` does for a user. Each one is repeated until it succeeds. A member is
//! killed as soon as it learns of its removal, or the removal has a response.

use anyhow::{Result, bail};
use metastore_member_id::MemberId;
use metastore_node::{Error, Node};
use metastore_state_machine::Error as ApplyError;
use rand::seq::IndexedRandom as _;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::address::Address;
use crate::cluster::Cluster;
use crate::member::{Member, MemberFailure, peer_url};
use crate::trace_writer;

/// What happens to the member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// It is added as a learner, and starts with an empty disk.
    Add,
    Promote,
    /// Nothing, until the member is to be removed.
    Stay,
    Remove,
}

/// The change that is in progress.
pub(crate) struct MembershipChange {
    address: Address,
    remaining: &'static [Step],
    is_leaving: bool,
    /// Receives the id of the member after a request. It is closed when the member that executes the request is killed.
    response: Option<oneshot::Receiver<Result<u64, Error>>>,
}

impl MembershipChange {
    /// Begins to add another member, which stays until [`Self::leave`].
    pub(crate) fn join(cluster: &mut Cluster) -> Self {
        let steps = &[Step::Add, Step::Promote, Step::Stay, Step::Remove];
        Self::begin(cluster, cluster.joining_address(), steps)
    }

    /// Begins to replace an initial member with a new one at the same address, as the operator does after the loss of a
    /// volume.
    pub(crate) fn replace(cluster: &mut Cluster, address: Address) -> Self {
        Self::begin(cluster, address, &[Step::Remove, Step::Add, Step::Promote])
    }

    fn begin(cluster: &mut Cluster, address: Address, steps: &'static [Step]) -> Self {
        cluster.changing = Some(address);
        Self {
            address,
            remaining: steps,
            is_leaving: false,
            response: None,
        }
    }

    /// Lets the member that joins be removed.
    pub(crate) fn leave(&mut self) {
        self.is_leaving = true;
    }

    /// Returns whether all steps have succeeded.
    pub(crate) fn has_ended(&self) -> bool {
        self.remaining.is_empty()
    }

    /// Handles the response to the last request, and sends the next one. Must be called regularly.
    pub(crate) fn advance(&mut self, cluster: &mut Cluster) -> Result<()> {
        match cluster.member(self.address).and_then(Member::failure) {
            // The member can also start again between its removal and the response.
            Some(MemberFailure::Removed) if self.remaining.first() == Some(&Step::Remove) => {
                cluster.kill_member(self.address, false)?;
            }
            Some(failure) => bail!("member{} has failed: {failure}", self.address),
            None => {}
        }
        if let Some(response) = &mut self.response {
            match response.try_recv() {
                Err(TryRecvError::Empty) => return Ok(()),
                Ok(Ok(id)) => self.succeed(id, cluster)?,
                failed => tracing::debug!(?failed, "a change of the members has failed"),
            }
            self.response = None;
        }
        if self.is_leaving && !self.has_ended() {
            self.remaining = &[Step::Remove];
        }
        let Some(&step) = self.remaining.first() else {
            cluster.changing = None;
            return Ok(());
        };
        self.request(step, cluster)
    }

    fn succeed(&mut self, id: u64, cluster: &mut Cluster) -> Result<()> {
        let address = self.address;
        let Some((step, remaining)) = self.remaining.split_first() else {
            return Ok(());
        };
        self.remaining = remaining;
        match step {
            Step::Add => {
                trace_writer::add_sentence(&format!("member{address} was added as a learner."));
                cluster.start_added_member(address, id)?;
            }
            Step::Promote => {
                trace_writer::add_sentence(&format!("member{address} was promoted."));
                if rand::random() {
                    trace_writer::add_sentence(&format!(
                        "The leader transfers leadership to member{address}."
                    ));
                    cluster.transfer_leadership(address)?;
                }
            }
            Step::Stay => {}
            Step::Remove => {
                trace_writer::add_sentence(&format!("member{address} was removed."));
                cluster.delete_removed_member(address)?;
            }
        }
        Ok(())
    }

    /// Sends the next request to one of the members that serve clients.
    fn request(&mut self, step: Step, cluster: &Cluster) -> Result<()> {
        if step == Step::Stay {
            return Ok(());
        }
        let mut nodes = cluster.nodes();
        nodes.extend(voter(cluster, self.address));
        let Some((address, node)) = nodes.choose(&mut rand::rng()).cloned() else {
            return Ok(());
        };
        let (id, urls) = (cluster.id(self.address), vec![peer_url(self.address)]);
        let (sender, receiver) = oneshot::channel();
        cluster.world.runtime(address)?.spawn(async move {
            let result = execute(&node, step, id, urls).await;
            // At the end of the simulation, there is no receiver.
            let _ = sender.send(result);
        });
        self.response = Some(receiver);
        Ok(())
    }
}

/// Returns a member if it executes requests, which a learner and a removed member do not.
fn voter(cluster: &Cluster, address: Address) -> Option<(Address, Node)> {
    let node = cluster.ready_node(address)?;
    let members = node.view().members();
    let is_voter = !members.get(cluster.id(address)?)?.is_learner;
    is_voter.then_some((address, node))
}

/// Executes a step, unless an earlier request has done it whose response was lost. Returns the id of the member, or 0 if
/// there is none.
async fn execute(
    node: &Node,
    step: Step,
    id: Option<u64>,
    urls: Vec<String>,
) -> Result<u64, Error> {
    node.read_barrier().await?;
    let members = node.view().members();
    let listed = members.iter().find(|member| member.peer_urls == urls);
    let listed = listed.map(|member| (member.id, member.is_learner));
    match (step, listed) {
        (Step::Add, None) => {
            let (id, _) = node.membership().add_member(urls, true).await?;
            Ok(id.get())
        }
        (Step::Promote, Some((id, true))) => {
            node.membership().promote_member(MemberId::new(id)).await?;
            Ok(id)
        }
        (Step::Remove, Some((id, _))) => {
            node.membership().remove_member(MemberId::new(id)).await?;
            Ok(id)
        }
        // The member is no longer listed, but its vote can still count. Only the response to a removal tells that.
        (Step::Remove, None) if let Some(id) = id => {
            match node.membership().remove_member(MemberId::new(id)).await {
                Ok(_) | Err(Error::Apply(ApplyError::MemberNotFound)) => Ok(id),
                Err(error) => Err(error),
            }
        }
        (_, listed) => Ok(listed.map_or(0, |(id, _)| id)),
    }
}
