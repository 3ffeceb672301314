//! Maintains the labels and annotations that `extraMetadata` in the spec requests for claims and
//! Secrets. The operator does not apply these objects again, but patches them. So an annotation
//! records what the operator has added, and only that is removed when the spec no longer has it.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use metastore_crd::Metadata;
use serde_json::{Map, Value, json};

/// Annotation with the labels and annotations that the operator has added for `extraMetadata`, as
/// JSON.
pub const EXTRA_METADATA_ANNOTATION: &str = "metastore.io/extra-metadata";

/// Adds labels and annotations to the metadata of an object that is about to be written.
pub fn add_extra_metadata(metadata: &mut ObjectMeta, extra: &Metadata) {
    if extra.is_empty() {
        return;
    }
    let labels = metadata.labels.get_or_insert_default();
    labels.extend(extra.labels.clone());
    let annotations = metadata.annotations.get_or_insert_default();
    annotations.extend(annotations_with_record(extra));
}

/// Returns the labels and annotations that the operator has added to an object.
pub fn recorded_metadata(actual: &ObjectMeta) -> Metadata {
    let annotations = actual.annotations.as_ref();
    let record = annotations.and_then(|annotations| annotations.get(EXTRA_METADATA_ANNOTATION));
    let record = record.and_then(|record| serde_json::from_str(record).ok());
    record.unwrap_or_default()
}

/// Returns the merge patch that gives an object the `desired` labels and annotations; `None` if the
/// object has them already.
pub(crate) fn metadata_patch(desired: &Metadata, actual: &ObjectMeta) -> Option<Value> {
    let former = recorded_metadata(actual);
    let labels = changes(&former.labels, &desired.labels, actual.labels.as_ref());
    let annotations = changes(
        &annotations_with_record(&former),
        &annotations_with_record(desired),
        actual.annotations.as_ref(),
    );
    if labels.is_empty() && annotations.is_empty() {
        return None;
    }

    let metadata = json!({ "uid": actual.uid, "labels": labels, "annotations": annotations });
    Some(json!({ "metadata": metadata }))
}

/// Returns the annotations of `extra`, together with the annotation that records `extra` itself.
fn annotations_with_record(extra: &Metadata) -> BTreeMap<String, String> {
    let mut annotations = extra.annotations.clone();
    if !extra.is_empty() {
        let mut record = json!(extra);
        // The keys are sorted, because the order in a JSON map depends on the features that other
        // crates enable.
        record.sort_all_objects();
        annotations.insert(EXTRA_METADATA_ANNOTATION.into(), record.to_string());
    }
    annotations
}

/// Returns the entries of a merge patch for the keys whose actual value is not the desired one. A
/// key that is in `former` and no longer desired gets null, which removes it.
fn changes(
    former: &BTreeMap<String, String>,
    desired: &BTreeMap<String, String>,
    actual: Option<&BTreeMap<String, String>>,
) -> Map<String, Value> {
    let keys = former.keys().chain(desired.keys());
    keys.filter(|key| desired.get(*key) != actual.and_then(|actual| actual.get(*key)))
        .map(|key| (key.clone(), json!(desired.get(key))))
        .collect()
}
