//! Helpers that read and build Kubernetes Secrets whose values are texts, such as certificates and
//! passwords. They send no requests.

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use metastore_plan::ClusterObject;
use metastore_plan::build::{add_extra_metadata, object_meta};

/// Returns a value of a Secret; `None` if it is missing or not UTF-8.
pub(crate) fn text_value(secret: &Secret, part: &str) -> Option<String> {
    let bytes = &secret.data.as_ref()?.get(part)?.0;
    String::from_utf8(bytes.clone()).ok()
}

/// Returns whether a Secret has all of these values. It may have more.
pub(crate) fn has_values(secret: &Secret, values: &[(&str, String)]) -> bool {
    let mut values = values.iter();
    values.all(|(part, text)| text_value(secret, part).as_ref() == Some(text))
}

/// Returns a Secret that belongs to a cluster. `kind` is its type, such as `kubernetes.io/tls`.
pub(crate) fn new_secret<const PARTS: usize>(
    cluster: &ClusterObject,
    name: &str,
    kind: &str,
    parts: [(&str, String); PARTS],
) -> Secret {
    let data = parts.map(|(part, text)| (part.to_owned(), ByteString(text.into_bytes())));
    let mut metadata = object_meta(cluster, name);
    add_extra_metadata(&mut metadata, &cluster.spec.extra_metadata.secrets);
    Secret {
        metadata,
        type_: Some(kind.to_owned()),
        data: Some(data.into()),
        ..Secret::default()
    }
}
