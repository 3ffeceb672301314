//! Makes paths and other text from outside safe for log lines, errors and command output. A person
//! reads such messages in a terminal, and may copy commands from them into a shell.

use std::borrow::Cow;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Escapes the characters of a text that control a terminal or begin a line. They are escaped as in
/// JSON, so a line of JSON keeps its meaning.
pub fn printable_line(text: &str) -> Cow<'_, str> {
    escape(text, is_control)
}

/// Does the same as [`printable_line`], but keeps newlines and tabs.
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

/// Returns whether a character is a control character, or changes the direction of the following
/// text.
fn is_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Formats a path as one argument of a shell command, for a message that recommends the command.
/// The path is quoted only if a shell would interpret it.
pub fn shell_word(path: &Path) -> String {
    let bytes = path.as_os_str().as_bytes();
    if bytes.starts_with(b"-") {
        // The command would take the path for a flag, so it gets the prefix `./`.
        return shell_word(&Path::new(".").join(path));
    }

    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"/._-+:,@".contains(byte);
    // The path needs no quotes, or single quotes, or the form `$'…'`, in which control characters
    // and invalid UTF-8 can be escaped.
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
