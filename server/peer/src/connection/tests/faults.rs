//! Two members that send requests to each other, on a network where connections can be dropped in one direction.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use futures::{StreamExt, stream};
use metastore_member_id::MemberId;
use metastore_proto::peerpb::{LeaseRenewRequest, ProposeRequest, ReadIndexRequest, Refusal};
use parking_lot::Mutex;
use prost::Message;
use tokio::io::{DuplexStream, copy_bidirectional};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::super::*;
use super::{IDLE_TIMEOUT, index, listen, matched, renewal, request};
use crate::dial::{Connect, PeerStream};
use crate::identity::LocalIds;
use crate::peers::{CHECK_INTERVAL, IncomingPeer, LinkTimeouts, Peers, RemoteLeader, serve};

const MEMBERS: [u64; 2] = [2, 3];
/// A quarter of an election timeout of one second.
const FAILOVER_TIMEOUT: Duration = Duration::from_millis(250);
const HEARTBEAT: Duration = Duration::from_millis(100);

/// A network that can drop connections, by the member that opens them.
struct Network {
    passes: HashMap<u64, watch::Sender<bool>>,
    members: Mutex<HashMap<u64, Arc<Node>>>,
    /// Number of opened connections.
    opened: AtomicUsize,
}

struct Node {
    id: u64,
    peers: Arc<Peers>,
    /// Whether it behaves like an earlier version, which expects requests only on connections that it has accepted.
    is_released: bool,
    last_heartbeat: Mutex<Instant>,
}

impl Network {
    /// Creates members of this version, except for those in `released`.
    fn new(released: &[u64]) -> Arc<Self> {
        let passes = MEMBERS.map(|id| (id, watch::Sender::new(true)));
        let network = Arc::new(Self {
            passes: passes.into_iter().collect(),
            members: Mutex::default(),
            opened: AtomicUsize::new(0),
        });
        for id in MEMBERS {
            let node = Arc::new(Node {
                id,
                peers: Arc::new(network.peers(id)),
                is_released: released.contains(&id),
                last_heartbeat: Mutex::new(Instant::now()),
            });
            if !node.is_released {
                node.peers.set_request_handler(&node);
            }
            node.links();
            network.members.lock().insert(id, node);
        }
        network
    }

    fn peers(self: &Arc<Self>, id: u64) -> Peers {
        let network = Arc::downgrade(self);
        let connect: Connect = Arc::new(move |_| {
            let network = network.upgrade().expect("a network");
            network.opened.fetch_add(1, SeqCst);
            let passes = network.passes[&id].subscribe();
            let peer = network.members.lock()[&other(id)].clone();
            let (client, client_end) = tokio::io::duplex(32 << 10);
            let (server_end, port) = tokio::io::duplex(32 << 10);
            tokio::spawn(forward(client_end, server_end, passes));
            let serve = move |upgrade| peer.clone().serve(upgrade);
            tokio::spawn(listen(port, MemberId::new(other(id)), serve));
            Box::pin(async { Ok(Box::new(client) as Box<dyn PeerStream>) })
        });
        let times = LinkTimeouts {
            idle: IDLE_TIMEOUT,
            failover: FAILOVER_TIMEOUT,
        };
        let local = LocalIds {
            cluster: 1,
            member: MemberId::new(id),
            process: id,
        };
        Peers::new(local, connect, times, Handle::current())
    }

    fn node(&self, id: u64) -> Arc<Node> {
        self.members.lock()[&id].clone()
    }

    /// Drops all packets of the connections that a member opens, including existing ones. Neither side is notified.
    fn drop_from(&self, id: u64, is_dropped: bool) {
        self.passes[&id].send_replace(!is_dropped);
    }

    /// Makes member 2 the leader: it sends heartbeats, and both members check their connections.
    fn lead(&self) {
        let (leader, follower) = (self.node(2), self.node(3));
        let checked = leader.clone();
        tokio::spawn(async move {
            loop {
                let _ = timeout(HEARTBEAT, leader.renew(-1)).await;
                sleep(HEARTBEAT).await;
            }
        });
        tokio::spawn(async move {
            loop {
                sleep(CHECK_INTERVAL).await;
                let has_contact = follower.since_heartbeat() < FAILOVER_TIMEOUT;
                follower.peers.check(Some(RemoteLeader {
                    id: MemberId::new(2),
                    has_contact,
                }));
                checked.peers.check(None);
            }
        });
    }
}

fn other(id: u64) -> u64 {
    MEMBERS[0] + MEMBERS[1] - id
}

