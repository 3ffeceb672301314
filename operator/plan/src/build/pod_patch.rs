//! Applies the user's patch in `pod.template` to the members' pod template, like a strategic merge
//! patch, and checks the result (docs/decisions/0061-one-patch-of-the-pod-template.md).
//! `template.rs` calls this whenever it builds the template.
//!
//! `DeepMerge` of k8s-openapi cannot do that: it removes nothing, and it resets each required field
//! that a patch leaves out, such as `whenUnsatisfiable` of a constraint whose `maxSkew` is changed.

mod protected;

use k8s_openapi::api::core::v1::PodTemplateSpec;
use serde::Deserialize as _;
use serde_json::{Map, Value, json};

use super::password_port::PROXY_CONTAINER;
use super::pod::base_template;
use crate::ClusterObject;

/// Maximum length of an error. An error quotes the patch, which can be long.
const MAX_ERROR_CHARS: usize = 400;
/// The lists that Kubernetes merges, with the field that identifies an item. A patch replaces all
/// other lists.
const MERGE_KEYS: [(&str, &str); 12] = [
    ("containers", "name"),
    ("env", "name"),
    ("hostAliases", "ip"),
    ("imagePullSecrets", "name"),
    ("initContainers", "name"),
    ("ports", "containerPort"),
    ("resourceClaims", "name"),
    ("schedulingGates", "name"),
    ("topologySpreadConstraints", "topologyKey"),
    ("volumeDevices", "devicePath"),
    ("volumeMounts", "mountPath"),
    ("volumes", "name"),
];

/// Returns what is wrong with `pod.template`, and the consequence; `None` if it is valid or absent.
pub fn patch_error(cluster: &ClusterObject) -> Option<String> {
    let patch = cluster.spec.pod.template.as_ref()?;
    let error = patched(cluster, &base_template(cluster), patch).err()?;
    let error: String = error.chars().take(MAX_ERROR_CHARS).collect();
    Some(format!(
        "`pod.template` is invalid: {error}. No pod is changed until you correct it"
    ))
}

/// Returns the `base` template with the patch, or what is wrong with the patch.
pub(super) fn patched(
    cluster: &ClusterObject,
    base: &Value,
    patch: &Map<String, Value>,
) -> Result<Value, String> {
    let mut template = base.clone();
    merge_object(&mut template, patch, "")?;

    // The patch may have settings for the container of the password port while the pods do not have
    // that port yet. The merge has then added an incomplete container, which is removed here.
    if !cluster.has_password_port()
        && let Some(Value::Array(containers)) = template.pointer_mut("/spec/containers")
    {
        containers.retain(|container| container["name"] != PROXY_CONTAINER);
    }

    let typed = PodTemplateSpec::deserialize(&template).map_err(|error| error.to_string())?;
    check_fields(&template, &json!(typed), "")?;
    protected::check(base, &template)?;
    Ok(template)
}

/// Merges the fields of `patch` into `target`. A null removes a field. `path` is the position in
/// the template, for errors.
fn merge_object(target: &mut Value, patch: &Map<String, Value>, path: &str) -> Result<(), String> {
    let mut fields = match target.take() {
        Value::Object(fields) => fields,
        _ => Map::new(),
    };

    for (name, value) in patch {
        let path = field_path(path, name);
        let key = MERGE_KEYS.iter().find(|(list, _)| list == name);
        let mut field = fields.remove(name).unwrap_or_default();
        match (value, key) {
            (Value::Null, _) => continue,
            (Value::Object(patch), _) => merge_object(&mut field, patch, &path)?,
            (Value::Array(items), Some((_, key))) => merge_list(&mut field, items, key, &path)?,
            _ => field = value.clone(),
        }
        fields.insert(name.clone(), field);
    }

    *target = Value::Object(fields);
    Ok(())
}

/// Merges each item of `patch` into the item of `target` that has the same value in the field
/// `key`, or appends it if there is none. An item with `$patch: delete` removes its counterpart.
fn merge_list(target: &mut Value, patch: &[Value], key: &str, path: &str) -> Result<(), String> {
    let mut items = match target.take() {
        Value::Array(items) => items,
        _ => Vec::new(),
    };

    for item in patch {
        let fields = match item.as_object() {
            Some(fields) if !item[key].is_null() => fields,
            _ => return Err(format!("each item of {path} needs `{key}`")),
        };
        if item["$patch"] == "delete" {
            items.retain(|existing| existing[key] != item[key]);
            continue;
        }

        let position = items.iter().position(|existing| existing[key] == item[key]);
        let position = position.unwrap_or_else(|| {
            items.push(Value::Null);
            items.len() - 1
        });
        merge_object(&mut items[position], fields, &item_path(path, item))?;
    }

    *target = Value::Array(items);
    Ok(())
}

/// Checks that each field of the `written` template is also in `typed`, which is the same template
/// after it was parsed as Kubernetes' type. Kubernetes would silently drop a misspelt field.
fn check_fields(written: &Value, typed: &Value, path: &str) -> Result<(), String> {
    match written {
        Value::Object(fields) => fields.iter().try_for_each(|(name, value)| {
            let path = field_path(path, name);
            if typed[name].is_null() && !value.is_null() {
                return Err(format!("{path} is not a field of a pod template"));
            }
            check_fields(value, &typed[name], &path)
        }),
        Value::Array(items) => items.iter().enumerate().try_for_each(|(position, item)| {
            check_fields(item, &typed[position], &item_path(path, item))
        }),
        _ => Ok(()),
    }
}

fn field_path(parent: &str, name: &str) -> String {
    if parent.is_empty() {
        name.to_owned()
    } else {
        format!("{parent}.{name}")
    }
}

fn item_path(list: &str, item: &Value) -> String {
    format!("{list}[{}]", item["name"].as_str().unwrap_or_default())
}
