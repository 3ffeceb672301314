//! Reads and writes the small JSON files of a data directory, such as `METASTORE` and `IDENTITY`,
//! with a checksum. The last field of such an object, `checksum`, is the CRC-32C of the bytes
//! before it. The field is optional, because earlier versions neither write nor preserve it.

use std::io;
use std::path::Path;

use metastore_engine::replace_file;
use serde::Serialize;
use serde::de::DeserializeOwned;

const FIELD: &str = r#","checksum":"#;

/// Encodes an object that has at least one field.
pub(crate) fn encode(value: &impl Serialize) -> io::Result<String> {
    Ok(with_checksum(&serde_json::to_string(value)?))
}

/// Reads a file, or returns none if it does not exist. A corrupt file gives an error of the kind
/// [`io::ErrorKind::InvalidData`].
pub(crate) fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match metastore_files::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        text => decode(&text?)
            .map(Some)
            .map_err(|reason| io::Error::new(io::ErrorKind::InvalidData, reason)),
    }
}

/// Adds the checksum to a valid file of an earlier version.
pub(crate) fn add_checksum(path: &Path) -> io::Result<()> {
    let text = metastore_files::read_to_string(path)?;
    if text.contains(FIELD) {
        return Ok(());
    }
    replace_file(
        path,
        &path.with_extension("tmp"),
        with_checksum(text.trim_end()).as_bytes(),
    )
}

fn with_checksum(object: &str) -> String {
    let fields = object.strip_suffix('}').unwrap_or(object);
    format!(
        "{fields}{FIELD}\"{:08x}\"}}",
        crc32c::crc32c(fields.as_bytes())
    )
}

fn decode<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    if let Some((fields, _)) = text.rsplit_once(FIELD)
        && with_checksum(&format!("{fields}}}")) != text.trim_end()
    {
        return Err("the file has a wrong checksum".to_owned());
    }
    serde_json::from_str(text).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn no_flipped_bit_changes_a_field() {
        let text = encode(&json!({"id": "8e9e05c52164694d"})).unwrap();
        assert_eq!(decode::<Value>(&text).unwrap()["id"], "8e9e05c52164694d");
        for bit in 0..text.len() * 8 {
            let mut bytes = text.clone().into_bytes();
            bytes[bit / 8] ^= 1 << (bit % 8);
            if let Ok(value) = decode::<Value>(&String::from_utf8_lossy(&bytes)) {
                assert_eq!(value["id"], "8e9e05c52164694d", "bit {bit}");
            }
        }
    }
}