async fn forward(
    mut client: DuplexStream,
    mut server: DuplexStream,
    mut passes: watch::Receiver<bool>,
) {
    tokio::select! {
        biased;
        _ = passes.wait_for(|passes| !passes) => {}
        _ = copy_bidirectional(&mut client, &mut server) => return,
    }
    // A dropped connection never works again. Both ends stay open.
    sleep(Duration::from_secs(3600)).await;
}

impl Node {
    async fn serve(self: Arc<Self>, upgrade: PeerUpgrade) {
        let incoming_peer = IncomingPeer {
            peers: self.peers.clone(),
            from: upgrade.from.member,
            purpose: upgrade.purpose.filter(|_| !self.is_released),
        };
        let stream = upgrade.into_stream().await.expect("upgraded");
        serve(
            stream,
            self,
            incoming_peer,
            IDLE_TIMEOUT,
            std::future::pending(),
        )
        .await;
    }

    fn since_heartbeat(&self) -> Duration {
        self.last_heartbeat.lock().elapsed()
    }

    fn links(&self) -> crate::peers::PeerLinks {
        self.peers
            .links(MemberId::new(other(self.id)), &["http://there".to_owned()])
    }

    async fn renew(&self, id: i64) -> Result<i64, CallError> {
        super::renew(&self.links().control, id).await
    }

    /// Returns how long it takes until the other member responds, with the retries of a real member.
    async fn wait_response(&self) -> Duration {
        let since = Instant::now();
        loop {
            match timeout(Duration::from_secs(1), self.renew(7)).await {
                Ok(Ok(7)) => return since.elapsed(),
                _ => sleep(Duration::from_millis(20)).await,
            }
        }
    }

    /// Returns how long it takes until the other member has received a log entry.
    async fn wait_appended(&self) -> Duration {
        let since = Instant::now();
        loop {
            if let Ok(session) = self.links().log.session(stream::iter([request(7)])).await {
                let responses: Vec<_> = session.collect().await;
                if let [Ok(response)] = &responses[..] {
                    assert_eq!(index(response), 7);
                    return since.elapsed();
                }
            }
            sleep(Duration::from_millis(100)).await;
        }
    }
}

impl RequestHandler for Node {
    fn handle_request(self: Arc<Self>, kind: Kind, number: u64, request: Bytes) -> ResponseFuture {
        Box::pin(async move {
            let response = match kind {
                Kind::LeaseRenew => {
                    let request = LeaseRenewRequest::decode(request).expect("a request");
                    if request.id == -1 {
                        *self.last_heartbeat.lock() = Instant::now();
                    }
                    renewal(request.id)
                }
                // Needs a response of the requesting member.
                Kind::ReadIndex => match self.links().control.call(Kind::Heartbeat, &()).await {
                    Ok(()) => Vec::new(),
                    Err(error) => {
                        let text = error.to_string();
                        return (number, Err(Refusal { reason: 0, text }));
                    }
                },
                _ => Vec::new(),
            };
            (number, Ok(response))
        })
    }

    fn handle_append(&self, request: Bytes) -> AppendFuture {
        let response = matched(&request);
        Box::pin(async move {
            Ok(AppendReply {
                response,
                continues: true,
            })
        })
    }

    fn connection_ended(&self, _member: MemberId) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }
}

#[tokio::test]
async fn both_members_send_requests_over_one_connection() {
    let network = Network::new(&[]);
    for id in [2, 3, 2] {
        assert_eq!(network.node(id).renew(5).await.expect("a response"), 5);
        assert_eq!(network.node(id).wait_appended().await.as_secs(), 0);
    }
    assert_eq!(
        network.opened.load(SeqCst),
        2,
        "one for the log, one for the rest"
    );
    for (id, other) in [(2, 3), (3, 2)] {
        let counted = network
            .node(id)
            .peers
            .metrics(MemberId::new(other))
            .expect("a peer");
        assert!(counted.active_for().is_some());
        assert!(counted.sent_bytes.get() > 1000 && counted.received_bytes.get() > 1000);
    }
}

/// A member of an earlier version treats a request on a connection that it has opened as an error.
#[tokio::test]
async fn sends_requests_to_earlier_versions_over_accepted_connections() {
    for released in MEMBERS {
        let network = Network::new(&[released]);
        for id in [released, other(released)] {
            assert_eq!(network.node(id).renew(5).await.expect("a response"), 5);
        }
        assert_eq!(network.opened.load(SeqCst), 2, "one for each direction");
    }
}

