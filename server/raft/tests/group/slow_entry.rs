//! Reads continue while a slow command is applied, until a client of any member can see its effects.

use std::sync::Arc;
use std::time::Duration;

use metastore_member_id::MemberId;
use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::requests::{command, delete_range};
use metastore_state_machine::{Observer, Outcome};
use parking_lot::{Condvar, Mutex};
use tokio::task::JoinHandle;

use crate::member::{Group, M1, M2, M3, Member, until, within};
use crate::network::Network;

/// How long a test checks that a read stays blocked.
pub(crate) const WAIT: Duration = Duration::from_millis(300);

/// Keeps a member from finishing a deletion.
#[derive(Default)]
pub(crate) struct Gate {
    state: Mutex<GateState>,
    changed: Condvar,
}

#[derive(Default)]
struct GateState {
    is_reached: bool,
    is_open: bool,
}

impl Gate {
    fn is_reached(&self) -> bool {
        self.state.lock().is_reached
    }

    pub(crate) fn open(&self) {
        self.state.lock().is_open = true;
        self.changed.notify_all();
    }
}

struct GatedDeletions(Arc<Gate>);

impl Observer for GatedDeletions {
    fn entry_started(&mut self) {}

    fn applied(&mut self, command: &Command, _: &Outcome) {
        if matches!(command.request, Some(Request::DeleteRange(_))) {
            let mut state = self.0.state.lock();
            state.is_reached = true;
            while !state.is_open {
                self.0.changed.wait(&mut state);
            }
        }
    }
}

/// Members that are applying a deletion.
pub(crate) struct DeletingMembers {
    pub(crate) members: Vec<(Member, Arc<Gate>)>,
    /// The response to the client of the first member.
    response: JoinHandle<()>,
    pub(crate) group: Group,
}

/// Starts members of which each has caught up, and lets the first one delete all keys. Returns when all members are
/// applying the deletion.
pub(crate) async fn start_deletion(ids: &[MemberId]) -> DeletingMembers {
    let (group, mut members) = (Group::new(Network::new()), Vec::new());
    // The first member campaigns when it starts, so the others must be reachable by then.
    for &id in ids.iter().rev() {
        let gate = Arc::<Gate>::default();
        let observer = Box::new(GatedDeletions(gate.clone()));
        // A new leader would serve no read until it has applied the deletion.
        let member = group.start_stable(id, ids, Some(observer)).await;
        members.push((member, gate));
    }
    members.reverse();
    until("all members know the leader", || {
        members.iter().all(|(member, _)| member.leader().is_some())
    })
    .await;
    members[0].0.put("key").await;
    for (member, _) in &members {
        member.read().await;
    }
    let first = members[0].0.raft.clone();
    let response = tokio::spawn(async move {
        let deletion = command(Request::DeleteRange(delete_range("a", "z")));
        let outcome = first.propose(deletion).await;
        outcome.expect("acknowledged").expect("applied");
    });
    until("all members apply the deletion", || {
        members.iter().all(|(_, gate)| gate.is_reached())
    })
    .await;
    DeletingMembers {
        members,
        response,
        group,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_of_a_single_member_do_not_wait_for_a_slow_entry() {
    let deletion = start_deletion(&[M1]).await;
    let (member, gate) = &deletion.members[0];
    member.read().await;
    let result = tokio::time::timeout(WAIT, member.raft.wait_all_applied()).await;
    assert!(result.is_err(), "the deletion is not applied yet");
    assert!(!deletion.response.is_finished());
    gate.open();
    let deleted = within("the deletion", deletion.response).await;
    deleted.expect("no panic");
    let applied = within("all entries", member.raft.wait_all_applied()).await;
    applied.expect("the member leads");
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_wait_for_a_slow_entry_that_another_member_has_applied() {
    let deletion = start_deletion(&[M1, M2, M3]).await;
    let members = &deletion.members;
    for (member, _) in members {
        member.read().await;
    }
    assert!(!deletion.response.is_finished());
    members[0].1.open();
    let deleted = within("the deletion", deletion.response).await;
    deleted.expect("no panic");
    for (member, gate) in &members[1..] {
        let result = tokio::time::timeout(WAIT, member.raft.read_barrier()).await;
        assert!(result.is_err(), "member {} lacks the deletion", member.id());
        gate.open();
        member.read().await;
    }
}
