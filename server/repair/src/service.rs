//! Answers the offers of other members on the peer port.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use metastore_data_dir::replacement::{self, Placement};
use metastore_data_dir::{Identity, Location};
use metastore_node::{Connect, InitialMember, Node, Severity};
use metastore_proto::peerpb::repair_server::Repair;
use metastore_proto::peerpb::{OfferRequest, OfferResponse};
use metastore_raft::KnownHistory;
use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use crate::adoption::{self, Adoption, Flags};
use crate::consent::{Answer, OldMember, Receiver};
use crate::initial_peers::InitialPeers;
use crate::{id, is_recent};

/// The same reason is logged at most once in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(30);
/// Followers cannot know why the leader waits, so their reasons are not logged for this long after
/// its call.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_LOGGED_REASONS: usize = 16;

#[derive(Clone)]
pub(crate) enum Phase {
    /// The files are being opened or inspected.
    Unknown,
    Running(Node),
    /// With the directories that were inspected.
    Stopped(OldMember, Placement),
}

pub(crate) struct Service {
    pub(crate) location: Location,
    pub(crate) flags: Flags,
    pub(crate) initial_peers: InitialPeers,
    /// Whether each caller has a verified certificate.
    pub(crate) has_peer_certificates: bool,
    started: Instant,
    new_id: u64,
    pub(crate) phase: Mutex<Phase>,
    /// The cluster that has called while the member needed a repair, unless that is a foreign one.
    pub(crate) caller: Mutex<Option<u64>>,
    /// Whether a leader may be adding the new id, which only this process knows.
    pub(crate) has_consented: AtomicBool,
    /// Whether one of those offers shows that the cluster waits for this member.
    pub(crate) is_expected: AtomicBool,
    /// The offer with which the member may join.
    replaced: watch::Sender<Option<OfferRequest>>,
    /// When a leader has last called.
    leader_called: Mutex<Option<Instant>>,
    logged: Mutex<BTreeMap<String, Instant>>,
}

impl Service {
    pub(crate) fn new(
        location: Location,
        flags: Flags,
        connect: Connect,
        has_peer_certificates: bool,
    ) -> Self {
        Self {
            location,
            flags,
            initial_peers: InitialPeers::new(connect),
            has_peer_certificates,
            started: Instant::now(),
            new_id: id::generate(),
            phase: Mutex::new(Phase::Unknown),
            is_expected: AtomicBool::new(false),
            caller: Mutex::default(),
            has_consented: AtomicBool::new(false),
            replaced: watch::Sender::default(),
            leader_called: Mutex::default(),
            logged: Mutex::default(),
        }
    }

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

    /// Returns the member if it needs a repair.
    fn old_member(&self, offer: &OfferRequest) -> Option<OldMember> {
        let phase = self.phase.lock().clone();
        match phase {
            Phase::Unknown => None,
            Phase::Stopped(old, placement) => {
                (placement == Placement::read(&self.location)).then_some(old)
            }
            Phase::Running(node) => {
                let own = node.header(0);
                let is_removed =
                    offer.cluster_id == own.cluster_id && offer.removed.contains(&own.member_id);
                let is_trusted = self.has_peer_certificates || !node.view().is_auth_enabled();
                if is_removed && is_trusted {
                    node.replacer()
                        .report_replaced(offer.sender, offer.history.clone()?);
                }
                // If the files are gone, others may have taken their place, which must be inspected
                // first.
                (node.damage()?.severity < Severity::Gone).then(|| describe(&node))
            }
        }
    }

    /// Returns whether the member consents. An error is a refusal.
    async fn answer(&self, offer: OfferRequest) -> anyhow::Result<bool> {
        let Some(old) = self.old_member(&offer) else {
            return Ok(false);
        };
        if !self.is_called_member(&old, &offer)? {
            return Ok(false);
        }

        let is_beside_leader = self.is_beside_leader(&offer);
        let receiver = Receiver {
            peer_urls: &self.flags.peer_urls,
            engine: self.location.engine.name(),
            new_id: self.new_id,
            recent_repairs: self.count_recent_repairs().await?,
            uptime: self.started.elapsed(),
            has_peer_certificates: self.has_peer_certificates,
            old,
        };
        self.is_expected
            .fetch_or(receiver.is_expected(&offer), Relaxed);
        match receiver.answer(&offer) {
            Answer::Refuse(reason) => anyhow::bail!(reason),
            Answer::Wait(_) if is_beside_leader => {}
            Answer::Wait(reason) => self.log_wait(&reason),
            Answer::Join => drop(self.replaced.send_replace(Some(offer))),
            Answer::Consent => {
                self.with_directory(move |location| {
                    replacement::check(location, offer.state_bytes)
                })
                .await??;
                self.has_consented.store(true, Relaxed);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether an offer is known to be meant for this process. An error is a refusal.
    fn is_called_member(&self, old: &OldMember, offer: &OfferRequest) -> anyhow::Result<bool> {
        // The ids of a member with an identity are compared later.
        let adoption = if old.ids.is_some() || old.is_running {
            Adoption::Allowed
        } else {
            adoption::decide(&self.flags, &self.initial_peers.statements(), offer)
        };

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

    /// Returns whether the offer is a follower's, while a leader calls, too.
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

    /// Returns whether nothing was logged recently.
    pub(crate) fn is_silent(&self) -> bool {
        self.logged
            .lock()
            .values()
            .all(|time| time.elapsed() > 2 * LOG_INTERVAL)
    }

    fn is_due(&self, reason: &str) -> bool {
        let mut logged = self.logged.lock();
        logged.retain(|_, time| time.elapsed() < LOG_INTERVAL);
        let is_due =
            !reason.is_empty() && logged.len() < MAX_LOGGED_REASONS && !logged.contains_key(reason);
        if is_due {
            logged.insert(reason.to_owned(), Instant::now());
        }
        is_due
    }
}

/// Returns what a node knows about its files.
pub(crate) fn describe(node: &Node) -> OldMember {
    let own = node.header(0);
    let state = node.replacer().history();
    OldMember {
        ids: state.origin.map(|_| (own.cluster_id, own.member_id)),
        histories: vec![KnownHistory {
            state,
            is_auth_enabled: node.view().is_auth_enabled(),
            ..KnownHistory::default()
        }],
        is_running: !node.is_stopped(),
        lacks_separate_log: false,
    }
}

#[tonic::async_trait]
impl Repair for Service {
    async fn offer(
        &self,
        request: Request<OfferRequest>,
    ) -> Result<Response<OfferResponse>, Status> {
        let consents = self
            .answer(request.into_inner())
            .await
            .unwrap_or_else(|reason| {
                self.log_refusal(&format!("{reason:#}"));
                false
            });
        let new_id = if consents { self.new_id } else { 0 };
        Ok(Response::new(OfferResponse { new_id }))
    }
}
