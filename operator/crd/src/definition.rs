//! Generates the CustomResourceDefinitions from the types of this crate. `make crds` writes them
//! into `crds/`. What the derive macros produce is adjusted here.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::CustomResourceExt as _;
use serde_json::{Value, json};

use crate::{
    BETA_VERSION, MetaStoreBackup, MetaStoreBackupSchedule, MetaStoreCluster, MetaStoreRole,
    MetaStoreTask, MetaStoreUser,
};

/// Returns the definition of every kind, in the form for the API server, by file name.
pub fn definitions() -> Vec<(String, Value)> {
    [
        MetaStoreCluster::crd(),
        MetaStoreBackup::crd(),
        MetaStoreBackupSchedule::crd(),
        MetaStoreTask::crd(),
        MetaStoreUser::crd(),
        MetaStoreRole::crd(),
    ]
    .into_iter()
    .map(|definition| {
        let mut value = without_nullable(&definition);
        set_initial_status(&mut value);
        add_beta_version(&mut value);
        (format!("{}.yaml", definition.spec.names.plural), value)
    })
    .collect()
}

/// Gives new objects a default status whose observed generation matches no spec. Without a status,
/// kstatus considers an object that the operator has not seen yet as ready.
fn set_initial_status(definition: &mut Value) {
    let schema = &mut definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    schema["properties"]["status"]["default"] = json!({ "observedGeneration": -1 });
}

/// Adds a second version with the schema, the columns and the subresources of the stored one. The
/// API server converts objects between the two without a webhook, by replacing `apiVersion`.
fn add_beta_version(definition: &mut Value) {
    let versions = definition["spec"]["versions"].as_array_mut();
    let versions = versions.expect("a definition has a list of versions");
    let mut beta = versions[0].clone();
    beta["name"] = json!(BETA_VERSION);
    beta["storage"] = json!(false);
    versions.push(beta);
}

/// Returns the content of a file in `crds/`.
pub fn to_yaml(definition: &Value) -> String {
    let yaml = serde_yaml::to_string(definition).expect("a definition is plain data");
    format!("# Generated from operator/crd by `make crds`.\n{yaml}")
}

/// Returns a definition without `nullable`. The API server then drops null values, so that `has` in
/// a validation rule agrees with what a client reads.
pub(crate) fn without_nullable(definition: &CustomResourceDefinition) -> Value {
    let mut value = serde_json::to_value(definition).expect("a definition is plain data");
    drop_nullable(&mut value);
    value
}

fn drop_nullable(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            if fields.get("nullable") == Some(&Value::Bool(true)) {
                fields.remove("nullable");
            }
            fields.values_mut().for_each(drop_nullable);
        }
        Value::Array(items) => items.iter_mut().for_each(drop_nullable),
        _ => {}
    }
}
