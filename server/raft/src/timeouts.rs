//! The timeouts that the tasks of raft share.

use std::time::Duration;

/// A member can count as stalled when one sync of its log has run for this long.
pub(crate) const SYNC_STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// A member keeps up if its syncs are shorter than this. The margin to [`SYNC_STALL_TIMEOUT`] keeps
/// equally slow members from passing leadership around.
pub(crate) const MAX_PEER_SYNC_TIME: Duration = Duration::from_secs(5);

/// The timeouts that follow from the heartbeat interval and the election timeout.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timeouts {
    pub(crate) heartbeat: Duration,
    /// How long a request may wait for the log (etcd: 5 s plus two election timeouts).
    pub(crate) request_timeout: Duration,
    /// Time without contact after which a follower considers its leader lost.
    pub(crate) election_timeout: Duration,
    /// Usual maximum duration of an election or a leadership transfer.
    pub(crate) max_election_time: Duration,
    /// Timeout for a request that another member answers without its disk.
    pub(crate) call_timeout: Duration,
    /// How long a response or a heartbeat may be missing before the member switches to another
    /// connection to the same peer. One late heartbeat is not enough for that, but the time is
    /// shorter than an election timeout.
    pub(crate) failover_timeout: Duration,
    /// How long a follower that lacks entries may receive no new byte before it counts as blocked.
    pub(crate) replication_timeout: Duration,
}

impl Timeouts {
    pub(crate) fn new(heartbeat: Duration, election_timeout: Duration) -> Self {
        Self {
            heartbeat,
            request_timeout: Duration::from_secs(5) + election_timeout * 2,
            election_timeout,
            max_election_time: election_timeout * 2,
            call_timeout: (election_timeout * 2).max(Duration::from_secs(1)),
            failover_timeout: (election_timeout / 4).max(heartbeat * 2),
            replication_timeout: Duration::from_secs(3) + election_timeout * 2,
        }
    }
}
