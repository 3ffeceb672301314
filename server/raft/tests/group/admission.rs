//! A second process calls under the id of a member. It does not stop, whatever it is told.

use std::time::Duration;

use metastore_peer::{LinkTimeouts, LocalIds, PeerLinks, Peers};
use metastore_proto::peerpb::{TransferLeaderRequest, VoteRequest};
use tokio::runtime::Handle;
use tonic::Code;

use crate::member::{
    CLUSTER, Group, M1, M2, M3, STABLE_TIMES, STRANGER, start_all, url, wait_until_led_by, within,
};
use crate::network::NetworkLink;

/// Returns the links to member 1 of another process with the id of member 2.
fn clone_of_second_member(group: &Group) -> PeerLinks {
    let local = LocalIds {
        cluster: CLUSTER,
        member: M2,
        process: 77,
    };
    let connect = group.network.connect(NetworkLink::new(STRANGER));
    let times = LinkTimeouts {
        idle: Duration::from_secs(600),
        failover: Duration::from_secs(600),
    };
    let peers = Peers::new(local, connect, times, Handle::current());
    peers.links(M1, &[url(M1)])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_can_neither_connect_nor_campaign_while_the_original_answers() {
    let (group, _members) = start_all(&[M1, M2, M3], None).await;
    let mut clone = clone_of_second_member(&group);

    let reason = clone.control.rejection_reason().await.expect("rejected");
    assert!(
        reason.contains("another process runs as member 2"),
        "{reason}"
    );

    let vote = clone.calls.vote(VoteRequest::default()).await;
    assert_eq!(vote.expect_err("rejected").code(), Code::AlreadyExists);

    let request = TransferLeaderRequest::default();
    let transfer = clone.calls.transfer_leader(request).await;
    assert_eq!(transfer.expect_err("rejected").code(), Code::AlreadyExists);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_loses_its_connection_when_the_original_answers_again() {
    let (group, members) = start_all(&[M1, M2, M3], None).await;
    let clone = clone_of_second_member(&group);

    members[1].disconnect_from(&members[0]);
    let ping = clone.control.call::<()>(metastore_peer::Kind::Ping, &());
    ping.await.expect("accepted while the original is silent");

    members[1].network_link.reconnect();
    let closed = async {
        while clone.control.is_responding().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    within("the end of the connection", closed).await;
    assert!(clone.control.rejection_reason().await.is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_is_rejected_while_the_original_answers_only_over_open_connections() {
    let (group, members) = start_all(&[M1, M2, M3], Some(STABLE_TIMES)).await;
    let leader = members
        .iter()
        .find(|member| Some(member.id()) == members[0].leader());
    leader.expect("a leader").transfer_leadership_to(M1).await;
    wait_until_led_by(&members, M1).await;
    members[0].raft.probe_members().await;
    members[1].read().await;

    group.network.close_port(M2);
    let clone = clone_of_second_member(&group);
    assert!(clone.control.rejection_reason().await.is_some());
}
