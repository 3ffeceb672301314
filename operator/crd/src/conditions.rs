//! The types of the conditions that the operator writes into the status of its resources, and
//! helpers to read them. Conditions follow the conventions of Kubernetes: they are a list keyed by
//! type, and the transition time of a condition changes only when its status changes.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Type of a condition of a cluster, or of an object that belongs to one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConditionType {
    /// The members have a quorum, and the client Service leads to at least one of them.
    Available,
    /// The operator is making a change, or waits for something that resolves by itself. False while
    /// it waits for a user.
    Progressing,
    /// Something is wrong, though clients may not notice it.
    Degraded,
    /// Too few members are left for a quorum, and a user must act. Unknown while no pod can mount
    /// their volumes.
    QuorumLost,
    /// Every member runs what the spec requests.
    UpToDate,
    /// The quorum survives the failure of any one member, node or zone.
    FaultTolerant,
    /// The spec is fulfilled: all members of a cluster serve, a user exists in its cluster, a
    /// backup is complete.
    Ready,
    /// The operator is working on the current spec. It exists only while it is true, as kstatus
    /// defines it.
    Reconciling,
    /// The current spec cannot be fulfilled without a user. It exists only while it is true, as
    /// kstatus defines it.
    Stalled,
    /// The last scheduled backup succeeded, and none is stalled.
    BackupHealthy,
    /// Members and the operator have their certificates.
    CertificatesReady,
    /// A task or backup is finished; unknown while it is running.
    Succeeded,
    /// A backup was restored into a temporary member, whose hash is the same as that of the
    /// cluster's members.
    Verified,
    /// The changes since a backup are archived continuously.
    Continuous,
    /// The API server enforces `deletionProtection`. It exists only while the spec requests that.
    DeletionProtected,
    /// No autoscaler removes a node with a local volume that the cluster cannot lose. It exists
    /// only for hibernated clusters and those of one or two members, on local volumes.
    VolumesProtected,
}

impl ConditionType {
    /// Returns the type's name in the status.
    pub fn name(self) -> &'static str {
        match self {
            Self::Available => "Available",
            Self::Progressing => "Progressing",
            Self::Degraded => "Degraded",
            Self::QuorumLost => "QuorumLost",
            Self::UpToDate => "UpToDate",
            Self::FaultTolerant => "FaultTolerant",
            Self::Ready => "Ready",
            Self::Reconciling => "Reconciling",
            Self::Stalled => "Stalled",
            Self::BackupHealthy => "BackupHealthy",
            Self::CertificatesReady => "CertificatesReady",
            Self::Succeeded => "Succeeded",
            Self::Verified => "Verified",
            Self::Continuous => "Continuous",
            Self::DeletionProtected => "DeletionProtected",
            Self::VolumesProtected => "VolumesProtected",
        }
    }

    /// Returns whether a type of condition only summarizes the other conditions of an object, for
    /// tools that wait until the object is ready.
    pub fn is_summary(type_: &str) -> bool {
        let summary = [Self::Ready, Self::Reconciling, Self::Stalled];
        summary.iter().any(|condition| condition.name() == type_)
    }

    /// Returns the condition of this type, if there is one.
    pub fn find_in<'a>(
        self,
        conditions: impl IntoIterator<Item = &'a Condition>,
    ) -> Option<&'a Condition> {
        let mut conditions = conditions.into_iter();
        conditions.find(|condition| condition.type_ == self.name())
    }

    /// Returns whether the condition is true; `None` if it is missing or unknown.
    pub fn is_true_in<'a>(
        self,
        conditions: impl IntoIterator<Item = &'a Condition>,
    ) -> Option<bool> {
        match self.find_in(conditions)?.status.as_str() {
            "True" => Some(true),
            "False" => Some(false),
            _ => None,
        }
    }
}

/// Status of objects that have only conditions.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ObjectStatus {
    /// Generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Conditions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}
