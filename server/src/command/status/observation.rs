//! The data that `metastore status` has collected from the members. `observe` creates it, and
//! `diagnose` reads it.
//!
//! An error in these types is a line that explains why something was not seen. It states a fact,
//! and may have a remedy after a semicolon.

use metastore_proto::etcdserverpb::{Member, StatusResponse};

use crate::command::member_error::MemberError;

pub(super) struct Observation {
    /// The endpoints that the user has named, in their order, and then those that members
    /// advertise.
    pub(super) endpoints: Vec<Endpoint>,
    /// The certificate of each peer port that uses TLS, with the ID of its member.
    pub(super) peer_certificates: Vec<(u64, Result<Validity, String>)>,
    /// The certificates in `--cert` and `--cacert` on which the command's connections depend, each
    /// with a description.
    pub(super) own_certificates: Vec<(String, Validity)>,
    /// The time of the observation, as Unix time in seconds.
    pub(super) now: i64,
}

/// The responses at one client URL.
#[derive(Clone)]
pub(super) struct Endpoint {
    pub(super) url: String,
    /// Whether the user has named this URL.
    pub(super) is_given: bool,
    pub(super) status: Result<StatusResponse, String>,
    pub(super) members: Result<Vec<Member>, String>,
    /// The result of a linearizable read. It is `None` if none was tried, because the member has
    /// given no status, has no leader, or is a learner.
    pub(super) read: Option<Result<(), String>>,
    pub(super) metrics: Result<Metrics, String>,
    /// The period of the certificate that expires first in the chain of the client port. It is
    /// `None` without TLS or without a connection.
    pub(super) certificate: Option<Validity>,
}

/// The validity period of a certificate, as Unix time in seconds.
#[derive(Clone, Copy)]
pub(super) struct Validity {
    pub(super) not_before: i64,
    pub(super) not_after: i64,
}

/// The figures from `/metrics`, which can be read without a user and without a quorum. A figure
/// that the member does not report is `None`.
#[derive(Clone, Default, Debug, PartialEq)]
pub(super) struct Metrics {
    /// The ID of the member that has reported these metrics.
    pub(super) member: Option<u64>,
    pub(super) version: Option<String>,
    pub(super) metastore_version: Option<String>,
    pub(super) has_leader: Option<bool>,
    pub(super) is_leader: Option<bool>,
    pub(super) size: Option<u64>,
    pub(super) quota: Option<u64>,
    pub(super) is_metastore: bool,
    pub(super) is_waiting_to_switch: bool,
    pub(super) is_disk_full: bool,
    /// Whether heartbeats pass between this member and another one, but entries do not.
    pub(super) is_replication_blocked: bool,
    /// For how long the current sync of the member's log has been in progress.
    pub(super) running_sync_seconds: Option<u64>,
    /// The time since the member's backups were last up to date.
    pub(super) backup_lag_seconds: Option<u64>,
    pub(super) backup_bytes: Option<u64>,
    pub(super) backup_errors: Option<u64>,
}

impl Endpoint {
    /// Returns an endpoint of which nothing was seen.
    pub(super) fn failed(url: String, error: String) -> Self {
        Self {
            url,
            is_given: false,
            status: Err(error.clone()),
            members: Err(error.clone()),
            read: None,
            metrics: Err(error),
            certificate: None,
        }
    }

    pub(super) fn cluster_id(&self) -> Option<u64> {
        Some(self.status.as_ref().ok()?.header?.cluster_id)
    }

    /// Returns the ID of the member that has responded, from its status, or else from its metrics.
    pub(super) fn member_id(&self) -> Option<u64> {
        match &self.status {
            Ok(status) => Some(status.header?.member_id),
            Err(_) => self.metrics.as_ref().ok()?.member,
        }
    }

    /// Returns the metrics, unless they are those of a proxy, or of another member than the one
    /// that has given the status. The latter happens behind a load balancer.
    pub(super) fn own_metrics(&self) -> Option<&Metrics> {
        let metrics = self.metrics.as_ref().ok()?;
        (metrics.member.is_some() && metrics.member == self.member_id()).then_some(metrics)
    }

    pub(super) fn has_leader(&self) -> Option<bool> {
        match &self.status {
            Ok(status) => Some(status.leader != 0),
            Err(_) => self.own_metrics()?.has_leader,
        }
    }

    pub(super) fn is_learner(&self) -> bool {
        self.status.as_ref().is_ok_and(|status| status.is_learner)
    }

    pub(super) fn is_damaged(&self) -> bool {
        let errors = self.status.iter().flat_map(|status| &status.errors);
        let mut errors = errors.map(|text| MemberError::parse(text));
        errors.any(|error| matches!(error, MemberError::Damage(_)))
    }

    /// Returns whether the member's disk is full. Earlier versions of MetaStore report that only in
    /// their metrics.
    pub(super) fn is_disk_full(&self) -> bool {
        self.status.as_ref().is_ok_and(|status| status.is_disk_full)
            || self
                .own_metrics()
                .is_some_and(|metrics| metrics.is_disk_full)
    }

    /// Returns whether the server waits for the switch from etcd. Such a server forwards requests
    /// to etcd under its own ID, so only its metrics tell it from a voting member.
    pub(super) fn is_waiting_to_switch(&self) -> bool {
        let metrics = self.metrics.as_ref();
        metrics.is_ok_and(|metrics| metrics.is_waiting_to_switch)
    }

    /// Returns whether the server is known to be MetaStore.
    pub(super) fn is_metastore(&self) -> bool {
        // Only MetaStore sets `required_memory` in its status.
        self.status
            .as_ref()
            .is_ok_and(|status| status.required_memory > 0)
            || self
                .own_metrics()
                .is_some_and(|metrics| metrics.is_metastore)
    }

    pub(super) fn has_confirmed_read(&self) -> bool {
        self.read == Some(Ok(()))
    }
}

/// Returns the ID of the cluster of the first endpoint that responds.
pub(super) fn cluster_id(endpoints: &[Endpoint]) -> Option<u64> {
    endpoints.iter().find_map(Endpoint::cluster_id)
}

/// Returns the newest list of members among the endpoints of the cluster that [`cluster_id`]
/// selects. A list that a quorum has confirmed is preferred, and then that of the member which has
/// applied the most.
pub(super) fn listed_members(endpoints: &[Endpoint]) -> Option<&[Member]> {
    let cluster = cluster_id(endpoints);
    let lists = endpoints.iter().filter_map(|endpoint| {
        let applied = endpoint.status.as_ref().ok()?.applied_position();
        let members = endpoint.members.as_deref().ok()?;
        // Despite its name, a greater `age` means a newer list.
        let age = (endpoint.has_confirmed_read(), applied);
        (endpoint.cluster_id() == cluster).then_some((age, members))
    });
    let newest = lists.max_by_key(|(age, _)| *age);
    newest.map(|(_, members)| members)
}
