//! Rejects a user's patch of the pod template if it changes something on which the identity or the
//! data of a member depend. `pod_patch.rs` calls [`check`] after it has applied the patch. The
//! checks compare the result (`patched`) with the operator's own template (`base`), so they do not
//! depend on how a patch is written.

use std::collections::BTreeSet;
use std::path::{Component, Path};

use metastore_crd::{RESERVED_LABELS, RESERVED_PREFIX};
use serde_json::Value;

use super::item_path;
use crate::build::pod::VOLUME_MOUNT;
use crate::names::MEMBER_CONTAINER;

/// Fields of a pod that determine its address, its permissions, and that its member runs
/// permanently.
const POD_FIELDS: [&str; 10] = [
    "activeDeadlineSeconds",
    "ephemeralContainers",
    "hostNetwork",
    "hostname",
    "hostnameOverride",
    "nodeName",
    "restartPolicy",
    "serviceAccount",
    "serviceAccountName",
    "subdomain",
];
/// The operator's volumes, including those that only some specs need.
const VOLUMES: [&str; 6] = ["data", "identity", "peer", "server", "tokens", "trust"];
/// Directories in which the operator mounts its volumes.
const DIRECTORIES: [&str; 2] = [VOLUME_MOUNT, "/etc/metastore"];
/// Fields of a probe that may be changed.
const PROBE_TIMES: [&str; 6] = [
    "failureThreshold",
    "initialDelaySeconds",
    "periodSeconds",
    "successThreshold",
    "terminationGracePeriodSeconds",
    "timeoutSeconds",
];

/// Returns an error for the first forbidden difference between the operator's template and the
/// patched one.
pub(super) fn check(base: &Value, patched: &Value) -> Result<(), String> {
    check_metadata(&base["metadata"], &patched["metadata"])?;

    let base = &base["spec"];
    let patched = &patched["spec"];
    for field in POD_FIELDS {
        unchanged(&base[field], &patched[field], &format!("spec.{field}"))?;
    }

    // The operator takes a template without this field as a sign that Kubernetes assigns the IDs of
    // user and group, as OpenShift does. So the patch must not remove it.
    let has_user = |spec: &Value| !spec["securityContext"]["runAsUser"].is_null();
    if has_user(base) && !has_user(patched) {
        return Err("spec.securityContext.runAsUser cannot be removed".into());
    }

    for volume in added(&base["volumes"], &patched["volumes"], "spec.volumes")? {
        if VOLUMES.iter().any(|name| volume["name"] == *name) {
            return Err(forbidden(&item_path("spec.volumes", volume)));
        }
    }

    for list in ["initContainers", "containers"] {
        let path = |container| item_path(&format!("spec.{list}"), container);
        let own = items(&base[list]);
        for (position, container) in own.iter().enumerate() {
            check_own_container(container, &patched[list][position], &path(container))?;
        }
        for (position, container) in items(&patched[list]).iter().enumerate() {
            if position >= own.len() {
                check_added_container(container, &path(container))?;
            }
            check_volumes_exist(container, &patched["volumes"], &path(container))?;
        }
    }

    Ok(())
}

fn check_metadata(base: &Value, patched: &Value) -> Result<(), String> {
    for field in fields(base, patched) {
        let base = &base[field];
        let patched = &patched[field];
        if !["labels", "annotations"].contains(&field) {
            return Err(forbidden(&format!("metadata.{field}")));
        }
        for key in fields(base, patched) {
            if key.starts_with(RESERVED_PREFIX) || RESERVED_LABELS.contains(&key) {
                unchanged(
                    &base[key],
                    &patched[key],
                    &format!("metadata.{field}.{key}"),
                )?;
            }
        }
    }
    Ok(())
}

