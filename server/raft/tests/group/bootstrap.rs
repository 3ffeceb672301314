//! A cluster is bootstrapped although one member cannot take part.

use crate::member::{Group, M1, M2, M3, wait_for_leader};
use crate::network::Network;

/// The first member accepts connections but cannot open any. The others bootstrap the cluster without it.
#[tokio::test(flavor = "multi_thread")]
async fn an_isolated_initial_member_does_not_delay_the_first_election() {
    let [group, isolated] = [(); 2].map(|()| Group::new(Network::new()));
    let ids = [M1, M2, M3];
    let _first = isolated.start(M1, &ids, None).await;
    group.network.reaches(&isolated.network);
    let second = group.start(M2, &ids, None).await;
    let third = group.start(M3, &ids, None).await;
    wait_for_leader(&[second, third]).await;
}
