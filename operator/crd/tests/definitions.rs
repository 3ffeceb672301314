//! The files in `crds/` match the types and are valid structural schemas.

use std::collections::BTreeSet;
use std::path::Path;

use metastore_crd::{
    BETA_VERSION, GROUP, MetaStoreBackupScheduleSpec, MetaStoreBackupSpec, MetaStoreClusterSpec,
    MetaStoreRoleSpec, MetaStoreTaskSpec, MetaStoreUserSpec, VERSION, chart_values, definitions,
    reference, to_yaml,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

fn crds_directory() -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crds")
}

#[test]
fn the_directory_contains_exactly_the_generated_files() {
    let mut expected = BTreeSet::new();
    for (name, definition) in definitions() {
        let file = std::fs::read_to_string(crds_directory().join(&name)).unwrap_or_default();
        assert!(
            file == to_yaml(&definition),
            "crds/{name} is not what the types say: run `make crds`"
        );
        expected.insert(name);
    }
    let actual: BTreeSet<_> = std::fs::read_dir(crds_directory())
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    assert_eq!(actual, expected);
}

#[test]
fn the_reference_and_the_chart_schema_are_up_to_date() {
    for (path, text) in reference().into_iter().chain([chart_values()]) {
        let file = crds_directory().join("..").join(path);
        let actual = std::fs::read_to_string(file).unwrap_or_default();
        assert!(
            actual == text,
            "{path} is not what the types say: run `make crds`"
        );
    }
}

#[test]
fn all_resources_have_the_same_group_and_scope() {
    for (name, definition) in definitions() {
        assert_eq!(definition["spec"]["group"], GROUP, "{name}");
        assert_eq!(definition["spec"]["scope"], "Namespaced", "{name}");
    }
}

/// Only the first version may be stored: the API server rejects the definitions of an earlier operator if an object is
/// stored in a version that they lack. No webhook converts objects, so the versions must not differ in anything else.
#[test]
fn both_versions_are_served_with_the_same_rules_and_the_first_is_stored() {
    for (name, definition) in definitions() {
        let versions = definition["spec"]["versions"].as_array().unwrap();
        let names: Vec<_> = versions.iter().map(|version| &version["name"]).collect();
        assert_eq!(names, [VERSION, BETA_VERSION], "{name}");
        let mut beta = versions[1].clone();
        assert_eq!(beta["storage"], false, "{name}");
        beta["name"] = json!(VERSION);
        beta["storage"] = json!(true);
        assert!(beta == versions[0], "{name}");
        assert_eq!(beta["served"], true, "{name}");
        assert_eq!(definition["spec"]["conversion"], Value::Null, "{name}");
    }
}

/// kstatus considers an object with this status as not ready until the operator has seen it.
#[test]
fn new_objects_have_the_observed_generation_minus_one() {
    for (name, definition) in definitions() {
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        let new = kube_cel::apply_defaults(schema, &json!({ "spec": {} }));
        assert_eq!(new["status"]["observedGeneration"], -1, "{name}");
    }
}

/// Checks for what `apiextensions-apiserver/pkg/apiserver/schema` rejects in a structural schema.
#[test]
fn the_schemas_are_structural() {
    for (name, definition) in definitions() {
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        let mut errors = Vec::new();
        walk(schema, &name, false, &mut errors);
        assert!(errors.is_empty(), "{errors:#?}");
    }
}

/// Returns a spec with the defaults of its type.
fn read<Spec: DeserializeOwned + Serialize>(spec: &Value) -> serde_json::Result<Value> {
    serde_json::to_value(serde_json::from_value::<Spec>(spec.clone())?)
}

type Read = fn(&Value) -> serde_json::Result<Value>;

