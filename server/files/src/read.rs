//! Reads a whole file, up to a limit. The server reads small files such as certificates with these
//! functions instead of `std::fs`, because a flag can name a database or a device by mistake.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The default limit. It is large enough for a certificate revocation list with several hundred
/// thousand entries.
const MAX_FILE_BYTES: u64 = 32 << 20;

/// Returns the content of a file of at most 32 MiB.
///
/// # Errors
/// Fails like [`read_limited`].
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_limited(path, MAX_FILE_BYTES)
}

/// Returns the text in a file of at most 32 MiB.
///
/// # Errors
/// Fails like [`read_limited`], and with [`io::ErrorKind::InvalidData`] for invalid UTF-8.
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    io::read_to_string(read(path)?.as_slice())
}

/// Returns the content of a file, a pipe or a device.
///
/// # Errors
/// Fails if the file cannot be read. If it has more than `max_bytes`, the error is
/// [`io::ErrorKind::InvalidData`].
pub fn read_limited(path: impl AsRef<Path>, max_bytes: u64) -> io::Result<Vec<u8>> {
    let too_large = || {
        let text = format!("the file has more than {max_bytes} bytes");
        io::Error::new(io::ErrorKind::InvalidData, text)
    };
    let file = File::open(path)?;
    if file.metadata()?.len() > max_bytes {
        return Err(too_large());
    }

    // Pipes and devices report no length.
    let mut content = Vec::new();
    file.take(max_bytes + 1).read_to_end(&mut content)?;
    if content.len() as u64 > max_bytes {
        return Err(too_large());
    }
    Ok(content)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_and_devices_are_read_only_up_to_the_limit() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "four").unwrap();
        assert_eq!(read_limited(&file, 4).unwrap(), b"four");

        for path in [file.path(), Path::new("/dev/zero")] {
            let error = read_limited(path, 3).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData);
            assert_eq!(error.to_string(), "the file has more than 3 bytes");
        }
    }
}
