//! Monitors whether the other members can be reached, and opens connections to a leader that
//! cannot. raft calls [`Peers::check`] at a fixed interval, and the counters here count these
//! *checks*.
//!
//! A leader that cannot open connections to a follower has no way to ask it for one. So a follower
//! that misses its leader's heartbeats opens the connection itself.

use std::sync::Arc;
use std::time::Duration;

use super::{PeerLinks, Peers};
use crate::connection::{Contact, OpenConnection, Purpose};

pub const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The number of checks between two attempts to connect to a lost leader.
const RETRY_CHECKS: u32 = 20;

/// The state of the connection to the leader, if another member leads.
#[derive(Default)]
pub(super) struct LeaderContact {
    id: Option<u64>,
    /// The number of checks since this member has learned of the leader.
    age: u32,
    /// The number of checks that have found a request without a response, since the leader last
    /// sent something.
    unanswered: u32,
    /// The number of checks since the leader was lost.
    lost: u32,
    /// The number of checks since this member has needed to open a connection for the log itself.
    without_log: u32,
}

/// Returns the number of checks within `time`, but at least two.
fn checks(time: Duration) -> u32 {
    let checks = time.as_millis() / CHECK_INTERVAL.as_millis();
    u32::try_from(checks).unwrap_or(u32::MAX).max(2)
}

impl Peers {
    /// Uses a connection that the member `from` has opened: counts its traffic, and sends requests
    /// over it if it has a `purpose`. Returns false while the member is not known here.
    pub(crate) fn accept(
        &self,
        from: u64,
        purpose: Option<Purpose>,
        connection: &Arc<OpenConnection>,
    ) -> bool {
        let peers = self.peers.lock();
        let Some(peer) = peers.get(&from) else {
            return false;
        };
        match purpose {
            Some(Purpose::Control) => peer.links.control.accept(connection.clone()),
            Some(Purpose::Log) => peer.links.log.accept(connection.clone()),
            None => connection.set_metrics(peer.metrics.clone(), false),
        }
        true
    }

    /// Checks the connections to all members, and returns whether no response is missing. The
    /// caller must call this every [`CHECK_INTERVAL`] while requests are sent or responses are
    /// missing.
    ///
    /// If another member leads, `leader` has its ID, and whether it has been in contact within the
    /// failover timeout.
    pub fn check(&self, leader: Option<(u64, bool)>) -> bool {
        let mut contact_state = self.leader.lock();
        let id = leader.map(|(id, _)| id);
        if contact_state.id != id {
            *contact_state = LeaderContact {
                id,
                ..LeaderContact::default()
            };
        }

        let mut is_answered = true;
        for (id, peer) in &*self.peers.lock() {
            let limit = checks(self.failover_timeout + peer.metrics.last_round_trip() * 2);
            let contact = peer.links.control.check(limit);
            is_answered &= ![contact, peer.links.log.check(limit)].contains(&Contact::Unanswered);

            if let Some((_, has_contact)) = leader.filter(|(leader, _)| leader == id) {
                contact_state.update(contact);
                // A second connection would stay open for good, so a new leader first gets the time
                // to use the existing one.
                let is_new = contact_state.age < limit && peer.links.control.is_open();
                let is_lost = !(has_contact || is_new) || contact_state.unanswered >= limit;
                contact_state.ensure_connections(&peer.links, is_lost);
            }
        }
        is_answered
    }

    /// Returns how long requests to the leader have had no response over any connection. Zero if
    /// the leader responds, if there was no request, or if no other member leads.
    pub fn leader_unanswered_for(&self) -> Duration {
        CHECK_INTERVAL * self.leader.lock().unanswered
    }
}

impl LeaderContact {
    fn update(&mut self, contact: Contact) {
        self.age = self.age.saturating_add(1);
        match contact {
            Contact::Received => self.unanswered = 0,
            Contact::Unanswered => self.unanswered = self.unanswered.saturating_add(1),
            Contact::Idle => {}
        }
    }

    /// Opens connections to the leader if it may have no working one. `is_lost` says that the
    /// leader is silent, or does not respond.
    fn ensure_connections(&mut self, links: &PeerLinks, is_lost: bool) {
        if !is_lost {
            self.lost = 0;
            // If the leader uses a connection for `control` that this member has opened, it may be
            // unable to open one for the log.
            if links.control.has_opened() && !links.log.has_opened() {
                if self.without_log.is_multiple_of(RETRY_CHECKS) {
                    links.log.ping_or_connect();
                }
                self.without_log = self.without_log.wrapping_add(1);
            } else {
                self.without_log = 0;
            }
            return;
        }

        if self.lost.is_multiple_of(RETRY_CHECKS) {
            links.control.ping_or_connect();
            links.log.ping_or_connect();
        }
        self.lost = self.lost.wrapping_add(1);
    }
}
