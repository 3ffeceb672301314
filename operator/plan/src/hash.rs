//! Computes the hashes of pod templates, of the inputs of Jobs and of tasks. They are stored in
//! Kubernetes objects and compared by later operator versions, so the hash of a value must never
//! change.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

/// Returns the hash of a JSON value, 16 hexadecimal digits.
pub fn hash_of(value: &Value) -> String {
    let mut hash = Sha256::new();
    hash_value(&mut hash, value);
    short_hash(hash)
}

/// Returns the first 8 bytes of a hash in hexadecimal.
pub(crate) fn short_hash(hash: Sha256) -> String {
    let digest = hash.finalize();
    let first = digest.iter().take(8);
    first.map(|byte| format!("{byte:02x}")).collect()
}

/// Adds a value to a hash. The fields of an object are sorted by name, because the order in a JSON
/// map depends on the features that other crates enable.
fn hash_value(hash: &mut Sha256, value: &Value) {
    match value {
        Value::Object(fields) => {
            hash.update(b"{");
            for (name, value) in fields.iter().collect::<BTreeMap<_, _>>() {
                hash.update(json!(name).to_string());
                hash_value(hash, value);
            }
            hash.update(b"}");
        }
        Value::Array(items) => {
            hash.update(b"[");
            items.iter().for_each(|item| hash_value(hash, item));
            hash.update(b"]");
        }
        scalar => {
            hash.update(scalar.to_string());
            hash.update(b",");
        }
    }
}
