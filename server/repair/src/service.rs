//! Answers the offers of other members on the peer port.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use metastore_data_dir::{Identity, Location, replacement};
use metastore_node::{InitialMember, Node, Severity};
use metastore_proto::peerpb::repair_server::Repair;
use metastore_proto::peerpb::{OfferRequest, OfferResponse};
use metastore_raft::KnownHistory;
use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use crate::consent::{Answer, OldMember, Receiver};
use crate::{id, is_recent};

/// The same reason is logged at most once in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(30);
/// Followers cannot know why the leader waits, so their reasons are not logged for this long after its call.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_LOGGED_REASONS: usize = 16;

#[derive(Clone)]
pub(crate) enum Phase {
    /// The files are being opened or inspected.
    Unknown,
    Running(Node),
    /// With the inode of the directory that was inspected.
    Stopped(OldMember, Option<(u64, u64)>),
}

pub(crate) struct Service {
    pub(crate) location: Location,
    pub(crate) peer_urls: Vec<String>,
    new_id: u64,
    pub(crate) phase: Mutex<Phase>,
    /// Whether a cluster has called while the member needed a repair.
    pub(crate) was_called: AtomicBool,
    /// Whether one of those offers shows that the cluster waits for this member.
    pub(crate) is_expected: AtomicBool,
    /// The offer with which the member may join.
    replaced: watch::Sender<Option<OfferRequest>>,
    /// When a leader has last called.
    leader_called: Mutex<Option<Instant>>,
    logged: Mutex<BTreeMap<String, Instant>>,
}

impl Service {
    pub(crate) fn new(location: Location, peer_urls: Vec<String>) -> Self {
        Self {
            location,
            peer_urls,
            new_id: id::generate(),
            phase: Mutex::new(Phase::Unknown),
            is_expected: AtomicBool::new(false),
            was_called: AtomicBool::new(false),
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

    /// Resolves with the new identity when the old one has no vote any more.
    pub(crate) async fn wait_replaced(&self) -> Identity {
        // The sender lives in self, so the wait cannot end early.
        let _ = self.replaced.subscribe().wait_for(Option::is_some).await;
        let offer = self.replaced.borrow().clone().unwrap_or_default();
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
            Phase::Stopped(old, inode) => {
                (inode == replacement::member_inode(&self.location)).then_some(old)
            }
            Phase::Running(node) => {
                let own = node.header(0);
                if offer.cluster_id == own.cluster_id && offer.removed.contains(&own.member_id) {
                    node.replacer()
                        .report_replaced(offer.sender, offer.history.clone()?);
                }
                // If the files are gone, others may have taken their place, which must be inspected first.
                (node.damage()?.severity < Severity::Gone).then(|| describe(&node))
            }
        }
    }

    /// Returns whether the member consents. An error is a refusal.
    async fn answer(&self, offer: OfferRequest) -> anyhow::Result<bool> {
        let Some(old) = self.old_member(&offer) else {
            return Ok(false);
        };
        self.was_called.store(true, Relaxed);
        let is_beside_leader = self.is_beside_leader(&offer);
        let receiver = Receiver {
            peer_urls: &self.peer_urls,
            engine: self.location.engine.name(),
            new_id: self.new_id,
            recent_repairs: self.count_recent_repairs().await?,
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
                return Ok(true);
            }
        }
        Ok(false)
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
    let (own, state) = (node.header(0), node.replacer().history());
    OldMember {
        ids: state.origin.map(|_| (own.cluster_id, own.member_id)),
        histories: vec![KnownHistory {
            state,
            ..KnownHistory::default()
        }],
        is_running: !node.is_stopped(),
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
