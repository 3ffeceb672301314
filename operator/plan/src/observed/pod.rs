//! The part of the observation that describes the StatefulSet, the members' pods and their claims.
//! The operator fills these types from Kubernetes' objects, and from what the first init container
//! of each pod reports about its volume.

use std::collections::BTreeSet;

use metastore_crd::Metadata;

use crate::{MemberId, Ordinal};

/// The StatefulSet of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatefulSetState {
    /// The ordinal after that of the last pod.
    pub replicas: i32,
    /// The ordinal of the first pod. It is 0, except during a recovery, while only the survivor has
    /// a pod so that it gets its node first.
    pub first: Ordinal,
    /// Hash of the pod template.
    pub template: String,
    /// Incarnation of the data that the pods use. See [`crate::RecordedState::incarnation`].
    pub incarnation: i64,
    /// Size of the volumes in the claim template, in bytes.
    pub storage: i64,
    /// Storage class in the claim template, if any.
    pub class: Option<String>,
    /// Whether the claim template records the requested storage class in an annotation. The claim
    /// templates of older operators do not.
    pub records_class: bool,
    /// Labels and annotations of `extraMetadata` in the claim template.
    pub claim_metadata: Metadata,
    /// Ordinal of the pod that must not start its member.
    pub halted: Option<Ordinal>,
}

/// The pod of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pod {
    pub uid: String,
    /// The Unix time of the pod's creation.
    pub created: i64,
    /// Hash of the template from which the pod was created.
    pub template: String,
    /// Incarnation of the data that the pod uses. See [`crate::RecordedState::incarnation`].
    pub incarnation: i64,
    /// Whether an annotation prevents the pod from starting its member.
    pub is_halted: bool,
    /// Whether the pod is terminating, or is about to be deleted together with a deleted cluster of
    /// the same name.
    pub is_terminating: bool,
    pub is_ready: bool,
    /// Whether the pod has been ready for so long that it is unlikely to crash soon.
    pub is_available: bool,
    /// Why the pod has failed: the kubelet reports that it does not run, or it did not become ready
    /// in time.
    pub failure: Option<String>,
    /// What prevents the pod from running now. Unlike a failure, a problem does not make the
    /// operator revert a change, because it may resolve by itself.
    pub problem: Option<PodProblem>,
    /// Whether the member crashes repeatedly because the data on its volume is corrupt or was
    /// rolled back.
    pub has_corrupt_data: bool,
    /// What the running member reports about its files.
    pub damage: Option<Damage>,
    /// Name of the pod's node if that is unreachable, and the pod is being deleted and should have
    /// terminated already.
    pub unreachable_node: Option<String>,
    /// Name of the pod's node; `None` until the pod is scheduled.
    pub node: Option<String>,
    /// Whether Kubernetes reports that the pod's node is not ready. The member may still run.
    pub is_node_down: bool,
    /// The zone of the pod's node, if Kubernetes reports it.
    pub zone: Option<String>,
    /// The version of MetaStore that the pod runs.
    pub version: String,
    /// Content of the volume, as the first init container reported it.
    pub volume: VolumeContent,
    /// ID of the empty volume on which the operator has allowed the pod to start a member.
    pub assigned_volume: Option<String>,
    /// The ordinals of the initial members in the pod's annotation, including its own.
    pub peers: BTreeSet<Ordinal>,
}

impl Pod {
    /// Returns whether the pod's volume contains a member's data, as far as is known.
    pub fn has_data(&self) -> bool {
        match &self.volume {
            VolumeContent::Unknown | VolumeContent::Copied(_) => false,
            // The volume was empty when the pod started, and has been assigned to a member since.
            VolumeContent::Blank(volume) => self.assigned_volume.as_ref() == Some(volume),
            VolumeContent::Member(_) => true,
        }
    }

    /// Returns whether the volume contains data from which a member can run.
    pub(crate) fn has_readable_data(&self) -> bool {
        self.has_data() && !self.has_corrupt_data && self.damage.is_none()
    }

