//! Quotes bytes and strings like Go, for the errors with which the gateway rejects invalid JSON.
//! These errors must have the same text as etcd's.

/// Quotes an unexpected byte, for example `'x'`.
pub(super) fn quote_byte(byte: u8) -> String {
    match byte {
        b'\'' => r"'\''".to_owned(),
        b'"' => "'\"'".to_owned(),
        // Go treats a byte above ASCII as the character with that number.
        byte => format!("'{}'", escape(char::from(byte))),
    }
}

/// Quotes a part of a string.
pub(super) fn quote_fragment(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let escaped: String = text.chars().map(escape).collect();
    format!("\"{escaped}\"")
}

/// Returns a character as it appears in a quoted string of Go.
fn escape(character: char) -> String {
    match character {
        '\\' => r"\\".to_owned(),
        '"' => "\\\"".to_owned(),
        '\x07' => r"\a".to_owned(),
        '\x08' => r"\b".to_owned(),
        '\x0c' => r"\f".to_owned(),
        '\n' => r"\n".to_owned(),
        '\r' => r"\r".to_owned(),
        '\t' => r"\t".to_owned(),
        '\x0b' => r"\v".to_owned(),
        '\0'..=' ' | '\x7f' if character != ' ' => format!(r"\x{:02x}", character as u32),
        '\u{80}'..='\u{a0}' | '\u{ad}' => format!(r"\u{:04x}", character as u32),
        character => character.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unprintable_characters_are_escaped() {
        let quoted = [b'x', b'\'', b'"', b'\\', 0, b'\n', 0x7f, 0x85, 0xc3].map(quote_byte);
        let expected = [
            "'x'",
            r"'\''",
            "'\"'",
            r"'\\'",
            r"'\x00'",
            r"'\n'",
            r"'\x7f'",
            r"'\u0085'",
            "'Ã'",
        ];
        assert_eq!(quoted, expected);
        assert_eq!(quote_fragment(b"\\u\"d8"), r#""\\u\"d8""#);
    }
}
