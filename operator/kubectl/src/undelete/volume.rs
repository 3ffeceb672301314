//! Finds out what has become of the volume of a deleted claim, and which workloads use a claim. The
//! plan of `undelete` needs both, so that no workload starts without its data.

use kube::ResourceExt as _;
use kube::core::DynamicObject;
use serde_json::{Value, json};

use super::kind::{Kind, ObjectId};
use super::state::{Live, is_being_deleted};

/// What has become of the volume to which a claim was bound in the past.
#[derive(Debug, PartialEq)]
pub(super) enum Volume {
    /// The claim had no volume, so it has no data to lose.
    None,
    /// The volume is bound to the live claim, or reserved for a claim of this name.
    Kept,
    /// The volume has the reclaim policy `Retain`, and its `claimRef` still has the UID of a
    /// deleted claim. A new claim can use it after [`release_patch`] has removed that UID.
    Released,
    /// The volume has the reclaim policy `Retain`, but Kubernetes has not set its phase to
    /// `Released` yet.
    Busy,
    /// The claim cannot get the volume back, for this reason.
    Lost(String),
}

/// Returns the volume that a past claim was bound to.
pub(super) fn volume_id(claim: &DynamicObject) -> Option<ObjectId> {
    let name = claim.data["spec"]["volumeName"].as_str()?;
    Some(Kind::volume().id(name))
}

/// Returns the state of the volume of the past claim `claim`, whose id is `id`.
pub(super) fn find_volume(id: &ObjectId, claim: &DynamicObject, live: &Live) -> Volume {
    let Some(volume_id) = volume_id(claim) else {
        return Volume::None;
    };
    let lost = |reason: &str| Volume::Lost(format!("its volume {} {reason}", volume_id.name));
    let Some(volume) = live.objects.get(&volume_id) else {
        return lost("was deleted");
    };

    let reference = &volume.data["spec"]["claimRef"];
    if reference["name"] != id.name || reference["namespace"] != json!(claim.namespace()) {
        return lost("is no longer reserved for it");
    }

    // A claim of this name may exist again, for example from an interrupted run.
    let live_claim = live.objects.get(id);
    if let Some(live_claim) = live_claim {
        // The volume is bound to that live claim already.
        if reference["uid"].is_string() && reference["uid"] == json!(live_claim.uid()) {
            return Volume::Kept;
        }
        // A live claim that does not name this volume will never get it. One that names it is
        // judged below, like a claim that is still to be created.
        if self::volume_id(live_claim).as_ref() != Some(&volume_id) {
            return lost("exists, but the new claim of this name does not use it");
        }
    }

    if is_being_deleted(volume) {
        return lost("is being deleted");
    }
    if volume.data["spec"]["persistentVolumeReclaimPolicy"] != "Retain" {
        return lost("is about to be deleted: set its persistentVolumeReclaimPolicy to Retain now");
    }
    // The volume is retained, and reserved for the name of the claim. Without a UID, it waits for
    // any claim of this name. With a UID, it still refers to a deleted claim.
    if reference["uid"].is_null() {
        return Volume::Kept;
    }
    if volume.data["status"]["phase"] == "Released" {
        return Volume::Released;
    }
    Volume::Busy
}

/// Returns the patch that reserves a released volume for the next claim with the old name.
pub(super) fn release_patch(volume: &DynamicObject) -> Value {
    json!({
        "metadata": { "resourceVersion": volume.resource_version() },
        "spec": { "claimRef": { "uid": null, "resourceVersion": null } },
    })
}

/// Returns whether the pods of a built-in workload mount this claim, or would mount it after the
/// workload is scaled up.
pub(super) fn uses_claim(workload: &DynamicObject, claim: &str) -> bool {
    let spec = &workload.data["spec"];
    let templates = [&spec["template"], &spec["jobTemplate"]["spec"]["template"]];
    let mut volumes = templates
        .into_iter()
        .flat_map(|template| items(&template["spec"]["volumes"]));
    if volumes.any(|volume| volume["persistentVolumeClaim"]["claimName"] == claim) {
        return true;
    }

    // A StatefulSet names its claims `<template>-<StatefulSet>-<ordinal>`.
    items(&spec["volumeClaimTemplates"]).any(|template| {
        let template = template["metadata"]["name"].as_str().unwrap_or_default();
        let ordinal = claim.strip_prefix(&format!("{template}-{}-", workload.name_any()));
        ordinal.is_some_and(|ordinal| ordinal.parse::<u32>().is_ok())
    })
}

/// Returns the items of a JSON array. Any other value has no items.
pub(super) fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}
