//! Reads the database and the log of a stopped etcd, and writes them to a new data directory. The
//! log entries that the database does not include yet are converted, and become the member's log.
//!
//! etcd counts the entries of its log from 1, and the log of MetaStore counts them from 0. So an
//! entry's index is lowered by one here, and both stores report the same index for it to clients.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, ensure};
use metastore_engine::{Batch, Engine};
use metastore_etcd_wal::{Configuration, Position, RaftEntry, RaftLog, last_segment, to_command};
use metastore_member_id::MemberId;
use metastore_proto::FeatureLevel;
use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::etcdserverpb::Member;
use metastore_raft::initial_log::{self, ContinuedLog};
use metastore_raft::save_feature_level;
use metastore_raft::types::PeerNode;
use metastore_snapshot::{EtcdCluster, Integrity, SnapshotFile, import};
use metastore_state_machine::LogPosition;
use metastore_state_machine::exported_state::{
    InitialCluster, put_initial_cluster, put_raft_history,
};
use metastore_switch::WaitRecord;

use super::EtcdFiles;
use super::fingerprint::EtcdFingerprint;
use super::waiting;
use crate::builder::{build_with_log, write_origin};
use crate::directory::{DataDirectory, Location};
use crate::identity::Identity;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ImportProgress {
    /// The number of records that were imported so far.
    pub records: u64,
    /// The size of those records.
    pub bytes: u64,
    /// The size of the database, which can also contain free pages.
    pub database_bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ImportedEtcd {
    /// The newest revision of the database.
    pub revision: i64,
    /// The index of the last log entry that the database includes, as etcd counts.
    pub applied_index: u64,
    /// The number of log entries after that one.
    pub entries: usize,
}

/// Everything that is read from etcd's files before the new directory is built.
pub(super) struct EtcdState {
    database: SnapshotFile,
    cluster: EtcdCluster,
    identity: Identity,
    pub(super) log: ContinuedLog,
    fingerprint: EtcdFingerprint,
    /// Whether etcdutl has restored the files, and etcd has not used them.
    is_restored: bool,
}

impl EtcdState {
    /// Opens the database and reads the log.
    pub(super) fn read(files: &EtcdFiles, min_lease_ttl: i64) -> anyhow::Result<Self> {
        check_files(files)?;
        let (mut database, mut cluster) = open_database(&files.database())?;
        let log = RaftLog::read(&files.wal, cluster.consistent_index)?;
        let fingerprint = EtcdFingerprint::of(files, log.end.clone(), applied_position(&cluster))?;

        // If the log names a later snapshot than the database has, etcd was killed after it had
        // received that snapshot, and before the snapshot replaced the database.
        if let Some(snapshot) = log.snapshot()
            && snapshot.index > cluster.consistent_index
        {
            (database, cluster) = open_database(&files.received_database(snapshot.index))?;
        }
        check_cluster(&cluster, files)?;

        // A database without a storage version is from etcd 3.5. Since version 3.6, etcd itself
        // uses the members of its database, so they need no correction.
        if database.storage_version().is_none()
            && let Some(raft) = log.configuration_at(cluster.consistent_index)
        {
            correct_members(&mut cluster.members, &raft);
        }

        let identity = Identity {
            cluster_id: log.cluster_id,
            member_id: MemberId::new(log.member_id),
            members: Vec::new(),
            joins: false,
        };
        if log.is_torn {
            tracing::warn!(
                segment = log.end.segment,
                offset = log.end.offset,
                "the last record of etcd's log is incomplete and is ignored, as etcd does after a crash"
            );
        }

        let applied = applied_position(&cluster);
        // etcdutl writes a log that begins with a snapshot in term 1, and the first election of
        // etcd raises the term.
        let is_restored = log.hard_state.term == 1 && log.snapshot().is_some();
        Ok(Self {
            database,
            cluster,
            identity,
            log: convert_log(log, applied, min_lease_ttl)?,
            fingerprint,
            is_restored,
        })
    }

    /// Writes the state to a new data directory.
    pub(super) fn import(
        self,
        location: &Location,
        observe: &mut dyn FnMut(ImportProgress) -> ControlFlow<()>,
    ) -> anyhow::Result<ImportedEtcd> {
        let database_bytes = self.database.bytes();
        let applied_index = self.cluster.consistent_index;
        let entries = self.log.entries.len();
        let applied = self.log.applied;

        // A waiting member forwards its clients to the other members. A restored member does not
        // wait, because those may still be the cluster that it replaces.
        let wait_record = if self.is_restored {
            None
        } else {
            wait_record(&self.cluster, &self.identity, &self.log)
        };

        let rows = cluster_rows(self.cluster, self.identity.cluster_id, applied)?;
        let fill = |engine: &Arc<dyn Engine>, _: &Path| -> anyhow::Result<i64> {
            let imported = import(&self.database, &**engine, None, &mut |progress| {
                observe(ImportProgress {
                    records: progress.records,
                    bytes: progress.bytes,
                    database_bytes,
                })
            })?;
            engine.write(&rows)?;
            // Two restores with the same flags have the same IDs, so a restored member needs an
            // origin that tells them apart.
            if self.is_restored {
                write_origin(engine, applied)?;
            }
            Ok(imported.revision)
        };

        let log = self.log;
        let fingerprint = self.fingerprint;
        let create_log = |data_directory: &DataDirectory| {
            initial_log::create_log(data_directory.log().to_owned(), log)?;
            // Save the level that the member assumes for members that it cannot reach. It is that
            // of this binary: the other members have published their URLs, and so look as if they
            // had run MetaStore with an unknown level, but only etcd has published them.
            save_feature_level(data_directory.state(), FeatureLevel::SUPPORTED)?;
            if let Some(record) = &wait_record {
                waiting::save_record(data_directory.member(), record)?;
            }
            fingerprint.save(data_directory.member())
        };

        let revision = build_with_log(location, &self.identity, database_bytes, fill, create_log)?;
        Ok(ImportedEtcd {
            revision,
            applied_index,
            entries,
        })
    }
}

/// Returns an error unless there are a database and a log.
pub(super) fn check_files(files: &EtcdFiles) -> anyhow::Result<()> {
    ensure!(
        files.snapshots.exists(),
        "{} holds a log of etcd, but {} is missing: the directory member and the --wal-dir belong together, so delete, \
             copy or restore both",
        files.wal.display(),
        files.snapshots.display()
    );
    ensure!(
        last_segment(&files.wal)?.is_some(),
        "{} holds data of etcd, but {} holds no log of it: start with the --wal-dir of etcd",
        files.snapshots.display(),
        files.wal.display()
    );
    Ok(())
}

/// Returns an error unless a database records its position in the log, and the members.
pub(super) fn check_cluster(cluster: &EtcdCluster, files: &EtcdFiles) -> anyhow::Result<()> {
    ensure!(
        cluster.consistent_index > 0,
        "the database in {} is still empty: start etcd again, wait until it is healthy, and stop it with SIGTERM; if it has \
             never served a client, delete the directory instead",
        files.snapshots.display()
    );
    ensure!(
        cluster.term > 0 && !cluster.members.is_empty(),
        "{} was last used by an etcd before version 3.5: start etcd 3.5 or later on it first",
        files.snapshots.display()
    );
    Ok(())
}

/// Returns the record with which the member waits until a majority runs MetaStore; none if it is
/// the only voter.
fn wait_record(
    cluster: &EtcdCluster,
    identity: &Identity,
    log: &ContinuedLog,
) -> Option<WaitRecord> {
    let mut commands = log
        .entries
        .iter()
        .filter_map(|(_, command)| command.as_ref());
    let changes_voters = |command: &Command| {
        matches!(
            command.request,
            Some(Request::MemberAdd(_) | Request::MemberRemove(_) | Request::MemberPromote(_))
        )
    };
    let record = WaitRecord {
        has_pending_change: commands.any(changes_voters),
        ..record_of_database(cluster, identity.cluster_id, identity.member_id)
    };

    if record.voters == BTreeSet::from([record.member_id]) {
        return None;
    }
    Some(record)
}

/// Returns the record of a waiting member as far as the database determines it.
pub(super) fn record_of_database(
    cluster: &EtcdCluster,
    cluster_id: u64,
    member_id: MemberId,
) -> WaitRecord {
    let voters = cluster.members.iter().filter(|member| !member.is_learner);
    WaitRecord {
        cluster_id,
        member_id: member_id.get(),
        applied_index: cluster.consistent_index,
        voters: voters.map(|member| member.id).collect(),
        members: cluster.members.iter().map(Into::into).collect(),
        ..WaitRecord::default()
    }
}

/// Opens a database of etcd, and reads what it contains about the cluster.
pub(super) fn open_database(path: &Path) -> anyhow::Result<(SnapshotFile, EtcdCluster)> {
    // The file is not verified, because only snapshots that a client has saved have a checksum.
    let database = SnapshotFile::open(path, Integrity::Ignored, &|_| ControlFlow::Continue(()));
    let database = database.with_context(|| format!("open the database {}", path.display()))?;
    let cluster = EtcdCluster::read_from(&database)
        .with_context(|| format!("read the database {}", path.display()))?;
    Ok((database, cluster))
}

/// Makes the members of a database equal to those in etcd's raft log. etcd 3.5 reads its members
/// from its v2 store, so its database can still contain removed members, and can list voters as
/// learners.
fn correct_members(members: &mut Vec<Member>, raft: &Configuration) {
    let is_voter = |member: &Member| raft.voters.contains(&member.id);
    members.retain(|member| is_voter(member) || raft.learners.contains(&member.id));
    for member in members {
        member.is_learner = !is_voter(member);
    }
}

/// Returns the last entry that the database includes.
fn applied_position(cluster: &EtcdCluster) -> Position {
    Position {
        term: cluster.term,
        index: cluster.consistent_index,
    }
}

/// Converts the entries that the database does not include, and raft's term, vote and commit index.
fn convert_log(
    log: RaftLog,
    applied: Position,
    min_lease_ttl: i64,
) -> anyhow::Result<ContinuedLog> {
    let hard_state = log.hard_state;
    let entries = log.into_entries_after(applied)?;
    let terms = entries.iter().map(|entry| entry.term);
    ensure!(
        std::iter::once(applied.term).chain(terms).is_sorted(),
        "etcd's log does not continue its database: the term falls after entry {}",
        applied.index
    );

    let committed = entries
        .iter()
        .rfind(|entry| entry.index <= hard_state.commit)
        .map(|entry| log_position(entry.term, entry.index));

    // A crash can have lost the hard state (term, vote and commit index) that was written after the
    // last entry, so that the recorded vote is from an earlier term. This member has then accepted
    // a leader in the entry's term, and must not vote for another one. A vote for no member
    // prevents that.
    let last_term = entries.last().map_or(applied.term, |entry| entry.term);
    let vote_for = if hard_state.term >= last_term {
        MemberId::from_optional(hard_state.vote)
    } else {
        None
    };

    let convert = |entry: &RaftEntry| -> anyhow::Result<_> {
        let command = to_command(entry, min_lease_ttl)?;
        Ok((log_position(entry.term, entry.index), command))
    };
    let entries = entries.iter().map(convert).collect::<Result<Vec<_>, _>>();
    Ok(ContinuedLog {
        applied: log_position(applied.term, applied.index),
        term: hard_state.term.max(last_term),
        vote_for,
        committed,
        entries: entries?,
    })
}

/// Converts a position of etcd's log to one of MetaStore's.
fn log_position(term: u64, index: u64) -> LogPosition {
    LogPosition {
        term,
        index: index.saturating_sub(1),
    }
}

/// Returns the rows that describe the imported cluster: its members, raft's voters, and the
/// beginning of its history.
fn cluster_rows(
    cluster: EtcdCluster,
    cluster_id: u64,
    applied: LogPosition,
) -> anyhow::Result<Batch> {
    let is_voter = |member: &&Member| !member.is_learner;
    let voters: BTreeSet<MemberId> = cluster
        .members
        .iter()
        .filter(is_voter)
        .map(|member| MemberId::new(member.id))
        .collect();
    let nodes: BTreeMap<MemberId, PeerNode> = cluster
        .members
        .iter()
        .map(|member| {
            let node = PeerNode {
                name: member.name.as_str().into(),
                peer_urls: member.peer_urls.as_slice().into(),
            };
            (MemberId::new(member.id), node)
        })
        .collect();
    let raft_membership = initial_log::encode_continued_membership(applied, voters, nodes);

    let initial_cluster = InitialCluster {
        cluster_id,
        members: cluster.members,
        raft_membership: raft_membership.map_err(anyhow::Error::msg)?,
        removed: cluster.removed,
        cluster_version: cluster.cluster_version,
        downgrade_target: cluster.downgrade_target,
    };

    let mut batch = Batch::new();
    put_initial_cluster(&mut batch, &initial_cluster, applied);
    put_raft_history(&mut batch, &initial_log::encode_imported_history(applied));
    Ok(batch)
}
