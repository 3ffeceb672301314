//! The gRPC service that answers the offers of other members on the peer port. It collects the
//! facts about this member, lets `adoption` and `consent` decide, and records the result for the
//! `Repairer`, which waits for it.
//!
//! An offer is *settled* if its sender leads a quorum, and no removed member has a vote any more.
//! So the offer of a follower is never settled, and that of a leader is not always. Only a settled
//! offer can lead to a consent, or let the member join with its new id.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use metastore_data_dir::replacement::{self, Placement};
use metastore_data_dir::{Identity, Location};
use metastore_member_id::MemberId;
use metastore_node::{Connect, InitialMember, Node, Severity};
use metastore_proto::peerpb::repair_server::Repair;
use metastore_proto::peerpb::{OfferRequest, OfferResponse};
use metastore_raft::KnownHistory;
use metastore_throttle::Throttle;
use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use crate::adoption::{self, Adoption, Flags};
use crate::consent::{Answer, Ids, OldMember, Receiver};
use crate::id;
use crate::initial_peers::InitialPeers;
use crate::limit_period::is_recent;
use crate::peer_certificates::PeerCertificates;

/// The same reason is logged at most once in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(30);
/// Followers cannot know why the leader waits, so the reasons in their offers are not logged for
/// this long after a settled offer.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_LOGGED_REASONS: usize = 16;

/// What this process currently does with its member.
#[derive(Clone)]
pub(crate) enum Phase {
    /// The files are being opened or inspected, so no offer is answered.
    Unknown,
    Running(Node),
    /// No node runs. The placement has the inodes of the directories that were inspected, so it
    /// shows when one of them is replaced, or a volume is mounted there.
    Stopped(OldMember, Placement),
}

/// What the response to an offer says.
enum Reply {
    /// The response names the new id, so the leader may replace this member.
    Consent,
    NoConsent,
}

pub(crate) struct Service {
    pub(crate) location: Location,
    pub(crate) flags: Flags,
    pub(crate) initial_peers: InitialPeers,
    /// Whether this member verifies the certificate of each sender of an offer.
    pub(crate) peer_certificates: PeerCertificates,
    started: Instant,
    /// The id with which the member returns after a repair.
    new_id: MemberId,
    pub(crate) phase: Mutex<Phase>,
    /// The id of the last cluster that has sent an offer which may be meant for this process. While
    /// it is set, an empty founder does not found a cluster, because it may be an emptied member of
    /// the calling one.
    pub(crate) caller: Mutex<Option<u64>>,
    /// Whether the member has consented, so that a leader may be adding the new id. Only this
    /// process can join with that id, so it must not restart meanwhile.
    pub(crate) has_consented: AtomicBool,
    /// Whether an offer or the member's own state has shown that the cluster waits for this member.
    /// If so, a member that its cluster has rejected keeps waiting for a repair, instead of
    /// exiting.
    pub(crate) is_expected: AtomicBool,
    /// The offer that allows the member to join with its new id; none until it has arrived.
    replaced: watch::Sender<Option<OfferRequest>>,
    /// When the last settled offer has arrived.
    leader_called: Mutex<Option<Instant>>,
    /// The reasons that were logged recently.
    logged: Mutex<Throttle<String>>,
}

impl Service {
    pub(crate) fn new(
        location: Location,
        flags: Flags,
        connect: Connect,
        peer_certificates: PeerCertificates,
    ) -> Self {
        Self {
            location,
            flags,
            initial_peers: InitialPeers::new(connect),
            peer_certificates,
            started: Instant::now(),
            new_id: id::generate(),
            phase: Mutex::new(Phase::Unknown),
            is_expected: AtomicBool::new(false),
            caller: Mutex::default(),
            has_consented: AtomicBool::new(false),
            replaced: watch::Sender::default(),
            leader_called: Mutex::default(),
            logged: Mutex::new(Throttle::with_max_keys(LOG_INTERVAL, MAX_LOGGED_REASONS)),
        }
    }

    /// Returns the member's node. Returns none before the node has started, and from the moment at
    /// which the `Repairer` begins to wait for offers without a node.
    pub(crate) fn node(&self) -> Option<Node> {
        match &*self.phase.lock() {
            Phase::Running(node) => Some(node.clone()),
            _ => None,
        }
    }

