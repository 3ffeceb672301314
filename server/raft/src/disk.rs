//! The background tasks that limit the size of the log, and that react to a full or slow disk.

pub(crate) mod full_disk_transfer;
mod log_budget;
pub(crate) mod log_retention;
pub(crate) mod slow_sync;
