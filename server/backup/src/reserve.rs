//! The disk space that other commands leave free, so that no member deletes backups because of
//! them.

use std::time::Duration;

use crate::retention::{Disk, Limits};

/// Returns the default of `--backup-reserve-bytes` on a disk of this size.
pub fn default_reserve_bytes(disk_bytes: u64) -> u64 {
    let disk = Disk {
        bytes: disk_bytes,
        ..Disk::default()
    };
    disk.reserve(&Limits {
        retention: Duration::ZERO,
        max_bytes: 0,
        reserve_bytes: None,
    })
}
