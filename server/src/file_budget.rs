//! Divides the file descriptors of the process between the engine, the raft log and the ports. A
//! member does this once, at its start.
//!
//! The division guarantees that a member can open its own files and connect to the other members,
//! whatever its clients do.

use std::sync::Arc;

use metastore_transport::connection_limit::ConnectionLimit;
use tokio::sync::Semaphore;

/// A member needs more descriptors than this. etcd has the same minimum (`reservedInternalFDNum` in
/// `server/embed/etcd.go`).
const MIN_FILE_LIMIT: u64 = 150;
/// The descriptors that are set aside for listeners, threads of the runtimes, locks, files that
/// RocksDB always has open, and connections that the member opens itself.
const RESERVED_FILES: u64 = 64;
/// The length of one segment of the raft log.
const LOG_FILE_BYTES: u64 = 64 << 20;
/// The number of segments besides the filled ones: short ones at the start of the log, the current
/// one and the next one.
const OTHER_LOG_FILES: u64 = 5;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("file descriptor limit of etcd process is too low; please set higher")]
pub struct LimitTooLow {
    pub limit: u64,
    /// The limit must be higher than this.
    pub minimum: u64,
}

/// The number of file descriptors for each purpose.
#[derive(Clone)]
pub struct FileBudget {
    /// The number of SST files that the engine may keep open.
    pub engine_files: u32,
    /// The limit for connections to the peer ports.
    pub peers: Arc<ConnectionLimit>,
    /// The limit for connections to the ports that only serve metrics.
    pub metrics: Arc<ConnectionLimit>,
    /// The limit for connections to all client ports together.
    pub clients: Arc<ConnectionLimit>,
}

impl FileBudget {
    /// Divides `limit` descriptors for a member that retains `log_retention_bytes` of the raft log.
    /// `limit` is none if the process has no limit.
    ///
    /// # Errors
    /// The limit is too low for a member.
    pub fn new(limit: Option<u64>, log_retention_bytes: u64) -> Result<Self, LimitTooLow> {
        let limit = limit.unwrap_or(u64::MAX);
        if limit <= MIN_FILE_LIMIT {
            return Err(LimitTooLow {
                limit,
                minimum: MIN_FILE_LIMIT,
            });
        }

        let log_files = log_retention_bytes / LOG_FILE_BYTES + OTHER_LOG_FILES;
        let log_files = log_files.min(limit / 4);
        let engine_files = (limit / 8).clamp(24, 512);
        let peers = (limit / 12).clamp(16, 128);
        let metrics = (limit / 50).clamp(4, 64);
        let clients = limit - (RESERVED_FILES + log_files + engine_files + peers + metrics);

        // Five eighths of the clients' descriptors form a pool. Every kind of port takes from it
        // once it has used up its own number, so that no port rejects connections while the others
        // have unused descriptors.
        let spare = clients.saturating_sub(8) / 8 * 5;
        let number = |max| {
            let max = usize::try_from(max).unwrap_or(usize::MAX);
            max.min(Semaphore::MAX_PERMITS)
        };
        let pool = Arc::new(Semaphore::new(number(spare)));
        let connections = |kind, max| ConnectionLimit::with_spare(kind, number(max), pool.clone());

        Ok(Self {
            engine_files: u32::try_from(engine_files).unwrap_or(u32::MAX),
            peers: connections("peer", peers),
            metrics: connections("metrics", metrics),
            clients: connections("client", clients - spare),
        })
    }
}

/// Returns the connection limit for the clients of a proxy. They get half of the descriptors,
/// because each client also needs a connection to a member.
pub fn proxy_clients(limit: Option<u64>) -> Arc<ConnectionLimit> {
    let clients = limit.unwrap_or(u64::MAX).saturating_sub(RESERVED_FILES) / 2;
    ConnectionLimit::new("client", usize::try_from(clients).unwrap_or(usize::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const RETENTION: u64 = 1 << 30;

    fn shares(limit: u64, retention: u64) -> [u64; 4] {
        let budget = FileBudget::new(Some(limit), retention).expect("enough");
        let connections = [&budget.clients, &budget.peers, &budget.metrics];
        let [clients, peers, metrics] = connections.map(|limit| limit.max() as u64);
        [budget.engine_files.into(), clients, peers, metrics]
    }

    #[test]
    fn every_part_of_the_file_budget_is_positive_for_any_limit() {
        for limit in (MIN_FILE_LIMIT + 1..5000).chain([1 << 20, 1 << 30]) {
            for retention in [0, RETENTION, u64::MAX] {
                let shares = shares(limit, retention);
                assert!(shares.iter().all(|share| *share >= 4), "{limit} {shares:?}");
                assert!(
                    shares.iter().sum::<u64>() + RESERVED_FILES < limit,
                    "{limit} {shares:?}"
                );
            }
        }
    }

    #[test]
    fn clients_always_have_a_share() {
        for (limit, clients) in [(400, 84), (1024, 262), (1 << 20, 375_000)] {
            assert!(shares(limit, RETENTION)[1] >= clients, "{limit}");
        }
        assert!(FileBudget::new(None, RETENTION).is_ok());
    }

    #[test]
    fn too_low_a_limit_is_an_error() {
        let error = FileBudget::new(Some(MIN_FILE_LIMIT), RETENTION).err();
        let expected = LimitTooLow {
            limit: MIN_FILE_LIMIT,
            minimum: MIN_FILE_LIMIT,
        };
        assert_eq!(error, Some(expected));
    }
}
