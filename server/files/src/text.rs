//! Paths and other foreign text in messages, which a person reads in a terminal and copies into a
//! shell.

use std::borrow::Cow;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Returns the text without the characters that control a terminal or begin a line. They are
/// escaped as in JSON, so a line of JSON keeps its meaning.
pub fn printable_line(text: &str) -> Cow<'_, str> {
    escape(text, is_control)
}

/// As [`printable_line`], but newlines and tabs remain.
pub fn printable_lines(text: &str) -> Cow<'_, str> {
    escape(text, |character| {
        is_control(character) && !matches!(character, '\n' | '\t')
    })
}

fn escape(text: &str, needs_escape: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(&needs_escape) {
        return text.into();
    }
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if needs_escape(character) {
            escaped += &format!("\\u{:04x}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    escaped.into()
}

/// Includes the characters that change the direction of the following text.
fn is_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns a path as one argument of a command that a message advises. It is quoted only if a shell
/// would interpret it.
pub fn shell_word(path: &Path) -> String {
    let bytes = path.as_os_str().as_bytes();
    if bytes.starts_with(b"-") {
        // The command would take it for a flag.
        return shell_word(&Path::new(".").join(path));
    }
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"/._-+:,@".contains(byte);
    match path.to_str() {
        Some(text) if !text.is_empty() && bytes.iter().all(is_plain) => text.to_owned(),
        Some(text) if !text.contains(is_control) => format!("'{}'", text.replace('\'', r"'\''")),
        _ => format!("$'{}'", bytes.escape_ascii()),
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::process::Command;

    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        let text = "应用\\\t\x1b[2J\r\u{9b}\u{202e}\n";
        assert_eq!(
            printable_line(text),
            r"应用\\u0009\u001b[2J\u000d\u009b\u202e\u000a"
        );
        assert_eq!(
            printable_lines(text),
            "应用\\\t\\u001b[2J\\u000d\\u009b\\u202e\n"
        );
    }

    #[test]
    fn ordinary_paths_are_not_quoted_and_none_looks_like_a_flag() {
        assert_eq!(shell_word("/var/m-1.etcd".as_ref()), "/var/m-1.etcd");
        assert_eq!(shell_word("-a b".as_ref()), "'./-a b'");
    }

    #[test]
    fn a_shell_reads_each_word_as_its_path() {
        for path in [
            &b""[..],
            b"my data",
            b"a;b $(echo c) `echo d` $HOME *",
            b"~",
            b"it's \"x\" \\",
            "数据".as_bytes(),
            b"\x1b[2J\n'\\\"a",
            b"\xffa",
        ] {
            let word = shell_word(OsStr::from_bytes(path).as_ref());
            assert_eq!(printable_line(&word), word);

            let script = format!("printf '<%s>' {word}");
            let output = Command::new("bash").args(["-c", &script]).output().unwrap();
            assert_eq!(output.stdout, [b"<", path, b">"].concat(), "{word}");
        }
    }
}
