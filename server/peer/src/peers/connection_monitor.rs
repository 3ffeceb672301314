//! Monitors whether the other members can be reached, and opens new connections to a leader that
//! seems unreachable. raft calls `Peers::check` at a fixed interval, and the counters here count
//! these *checks*.
//!
//! A leader that cannot open connections to a follower has no way to ask it for one. So a follower
//! that misses its leader's heartbeats opens the connection itself.

use std::time::Duration;

use metastore_member_id::MemberId;

use super::links::PeerLinks;
use crate::connection::Contact;

pub const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The number of checks between two attempts to connect to a lost leader.
const RETRY_CHECKS: u32 = 20;

/// The leader, if that is another member than this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteLeader {
    pub id: MemberId,
    /// Whether the leader has been in contact within the failover timeout. That is the time after
    /// which a silent connection is replaced by another one.
    pub has_contact: bool,
}

/// Checks the frame connections to each member, and keeps track of the contact with the leader.
pub(super) struct ConnectionMonitor {
    /// How long a response may be missing on a frame connection before a second one is used.
    failover_timeout: Duration,
    leader: LeaderContact,
}

/// The state of the connection to the leader, if another member leads.
#[derive(Default)]
struct LeaderContact {
    id: Option<MemberId>,
    /// Whether the leader has been in contact within the failover timeout.
    has_contact: bool,
    /// The number of checks since this member has learned of the leader.
    age: u32,
    /// The number of checks that have found a request without a response, since the leader last
    /// sent something.
    unanswered: u32,
    /// The number of checks since the leader was lost, that is, became silent or stopped
    /// responding.
    lost: u32,
    /// The number of checks since this member has needed to open a connection for the log itself.
    without_log: u32,
}

/// Returns the number of checks within `time`, but at least two.
fn checks(time: Duration) -> u32 {
    let checks = time.as_millis() / CHECK_INTERVAL.as_millis();
    u32::try_from(checks).unwrap_or(u32::MAX).max(2)
}

impl ConnectionMonitor {
    pub(super) fn new(failover_timeout: Duration) -> Self {
        Self {
            failover_timeout,
            leader: LeaderContact::default(),
        }
    }

    /// Notes that another member leads. The counters start again if that is a new leader.
    pub(super) fn set_leader(&mut self, leader: RemoteLeader) {
        if self.leader.id != Some(leader.id) {
            self.leader = LeaderContact {
                id: Some(leader.id),
                ..LeaderContact::default()
            };
        }
        self.leader.has_contact = leader.has_contact;
    }

    /// Notes that no other member leads.
    pub(super) fn clear_leader(&mut self) {
        self.leader = LeaderContact::default();
    }

    /// Checks the connections to the member `id`, and returns whether no response is missing.
    /// `round_trip` is the last round-trip time to that member.
    pub(super) fn check(&mut self, id: MemberId, links: &PeerLinks, round_trip: Duration) -> bool {
        let limit = checks(self.failover_timeout + round_trip * 2);
        let control = links.control.check(limit);
        let log = links.log.check(limit);

        let leader = &mut self.leader;
        if leader.id == Some(id) {
            leader.update(control);
            // The leader is lost if it is silent, or does not respond. A second connection would
            // stay open permanently, so a new leader first gets the time to use the existing one.
            let is_new = leader.age < limit && links.control.is_open();
            let is_lost = !(leader.has_contact || is_new) || leader.unanswered >= limit;
            leader.ensure_connections(links, is_lost);
        }

        control != Contact::Unanswered && log != Contact::Unanswered
    }

    /// Returns how long requests to the leader have had no response.
    pub(super) fn leader_unanswered_for(&self) -> Duration {
        CHECK_INTERVAL * self.leader.unanswered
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
            // If this member had to open the connection for `control`, the leader may be unable to
            // open one for the log, too. So this member opens that as well.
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
