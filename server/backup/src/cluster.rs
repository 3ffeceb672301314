//! The source of backups for `metastore backup`: a cluster of etcd or MetaStore, which is reached
//! through its client ports (docs/decisions/0096-backups-of-a-cluster-prove-each-connection.md).
//!
//! No key, lease or user of the cluster is changed. The revision that is read before a snapshot,
//! the snapshot itself and the first changes of a backup all come through one `connection`, and so
//! belong to one history.

mod changes;
mod connection;
mod metrics;

use std::io::Write;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail, ensure};
use futures::future::{LocalBoxFuture, join_all};
use metastore_change_archive::FailedSide;
use metastore_migration::SourceCluster;
use metastore_proto::etcdserverpb::StatusResponse;
use metastore_snapshot::STORAGE_VERSION;
use metastore_throttle::Throttle;
use metastore_transport::remote::{ClusterAccess, explain};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::errors::LOG_INTERVAL;
use crate::layout::Name;
use crate::snapshot::{Part, PartSender, SnapshotReader};
use crate::source::{ArchiveRequest, ArchiveTask, Position, Refresh, Source, Terms, Users};
use changes::{FinalHash, log_id_of};
pub use connection::reject_proxy;
use connection::{Connection, REQUEST_TIMEOUT, is_out_of_range};
pub use metrics::ClusterMetrics;

/// The versions of etcd whose snapshots can be restored.
const VERSIONS: RangeInclusive<(u32, u32)> = (3, 5)..=STORAGE_VERSION;
/// The interval between two requests for the state of the users. Each such request adds an entry to
/// the log of etcd.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// The timeout for each part of a snapshot. It is long because MetaStore first reads all keys to
/// find the size of the snapshot.
const SNAPSHOT_PART_TIMEOUT: Duration = Duration::from_secs(300);

/// A cluster whose backups this process writes.
pub struct Cluster {
    /// The size that the store may reach, as far as a member has reported it at the start.
    quota_bytes: u64,
    final_hash: FinalHash,
    metrics: Arc<ClusterMetrics>,
    runtime: Handle,
    state: Mutex<State>,
}

struct State {
    /// The connection that the thread of the backups uses. An archiver begins with the same
    /// connection, and replaces its own copy after a failure.
    connection: Arc<Connection>,
    /// The result of the last refresh, or `None` if a request has failed since.
    report: Option<Report>,
    /// The state of the users, if it was read after the last snapshot began.
    users: Option<Users>,
    failure_log: Throttle,
}

/// What a member has reported in its status.
#[derive(Clone)]
struct Report {
    received: Instant,
    /// The size of the member's database.
    bytes: u64,
    /// An error in the status that casts doubt on the data: the alarm `CORRUPT` of any member, or
    /// damage of the member that has responded.
    damage: Option<String>,
}

impl Cluster {
    /// Asks all endpoints for their status, and continues with the first one that responds. The
    /// caller must be within a runtime with several threads.
    ///
    /// # Errors
    /// No endpoint responds to these credentials, a member has an unsupported version, or the
    /// endpoints belong to different clusters.
    pub async fn connect(access: ClusterAccess) -> anyhow::Result<Self> {
        let runtime = Handle::current();
        let connections = Connection::to_all(access, runtime.clone());
        let results = join_all(connections.iter().map(|connection| inspect(connection))).await;

        let mut members = Vec::new();
        let mut errors = Vec::new();
        for (connection, result) in connections.iter().zip(results) {
            match result {
                Ok(status) => members.push((connection, status)),
                Err(error) => errors.push(error),
            }
        }
        let Some((connection, first)) = members.first() else {
            return Err(errors.into_iter().next().context("no endpoint")?);
        };
        for error in errors {
            let error = explain(&error);
            tracing::warn!(error, "failed to reach an endpoint; using the others");
        }

        for (other, status) in &members {
            check_version(&status.version).with_context(|| other.endpoint().to_owned())?;
            ensure!(
                cluster_id(status) == cluster_id(first),
                "{} and {} are members of different clusters; give each cluster its own directory",
                connection.endpoint(),
                other.endpoint()
            );
        }

        Ok(Self {
            quota_bytes: u64::try_from(first.db_size_quota.max(first.db_size)).unwrap_or_default(),
            final_hash: FinalHash::Never,
            metrics: Arc::default(),
            runtime,
            state: Mutex::new(State {
                connection: Arc::clone(connection),
                report: None,
                users: None,
                failure_log: Throttle::new(LOG_INTERVAL),
            }),
        })
    }

