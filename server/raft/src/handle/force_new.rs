//! Turns a member of a larger cluster into a cluster of one member. This recovers a cluster whose
//! other members are permanently lost (etcd: --force-new-cluster, `NewConfigChangeEntries` of
//! `server/etcdserver/bootstrap.go`).
//!
//! Before raft runs, two entries of a new term are appended to the log: the first makes this member
//! the only voter, the second removes the others from the table of members. The existing log is
//! kept, committed or not. So no write that this member has acknowledged is lost, and an
//! unacknowledged one may be applied, as after any election.
//!
//! The other voters may have assigned revisions that this member has not seen, so the second entry
//! can ask for a higher revision. Applying the entry does not raise the revision, because earlier
//! versions would not do the same. Instead this member changes its state directly and purges the
//! log, so members that join later get a snapshot.
//!
//! Guarantees: the append of the two entries is the point of no return. A crash before it changes
//! no data. After it, every start completes the remaining steps before raft runs, with or without
//! the flag. Such a start may raise the revision a second time.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use futures::TryStreamExt;
use metastore_blocking::block_in_place;
use metastore_member_id::MemberId;
use metastore_proto::commandpb::{OnlyMember, RevisionBump, command::Request};
use metastore_proto::requests::command;
use metastore_state_machine::StateMachine;
use openraft::EntryPayload;
use openraft::storage::RaftLogStorage;

use crate::apply::replay::apply_entry;
use crate::log::store::{EntryStream, LogStore};
use crate::types::{self, Entry, LogId, Membership, PeerNode, Proposal, Vote, log_id};

/// No revision is raised beyond this one, so that later writes cannot overflow.
const MAX_RAISED_REVISION: i64 = 1 << 62;

/// Logs why the revision is not raised, if an administrator has asked for that.
fn warn_without_effect(bump: &RevisionBump, reason: &str) {
    // A bump with keys in `if_any_key` is the default, which applies only to a store of Kubernetes.
    // The administrator has not asked for it.
    let is_requested = bump.amount > 0 && bump.if_any_key.is_empty();
    if is_requested {
        tracing::warn!(
            reason,
            "--force-new-cluster-bump-amount has no effect; the revision is not raised"
        );
    }
}

/// The log and the state of a member whose raft does not run yet.
pub(super) struct Survivor<'a> {
    pub(super) id: MemberId,
    pub(super) log: &'a mut LogStore,
    pub(super) machine: &'a mut StateMachine,
}

