//! Warns of a memory limit that is too low, before the kernel kills members because of it. The
//! warning is a part of the cluster's condition `UpToDate`.

use crate::ObservedCluster;
use crate::volumes::parse_quantity;

/// Returns a warning if a member needs more memory for its current data and clients than the limit
/// in the spec. The members report how much they need.
pub fn low_limit_message(observed: &ObservedCluster) -> Option<String> {
    let resources = observed.cluster.spec.resources.as_ref()?;
    let limit = &resources.limits.as_ref()?.get("memory")?.0;
    let allowed = u64::try_from(parse_quantity(limit)?).ok()?;
    let required = observed.maintenance.required_memory.values().max()?;
    if allowed >= *required {
        return None;
    }

    Some(format!(
        "the memory limit of {limit} is too low for the current data and clients, and the kernel may kill members: set \
         `resources.limits.memory` to {}Mi or more",
        round_up(sufficient_limit(allowed, *required)) >> 20
    ))
}

/// Returns a limit that still suffices after the members' caches have grown with it. The caches
/// take less than a seventh of the additional memory, so the limit rises by seven sixths of what is
/// missing.
fn sufficient_limit(allowed: u64, required: u64) -> u64 {
    required + (required - allowed) / 6
}

/// Rounds up by at most a quarter, so that the message does not change with every write.
fn round_up(bytes: u64) -> u64 {
    let step = (1_u64 << bytes.max(1).ilog2()) / 4;
    bytes.next_multiple_of(step.max(1 << 20))
}
