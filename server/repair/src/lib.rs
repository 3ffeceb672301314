//! `--auto-repair`: a member whose files are damaged, rolled back or gone returns under a new id
//! (docs/decisions/0084-a-member-repairs-itself.md).
//!
//! The leader offers a damaged member a new id if the others have a quorum without it (`offers`,
//! `obstacle`). The member refuses if its files show a write that the cluster lacks (`service`,
//! `consent`), or if it has no identity and is not the member that was called (`adoption`). With
//! authentication, each side requires a certificate of the other (`auth_record`). The binary runs
//! its member inside a [`Repairer`], which starts both the sending and the answering of offers.
//!
//! Guarantees: no member id votes with other files than those that it began with. Old files are
//! moved only after a quorum of the other members has taken the vote of the old id away.

mod adoption;
mod auth_record;
mod cause;
mod cleanup;
mod consent;
mod id;
mod initial_peers;
mod obstacle;
mod offers;
mod repairer;
mod service;

pub use adoption::Flags;
pub use cause::Cause;
pub use repairer::{Options, Outcome, Repairer};

use std::time::{Duration, UNIX_EPOCH};

/// The time in which repairs are counted for their limits.
const LIMIT_PERIOD: Duration = Duration::from_secs(24 * 3600);

/// Returns whether a repair still counts for the daily limit.
fn is_recent(repair: &metastore_data_dir::replacement::Repair) -> bool {
    unix_time().abs_diff(repair.unix_time) < LIMIT_PERIOD.as_secs()
}

/// Returns the current Unix time in seconds.
fn unix_time() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}
