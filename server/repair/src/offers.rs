//! The background task that sends offers to the members that may need a repair. It runs on every
//! member with `--auto-repair`. The leader replaces a member that consents. The offers of followers
//! only tell that member what it is waiting for.
//!
//! An offer is *settled* if its sender leads a quorum, and no removed member has a vote any more.
//! The receiver consents only to such an offer, by responding with the new id that it has chosen.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use metastore_member_id::MemberId;
use metastore_node::{Node, Severity};
use metastore_proto::etcdserverpb::Member;
use metastore_proto::peerpb::OfferRequest;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;

use crate::id;
use crate::limit_period::LIMIT_PERIOD;
use crate::obstacle::{Situation, has_started};
use crate::peer_certificates::PeerCertificates;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A replaced member that has not responded within this time no longer delays other repairs.
const RESTART_TIMEOUT: Duration = Duration::from_secs(30);

/// A replacement that this member has made as the leader.
struct Replacement {
    peer_urls: Vec<String>,
    new_id: MemberId,
    time: Instant,
}

struct Sender {
    node: Node,
    /// Whether this member verifies the certificates of all its peers.
    peer_certificates: PeerCertificates,
    /// The replacements of the last day. The lock is held from a survey until the replacement that
    /// follows it, so that only one member is replaced at a time.
    replacements: Mutex<Vec<Replacement>>,
}

/// Runs until the node stops. Sends nothing while all members are intact.
pub(crate) async fn run(node: Node, peer_certificates: PeerCertificates) {
    let sender = Arc::new(Sender {
        node: node.clone(),
        peer_certificates,
        replacements: Mutex::default(),
    });

    // Each suspect has at most one call at a time.
    let mut calls = BTreeMap::<MemberId, JoinHandle<()>>::new();
    while !node.is_stopped() {
        calls.retain(|_, call| !call.is_finished());
        for member in node.view().members().iter() {
            if sender.is_suspect(member) {
                let call = || tokio::spawn(sender.clone().call(member.clone()));
                calls.entry(MemberId::new(member.id)).or_insert_with(call);
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

impl Sender {
    /// Returns whether another member may need a repair: it has run before or has an id that a
    /// repair has generated, and does not respond with intact files.
    fn is_suspect(&self, member: &Member) -> bool {
        let member_id = MemberId::new(member.id);
        member.id != self.node.header(0).member_id
            && (has_started(member) || id::is_of_repair(member_id))
            && !self.node.replacer().seems_intact(member_id)
            // A halted member makes no offers, because its list of members is outdated.
            && self.node.damage().is_none_or(|damage| damage.severity < Severity::Halted)
    }

    /// Returns an offer that only describes the cluster. It is not settled, so it cannot lead to a
    /// consent.
    fn describe(&self, receiver: MemberId) -> OfferRequest {
        let node = &self.node;
        let header = node.header(0);
        let members = node.view().members();
        let engine = node.store().engine();
        OfferRequest {
            cluster_id: header.cluster_id,
            sender: header.member_id,
            receiver: receiver.get(),
            members: members.iter().cloned().collect(),
            removed: members.removed().collect(),
            history: Some(node.replacer().history()),
            // The receiver checks that its disk has space for a state of this size.
            state_bytes: engine.disk_bytes().min(node.store().logical_bytes()),
            engine: engine.kind().name().to_owned(),
            ..OfferRequest::default()
        }
    }

    /// Sends an offer to a member, and replaces that member if it consents.
    async fn call(self: Arc<Self>, member: Member) {
        let node = &self.node;
        let replacer = self.node.replacer();
        let member_id = MemberId::new(member.id);

        // The first offer comes before the survey. Most suspects are down and need no survey. And
        // an emptied founder must hear of its cluster at once, or it would found that cluster
        // again.
        let description = self.describe(member_id);
        let response = node.peer_query().offer_repair(&member, description).await;
        if response.is_none() {
            return;
        }

        let mut replacements = self.replacements.lock().await;
        replacements.retain(|earlier| earlier.time.elapsed() < LIMIT_PERIOD);
        let earlier = replacements
            .iter()
            .filter(|earlier| earlier.peer_urls == member.peer_urls)
            .count();

        // The survey is valid only as long as the members stay the same.
        let members = node.view().members();
        let is_unchanged =
            || node.view().members() == members && members.get(member.id) == Some(&member);
        let survey = replacer.survey().await;
        let mut offer = self.describe(member_id);
        if !is_unchanged() {
            return;
        }

        let situation = Situation {
            local: MemberId::new(offer.sender),
            leader: MemberId::from_optional(node.header(0).leader_id),
            members: &offer.members,
            survey: &survey,
            restarting: replacements
                .last()
                .filter(|last| last.time.elapsed() < RESTART_TIMEOUT)
                .map(|last| last.new_id),
            is_auth_enabled: node.view().is_auth_enabled(),
            peer_certificates: self.peer_certificates,
        };
        let checked = situation.check(&member, earlier);
        if let Err(obstacle) = &checked {
            offer.obstacle = obstacle.to_string();
        }
        offer.is_settled = survey.leader_term.is_some() && !survey.has_removed_voter;

        let Some(response) = node.peer_query().offer_repair(&member, offer).await else {
            return;
        };
        // A response without a new id is no consent.
        let Some(new_id) = MemberId::from_optional(response.new_id) else {
            return;
        };
        // The member is replaced only if the new id has the checksum that marks the ids of repairs,
        // the survey is still valid, and this member has found no obstacle.
        if !id::is_of_repair(new_id) || !is_unchanged() {
            return;
        }
        let Ok(term) = checked else {
            return;
        };

        if replacer.replace(term, &member, new_id).await {
            tracing::warn!(
                peer_urls = ?member.peer_urls,
                old_id = format_args!("{:x}", member.id),
                new_id = format_args!("{new_id:x}"),
                "replaced a member that repairs itself"
            );
            replacements.push(Replacement {
                peer_urls: member.peer_urls,
                new_id,
                time: Instant::now(),
            });
        }
    }
}
