//! Renews leases on the leader, and returns their remaining time. The requests come from the
//! clients of all members: the crate `raft` forwards them to the leader, and there calls the trait
//! [`PrimaryLessor`].

use std::sync::Arc;
use std::time::{Duration, Instant};

use metastore_raft::{NotPrimaryLessor, PrimaryLessor, Renewal};
use metastore_state_machine::StateView;

use crate::lessor::{Lessor, seconds};
use crate::metrics::NodeMetrics;

/// Combines the lessor, which has the deadlines, with the leases of the applied state. The state
/// decides whether a lease exists, because the lessor learns of grants and revocations a moment
/// later. Both methods return `Ok(None)` for a lease that does not exist.
pub(crate) struct LocalLessor {
    pub(crate) lessor: Arc<Lessor>,
    pub(crate) view: StateView,
    pub(crate) metrics: Arc<NodeMetrics>,
}

impl PrimaryLessor for LocalLessor {
    fn renew(&self, id: i64) -> Result<Option<Renewal>, NotPrimaryLessor> {
        let Some(lease) = self.view.lease(id) else {
            return Ok(None);
        };
        let ttl = self.lessor.renew(Instant::now(), id, lease.ttl)?;
        self.metrics.leases_renewed.inc();
        Ok(Some(Renewal {
            ttl,
            // `remaining` is the TTL in the lease's last checkpoint in the log, or 0 without one.
            // The renewal makes such a checkpoint outdated, so the requesting member clears it.
            checkpointed: lease.remaining > 0,
        }))
    }

    fn remaining(&self, id: i64) -> Result<Option<Duration>, NotPrimaryLessor> {
        let Some(lease) = self.view.lease(id) else {
            return Ok(None);
        };
        let remaining = self.lessor.remaining(Instant::now(), id)?;
        // A lease that the lessor does not know yet was just granted, so it has its full TTL.
        Ok(Some(remaining.unwrap_or_else(|| seconds(lease.ttl))))
    }
}