/// Returns a spec of each kind, in the order of the definitions. Each contains all objects whose fields have defaults.
fn specs() -> [(Value, Read); 6] {
    let destinations = json!({
        "s3": { "bucket": "backups" },
        "gcs": { "bucket": "backups" },
        "azure": { "account": "orders", "container": "backups" },
        "claim": { "name": "backups" },
    });
    let backup = json!({ "clusterName": "orders", "destination": destinations, "continuous": {} });
    let mut schedule = backup.clone();
    schedule["schedule"] = json!("0 0 * * *");
    schedule["copies"] = json!({ "destination": destinations });
    let task = json!({
        "clusterName": "orders",
        "replaceMember": { "ordinal": 1 },
        "restore": { "source": destinations, "confirm": "6f1c" },
        "detachCopy": {},
        "recoverQuorum": { "survivor": 1, "confirm": "6f1c" },
    });
    let user = json!({ "clusterName": "orders", "passwordSecret": { "name": "ann" } });
    let role = json!({ "clusterName": "orders", "permissions": [{ "grant": "Read" }] });
    [
        (json!({ "version": "1.4.2" }), read::<MetaStoreClusterSpec>),
        (backup, read::<MetaStoreBackupSpec>),
        (schedule, read::<MetaStoreBackupScheduleSpec>),
        (task, read::<MetaStoreTaskSpec>),
        (user, read::<MetaStoreUserSpec>),
        (role, read::<MetaStoreRoleSpec>),
    ]
}

/// The API server rejects a definition whose defaults are out of bounds. Its defaults must be the same as those of the
/// types.
#[test]
fn defaults_satisfy_the_schema_and_equal_those_of_the_types() {
    let (definitions, specs) = (definitions(), specs());
    assert_eq!(definitions.len(), specs.len());
    for ((name, definition), (spec, read)) in definitions.iter().zip(&specs) {
        let schema =
            &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
        let with_defaults = kube_cel::apply_defaults(schema, spec);
        assert_eq!(with_defaults, read(spec).unwrap(), "{name}");
        within_bounds(schema, &with_defaults, name);
    }
}

fn within_bounds(schema: &Value, value: &Value, path: &str) {
    if let Some(number) = value.as_i64() {
        assert!(
            schema["minimum"]
                .as_f64()
                .is_none_or(|least| number as f64 >= least),
            "{path}: {number}"
        );
        assert!(
            schema["maximum"]
                .as_f64()
                .is_none_or(|most| number as f64 <= most),
            "{path}: {number}"
        );
    }
    for (name, inner) in value.as_object().into_iter().flatten() {
        within_bounds(
            &schema["properties"][name],
            inner,
            &format!("{path}.{name}"),
        );
    }
}

const FORBIDDEN: [&str; 12] = [
    "$ref",
    "$defs",
    "definitions",
    "dependencies",
    "deprecated",
    "discriminator",
    "id",
    "patternProperties",
    "readOnly",
    "writeOnly",
    "const",
    "examples",
];

/// `is_condition` says whether the node is below anyOf, oneOf, allOf or not, where only conditions are allowed.
fn walk(node: &Value, path: &str, is_condition: bool, errors: &mut Vec<String>) {
    let Some(fields) = node.as_object() else {
        errors.push(format!("{path}: no schema but {node}"));
        return;
    };
    for name in FORBIDDEN.iter().filter(|name| fields.contains_key(**name)) {
        errors.push(format!("{path}: {name}"));
    }
    let any_type = [
        "x-kubernetes-int-or-string",
        "x-kubernetes-preserve-unknown-fields",
    ]
    .iter()
    .any(|extension| fields.contains_key(*extension));
    if is_condition != fields.get("type").is_none_or(|type_| !type_.is_string()) && !any_type {
        errors.push(format!("{path}: type {:?}", fields.get("type")));
    }
    if fields.contains_key("properties") && fields.contains_key("additionalProperties") {
        errors.push(format!("{path}: properties and additionalProperties"));
    }
    if fields.get("additionalProperties") == Some(&Value::Bool(false))
        || fields.get("uniqueItems") == Some(&Value::Bool(true))
    {
        errors.push(format!(
            "{path}: additionalProperties: false or uniqueItems: true"
        ));
    }
    for (name, property) in fields
        .get("properties")
        .and_then(Value::as_object)
        .into_iter()
        .flatten()
    {
        walk(property, &format!("{path}.{name}"), is_condition, errors);
    }
    for name in ["items", "additionalProperties"] {
        if let Some(inner) = fields.get(name).filter(|inner| inner.is_object()) {
            walk(inner, &format!("{path}.{name}"), is_condition, errors);
        }
    }
    for name in ["anyOf", "oneOf", "allOf"] {
        for inner in fields
            .get(name)
            .and_then(Value::as_array)
            .into_iter()
            .flatten()
        {
            walk(inner, &format!("{path}.{name}"), true, errors);
        }
    }
}