/// Checks the changes to one of the operator's own containers.
fn check_own_container(base: &Value, patched: &Value, path: &str) -> Result<(), String> {
    unchanged(&base["name"], &patched["name"], path)?;
    let is_member = base["name"] == MEMBER_CONTAINER;

    for field in fields(base, patched) {
        let base = &base[field];
        let patched = &patched[field];
        let path = format!("{path}.{field}");
        match field {
            "imagePullPolicy" | "resizePolicy" | "resources" => {}
            // Jobs restore data with the user and the group of the pod, so a container must not run
            // with others.
            "securityContext" => {
                if fields(base, patched).any(|id| ["runAsUser", "runAsGroup"].contains(&id)) {
                    return Err(format!(
                        "{path} cannot have IDs: set them in spec.securityContext"
                    ));
                }
            }
            // A probe or a `lifecycle` may be changed only if the operator's container has one.
            // Adding one falls to the last arm, and is rejected.
            "startupProbe" | "livenessProbe" | "readinessProbe" if !base.is_null() => {
                for part in fields(base, patched).filter(|part| !PROBE_TIMES.contains(part)) {
                    unchanged(&base[part], &patched[part], &format!("{path}.{part}"))?;
                }
            }
            "lifecycle" if !base.is_null() => {}
            // The member's container may get more ports, variables and mounts, but the operator's
            // own must stay, which `added` checks.
            "ports" if is_member => drop(added(base, patched, &path)?),
            "env" if is_member => check_variables(added(base, patched, &path)?, &path)?,
            "volumeMounts" if is_member => check_mounts(added(base, patched, &path)?, &path)?,
            _ => unchanged(base, patched, &path)?,
        }
    }
    Ok(())
}

/// Checks that no added variable sets a flag: members read their flags from `ETCD_…` variables,
/// too.
fn check_variables(added: &[Value], path: &str) -> Result<(), String> {
    let mut names = added
        .iter()
        .filter_map(|variable| variable["name"].as_str());
    match names.find(|name| name.starts_with("ETCD_")) {
        Some(name) => Err(format!("{path} cannot have {name}: set flags in extraArgs")),
        None => Ok(()),
    }
}

/// Checks that no mount hides the data, the certificates, or a part of them.
fn check_mounts(added: &[Value], path: &str) -> Result<(), String> {
    for mount in added {
        let target = Path::new("/").join(mount["mountPath"].as_str().unwrap_or_default());
        let overlaps = |own: &&str| target.starts_with(own) || Path::new(own).starts_with(&target);
        // A path with `..` is rejected, because it could lead into these directories.
        let leaves = target.components().any(|part| part == Component::ParentDir);
        if leaves || DIRECTORIES.iter().any(overlaps) {
            return Err(format!(
                "{path} cannot have {}: {} are the operator's",
                target.display(),
                DIRECTORIES.join(" and "),
            ));
        }
    }
    Ok(())
}

fn check_added_container(container: &Value, path: &str) -> Result<(), String> {
    if container["image"].is_null() {
        return Err(format!(
            "{path} is an additional container and needs an image; the member's container is {MEMBER_CONTAINER}"
        ));
    }
    let mut mounts = items(&container["volumeMounts"]).iter();
    if mounts.any(|mount| mount["name"] == "data" && mount["readOnly"] != true) {
        return Err(format!("{path} can mount the volume data only readOnly"));
    }
    Ok(())
}

/// Checks that each volume that a container mounts exists. The API server may accept a StatefulSet
/// without such a volume, and refuse its pods only after a member was stopped.
fn check_volumes_exist(container: &Value, volumes: &Value, path: &str) -> Result<(), String> {
    let exists = |name: &str| items(volumes).iter().any(|volume| volume["name"] == name);
    let mounts = items(&container["volumeMounts"]).iter();
    let mut names = mounts.map(|mount| mount["name"].as_str().unwrap_or_default());
    // The volume `data` is not in the list, because the StatefulSet adds it from its claim
    // template.
    match names.find(|name| *name != "data" && !exists(name)) {
        Some(name) => Err(format!(
            "{path} mounts `{name}`, which is not in spec.volumes"
        )),
        None => Ok(()),
    }
}

/// Returns the items that the patch has appended to a list, or an error if the patch has changed
/// one of the operator's items.
fn added<'a>(base: &Value, patched: &'a Value, path: &str) -> Result<&'a [Value], String> {
    let own = items(base);
    for (position, item) in own.iter().enumerate() {
        unchanged(item, &patched[position], &item_path(path, item))?;
    }
    Ok(&items(patched)[own.len()..])
}

fn unchanged(base: &Value, patched: &Value, path: &str) -> Result<(), String> {
    if base == patched {
        Ok(())
    } else {
        Err(forbidden(path))
    }
}

fn forbidden(path: &str) -> String {
    format!("{path} is the operator's and cannot be changed")
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the names of the fields of both objects.
fn fields<'a>(base: &'a Value, patched: &'a Value) -> impl Iterator<Item = &'a str> {
    let objects = [base, patched].into_iter().filter_map(Value::as_object);
    let names = objects.flat_map(|object| object.keys().map(String::as_str));
    names.collect::<BTreeSet<_>>().into_iter()
}
