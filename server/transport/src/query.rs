//! Parses the query string of a URL as Go does, for the HTTP endpoints that MetaStore shares with
//! etcd.

/// Returns the decoded values of `name` in order. As in Go, invalid pairs are ignored.
pub fn values<'a>(query: &'a str, name: &'a str) -> impl Iterator<Item = String> + 'a {
    let pairs = query
        .split('&')
        .filter(|pair| !pair.is_empty() && !pair.contains(';'));
    pairs.filter_map(move |pair| {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        if decode(key)? != name {
            return None;
        }
        decode(value)
    })
}

/// Decodes `+` and the escapes with `%`. Returns `None` if an escape is invalid.
fn decode(text: &str) -> Option<String> {
    let mut decoded = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let [byte, tail @ ..] = rest {
        rest = tail;
        decoded.push(match byte {
            b'+' => b' ',
            b'%' => {
                let (digits, tail) = rest.split_at_checked(2)?;
                rest = tail;
                // `from_str_radix` alone would accept a sign, as in `%+5`.
                if !digits.iter().all(u8::is_ascii_hexdigit) {
                    return None;
                }
                u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()?
            }
            byte => *byte,
        });
    }
    Some(String::from_utf8_lossy(&decoded).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(query: &str, name: &str) -> Vec<String> {
        values(query, name).collect()
    }

    #[test]
    fn reads_repeated_names_and_names_without_a_value() {
        assert_eq!(all("exclude=A&verbose&exclude=B", "exclude"), ["A", "B"]);
        assert_eq!(all("exclude=A&verbose", "verbose"), [""]);
        assert!(all("", "verbose").is_empty());
    }

    #[test]
    fn values_are_decoded() {
        assert_eq!(all("exclude=a%20b+c", "exclude"), ["a b c"]);
        assert!(all("exclude=%zz&exclude=%2", "exclude").is_empty());
    }

    #[test]
    fn an_escape_with_a_sign_is_invalid() {
        assert_eq!(all("exclude=%+5&exclude=%41", "exclude"), ["A"]);
    }
}