    /// Returns whether the pod's member will never vote again because of its files.
    pub(crate) fn has_unusable_data(&self) -> bool {
        self.has_corrupt_data || self.damage == Some(Damage::Gone)
    }
}

/// Damage with which a member keeps running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// A part of a file is corrupt. The member still votes.
    Unreadable,
    /// The member's directory was deleted or replaced. The member does not vote, but provides a
    /// snapshot until it exits.
    Gone,
}

/// The pod in which a survivor becomes the only member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsolationPod {
    pub uid: String,
    /// Whether the pod's scheduling gate is removed.
    pub may_start: bool,
    /// Whether the member in the pod serves.
    pub is_ready: bool,
    pub is_terminating: bool,
}

/// Content of a member's volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VolumeContent {
    /// The pod has not reported the content yet.
    Unknown,
    /// The volume was empty when the pod started, except for this ID of its own. That is not
    /// checked again while the pod exists, so a member may have written to the volume since.
    Blank(String),
    /// The volume has the data of the member with this ID.
    Member(MemberId),
    /// The volume has the data of a member with this DNS name, which is not the pod's.
    Copied(String),
}

/// The PersistentVolumeClaim of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claim {
    pub uid: String,
    /// The Unix time of the claim's creation.
    pub created: i64,
    /// Whether the claim is terminating, or will be soon. Such a claim exists as long as a pod uses
    /// it, and its volume is deleted with that pod.
    pub is_terminating: bool,
    /// Requested size in bytes.
    pub requested: i64,
    /// Size of the claim's volume in bytes; 0 while it has no volume.
    pub capacity: i64,
    /// The size in the annotation `build::SIZE_ANNOTATION`, in bytes.
    pub recorded_size: Option<i64>,
    /// Whether the claim requests an existing volume or existing data, such as a volume snapshot.
    pub has_source: bool,
    /// The requested storage class.
    pub class: Option<String>,
    /// Whether an annotation records that the spec has requested this class.
    pub records_class: bool,
    /// The actual storage class. An admission controller may have replaced the requested one.
    pub actual_class: Option<String>,
    /// Time since which the file system waits to be resized by the kubelet, in Unix time.
    pub pending_since: Option<i64>,
    /// Whether the cluster owns the claim, so that Kubernetes deletes it with the cluster.
    pub is_owned: bool,
    /// Whether an annotation marks the claim as having data from before a recovery.
    pub has_retained_annotation: bool,
    /// Whether an annotation records that a member of this cluster uses the claim.
    pub has_used_by_annotation: bool,
    /// DNS name of the member for which the volume was made, according to an annotation.
    pub host: Option<String>,
    /// Name of the only node that can mount the volume, if the volume is local and the operator may
    /// read nodes.
    pub node: Option<String>,
    /// Whether the local volume existed before the claim. In that case no provisioner is known to
    /// create another volume.
    pub is_hand_made: bool,
    /// Whether the kubelet reports that the path of the volume does not exist.
    pub has_missing_path: bool,
}

impl Claim {
    /// Returns whether the claim is not bound yet, and will get an empty volume.
    pub(crate) fn lacks_volume(&self) -> bool {
        self.capacity == 0 && !self.has_source
    }
}

/// What prevents a pod from running. Unless noted otherwise, the text is the message of Kubernetes,
/// or the last message of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PodProblem {
    /// The scheduler finds no node for the pod.
    Unschedulable(String),
    /// The pod's claim gets no volume.
    NoVolume(String),
    /// The kubelet cannot pull an image.
    ImageUnavailable(String),
    /// The kubelet cannot mount a volume, or create a container.
    NotStarted(String),
    /// The container with this name was killed because it needed too much memory.
    OutOfMemory(String),
    /// A container exits repeatedly.
    Crashing(String),
    /// The member exits because its history differs from that of a quorum.
    Diverged(String),
}

impl PodProblem {
    /// Returns whether the pod would have this problem with any volume.
    pub(crate) fn is_unrelated_to_volume(&self) -> bool {
        matches!(self, Self::ImageUnavailable(_) | Self::OutOfMemory(_))
    }
}