#[tokio::test]
async fn full_buffers_do_not_block_nested_requests() {
    let network = Network::new(&[]);
    network.node(2).renew(1).await.expect("a response");
    let entry = Bytes::from(vec![7; 6_000_000]);
    let calls = MEMBERS.map(|id| {
        let (node, entry) = (network.node(id), entry.clone());
        async move {
            let control = node.links().control;
            let large = (0..3).map(|_| async {
                let request = ProposeRequest {
                    entry: entry.clone(),
                    term: 7,
                };
                let response = control.call::<()>(Kind::Propose, &request).await;
                response.expect("a response");
            });
            let nested = (0..5000).map(|_| async {
                let response = control
                    .call::<()>(Kind::ReadIndex, &ReadIndexRequest::default())
                    .await;
                response.expect("a response");
            });
            tokio::join!(join_all(large), join_all(nested));
        }
    });
    let calls = timeout(Duration::from_secs(60), join_all(calls)).await;
    calls.expect("the members wait for each other");
    assert_eq!(network.opened.load(SeqCst), 1);
}

/// Both directions, with either member as the one that opened the connection.
#[tokio::test(start_paused = true)]
async fn dropped_connections_cost_less_than_an_election_timeout() {
    for (opened_by, dropped_from) in [(2, 2), (2, 3), (3, 2), (3, 3)] {
        let network = Network::new(&[]);
        let (leader, follower) = (network.node(2), network.node(3));
        network.node(opened_by).renew(1).await.expect("a response");
        network.node(opened_by).wait_appended().await;
        network.lead();
        sleep(Duration::from_secs(2)).await;
        network.drop_from(dropped_from, true);
        let (follower_wait, leader_wait, append_wait) = tokio::join!(
            follower.wait_response(),
            leader.wait_response(),
            leader.wait_appended()
        );
        let longest = follower_wait.max(leader_wait).max(append_wait);
        let case = format!("opened by {opened_by}, dropped from {dropped_from}");
        assert!(
            longest < Duration::from_secs(1),
            "{case}: {follower_wait:?}, {leader_wait:?}, {append_wait:?}"
        );
        // The fault lasts longer than the old connections stay open.
        for _ in 0..200 {
            sleep(Duration::from_millis(100)).await;
            let wait = follower
                .wait_response()
                .await
                .max(leader.wait_response().await);
            assert!(wait < Duration::from_millis(300), "{case}: {wait:?}");
            assert!(
                leader.wait_appended().await < Duration::from_millis(300),
                "{case}"
            );
            let silence = follower.since_heartbeat();
            assert!(silence < Duration::from_secs(1), "{case}: {silence:?}");
        }
        assert!(
            follower.peers.leader_unanswered_for() < FAILOVER_TIMEOUT,
            "{case}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn reports_a_leader_that_sends_heartbeats_but_does_not_respond() {
    let network = Network::new(&[2]);
    let follower = network.node(3);
    network.lead();
    follower.wait_response().await;
    sleep(Duration::from_secs(2)).await;
    assert_eq!(follower.peers.leader_unanswered_for(), Duration::ZERO);
    network.drop_from(3, true);
    sleep(Duration::from_secs(2)).await;
    for _ in 0..100 {
        // Without requests, only a ping detects the fault.
        let unanswered = follower.peers.leader_unanswered_for();
        assert!(unanswered > Duration::from_millis(500), "{unanswered:?}");
        let silence = follower.since_heartbeat();
        assert!(silence < Duration::from_millis(300), "{silence:?}");
        sleep(Duration::from_millis(100)).await;
    }
    network.drop_from(3, false);
    sleep(Duration::from_secs(7)).await;
    assert_eq!(follower.peers.leader_unanswered_for(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn asks_whether_a_member_responds_without_a_new_connection() {
    let network = Network::new(&[]);
    let control = network.node(3).links().control;
    assert!(!control.is_responding().await);
    network.node(2).renew(1).await.expect("a response");
    assert!(control.is_responding().await);
    network.drop_from(2, true);
    assert!(!control.is_responding().await);
    assert_eq!(network.opened.load(SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn a_failed_dial_does_not_count_against_a_connected_member() {
    let network = Network::new(&[]);
    network.node(2).renew(1).await.expect("a response");
    network.drop_from(3, true);
    let follower = network.node(3);
    follower.links().control.ping_or_connect();
    for _ in 0..200 {
        sleep(CHECK_INTERVAL).await;
        assert!(follower.peers.check(Some(RemoteLeader {
            id: MemberId::new(2),
            has_contact: true
        })));
    }
    assert!(follower.peers.active_for(MemberId::new(2)).is_some());
    assert_eq!(
        follower
            .peers
            .metrics(MemberId::new(2))
            .expect("a peer")
            .send_failures
            .get(),
        0
    );
}
