//! Tells other commands how much disk space the backups leave free by default. A command that
//! writes a temporary copy leaves the same space free, so that no member deletes backups because of
//! that copy.

use std::time::Duration;

use crate::retention::{Disk, Limits};

/// Returns the default of `--backup-reserve-bytes` on a disk of this size.
pub fn default_reserve_bytes(disk_bytes: u64) -> u64 {
    let disk = Disk {
        bytes: disk_bytes,
        ..Disk::default()
    };
    // Only `reserve_bytes` matters for the reserve.
    disk.reserve(&Limits {
        retention: Duration::ZERO,
        max_bytes: 0,
        reserve_bytes: None,
    })
}