impl Survivor<'_> {
    /// Completes an attempt that a crash has interrupted. Then, if `force_new` is set, makes this
    /// member the only one of its cluster, unless it has no log. Each start calls this function.
    pub(super) async fn recover(
        &mut self,
        force_new: Option<&RevisionBump>,
        configured_urls: &[String],
    ) -> io::Result<()> {
        self.complete().await?;
        if let Some(bump) = force_new {
            self.append_entries(bump, configured_urls).await?;
            self.complete().await?;
        }
        Ok(())
    }

    /// Appends the two entries that make this member the only one. `urls` are the peer URLs in its
    /// flags.
    async fn append_entries(&mut self, bump: &RevisionBump, urls: &[String]) -> io::Result<()> {
        // A crash can leave the state ahead of the log. New entries at indexes that are applied
        // already would have no effect, so the log is first advanced to the state.
        if let Some(applied) = self.machine.applied()
            && applied.index >= self.log.length()
        {
            self.purge(log_id(applied.term, applied.index)).await?;
        }
        let Some(last) = self.log.last() else {
            warn_without_effect(bump, "the member has no data");
            return Ok(());
        };

        let needs_bump = bump.amount > 0 && self.has_other_voters().await?;
        if !needs_bump {
            warn_without_effect(
                bump,
                "the member is the only voter already, so no other one can have assigned later revisions. If its data is an \
                 older copy, save it with `metastore snapshot save --data-dir`, and restore that with --bump-revision",
            );
        }
        let revision = self.machine.store().revision();
        if needs_bump && revision.saturating_add_unsigned(bump.amount) > MAX_RAISED_REVISION {
            return Err(io::Error::other(format!(
                "revision {revision} cannot be raised by {}: lower --force-new-cluster-bump-amount",
                bump.amount
            )));
        }

        let node = self.peer_node(urls);
        let only_member = OnlyMember {
            member_id: self.id.get(),
            peer_urls: node.peer_urls.to_vec(),
            revision_bump: needs_bump.then(|| bump.clone()),
        };
        let voters = vec![BTreeSet::from([self.id])];
        let membership = Membership::new(voters, BTreeMap::from([(self.id, node)]));
        let membership = membership.map_err(io::Error::other)?;

        tracing::warn!(
            local_member_id = format_args!("{:x}", self.id),
            last_index = last.index,
            "forcing restart member: it is the only one of its cluster from now on"
        );

        let voted = self.log.vote().map_or(0, |vote| vote.leader_id.term);
        let term = voted.max(last.committed_leader_id().term) + 1;
        let entry = |offset: u64, payload| Entry {
            log_id: log_id(term, last.index + offset),
            payload,
        };
        let proposal = Proposal::without_client([command(Request::OnlyMember(only_member))]);
        let entries = vec![
            entry(1, EntryPayload::Membership(membership)),
            entry(2, EntryPayload::Normal(proposal)),
        ];

        self.log.save_vote(&Vote::new(term, self.id)).await?;
        self.log.append_and_wait(entries).await
    }

    /// Returns the name and the peer URLs of this member for its new membership.
    fn peer_node(&self, configured_urls: &[String]) -> PeerNode {
        let members = self.machine.view().members();
        let current = members.get(self.id.get());
        // A removed member is no longer in the table of members, and without a URL no other member
        // could join it. So it uses the URLs in its flags.
        let peer_urls = current.map(|member| member.peer_urls.as_slice());
        let peer_urls = peer_urls.filter(|urls| !urls.is_empty());
        PeerNode {
            name: current.map_or("", |member| member.name.as_str()).into(),
            peer_urls: peer_urls.unwrap_or(configured_urls).into(),
        }
    }

    /// Returns whether raft's newest membership, applied or not, has another voter.
    async fn has_other_voters(&mut self) -> io::Result<bool> {
        let stored = types::stored_membership_of(self.machine.raft_membership())?;
        let mut newest = stored.membership().clone();
        let mut entries = self.unapplied_entries();
        while let Some(entry) = entries.try_next().await? {
            if let EntryPayload::Membership(membership) = entry.payload {
                newest = membership;
            }
        }
        Ok(newest.voter_ids().any(|voter| voter != self.id))
    }

    fn unapplied_entries(&self) -> EntryStream {
        let next = self.machine.applied().map_or(0, |last| last.index + 1);
        self.log.entries(next..self.log.length())
    }

    /// Executes the steps after the append, if the log ends with the two forced entries: applies
    /// them, and raises the revision if they ask for it.
    async fn complete(&mut self) -> io::Result<()> {
        let Some((last, request)) = self.pending_request().await? else {
            return Ok(());
        };
        self.apply_log().await?;

        let Some(bump) = request.revision_bump else {
            return Ok(());
        };
        // The default bump, which has keys in `if_any_key`, applies only to a store of Kubernetes.
        // Such a store has the namespace `kube-system`, or one of these keys.
        let store = self.machine.store();
        let exists = |key: &String| store.count_keys(key.as_bytes(), &[]) > 0;
        let is_kubernetes = store.has_system_namespace() || bump.if_any_key.iter().any(exists);
        if !bump.if_any_key.is_empty() && !is_kubernetes {
            tracing::warn!(
                "the revision is not raised, so revisions of lost writes are used again; restart clients that watch or cache keys"
            );
            return Ok(());
        }

        // The log is purged in two steps. After the first one, no member can build the state from
        // the log and so miss the higher revision, even if an earlier version of MetaStore
        // continues after a crash. The last entry stays until the revision is raised, so that a
        // start after a crash finds it.
        let term = last.committed_leader_id().term;
        self.purge(log_id(term, last.index - 1)).await?;
        self.bump_revision(bump.amount)?;
        self.purge(last).await
    }

    /// Returns the id and the request of the last entry, if this member has forced that entry and
    /// raft has not run since.
    async fn pending_request(&mut self) -> io::Result<Option<(LogId, OnlyMember)>> {
        // The forced entries follow a vote that no quorum has granted. A leader's vote is granted
        // before it appends, so a usual start reads no entry here.
        let is_forced = |last: &LogId| {
            let vote = Vote::new(last.committed_leader_id().term, self.id);
            self.log.vote() == Some(vote) && self.log.purged() < Some(last.index)
        };
        let Some(last) = self.log.last().filter(is_forced) else {
            return Ok(None);
        };

        let mut entries = self.log.entries(last.index..last.index + 1);
        let payload = entries.try_next().await?.map(|entry| entry.payload);
        let Some(EntryPayload::Normal(proposal)) = payload else {
            return Ok(None);
        };
        let mut batch = proposal.take_entry().map_err(io::Error::other)?;
        match batch.commands.pop().and_then(|command| command.request) {
            Some(Request::OnlyMember(request)) => Ok(Some((last, request))),
            _ => Ok(None),
        }
    }

    /// Commits and applies all entries, and flushes the state. So no former leader can replace the
    /// entries. And if this member had been removed, which the entries undo, no later start finds
    /// that removal in the state.
    async fn apply_log(&mut self) -> io::Result<()> {
        let last = self.log.last();
        self.log.save_committed(last).await?;
        self.log.wait_until_durable().await?;

        let mut entries = self.unapplied_entries();
        while let Some(entry) = entries.try_next().await? {
            block_in_place(|| apply_entry(self.machine, &entry))?;
        }

        self.machine.publish_events();
        block_in_place(|| self.machine.store().flush()).map_err(io::Error::other)?;
        Ok(())
    }

    fn bump_revision(&mut self, amount: u64) -> io::Result<()> {
        let previous_revision = self.machine.store().revision();
        let raised = previous_revision.saturating_add_unsigned(amount);
        let revision = raised.min(MAX_RAISED_REVISION).max(previous_revision + 1);
        block_in_place(|| self.machine.bump_revision(revision)).map_err(io::Error::other)?;
        tracing::warn!(
            previous_revision,
            revision,
            "raised the revision and marked it compacted; clients must read their keys again"
        );
        Ok(())
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        self.log.purge(last).await?;
        self.log.wait_until_durable().await
    }
}

#[cfg(test)]
mod tests;
