//! Limits the memory of requests.
//!
//! Guarantees: the total size of all requests that are being received or executed is limited, however many connections and
//! streams clients open.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tonic::Status;

/// Maximum size of all requests.
const MAX_TOTAL_BYTES: usize = 256 << 20;

/// The size of all requests of a proxy.
pub(crate) struct MemoryLimit {
    used: AtomicUsize,
    max: usize,
}

/// The memory of one request, which is released when this is dropped.
pub(crate) struct RequestMemory {
    limit: Arc<MemoryLimit>,
    bytes: AtomicUsize,
}

impl Default for MemoryLimit {
    fn default() -> Self {
        Self {
            used: AtomicUsize::new(0),
            max: MAX_TOTAL_BYTES,
        }
    }
}

impl RequestMemory {
    pub(crate) fn new(limit: Arc<MemoryLimit>) -> Self {
        Self {
            limit,
            bytes: AtomicUsize::new(0),
        }
    }

    /// Returns whether the other requests use an eighth of the limit.
    pub(crate) fn is_scarce(&self) -> bool {
        let used = self.limit.used.load(Ordering::Relaxed);
        used.saturating_sub(self.bytes.load(Ordering::Relaxed)) >= self.limit.max / 8
    }

    /// Reserves memory for a message, unless the request has already reserved as much.
    ///
    /// # Errors
    /// All requests together are too large.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<(), Status> {
        let more = bytes.saturating_sub(self.bytes.load(Ordering::Relaxed));
        self.bytes.fetch_add(more, Ordering::Relaxed);
        let reserved_before = self.limit.used.fetch_add(more, Ordering::Relaxed);
        if more > 0 && reserved_before + more > self.limit.max {
            return Err(Status::resource_exhausted("etcdserver: too many requests"));
        }
        Ok(())
    }
}

impl Drop for RequestMemory {
    fn drop(&mut self) {
        let bytes = *self.bytes.get_mut();
        self.limit.used.fetch_sub(bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_requests_together_are_limited() {
        let limit = Arc::new(MemoryLimit {
            used: AtomicUsize::new(0),
            max: 100,
        });
        let request = RequestMemory::new(limit.clone());
        assert!(request.reserve(60).is_ok() && request.reserve(50).is_ok());
        let other = RequestMemory::new(limit.clone());
        assert!(other.reserve(40).is_ok());
        let status = other.reserve(41).expect_err("too much");
        assert_eq!(status.message(), "etcdserver: too many requests");
        drop(other);
        assert!(request.reserve(100).is_ok());
        drop(request);
        assert_eq!(limit.used.load(Ordering::Relaxed), 0);
    }
}
