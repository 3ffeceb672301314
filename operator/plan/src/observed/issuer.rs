//! The part of the observation that says who issues a cluster's certificates, and how far a change
//! to another issuer has come. `certificates/issuer_change.rs` describes the phases of such a
//! change, and decides when the next one starts.
//!
//! During a change there are two issuers. The *current* issuer is the one whose certificates the
//! members present. The *other* issuer is the next one at first. When the members start to present
//! its certificates, the two are swapped, and the other issuer is the former one.

use metastore_crd::{CertificateIssuer, IssuerPhase, IssuerStatus, Tls};

use crate::{ClusterObject, ObservedCluster};

/// The certificates that have expired before members could move to another issuer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpiredCertificates {
    /// A certificate of the members has expired. They accept no new connection, from each other or
    /// from clients.
    Members,
    /// Only the operator's certificate has expired. Members and clients are connected, but the
    /// operator cannot check the members.
    Operator,
}

/// The state of a change to another issuer of certificates. The current issuer is not here, but in
/// the cluster's spec (see [`Self::read`]).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct IssuerChange {
    /// The number of the current issuer. The first issuer has 0, and each later one a higher
    /// number.
    pub number: i32,
    /// The issuer that the user requests, unless it is the current one.
    pub requested: Option<CertificateIssuer>,
    /// The other issuer during a change: the next one, or the former one.
    pub other: Option<CertificateIssuer>,
    /// The phase of the change; `None` while no change has started.
    pub phase: Option<IssuerPhase>,
    /// Number of the last issuer to which a change was cancelled.
    pub cancelled: Option<i32>,
    /// Which certificates of the issuer that is being replaced have expired, if any.
    pub expired: Option<ExpiredCertificates>,
    /// Whether the issuer in the spec is the former one. It is set in the view of a cluster that
    /// [`ClusterObject::with_other_issuer`] returns.
    pub is_former: bool,
    /// Whether the Secrets that the next phase needs are complete, and the members have been seen
    /// to accept the certificates of the other issuer, if the phase requires that.
    pub is_prepared: bool,
    /// Whether the user has approved that members present certificates of the next issuer. In the
    /// phase `RestoreClientCertificates` it is whether the user has approved the end of the
    /// cancelled change.
    pub is_approved: bool,
}

impl IssuerChange {
    /// Separates the issuer that the user requests in `tls` from the current issuer, which the
    /// status records. Afterwards `tls` has the current issuer, and the result has the requested
    /// one. If the status records no issuer yet, the one in `tls` is the current one.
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

        // If the user provides the Secrets both before and after, it is no change of the issuer
        // when the spec names other Secrets: the user is responsible for what is in them.
        if tls.secrets.is_some() && present.secrets.is_some() {
            return change;
        }

        // The next issuer must not get the number of a cancelled one. The number is part of the
        // names of Secrets, which may still contain certificates of the cancelled issuer. It is
        // also part of the value that approves the change.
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
        if !is_current {
            change.requested = Some(requested);
        }
        change
    }

    /// Returns whether members trust both issuers.
    pub fn trusts_both(&self) -> bool {
        self.phase
            .is_some_and(|phase| phase != IssuerPhase::TrustNewOnly)
    }

    /// Returns whether the change is cancelled: the user stopped requesting the other issuer before
    /// the members presented its certificates.
    pub fn is_cancelled(&self) -> bool {
        match self.phase {
            Some(IssuerPhase::TrustBoth | IssuerPhase::ReplaceClientCertificates) => {
                self.requested != self.other
            }
            Some(IssuerPhase::RestoreClientCertificates) => true,
            _ => false,
        }
    }

    /// Returns whether no member and no client needs new certificates of the other issuer any more,
    /// so that they need not be renewed.
    pub(crate) fn is_other_unused(&self) -> bool {
        match self.phase {
            // Members may still present certificates of the other issuer, because a change that is
            // reverted after they have switched returns to this phase.
            Some(IssuerPhase::ReplaceClientCertificates) => false,
            Some(IssuerPhase::RestoreClientCertificates) => self.is_approved,
            Some(IssuerPhase::TrustNewOnly) => true,
            _ => self.is_cancelled(),
        }
    }

    /// Returns which current certificates have expired before members could move to the next
    /// issuer.
    pub fn expired_before_change(&self) -> Option<ExpiredCertificates> {
        if presents_new(self.phase) {
            return None;
        }
        self.expired
    }

    /// Returns whether the user again requests the other issuer, which the members have just left.
    pub(crate) fn requests_former(&self) -> bool {
        let issuers = self.requested.as_ref().zip(self.other.as_ref());
        issuers.is_some_and(|(requested, former)| {
            // Secrets that the user provides count as the same issuer whatever their names, because
            // the user is responsible for what is in them.
            let is_same_kind = requested.secrets.is_some() == former.secrets.is_some();
            is_same_kind && requested.cert_manager == former.cert_manager
        })
    }

    /// Returns whether the issuer in the spec need not issue a client certificate for applications,
    /// because they use one of another issuer.
    pub(crate) fn serves_no_clients(&self) -> bool {
        self.is_former || self.replaces_client_certificates()
    }

    /// Returns whether the operator gives clients certificates of the next issuer. If the user
    /// provides those certificates instead, clients need their current ones until the user has
    /// replaced them, so the current ones must not expire.
    fn replaces_client_certificates(&self) -> bool {
        let next = self.other.as_ref();
        self.phase == Some(IssuerPhase::ReplaceClientCertificates)
            && next.is_some_and(|next| next.secrets.is_none())
    }
}

impl ClusterObject {
    /// Returns the value of the annotation with which a user approves the next phase. The value may
    /// stay in a manifest, because it approves no other change, nor a change of a later cluster
    /// with the same name.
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
        if !self.spec.tls.enabled {
            return None;
        }

        let change = &self.issuer_change;
        let other = change.other.as_ref().or(change.requested.as_ref())?;
        let mut cluster = self.with_issuer(other);
        cluster.issuer_change.is_former = other.number < change.number;
        Some(cluster)
    }

    /// Returns the same cluster with the issuer whose certificates clients receive from the
    /// operator.
    pub fn with_issuer_for_clients(&self) -> Self {
        if self.issuer_change.replaces_client_certificates()
            && let Some(next) = self.with_other_issuer()
        {
            return next;
        }
        self.clone()
    }

    /// Returns what the status records about the issuers when the change enters or remains in this
    /// phase. With `None`, the change ends or has not started.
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

        // The issuers are swapped when the members start to present other certificates.
        let is_replaced = phase.is_some() && presents_new(phase) != presents_new(change.phase);
        let (present, other) = match other {
            Some(next) if is_replaced => (next, Some(present)),
            other => (present, other),
        };

        IssuerStatus {
            present,
            other: if phase.is_some() { other } else { None },
            phase,
            cancelled,
        }
    }
}

/// Returns whether the members present certificates of the new issuer in this phase.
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

/// Returns whether no quorum responds, and no member is ready. Both are checked, because a ready
/// member has a quorum even if the operator cannot reach it.
pub(crate) fn has_no_serving_member(observed: &ObservedCluster) -> bool {
    observed.members.is_none() && observed.pods.values().all(|pod| !pod.is_ready)
}
