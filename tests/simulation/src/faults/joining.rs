//! A member that joins the cluster for a while: it is added as a learner, promoted and removed.
//!
//! Any member executes the requests, as `server/api` does for a user. Each one is repeated until it succeeds. The member is
//! killed as soon as its removal has a response.

use anyhow::{Result, bail};
use metastore_node::{Error, Node};
use metastore_state_machine::Error as ApplyError;
use rand::seq::IndexedRandom as _;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::cluster::Cluster;
use crate::member::{Member, peer_url};
use crate::network::Address;
use crate::story;

/// What happens to the member next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Add,
    Promote,
    /// Nothing, until the member is to be removed.
    Stay,
    Remove,
    /// Nothing, because the member was removed.
    End,
}

/// The member that joins.
pub(crate) struct Joining {
    next: Step,
    is_leaving: bool,
    /// Receives the id of the member after a request. It is closed when the member that executes the request is killed.
    response: Option<oneshot::Receiver<Result<u64, Error>>>,
}

impl Joining {
    pub(crate) fn new() -> Self {
        Self {
            next: Step::Add,
            is_leaving: false,
            response: None,
        }
    }

    /// Lets the member be removed.
    pub(crate) fn leave(&mut self) {
        self.is_leaving = true;
    }

    /// Returns whether the member was removed.
    pub(crate) fn has_ended(&self) -> bool {
        self.next == Step::End
    }

    /// Handles the response to the last request, and sends the next one. Must be called regularly.
    pub(crate) fn advance(&mut self, cluster: &mut Cluster) -> Result<()> {
        if let Some(response) = &mut self.response {
            match response.try_recv() {
                Err(TryRecvError::Empty) => return Ok(()),
                Ok(Ok(id)) => self.succeed(id, cluster)?,
                failed => tracing::debug!(?failed, "a change of the members has failed"),
            }
            self.response = None;
        }
        if self.is_leaving && !self.has_ended() {
            self.next = Step::Remove;
        }
        let failure = cluster.joining_member().and_then(Member::failure);
        // The member can start again between its removal and the response.
        let is_expected =
            |failure: &String| self.is_leaving && failure.contains("permanently removed");
        if let Some(failure) = failure.filter(|failure| !is_expected(failure)) {
            bail!("the member that joins has failed: {failure}");
        }
        self.request(cluster)
    }

    fn succeed(&mut self, id: u64, cluster: &mut Cluster) -> Result<()> {
        let address = cluster.joining_address();
        self.next = match self.next {
            Step::Add => {
                story::add_sentence(&format!("member{address} was added as a learner."));
                cluster.start_joining_member(id)?;
                Step::Promote
            }
            Step::Promote => {
                story::add_sentence(&format!("member{address} was promoted."));
                if rand::random() {
                    story::add_sentence(&format!(
                        "The leader transfers leadership to member{address}."
                    ));
                    cluster.transfer_leadership(id)?;
                }
                Step::Stay
            }
            Step::Remove => {
                story::add_sentence(&format!("member{address} was removed."));
                cluster.delete_removed_member()?;
                Step::End
            }
            next => next,
        };
        Ok(())
    }

    /// Sends the next request to one of the members that serve clients.
    fn request(&mut self, cluster: &Cluster) -> Result<()> {
        let step = self.next;
        if [Step::Stay, Step::End].contains(&step) {
            return Ok(());
        }
        let mut nodes = cluster.nodes();
        nodes.extend(joined_voter(cluster));
        let Some((address, node)) = nodes.choose(&mut rand::rng()).cloned() else {
            return Ok(());
        };
        let (id, urls) = (
            cluster.joining_id(),
            vec![peer_url(cluster.joining_address())],
        );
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

/// Returns the member that has joined if it executes requests, which a learner and a removed member do not.
fn joined_voter(cluster: &Cluster) -> Option<(Address, Node)> {
    let address = cluster.joining_address();
    let node = cluster.ready_node(address)?;
    let members = node.view().members();
    let is_voter = !members.get(cluster.joining_id()?)?.is_learner;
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
    let joining = members.iter().find(|member| member.peer_urls == urls);
    let joining = joining.map(|member| (member.id, member.is_learner));
    match (step, joining) {
        (Step::Add, None) => {
            let (id, _) = node.add_member(urls, true).await?;
            Ok(id)
        }
        (Step::Promote, Some((id, true))) => {
            node.promote_member(id).await?;
            Ok(id)
        }
        (Step::Remove, Some((id, _))) => {
            node.remove_member(id).await?;
            Ok(id)
        }
        // The member is no longer listed, but its vote can still count. Only the response to a removal tells that.
        (Step::Remove, None) if let Some(id) = id => match node.remove_member(id).await {
            Ok(_) | Err(Error::Apply(ApplyError::MemberNotFound)) => Ok(id),
            Err(error) => Err(error),
        },
        (_, joining) => Ok(joining.map_or(0, |(id, _)| id)),
    }
}
