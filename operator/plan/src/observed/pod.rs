//! The StatefulSet, the members' pods and their volumes.

use std::collections::BTreeSet;

use metastore_crd::Metadata;

use crate::Ordinal;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatefulSetState {
    /// The ordinal after that of its last pod.
    pub replicas: i32,
    /// The ordinal of its first pod. It is 0, except while the survivor of a recovery gets its
    /// node.
    pub first: Ordinal,
    /// Hash of its pod template.
    pub template: String,
    /// Incarnation of the data that its pods use: see [`crate::RecordedState::incarnation`].
    pub incarnation: i64,
    /// Size of the volumes in its claim template, in bytes.
    pub storage: i64,
    /// Storage class in its claim template, if any.
    pub class: Option<String>,
    /// Whether its claims record the requested storage class. Those of older operators do not.
    pub records_class: bool,
    /// Labels and annotations of `extraMetadata` in its claim template.
    pub claim_metadata: Metadata,
    /// Ordinal of the pod that must not start its member.
    pub halted: Option<Ordinal>,
}

/// The pod of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pod {
    pub uid: String,
    /// Unix time.
    pub created: i64,
    /// Hash of the template from which it was created.
    pub template: String,
    /// Incarnation of the data that it uses: see [`crate::RecordedState::incarnation`].
    pub incarnation: i64,
    /// Whether its annotation prevents it from starting its member.
    pub is_halted: bool,
    /// Whether it is terminating, or will be together with a deleted cluster of the same name.
    pub is_terminating: bool,
    pub is_ready: bool,
    /// Whether it has been ready for so long that it is unlikely to crash soon.
    pub is_available: bool,
    /// Why it does not run, according to the kubelet or because it did not become ready in time.
    pub failure: Option<String>,
    /// What prevents it from running now. Unlike a failure, this reverts no change: it may resolve
    /// by itself.
    pub problem: Option<PodProblem>,
    /// Whether it crashes repeatedly because the data on its volume is corrupt or was rolled back.
    pub has_corrupt_data: bool,
    /// What its running member reports about its files.
    pub damage: Option<Damage>,
    /// Name of its unreachable node, if the pod should have terminated already.
    pub unreachable_node: Option<String>,
    /// Name of its node; `None` until it is scheduled.
    pub node: Option<String>,
    /// Whether Kubernetes reports that its node is not ready. Its member may still run.
    pub is_node_down: bool,
    /// The zone of its node, if Kubernetes reports it.
    pub zone: Option<String>,
    /// Its version of MetaStore.
    pub version: String,
    /// Content of the volume, as the first init container reported it.
    pub volume: VolumeContent,
    /// ID of the empty volume that was assigned to it.
    pub assigned_volume: Option<String>,
    /// The initial members in its annotation, including itself.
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

    /// Returns whether its member will never vote again because of its files.
    pub(crate) fn has_unusable_data(&self) -> bool {
        self.has_corrupt_data || self.damage == Some(Damage::Gone)
    }
}

/// Damage with which a member keeps running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// A part of a file is corrupt. The member still votes.
    Unreadable,
    /// Its directory was deleted or replaced. It does not vote, but provides a snapshot until it
    /// exits.
    Gone,
}

/// The pod in which a survivor becomes the only member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsolationPod {
    pub uid: String,
    /// Whether its scheduling gate is removed.
    pub may_start: bool,
    /// Whether its member serves.
    pub is_ready: bool,
    pub is_terminating: bool,
}

/// Content of a member's volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VolumeContent {
    /// Not reported yet.
    Unknown,
    /// Empty except for the volume's own ID when the pod started. This is not checked again while
    /// the pod exists.
    Blank(String),
    /// The data of the member with this ID.
    Member(u64),
    /// The data of a member with this DNS name, which is not the pod's.
    Copied(String),
}

/// The PersistentVolumeClaim of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claim {
    pub uid: String,
    /// Unix time.
    pub created: i64,
    /// Whether it is terminating, or will be soon. It exists as long as a pod uses it, and its
    /// volume is deleted with that pod.
    pub is_terminating: bool,
    /// Requested size in bytes.
    pub requested: i64,
    /// Size of its volume in bytes; 0 while it has none.
    pub capacity: i64,
    /// The size in its annotation `build::SIZE_ANNOTATION`, in bytes.
    pub recorded_size: Option<i64>,
    /// Whether it requests an existing volume or the data of one, such as a volume snapshot.
    pub has_source: bool,
    /// The requested storage class.
    pub class: Option<String>,
    /// Whether its annotation records that the spec has requested this class.
    pub records_class: bool,
    /// The actual storage class. An admission controller may have replaced the requested one.
    pub actual_class: Option<String>,
    /// Time since which the file system waits to be resized by the kubelet, in Unix time.
    pub pending_since: Option<i64>,
    /// Whether the cluster owns it, so that Kubernetes deletes it with the cluster.
    pub is_owned: bool,
    /// Whether its annotation marks data from before a recovery.
    pub has_retained_annotation: bool,
    /// Whether its annotation records that a member of this cluster uses it.
    pub has_used_by_annotation: bool,
    /// DNS name of the member for which its volume was made, according to its annotation.
    pub host: Option<String>,
    /// Name of the only node that can mount its volume, if the volume is local and the operator may
    /// read nodes.
    pub node: Option<String>,
    /// Whether its local volume existed before it, so that no provisioner is known to create
    /// another one.
    pub is_hand_made: bool,
    /// Whether the kubelet reports that the path of its volume does not exist.
    pub has_missing_path: bool,
}

impl Claim {
    /// Returns whether it is not bound yet, and will get an empty volume.
    pub(crate) fn lacks_volume(&self) -> bool {
        self.capacity == 0 && !self.has_source
    }
}

/// What prevents a pod from running. A text is the message of Kubernetes, or the last one of a
/// container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PodProblem {
    /// The scheduler finds no node for it.
    Unschedulable(String),
    /// Its claim gets no volume.
    NoVolume(String),
    /// The kubelet cannot pull an image.
    ImageUnavailable(String),
    /// The kubelet cannot mount a volume, or create a container.
    NotStarted(String),
    /// The container with this name was killed because it needed too much memory.
    OutOfMemory(String),
    /// A container exits repeatedly.
    Crashing(String),
    /// Its member exits because its history differs from that of a quorum.
    Diverged(String),
}

impl PodProblem {
    /// Returns whether the pod would have this problem with any volume.
    pub(crate) fn is_unrelated_to_volume(&self) -> bool {
        matches!(self, Self::ImageUnavailable(_) | Self::OutOfMemory(_))
    }
}
