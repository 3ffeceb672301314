//! Turns a key, which may contain any bytes, into a text that is safe to show in a terminal, a log
//! line or the label of a metric.

use std::fmt::Write;

/// Returns a key with backslashes, characters that are not printable and invalid UTF-8 escaped, so
/// that different keys have different texts.
pub fn printable_key(key: &[u8]) -> String {
    let mut text = String::with_capacity(key.len());
    for chunk in key.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' | '\'' => text.push(character),
                _ => text.extend(character.escape_debug()),
            }
        }
        for byte in chunk.invalid() {
            // Writing to a string cannot fail.
            let _ = write!(text, "\\x{byte:02x}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_printable_characters_remain() {
        for (key, text) in [
            (&b"/registry/pods/"[..], "/registry/pods/"),
            ("/应用/\"é\"".as_bytes(), "/应用/\"é\""),
            (b"\x1b[2J\r\n\0", r"\u{1b}[2J\r\n\0"),
            ("\u{9b}\u{202e}".as_bytes(), r"\u{9b}\u{202e}"),
            (b"\xff\\xff", r"\xff\\xff"),
        ] {
            assert_eq!(printable_key(key), text);
        }
    }
}