    /// Returns the quota of the cluster. etcd 3.5 reports no quota, so for it this is the size of
    /// its database.
    pub fn quota_bytes(&self) -> u64 {
        self.quota_bytes
    }

    pub fn metrics(&self) -> Arc<ClusterMetrics> {
        self.metrics.clone()
    }

    /// Makes each archive end with a hash that the cluster has computed, so that a verification
    /// covers all its changes.
    pub(crate) fn enable_final_hashes(&mut self) {
        self.final_hash = FinalHash::AtHandover;
    }

    fn connection(&self) -> Arc<Connection> {
        self.state.lock().connection.clone()
    }

    fn report(&self) -> Option<Report> {
        self.state.lock().report.clone()
    }

    /// Reads the status and the state of the users. After a failure both are unknown, and the next
    /// request goes to the next endpoint.
    async fn read_state(&self) {
        let connection = self.connection();
        let read = async |client: &SourceCluster| {
            let users = client.auth_status().await?;
            let users = users.context("the member does not report its users")?;
            Ok((users, client.status().await?))
        };
        let result = connection.call(REQUEST_TIMEOUT, read).await;

        let mut state = self.state.lock();
        match result {
            Ok((users, status)) => {
                state.users = Some(Users {
                    is_auth_enabled: users.is_enabled,
                    revision: users.revision,
                });
                state.report = Some(Report {
                    received: Instant::now(),
                    bytes: u64::try_from(status.db_size).unwrap_or_default(),
                    damage: find_damage(status.errors),
                });
            }
            Err(error) => {
                state.connection = connection.next();
                state.users = None;
                state.report = None;
                if state.failure_log.try_pass(Instant::now()) {
                    let error = explain(&error);
                    tracing::warn!(
                        error,
                        "failed to reach the cluster; trying the next endpoint"
                    );
                }
            }
        }
    }
}

impl Source for Cluster {
    fn terms(&self) -> &'static Terms {
        &Terms {
            store: "the cluster",
            directory: "--into",
            process: "process",
        }
    }

    fn refresh(&self, when: Refresh) -> LocalBoxFuture<'_, ()> {
        let report = self.report();
        match when {
            Refresh::Now => self.state.lock().users = None,
            Refresh::IfOutdated => {
                if report.is_some_and(|report| report.received.elapsed() < REFRESH_INTERVAL) {
                    return Box::pin(async {});
                }
            }
        }
        Box::pin(self.read_state())
    }

    fn read_position(&self) -> LocalBoxFuture<'_, anyhow::Result<Position>> {
        let read = async |client: &SourceCluster| {
            let revision = client.revision().await?;
            Ok(Position {
                log_id: log_id_of(cluster_id(&client.status().await?)),
                revision,
                min_snapshot_revision: revision,
            })
        };
        Box::pin(async move {
            let position = self.connection().call(REQUEST_TIMEOUT, read).await;
            // Without a report, the next refresh runs at once and looks for a member that responds.
            position.inspect_err(|_| self.state.lock().report = None)
        })
    }

    /// The cluster counts as having a leader as long as its refreshes succeed. In etcd, one of
    /// their requests goes through the log, and so needs a leader.
    fn has_leader(&self) -> bool {
        self.report().is_some()
    }

    fn revision(&self) -> Option<i64> {
        None
    }

    fn snapshot_bytes(&self) -> u64 {
        self.report().map_or(0, |report| report.bytes)
    }

    fn users(&self) -> Option<Users> {
        self.state.lock().users
    }

    /// A cluster that does not respond counts as damaged, because it may have lost its data.
    fn may_be_damaged(&self) -> bool {
        self.report().is_none_or(|report| report.damage.is_some())
    }

    /// An archiver may try to resume any backup, because it first compares the hash of the backup
    /// with that of the cluster. That is useful even if the cluster has a new id: the hash shows
    /// whether it still has the backup's data.
    fn can_resume(&self, _: Name) -> bool {
        true
    }

    fn read_snapshot(&self) -> anyhow::Result<SnapshotReader> {
        if let Some(damage) = self.report().and_then(|report| report.damage) {
            let reason = anyhow!(
                "a snapshot could displace the last good copy, because the cluster reports {damage:?}"
            );
            return Err(reason.context(FailedSide::Source));
        }

        // The users that were read so far may be older than those in this snapshot. Compared with
        // it, they would look like a change.
        self.state.lock().users = None;
        let connection = self.connection();
        let runtime = self.runtime.clone();
        SnapshotReader::start(move |sender| {
            let cancel = sender.cancel.clone();
            let download = cancel.run_until_cancelled(download(&connection, sender));
            runtime.block_on(download).context("interrupted")?
        })
    }

    fn prepare_archiver(&self, request: ArchiveRequest) -> ArchiveTask {
        let connection = self.connection();
        let final_hash = self.final_hash;
        Box::new(move |runtime, observe| {
            runtime.block_on(changes::archive(connection, &request, final_hash, observe))
        })
    }

    fn set_lag(&self, lag: Duration) {
        self.metrics.lag.set(lag.as_secs());
    }

    fn set_backup_bytes(&self, bytes: u64) {
        self.metrics.bytes.set(bytes);
    }

    fn count_error(&self) {
        self.metrics.errors.inc();
    }
}

