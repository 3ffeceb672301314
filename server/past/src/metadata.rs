//! Decodes the kind of an object of Kubernetes, and whether the object is *marked* for deletion
//! with a `deletionTimestamp`. `metastore history` needs the mark to tell when a deletion began.
//!
//! kube-apiserver stores objects as protobuf, JSON or CBOR, and may encrypt them. The rest of an
//! object is skipped, because only an API server of the right version can read it.

use serde::Deserialize;
use serde::de::IgnoredAny;

mod cbor;

const PROTOBUF_PREFIX: &[u8] = b"k8s\0";
const ENCRYPTED_PREFIX: &[u8] = b"k8s:enc:";
/// The tag "self-described CBOR".
const CBOR_PREFIX: &[u8] = b"\xd9\xd9\xf7";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Metadata {
    pub(crate) kind: String,
    /// Whether the object has a `deletionTimestamp`.
    pub(crate) is_marked: bool,
}

/// Why it is unknown whether an object has a `deletionTimestamp`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unreadable {
    Encrypted,
    UnknownFormat,
}

/// Returns whether a value has a prefix that only Kubernetes uses.
pub(crate) fn has_own_prefix(value: &[u8]) -> bool {
    value.starts_with(PROTOBUF_PREFIX) || value.starts_with(ENCRYPTED_PREFIX)
}

pub(crate) fn decode(value: &[u8]) -> Result<Metadata, Unreadable> {
    let metadata = if value.starts_with(ENCRYPTED_PREFIX) {
        return Err(Unreadable::Encrypted);
    } else if let Some(envelope) = value.strip_prefix(PROTOBUF_PREFIX) {
        decode_protobuf(envelope)
    } else if let Some(object) = value.strip_prefix(CBOR_PREFIX) {
        cbor::decode(object)
    } else if value.starts_with(b"{") {
        decode_json(value)
    } else {
        None
    };
    let metadata = metadata.filter(|metadata| !metadata.kind.is_empty());
    metadata.ok_or(Unreadable::UnknownFormat)
}

/// The wrapper of each object in protobuf: `runtime.Unknown` of Kubernetes' apimachinery. This and
/// the following messages declare only the fields that are needed.
#[derive(prost::Message)]
struct Envelope {
    #[prost(message, optional, tag = "1")]
    type_meta: Option<TypeMeta>,
    /// Kubernetes declares this field as bytes. They are a message unless the object has another
    /// encoding, which the next two fields then name.
    #[prost(message, optional, tag = "2")]
    raw: Option<Object>,
    #[prost(string, tag = "3")]
    content_encoding: String,
    #[prost(string, tag = "4")]
    content_type: String,
}

#[derive(prost::Message)]
struct TypeMeta {
    #[prost(string, tag = "2")]
    kind: String,
}

#[derive(prost::Message)]
struct Object {
    #[prost(message, optional, tag = "1")]
    metadata: Option<ObjectMeta>,
}

#[derive(prost::Message)]
struct ObjectMeta {
    #[prost(message, optional, tag = "9")]
    deletion_timestamp: Option<()>,
}

fn decode_protobuf(bytes: &[u8]) -> Option<Metadata> {
    let envelope: Envelope = prost::Message::decode(bytes).ok()?;
    if !envelope.content_encoding.is_empty() || !envelope.content_type.is_empty() {
        return None;
    }
    Some(Metadata {
        kind: envelope.type_meta?.kind,
        is_marked: envelope.raw?.metadata?.deletion_timestamp.is_some(),
    })
}

#[derive(Deserialize)]
struct JsonObject {
    kind: String,
    metadata: JsonMetadata,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct JsonMetadata {
    deletion_timestamp: Option<IgnoredAny>,
}

fn decode_json(bytes: &[u8]) -> Option<Metadata> {
    let object: JsonObject = serde_json::from_slice(bytes).ok()?;
    Some(Metadata {
        kind: object.kind,
        is_marked: object.metadata.deletion_timestamp.is_some(),
    })
}

/// For each format, an object without a mark and an object with one.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) const EXAMPLES: [[&[u8]; 2]; 3] = [
    [
        b"k8s\0\x0a\x09\x0a\x02v1\x12\x03Pod\x12\x09\x0a\x03\x0a\x01a\x12\x02\x4a\x00\x1a\x00\x22\x00",
        b"k8s\0\x0a\x09\x0a\x02v1\x12\x03Pod\x12\x09\x0a\x07\x0a\x01a\x4a\x02\x08\x01\x1a\x00\x22\x00",
    ],
    [
        br#"{"kind":"Pod","metadata":{"deletionTimestamp":null,"labels":{"deletionTimestamp":"1"}}}"#,
        br#"{"spec":[1.5],"metadata":{"deletionTimestamp":"2027-01-04T13:45:00Z"},"kind":"Pod"}"#,
    ],
    [
        b"\xd9\xd9\xf7\xa3\x44kind\x43Pod\x44spec\xa1\x51deletionTimestamp\xd6\x41a\x48metadata\xa1\x51deletionTimestamp\xf6",
        b"\xd9\xd9\xf7\xa3\x44spec\x82\xf9\x3e\x00\x20\x64kind\x63Pod\x48metadata\xa2\x44name\x41a\x51deletionTimestamp\x442027",
    ],
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_mark_in_the_metadata_counts() {
        for [unmarked, marked] in EXAMPLES {
            for (value, is_marked) in [(unmarked, false), (marked, true)] {
                let kind = "Pod".to_owned();
                let expected = Ok(Metadata { kind, is_marked });
                assert_eq!(decode(value), expected, "{}", value.escape_ascii());
            }
        }
    }

    #[test]
    fn other_formats_are_not_guessed() {
        assert_eq!(decode(b"k8s:enc:kms:v2:p:\x0a"), Err(Unreadable::Encrypted));

        let compressed = [EXAMPLES[0][1], b"\x1a\x04gzip"].concat();
        let others = [
            &b""[..],
            b"\x1f\x8b",
            b"k8s\0",
            br#"{"kind":"Pod"}"#,
            &compressed,
        ];
        let truncated = EXAMPLES.map(|[_, marked]| &marked[..marked.len() - 1]);
        for value in others.into_iter().chain(truncated) {
            let decoded = decode(value);
            assert_eq!(
                decoded,
                Err(Unreadable::UnknownFormat),
                "{}",
                value.escape_ascii()
            );
        }
    }
}
