//! A member is removed while the others fail, or replace it.

use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;
use std::{fs, io};

use metastore_member_id::MemberId;
use metastore_proto::commandpb::{Command, MemberRemove, command::Request};
use metastore_proto::requests::command;
use metastore_state_machine::{Observer, Outcome};
use parking_lot::Mutex;

use crate::member::{
    Group, M1, M2, M3, Member, STRANGER, start_all, until, wait_until_led_by, within,
};
use crate::network::Network;

const REMOVED: MemberId = M2;

/// Blocks a member after it has applied a removal and before it has notified its peers, until the test releases it.
struct Hold(Mutex<mpsc::Receiver<()>>);

impl Observer for Hold {
    fn entry_started(&mut self) {}

    fn applied(&mut self, command: &Command, _: &Outcome) {
        if matches!(command.request, Some(Request::MemberRemove(_))) {
            let _ = tokio::task::block_in_place(|| self.0.get_mut().recv());
        }
    }
}

const REMOVAL: Request = Request::MemberRemove(MemberRemove {
    member_id: REMOVED.get(),
});

async fn wait_for_removal(member: &Member) {
    let is_removed = || member.view.members().is_removed(REMOVED.get());
    until("the removal is known", is_removed).await;
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            copy(&from, &to)?;
        } else {
            fs::copy(&from, &to)?;
        }
    }
    Ok(())
}

/// Of two members the leader fails when both know that the other one is removed, and raft does not know it yet. Without
/// the removed member's vote, there could never be a leader again.
#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_runs_until_its_vote_is_removed() {
    let (group, ids) = (Group::new(Network::new()), [M1, REMOVED]);
    let (hold, held) = mpsc::channel();
    let observer = Box::new(Hold(Mutex::new(held)));
    let leader = group.start(M1, &ids, Some(observer)).await;
    let removed = group.start(REMOVED, &ids, None).await;
    until("a leader", || removed.leader().is_some()).await;
    removed.transfer_leadership_to(M1).await;
    // The log renames this file in the background, which must not happen during the copy below.
    let next_segment = group.directory_of(M1).join("log/0000000000000002.wal");
    until("the next segment is prepared", || next_segment.exists()).await;

    let (proposing, exiting) = (leader.raft.clone(), removed.raft.clone());
    // There is no response, because the leader fails.
    tokio::spawn(async move { proposing.propose(command(REMOVAL)).await });
    wait_for_removal(&removed).await;
    let exiting = tokio::spawn(async move {
        exiting.wait_removed().await;
        exiting.stop().await;
    });
    leader.network_link.disconnect();
    let restarted = Group::new(group.network.clone());
    copy(&group.directory_of(M1), &restarted.directory_of(M1)).expect("copied");

    let leader = restarted.start(M1, &ids, None).await;
    within("the removed member exits", exiting)
        .await
        .expect("no panic");
    until("one vote is left", || leader.raft.voters() == [M1]).await;
    leader.read().await;
    drop(hold);
}

/// No member is left that could confirm the removal, and none of the others needs its vote to restart.
#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_exits_if_no_other_member_responds() {
    let (_group, mut members) = start_all(&[M1, REMOVED, M3], None).await;
    let removed = members.remove(1);
    members[0].propose(REMOVAL).await;
    wait_for_removal(&removed).await;
    drop(members);
    within("the removed member exits", removed.raft.wait_removed()).await;
    removed.raft.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_does_not_undo_a_removal() {
    let times = (Duration::from_millis(50), Duration::from_secs(60));
    let (_group, members) = start_all(&[M1, REMOVED, M3], Some(times)).await;
    let leader = &members[0];
    wait_until_led_by(&members, M1).await;
    leader.raft.wait_all_applied().await.expect("a quorum");
    let removed = leader.view.members().get(REMOVED.get()).cloned();
    let removal = leader.raft.propose(command(REMOVAL)).await;
    removal.expect("committed").expect("removed");
    let replacer = leader.raft.replacer();
    assert!(
        !replacer
            .replace(leader.term(), &removed.expect("a member"), STRANGER)
            .await
    );
    let table = leader.view.members();
    assert_eq!((table.len(), table.is_removed(STRANGER.get())), (2, true));
}