/// Returns the status of a member. Fails if the user lacks the permission to take a snapshot.
async fn inspect(connection: &Connection) -> anyhow::Result<StatusResponse> {
    let read = async |client: &SourceCluster| {
        // A hash needs the same permission as a snapshot, and costs nothing for a future revision.
        if let Err(error) = client.hash_kv(i64::MAX).await
            && !is_out_of_range(&error)
        {
            return Err(error);
        }
        client.status().await
    };
    connection.call(REQUEST_TIMEOUT, read).await
}

fn cluster_id(status: &StatusResponse) -> u64 {
    status.header.map_or(0, |header| header.cluster_id)
}

fn check_version(version: &str) -> anyhow::Result<()> {
    let mut numbers = version
        .split('.')
        .map_while(|number| number.parse::<u32>().ok());
    if let Some(major) = numbers.next()
        && let Some(minor) = numbers.next()
        && VERSIONS.contains(&(major, minor))
    {
        return Ok(());
    }

    let (oldest, newest) = VERSIONS.into_inner();
    bail!(
        "the member has version {version:?}, and backups need etcd {}.{} to {}.{}, or MetaStore",
        oldest.0,
        oldest.1,
        newest.0,
        newest.1
    )
}

/// Returns the first of the errors in a status that casts doubt on the data. That is any error
/// except a full store and a missing leader.
fn find_damage(errors: Vec<String>) -> Option<String> {
    let is_harmless = |error: &str| error.contains("NOSPACE") || error.contains("no leader");
    errors.into_iter().find(|error| !is_harmless(error))
}

/// Receives a snapshot from the member, and passes it to `sender`. The snapshot ends with its
/// checksum, which the `writer` checks once the file is complete.
async fn download(connection: &Connection, sender: PartSender) -> anyhow::Result<()> {
    let request = async |client: &SourceCluster| client.snapshot().await;
    let stream = connection.call(SNAPSHOT_PART_TIMEOUT, request).await;
    let mut stream = stream.context(FailedSide::Source)?;
    let mut receive = async || {
        let response = timeout(SNAPSHOT_PART_TIMEOUT, stream.message()).await;
        let response = response
            .context("the member sends nothing")
            .and_then(|result| Ok(result?));
        let response = response.with_context(|| connection.endpoint().to_owned());
        response.context(FailedSide::Source)
    };

    let first = receive().await?.context("the snapshot is empty");
    let first = first.context(FailedSide::Source)?;
    sender.send(Part::Start {
        bytes: first
            .remaining_bytes
            .saturating_add(first.blob.len() as u64),
        max_revision: None,
    })?;

    let mut chunks = sender.into_writer();
    chunks.write_all(&first.blob)?;
    while let Some(response) = receive().await? {
        chunks.write_all(&response.blob)?;
    }
    Ok(chunks.flush()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_versions_whose_snapshots_can_be_restored_are_accepted() {
        for version in ["3.5.0", "3.6.17", "3.7.0-rc.1"] {
            check_version(version).unwrap();
        }
        for version in ["3.4.37", "3.8.0", "3.10.1", "4.5.0", "3", ""] {
            let error = check_version(version).unwrap_err().to_string();
            assert!(error.contains("etcd 3.5 to 3.7"), "{error}");
        }
    }

    #[test]
    fn a_full_or_leaderless_cluster_is_not_damaged() {
        let mut errors = vec![
            "etcdserver: no leader".to_owned(),
            "memberID:7 alarm:NOSPACE ".to_owned(),
        ];
        assert_eq!(find_damage(errors.clone()), None);
        errors.push("memberID:7 alarm:CORRUPT ".to_owned());
        assert_eq!(find_damage(errors.clone()), errors.pop());
    }
}
