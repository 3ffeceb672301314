//! Tasks that limit the log, and react to a full or slow disk.

pub(crate) mod damage_transfer;
pub(crate) mod file_check;
mod findings;
pub(crate) mod full_disk_transfer;
pub(crate) mod log_retention;
mod scrub;
pub(crate) mod slow_sync;
