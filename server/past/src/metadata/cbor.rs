//! Finds the kind of an object of Kubernetes that is stored as CBOR, and whether the object is
//! marked with a `deletionTimestamp`. The parent module calls it for a value with the prefix of
//! CBOR.

use cbor4ii::core::dec::{Decode, IgnoredAny, Read, if_major};
use cbor4ii::core::major;
use cbor4ii::core::types::{Bytes, Map};
use cbor4ii::core::utils::SliceReader;

use super::Metadata;

/// Returns `None` unless the bytes are a map of known length with `kind` and `metadata`.
pub(super) fn decode(bytes: &[u8]) -> Option<Metadata> {
    let reader = &mut SliceReader::new(bytes);
    let mut kind = None;
    let mut is_marked = None;
    for _ in 0..Map::len(reader).ok()?? {
        match read_string(reader)? {
            b"kind" => kind = Some(str::from_utf8(read_string(reader)?).ok()?.to_owned()),
            b"metadata" => is_marked = Some(read_mark(reader)?),
            _ => IgnoredAny::decode(reader).map(|_| ()).ok()?,
        }
    }
    Some(Metadata {
        kind: kind?,
        is_marked: is_marked?,
    })
}

/// Reads the map `metadata`, and returns whether it has a `deletionTimestamp`.
fn read_mark(reader: &mut SliceReader<'_>) -> Option<bool> {
    let mut is_marked = false;
    for _ in 0..Map::len(reader).ok()?? {
        let name = read_string(reader)?;
        let value = Option::<IgnoredAny>::decode(reader).ok()?;
        if name == b"deletionTimestamp" && value.is_some() {
            is_marked = true;
        }
    }
    Some(is_marked)
}

/// Reads a text string or a byte string. Kubernetes writes all strings as bytes.
fn read_string<'b>(reader: &mut SliceReader<'b>) -> Option<&'b [u8]> {
    let first = *reader.fill(1).ok()?.as_ref().first()?;
    if if_major(first) == major::STRING {
        return <&str>::decode(reader).ok().map(str::as_bytes);
    }
    Some(Bytes::<&[u8]>::decode(reader).ok()?.0)
}
