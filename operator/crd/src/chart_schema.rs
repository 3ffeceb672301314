//! Generates `charts/metastore/values.schema.json`, the JSON schema for the values of the cluster's
//! Helm chart. `make crds` writes the file. With it, Helm rejects a misspelt field before anything
//! is installed.
//!
//! The value `spec` has the schema of the CRD, converted to JSON Schema draft 7. That format has no
//! validation rules, so only the API server checks those.

use kube::CustomResourceExt as _;
use serde_json::{Map, Value, json};

use crate::MetaStoreCluster;
use crate::definition::without_nullable;

/// Returns the file's path in the project and its content.
pub fn chart_values() -> (&'static str, String) {
    let definition = without_nullable(&MetaStoreCluster::crd());
    let kind = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    let mut spec = to_json_schema_draft_7(&kind["properties"]["spec"]);
    if let Some(Value::Array(required)) = spec.get_mut("required") {
        // `version` is not required here, because the chart has a default for it.
        required.retain(|name| name != "version");
    }

    // The API server rejects other names of clusters.
    let name =
        json!({ "type": "string", "maxLength": 40, "pattern": "^([a-z]([-a-z0-9]*[a-z0-9])?)?$" });
    let mut schema = json!({
        "$comment": "Generated from operator/crd by `make crds`.",
        "$schema": "http://json-schema.org/draft-07/schema#",
        "type": "object",
        "additionalProperties": false,
        "required": ["spec"],
        "properties": {
            // A chart that has this chart as a dependency sets the next two values.
            "enabled": { "type": "boolean" },
            "global": { "type": "object" },
            "fullnameOverride": name,
            "nameOverride": name,
            "memberImage": { "type": "string", "minLength": 1 },
            "spec": spec,
        },
    });

    // The keys are sorted, because the order in a JSON map depends on the features that other
    // crates enable.
    schema.sort_all_objects();
    let path = "charts/metastore/values.schema.json";
    (path, format!("{schema:#}\n"))
}

/// Converts a schema to draft 7. The result rejects unknown fields, which Kubernetes would silently
/// drop.
fn to_json_schema_draft_7(schema: &Value) -> Value {
    let Value::Object(keywords) = schema else {
        return schema.clone();
    };

    let mut converted = Map::new();
    for (keyword, value) in keywords {
        let value = match keyword.as_str() {
            "properties" => {
                let fields = value.as_object().into_iter().flatten();
                let fields =
                    fields.map(|(name, field)| (name.clone(), to_json_schema_draft_7(field)));
                fields.collect()
            }
            "items" | "additionalProperties" => to_json_schema_draft_7(value),
            // The formats that Kubernetes has for numbers do not exist in draft 7.
            "format" => continue,
            _ if keyword.starts_with("x-kubernetes-") => continue,
            _ => value.clone(),
        };
        converted.insert(keyword.clone(), value);
    }

    if keywords.contains_key("x-kubernetes-int-or-string") {
        converted.insert("type".into(), json!(["integer", "string"]));
    }
    if keywords.contains_key("properties") {
        converted.insert("additionalProperties".into(), json!(false));
    }
    Value::Object(converted)
}
