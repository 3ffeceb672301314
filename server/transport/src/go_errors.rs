//! Formats operating system errors as Go does: `open /path: no such file or directory`.
//!
//! etcd's messages contain these texts, and users search for them. So MetaStore uses them in the
//! messages that it shares with etcd.

use std::io;
use std::path::Path;

/// Returns Go's message for a failed `operation` (`open`, `mkdir`, `bind`) on `path`.
pub fn path_error(operation: &str, path: &Path, error: &io::Error) -> String {
    format!("{operation} {}: {}", path.display(), os_error(error))
}

/// Returns the text of `strerror` in lower case, without Rust's error number.
pub fn os_error(error: &io::Error) -> String {
    let text = error.to_string();
    let text = text.split(" (os error ").next().unwrap_or_default();
    let mut characters = text.chars();
    match (characters.next(), characters.as_str()) {
        // Messages such as `I/O error` keep their capitals.
        (Some(first), rest) if rest.starts_with(|c: char| c.is_lowercase() || c == ' ') => {
            first.to_lowercase().collect::<String>() + rest
        }
        _ => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_missing_files_as_go() {
        let error = io::Error::from_raw_os_error(2);
        assert_eq!(
            path_error("open", Path::new("/nope"), &error),
            "open /nope: no such file or directory"
        );
        assert_eq!(
            os_error(&io::Error::other("unexpected end")),
            "unexpected end"
        );
    }
}
