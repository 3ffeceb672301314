//! The issuers of a cluster's certificates. `certificates/issuer_change.rs` describes the phases of
//! a change.

use metastore_crd::{CertificateIssuer, IssuerPhase, IssuerStatus, Tls};

use crate::{ClusterObject, ObservedCluster};

/// The certificates that have expired before members could move to another issuer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpiredCertificates {
    /// A certificate of the members: they accept no new connection, of each other or of clients.
    Members,
    /// Only the operator's certificate: members and clients are connected, but the operator cannot
    /// check them.
    Operator,
}

/// The issuers of a cluster's certificates. The cluster's spec has the one whose certificates the
/// members present.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct IssuerChange {
    /// Number of issuers before the current one.
    pub number: i32,
    /// The issuer that the user requests, unless it is the current one.
    pub requested: Option<CertificateIssuer>,
    /// The other issuer during a change: the next one, or the former one.
    pub other: Option<CertificateIssuer>,
    pub phase: Option<IssuerPhase>,
    /// Number of the last issuer to which a change was cancelled.
    pub cancelled: Option<i32>,
    /// The certificates of the issuer to replace that have expired.
    pub expired: Option<ExpiredCertificates>,
    pub is_former: bool,
    /// Whether the Secrets that the next phase needs are complete, and all members accept the
    /// certificates of the other issuer as far as they should.
    pub is_prepared: bool,
    /// Whether the user has approved that members present certificates of the next issuer.
    pub is_approved: bool,
}

impl IssuerChange {
    /// Separates the issuer that the user requests from the current one, which the status records.
    /// Afterwards `tls` has the current one.
    pub fn read(tls: &mut Tls, record: Option<&IssuerStatus>) -> Self {
        let Some(record) = record else {
            return Self::default();
        };
        let present = &record.present;
        let mut change = Self {
            number: present.number,
            other: record.other.clone(),
            phase: record.phase,
            cancelled: record.cancelled,
            ..Self::default()
        };
        // The user is responsible for what is in these Secrets, whatever their names.
        if tls.secrets.is_some() && present.secrets.is_some() {
            return change;
        }
        // The number is part of the names of Secrets, which may contain certificates of an issuer
        // that was cancelled, and of the approval.
        let last = present.number.max(record.cancelled.unwrap_or_default());
        let requested = CertificateIssuer {
            number: last + 1,
            cert_manager: tls.cert_manager.take(),
            secrets: tls.secrets.take(),
        };
        tls.cert_manager.clone_from(&present.cert_manager);
        tls.secrets.clone_from(&present.secrets);
        let is_current =
            requested.cert_manager == tls.cert_manager && requested.secrets == tls.secrets;
        change.requested = (!is_current).then_some(requested);
        change
    }

    /// Returns whether members trust both issuers.
    pub fn trusts_both(&self) -> bool {
        self.phase
            .is_some_and(|phase| phase != IssuerPhase::TrustNewOnly)
    }

    /// Returns whether the user no longer requests the other issuer, before members present its
    /// certificates.
    pub fn is_cancelled(&self) -> bool {
        match self.phase {
            Some(IssuerPhase::TrustBoth | IssuerPhase::ReplaceClientCertificates) => {
                self.requested != self.other
            }
            Some(IssuerPhase::RestoreClientCertificates) => true,
            _ => false,
        }
    }

    /// Returns whether no member and no client needs new certificates of the other issuer any more.
    pub(crate) fn is_other_unused(&self) -> bool {
        match self.phase {
            // Members may still present them.
            Some(IssuerPhase::ReplaceClientCertificates) => false,
            Some(IssuerPhase::RestoreClientCertificates) => self.is_approved,
            Some(IssuerPhase::TrustNewOnly) => true,
            _ => self.is_cancelled(),
        }
    }

    /// Returns which current certificates have expired before members could move to the next
    /// issuer.
    pub fn expired_before_change(&self) -> Option<ExpiredCertificates> {
        self.expired.filter(|_| !presents_new(self.phase))
    }

    /// Returns whether the user requests the other issuer again, which members have just left.
    pub(crate) fn requests_former(&self) -> bool {
        let issuers = self.requested.as_ref().zip(self.other.as_ref());
        issuers.is_some_and(|(requested, former)| {
            // The user is responsible for what is in these Secrets, whatever their names.
            let is_same_kind = requested.secrets.is_some() == former.secrets.is_some();
            is_same_kind && requested.cert_manager == former.cert_manager
        })
    }