    /// Runs work that blocks on the data directory.
    pub(crate) async fn with_directory<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Location) -> T + Send + 'static,
    ) -> anyhow::Result<T> {
        let location = self.location.clone();
        Ok(metastore_blocking::spawn_blocking(move || work(&location)).await?)
    }

    pub(crate) async fn count_recent_repairs(&self) -> anyhow::Result<usize> {
        let repairs = self.with_directory(replacement::list_repairs).await?;
        Ok(repairs.into_iter().filter(is_recent).count())
    }

    /// Resolves with the offer which shows that the old id has no vote any more.
    pub(crate) async fn wait_replaced(&self) -> OfferRequest {
        // The sender lives in self, so the wait cannot end early.
        let _ = self.replaced.subscribe().wait_for(Option::is_some).await;
        self.replaced.borrow().clone().unwrap_or_default()
    }

    /// Returns the identity with which the member joins the cluster of an offer.
    pub(crate) fn new_identity(&self, offer: OfferRequest) -> Identity {
        let members = offer.members.into_iter().map(|member| InitialMember {
            id: member.id,
            name: member.name,
            peer_urls: member.peer_urls,
        });
        Identity {
            cluster_id: offer.cluster_id,
            member_id: self.new_id,
            members: members.collect(),
            joins: true,
        }
    }

    /// Returns what is known about the member if it needs a repair; none if it needs none, or if
    /// its files have not been inspected.
    ///
    /// This function can also stop a running member, if the offer shows that its cluster has
    /// removed it.
    fn old_member(&self, offer: &OfferRequest) -> Option<OldMember> {
        let phase = self.phase.lock().clone();
        match phase {
            Phase::Unknown => None,
            Phase::Stopped(old, placement) => {
                // Other directories have taken the place of the inspected ones, so `old` is
                // outdated.
                if placement != Placement::read(&self.location) {
                    return None;
                }
                Some(old)
            }
            Phase::Running(node) => {
                // A running member stops if the offer shows that it was replaced. If authentication
                // is enabled, only a sender with a certificate may cause that. The header is used
                // only for its ids, so its revision does not matter.
                let own = node.header(0);
                let is_removed =
                    offer.cluster_id == own.cluster_id && offer.removed.contains(&own.member_id);
                let is_trusted =
                    self.peer_certificates.are_verified() || !node.view().is_auth_enabled();
                if is_removed && is_trusted {
                    node.replacer()
                        .report_replaced(MemberId::new(offer.sender), offer.history.clone()?);
                }

                // A running member usually has no damage, or only damage that it removes by itself.
                // Then `damage` returns none, and no repair is needed. If the files are gone, other
                // files may have taken their place, which must be inspected first.
                if node.damage()?.severity >= Severity::Gone {
                    return None;
                }
                Some(describe(&node))
            }
        }
    }

    /// Decides about an offer. An error is a refusal, and has its reason.
    async fn answer(&self, offer: OfferRequest) -> anyhow::Result<Reply> {
        let Some(old) = self.old_member(&offer) else {
            return Ok(Reply::NoConsent);
        };
        if !self.is_called_member(&old, &offer)? {
            return Ok(Reply::NoConsent);
        }

        let is_beside_leader = self.is_beside_leader(&offer);
        let receiver = Receiver {
            peer_urls: &self.flags.peer_urls,
            engine: self.location.engine.name(),
            new_id: self.new_id,
            recent_repairs: self.count_recent_repairs().await?,
            uptime: self.started.elapsed(),
            peer_certificates: self.peer_certificates,
            old,
        };
        if receiver.is_expected(&offer) {
            self.is_expected.store(true, Relaxed);
        }

        match receiver.answer(&offer) {
            Answer::Refuse(reason) => anyhow::bail!(reason),
            Answer::Wait(_) if is_beside_leader => {}
            Answer::Wait(reason) => self.log_wait(&reason),
            Answer::Join => drop(self.replaced.send_replace(Some(offer))),
            Answer::Consent => {
                // The member consents only if its disk can take the new files.
                self.with_directory(move |location| {
                    replacement::check(location, offer.state_bytes)
                })
                .await??;
                self.has_consented.store(true, Relaxed);
                return Ok(Reply::Consent);
            }
        }
        Ok(Reply::NoConsent)
    }

    /// Returns whether an offer is known to be meant for this process. An error is a refusal.
    fn is_called_member(&self, old: &OldMember, offer: &OfferRequest) -> anyhow::Result<bool> {
        // A member with an identity needs no adoption. Its ids are compared with the offer later.
        // For a process without one, the decision rests on its flags, and on the statements of the
        // peers in these flags about the cluster that they belong to.
        let adoption = if old.ids.is_some() || old.is_running {
            Adoption::Allowed
        } else {
            adoption::decide(&self.flags, &self.initial_peers.statements(), offer)
        };

        // `Foreign` means that this process belongs to another cluster than the calling one, so the
        // call must not keep it from founding its own. `Refused` means that it has the flags of the
        // calling cluster, but is not the called member. It must not found that cluster again.
        let mut caller = self.caller.lock();
        if !matches!(adoption, Adoption::Foreign(_)) {
            *caller = Some(offer.cluster_id);
        } else if *caller == Some(offer.cluster_id) {
            *caller = None;
        }

        match adoption {
            Adoption::Allowed => Ok(true),
            Adoption::Undecided => Ok(false),
            Adoption::Refused(reason) | Adoption::Foreign(reason) => anyhow::bail!(reason),
        }
    }

    /// Returns whether this offer is not settled, and a settled one has arrived within
    /// `LEADER_TIMEOUT`. The reason in this offer is then not logged, because the leader's reason
    /// says more. If this offer is settled, its time is recorded.
    fn is_beside_leader(&self, offer: &OfferRequest) -> bool {
        let mut called = self.leader_called.lock();
        if offer.is_settled {
            *called = Some(Instant::now());
        }
        !offer.is_settled && called.is_some_and(|time| time.elapsed() < LEADER_TIMEOUT)
    }

    pub(crate) fn log_wait(&self, reason: &str) {
        if self.is_due(reason) {
            tracing::warn!(reason, "this member waits for its repair");
        }
    }

    pub(crate) fn log_refusal(&self, reason: &str) {
        if self.is_due(reason) {
            tracing::error!(reason, "this member does not repair itself");
        }
    }

    /// Returns whether no reason was logged recently, which the `Repairer` takes as a sign that no
    /// other member calls. A reason that persists is logged again after `LOG_INTERVAL`, so the
    /// silence must last longer than that.
    pub(crate) fn is_silent(&self) -> bool {
        let last_logged = self.logged.lock().last_passed();
        last_logged.is_none_or(|time| time.elapsed() > 2 * LOG_INTERVAL)
    }

    /// Returns whether a reason should be logged now, and records that it is.
    fn is_due(&self, reason: &str) -> bool {
        let mut logged = self.logged.lock();
        let now = Instant::now();
        if reason.is_empty() {
            // Nothing is logged, but `is_silent` no longer counts the expired reasons.
            logged.forget_expired(now);
            return false;
        }
        logged.try_pass_key(reason.to_owned(), now)
    }
}

