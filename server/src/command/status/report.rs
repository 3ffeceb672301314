//! The report of `metastore status`. `diagnose` creates it, and it is printed as text or as JSON.
//!
//! The names of the fields and of the kinds are those of the JSON output, and must not change. What
//! was not observed is `None`. IDs are hexadecimal, as in etcdctl.

use serde::Serialize;

#[derive(Serialize)]
pub(super) struct Report {
    pub(super) has_problems: bool,
    pub(super) cluster_id: Option<String>,
    /// Whether a quorum has confirmed a read.
    pub(super) has_quorum: Option<bool>,
    /// The name of the leader.
    pub(super) leader: Option<String>,
    pub(super) revision: Option<i64>,
    pub(super) alarms: Option<Vec<String>>,
    pub(super) members: Vec<Member>,
    pub(super) certificates: Vec<Certificate>,
    /// The findings, the most urgent first.
    pub(super) findings: Vec<Finding>,
}

#[derive(Default, Serialize)]
pub(super) struct Member {
    pub(super) id: String,
    /// The name of the member, or its ID if the name is unknown.
    pub(super) name: String,
    /// The URL at which the member has responded.
    pub(super) endpoint: Option<String>,
    pub(super) role: Option<Role>,
    pub(super) is_metastore: Option<bool>,
    /// The version of etcd that the member runs, or that its MetaStore implements.
    pub(super) version: Option<String>,
    pub(super) metastore_version: Option<String>,
    pub(super) revision: Option<i64>,
    /// The number of committed log entries that the member has not applied.
    pub(super) lag: Option<u64>,
    pub(super) size: Option<u64>,
    /// The quota of the store in bytes. It is also `None` if there is no quota.
    pub(super) quota: Option<u64>,
    /// Whether the member reports damaged files. Only MetaStore does.
    pub(super) is_damaged: Option<bool>,
    /// Whether the member keeps backups in its `--backup-dir`.
    pub(super) has_backups: Option<bool>,
    /// The time since the member's backups were last up to date.
    pub(super) backup_age_seconds: Option<u64>,
    /// Whether the member's client port or peer port uses TLS.
    pub(super) has_tls: Option<bool>,
    /// The time until the first certificate of these two ports expires.
    pub(super) certificate_seconds_left: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Role {
    Leader,
    Follower,
    Learner,
}

#[derive(Serialize)]
pub(super) struct Certificate {
    pub(super) name: String,
    /// The time at which the certificate expires, as Unix time in seconds.
    pub(super) not_after: i64,
}

/// One line of the report, with the advice that belongs to it.
#[derive(Debug, Serialize)]
pub(super) struct Finding {
    pub(super) level: Level,
    pub(super) kind: Kind,
    pub(super) fact: String,
    pub(super) advice: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Level {
    /// A finding of this level makes the exit code 1.
    Problem,
    Warning,
    /// Something could not be observed.
    Unknown,
}

/// The subject of a finding. Findings of one level are printed in this order, the most urgent
/// first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Kind {
    OtherCluster,
    Quorum,
    Damage,
    Alarm,
    Disk,
    Unreachable,
    Membership,
    Lag,
    Error,
    Quota,
    Certificate,
    Backup,
    Versions,
    Metrics,
}

impl Member {
    /// Returns the version of the member's binary. For MetaStore, this differs from the version of
    /// etcd that it implements.
    pub(super) fn binary_version(&self) -> Option<String> {
        if self.is_metastore? {
            return self.metastore_version.clone();
        }
        Some(format!("etcd {}", self.version.as_ref()?))
    }
}

/// Formats a duration in the largest unit of which it has at least two.
pub(super) fn duration(seconds: u64) -> String {
    match seconds {
        ..120 => format!("{seconds}s"),
        120..7_200 => format!("{}m", seconds / 60),
        7_200..172_800 => format!("{}h", seconds / 3_600),
        _ => format!("{}d", seconds / 86_400),
    }
}