    /// Returns whether clients use certificates of another issuer than the members.
    pub(crate) fn serves_no_clients(&self) -> bool {
        self.is_former || self.replaces_client_certificates()
    }

    /// Returns whether clients receive certificates of the next issuer from the operator. If the
    /// user provides them instead, clients need their current ones, which must not expire, until
    /// the user has replaced them.
    fn replaces_client_certificates(&self) -> bool {
        let next = self.other.as_ref().filter(|next| next.secrets.is_none());
        self.phase == Some(IssuerPhase::ReplaceClientCertificates) && next.is_some()
    }
}

impl ClusterObject {
    /// Returns the value of the annotation that approves the next phase. It may stay in a manifest,
    /// because it approves no other change, nor one of a later cluster with the same name.
    pub fn issuer_approval(&self) -> String {
        let change = &self.issuer_change;
        let next = change.other.as_ref().or(change.requested.as_ref());
        let number = next.map_or(change.number, |next| next.number);
        let uid = self.uid.get(..8).unwrap_or(&self.uid);
        match change.phase {
            Some(IssuerPhase::RestoreClientCertificates) => format!("cancel-{number}-{uid}"),
            _ => format!("{number}-{uid}"),
        }
    }

    /// Returns the same cluster with the certificates of another issuer.
    fn with_issuer(&self, issuer: &CertificateIssuer) -> Self {
        let mut cluster = self.clone();
        let tls = &mut cluster.spec.tls;
        tls.cert_manager.clone_from(&issuer.cert_manager);
        tls.secrets.clone_from(&issuer.secrets);
        cluster.issuer_change = IssuerChange {
            number: issuer.number,
            ..IssuerChange::default()
        };
        cluster
    }

    /// Returns the same cluster with the certificates of the other issuer; `None` unless the issuer
    /// is being changed.
    pub fn with_other_issuer(&self) -> Option<Self> {
        let change = &self.issuer_change;
        let other = change.other.as_ref().or(change.requested.as_ref());
        let other = other.filter(|_| self.spec.tls.enabled)?;
        let mut cluster = self.with_issuer(other);
        cluster.issuer_change.is_former = other.number < change.number;
        Some(cluster)
    }

    /// Returns the same cluster with the issuer whose certificates clients receive from the
    /// operator.
    pub fn with_issuer_for_clients(&self) -> Self {
        let is_next = self.issuer_change.replaces_client_certificates();
        let next = is_next.then(|| self.with_other_issuer()).flatten();
        next.unwrap_or_else(|| self.clone())
    }

    /// Returns the record of the issuers for the status when the change enters or remains in this
    /// phase, or ends.
    pub fn issuer_status(&self, phase: Option<IssuerPhase>) -> IssuerStatus {
        let tls = &self.spec.tls;
        let change = &self.issuer_change;
        let present = CertificateIssuer {
            number: change.number,
            cert_manager: tls.cert_manager.clone(),
            secrets: tls.secrets.clone(),
        };
        let other = change.other.as_ref().or(change.requested.as_ref()).cloned();
        let cancelled = match &other {
            Some(other) if phase.is_none() && change.is_cancelled() => Some(other.number),
            _ => change.cancelled,
        };
        let is_replaced = phase.is_some() && presents_new(phase) != presents_new(change.phase);
        let (present, other) = match other {
            Some(next) if is_replaced => (next, Some(present)),
            other => (present, other),
        };
        IssuerStatus {
            present,
            other: other.filter(|_| phase.is_some()),
            phase,
            cancelled,
        }
    }
}

/// Returns whether the current issuer in this phase is the one to which the cluster moves.
fn presents_new(phase: Option<IssuerPhase>) -> bool {
    matches!(
        phase,
        Some(IssuerPhase::ReplaceMemberCertificates | IssuerPhase::TrustNewOnly)
    )
}

/// Returns whether members need the template with the certificates of another issuer in order to
/// serve again, because those of the former one have expired.
pub(crate) fn starts_with_new_certificates(observed: &ObservedCluster) -> bool {
    let change = &observed.cluster.issuer_change;
    change.expired.is_some() && presents_new(change.phase) && has_no_serving_member(observed)
}

/// Returns whether no quorum responds, and no member is ready. A ready member has a quorum, even if
/// the operator cannot reach it.
pub(crate) fn has_no_serving_member(observed: &ObservedCluster) -> bool {
    observed.members.is_none() && observed.pods.values().all(|pod| !pod.is_ready)
}
