//! Finds passwords in endpoints, as in `https://root:secret@host:2379`, so that no message repeats
//! them.
//!
//! The search works on the text before it is split or parsed, because a password can contain `,`
//! and `/`.

use std::ops::Range;

/// The text that replaces a secret in messages.
pub const REDACTED: &str = "********";

/// Returns an endpoint, or a list of them, with each password replaced by [`REDACTED`].
pub fn redact_passwords(text: &str) -> String {
    let mut redacted = text.to_owned();
    // The search runs from the end, so that a replacement does not move the positions before it.
    let mut end = text.len();
    while let Some(at) = text[..end].rfind('@') {
        end = at;
        if let Some(password) = password_before(&text[..at]) {
            end = password.start;
            redacted.replace_range(password, REDACTED);
        }
    }
    redacted
}

/// Returns the position of the password in `text`, which is everything before an `@`. The path of a
/// socket has no password.
fn password_before(text: &str) -> Option<Range<usize>> {
    let (scheme, rest) = text.rsplit_once("://").unwrap_or(("", text));
    // `text` may be a list, so its last endpoint is a socket in three cases: after `unix://`, after
    // `unix:` behind a comma, and after `unix:` at the start.
    let is_socket = ["unix", "unixs"].iter().any(|name| {
        scheme.to_ascii_lowercase().ends_with(name)
            || rest.contains(&format!(",{name}:"))
            || (scheme.is_empty() && rest.trim_start().starts_with(&format!("{name}:")))
    });
    if is_socket {
        return None;
    }

    let (_user, password) = rest.split_once(':')?;
    Some(text.len() - password.len()..text.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_hidden_whatever_they_contain() {
        for (text, expected) in [
            ("https://root:pw@a:1", "https://root:********@a:1"),
            ("root:pw@a:1", "root:********@a:1"),
            ("http://root:1/2,3#@:密@a", "http://root:********@a"),
            ("http://unix:pw@a:1", "http://unix:********@a:1"),
            (
                "m1=http://u:x@a:1,m2=http://b:2,m3=http://u:y@c:3",
                "m1=http://u:********@a:1,m2=http://b:2,m3=http://u:********@c:3",
            ),
        ] {
            assert_eq!(redact_passwords(text), expected);
        }
    }

    #[test]
    fn other_endpoints_stay_as_they_are() {
        for text in [
            "http://a:1,[::1]:2",
            "http://root@a:1",
            "unix:/run/etcd@1.sock",
            "unixs://a:1/etcd@1.sock",
            "http://a:1,unix:/run/etcd@1.sock",
        ] {
            assert_eq!(redact_passwords(text), text);
        }
    }
}
