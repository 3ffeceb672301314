//! A member is removed, and the others fail before they can confirm it.

use std::path::Path;
use std::sync::mpsc;
use std::{fs, io};

use metastore_proto::commandpb::{Command, MemberRemove, command::Request};
use metastore_proto::requests::command;
use metastore_state_machine::{Observer, Outcome};
use parking_lot::Mutex;

use crate::member::{Member, until, within};
use crate::network::Network;

const REMOVED: u64 = 2;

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

fn removal() -> Command {
    let removal = MemberRemove { member_id: REMOVED };
    command(Request::MemberRemove(removal))
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let (from, to) = (entry?.path(), to.to_owned());
        let to = to.join(from.file_name().unwrap_or_default());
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
    let directory = tempfile::tempdir().expect("a directory");
    let (network, ids) = (Network::new(), [1, REMOVED]);
    let (hold, held) = mpsc::channel();
    let before = directory.path().join("before");
    let observer = Box::new(Hold(Mutex::new(held)));
    let leader = Member::start(&network, (1, &ids), &before, Some(observer)).await;
    let removed = directory.path().join("removed");
    let removed = Member::start(&network, (REMOVED, &ids), &removed, None).await;
    until("a leader", || removed.raft.leadership().leader != 0).await;
    within(
        "the right one leads",
        removed.raft.transfer_leadership_to(1),
    )
    .await;

    let (proposing, exiting) = (leader.raft.clone(), removed.raft.clone());
    // There is no response, because the leader fails.
    tokio::spawn(async move { proposing.propose(removal()).await });
    let view = &removed.view;
    until("the removal is known", || {
        view.members().is_removed(REMOVED)
    })
    .await;
    let exiting = tokio::spawn(async move {
        exiting.wait_removed().await;
        exiting.stop().await;
    });
    leader.network_link.disconnect();
    let after = directory.path().join("after");
    copy(&before, &after).expect("the files of the failed leader");

    let leader = Member::start(&network, (1, &ids), &after, None).await;
    within("the removed member goes", exiting)
        .await
        .expect("no panic");
    until("one vote is left", || leader.raft.voters() == [1]).await;
    within("a read", leader.raft.read_barrier())
        .await
        .expect("a leader");
    drop(hold);
}

/// No member is left that could confirm the removal, and none of the others needs its vote to restart.
#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_exits_if_no_other_member_responds() {
    let temp_dir = tempfile::tempdir().expect("a directory");
    let (network, ids) = (Network::new(), [1, REMOVED, 3]);
    let mut members = Vec::new();
    for id in ids {
        let directory = temp_dir.path().join(id.to_string());
        members.push(Member::start(&network, (id, &ids), &directory, None).await);
    }
    until("a leader", || {
        members
            .iter()
            .all(|member| member.raft.leadership().leader != 0)
    })
    .await;
    let removed = members.remove(1);
    let proposed = within("the removal", members[0].raft.propose(removal())).await;
    proposed.expect("committed").expect("removed");
    until("the removal is known", || {
        removed.view.members().is_removed(REMOVED)
    })
    .await;
    drop(members);
    within("the removed member goes", removed.raft.wait_removed()).await;
    removed.raft.stop().await;
}
