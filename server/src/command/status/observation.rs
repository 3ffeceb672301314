//! What `status` has seen. An error is the line that explains why something was not seen: a fact,
//! and after a semicolon its remedy.

use metastore_proto::etcdserverpb::{Member, StatusResponse};

use crate::command::member_error::MemberError;

pub(super) struct Observation {
    /// The given endpoints in their order, and then those that members advertise.
    pub(super) endpoints: Vec<Endpoint>,
    /// The certificates of the members' peer ports with TLS, by the ID of the member.
    pub(super) peer_certificates: Vec<(u64, Result<Validity, String>)>,
    /// The certificates in the files of the command that its connections depend on, with their
    /// descriptions.
    pub(super) own_certificates: Vec<(String, Validity)>,
    /// Unix time.
    pub(super) now: i64,
}

#[derive(Clone)]
pub(super) struct Endpoint {
    pub(super) url: String,
    /// Whether the user has named it.
    pub(super) is_given: bool,
    pub(super) status: Result<StatusResponse, String>,
    pub(super) members: Result<Vec<Member>, String>,
    /// The result of a linearizable read; `None` if the member has no leader or is a learner.
    pub(super) read: Option<Result<(), String>>,
    pub(super) metrics: Result<Metrics, String>,
    /// The certificate in the chain of the client port that expires first; `None` without TLS or
    /// without a connection.
    pub(super) certificate: Option<Validity>,
}

/// The period of a certificate, in Unix time.
#[derive(Clone, Copy)]
pub(super) struct Validity {
    pub(super) not_before: i64,
    pub(super) not_after: i64,
}

/// The figures of `/metrics`, which needs neither a user nor a quorum. One that is absent is
/// `None`.
#[derive(Clone, Default, Debug, PartialEq)]
pub(super) struct Metrics {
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
    pub(super) is_replication_blocked: bool,
    pub(super) running_sync_seconds: Option<u64>,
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

    /// Returns the ID of the member that has responded.
    pub(super) fn member_id(&self) -> Option<u64> {
        match &self.status {
            Ok(status) => Some(status.header?.member_id),
            Err(_) => self.metrics.as_ref().ok()?.member,
        }
    }

    /// Returns the metrics, unless they are those of a proxy or of another member.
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

    /// Earlier versions of MetaStore show this only in their metrics.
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

/// Returns the newest list of the members of that cluster.
pub(super) fn listed_members(endpoints: &[Endpoint]) -> Option<&[Member]> {
    let cluster = cluster_id(endpoints);
    let lists = endpoints.iter().filter_map(|endpoint| {
        let applied = endpoint.status.as_ref().ok()?.applied_position();
        let members = endpoint.members.as_deref().ok()?;
        let age = (endpoint.has_confirmed_read(), applied);
        (endpoint.cluster_id() == cluster).then_some((age, members))
    });
    let newest = lists.max_by_key(|(age, _)| *age);
    newest.map(|(_, members)| members)
}
