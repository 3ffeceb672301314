//! The summary of a local PersistentVolume, one that only a single node can mount. The cache of
//! nodes keeps it instead of the whole object.
//!
//! A local volume is *hand-made* if it was not created for a claim, but by an administrator or for
//! an existing disk. A member that gives up such a volume needs another one that is free.

use k8s_openapi::api::core::v1::PersistentVolume;
use kube::ResourceExt as _;
use metastore_plan::members::scheduling::NodeLabel;

use super::volumes::storage;

/// Annotation of a volume with the name of the provisioner that has created it.
const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
/// Start of the name of Kubernetes' static provisioner, which publishes existing disks and creates
/// no volume for a claim.
const STATIC_PROVISIONER: &str = "local-volume-provisioner";

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct LocalVolume {
    /// The label that only the volume's node has. The volume's node affinity names it.
    pub(crate) label: NodeLabel,
    /// `None` if a provisioner has created the volume for its claim.
    pub(crate) hand_made: Option<HandMade>,
}

/// What decides whether a claim can get a hand-made volume.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct HandMade {
    pub(crate) class: String,
    /// Its size in bytes.
    pub(crate) capacity: i64,
    /// Whether it is available, and has the modes that the claim of a member requests.
    pub(crate) is_free: bool,
    /// Namespace and name of the claim for which the volume is reserved, if there is one.
    pub(crate) reserved_for: Option<String>,
}

impl LocalVolume {
    /// Summarizes a volume; `None` if it is not bound to a single node.
    pub(crate) fn new(volume: PersistentVolume) -> Option<Self> {
        let hand_made = HandMade::new(&volume);
        let label = NodeLabel::of_volume(volume)?;
        Some(Self { label, hand_made })
    }
}

impl HandMade {
    /// Returns `None` if a provisioner has created the volume for a claim.
    fn new(volume: &PersistentVolume) -> Option<Self> {
        let provisioner = volume.annotations().get(PROVISIONED_BY);
        if provisioner.is_some_and(|name| !name.starts_with(STATIC_PROVISIONER)) {
            return None;
        }

        let spec = volume.spec.as_ref()?;
        let phase = volume
            .status
            .as_ref()
            .and_then(|status| status.phase.as_deref());
        let mut access_modes = spec.access_modes.iter().flatten();
        let is_free = phase == Some("Available")
            && volume.metadata.deletion_timestamp.is_none()
            && spec.volume_mode.as_deref() != Some("Block")
            && access_modes.any(|mode| mode == "ReadWriteOnce");
        let reserved_for = spec.claim_ref.as_ref().map(|claim| {
            let namespace = claim.namespace.as_deref().unwrap_or_default();
            format!("{namespace}/{}", claim.name.as_deref().unwrap_or_default())
        });
        Some(Self {
            class: spec.storage_class_name.clone().unwrap_or_default(),
            capacity: storage(spec.capacity.as_ref()),
            is_free,
            reserved_for,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::from_json;

    #[test]
    fn a_volume_is_hand_made_unless_a_provisioner_has_created_it_for_a_claim() {
        let is_free = |provisioner: Option<&str>, phase: &str, mode: &str| {
            let annotations = provisioner.map(|name| json!({ PROVISIONED_BY: name }));
            let volume = from_json(json!({
                "metadata": { "annotations": annotations },
                "spec": { "accessModes": ["ReadWriteOnce"], "volumeMode": mode },
                "status": { "phase": phase },
            }));
            HandMade::new(&volume).map(|volume| volume.is_free)
        };
        assert_eq!(is_free(None, "Available", "Filesystem"), Some(true));
        assert_eq!(is_free(None, "Available", "Block"), Some(false));
        assert_eq!(is_free(None, "Released", "Filesystem"), Some(false));
        assert_eq!(
            is_free(Some("local-volume-provisioner-a1"), "Bound", "Filesystem"),
            Some(false)
        );
        assert_eq!(is_free(Some("topolvm.io"), "Bound", "Filesystem"), None);
    }
}