/// Returns what a node knows about its files.
pub(crate) fn describe(node: &Node) -> OldMember {
    let own = node.header(0);
    let state = node.replacer().history();
    // The history report has no origin, not even 0, as long as the member has applied nothing. Such
    // a member counts as one without ids.
    let mut ids = None;
    if state.origin.is_some() {
        ids = Some(Ids {
            cluster: own.cluster_id,
            member: MemberId::new(own.member_id),
        });
    }

    OldMember {
        ids,
        histories: vec![KnownHistory {
            state,
            is_auth_enabled: node.view().is_auth_enabled(),
            ..KnownHistory::default()
        }],
        is_running: !node.is_stopped(),
        // Only the inspection of a stopped member's files can find that `--wal-dir` has no log.
        lacks_separate_log: false,
    }
}

#[tonic::async_trait]
impl Repair for Service {
    async fn offer(
        &self,
        request: Request<OfferRequest>,
    ) -> Result<Response<OfferResponse>, Status> {
        let new_id = match self.answer(request.into_inner()).await {
            Ok(Reply::Consent) => Some(self.new_id),
            Ok(Reply::NoConsent) => None,
            Err(reason) => {
                self.log_refusal(&format!("{reason:#}"));
                None
            }
        };
        let new_id = MemberId::to_optional(new_id);
        Ok(Response::new(OfferResponse { new_id }))
    }
}
