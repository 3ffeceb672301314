//! The parsers for values that the flags of several subcommands share. They parse numbers in Go's
//! notation, as etcdutl does, times and durations as people type them, and keys with escapes.

use std::io;

use metastore_change_archive::parse_time;

use super::console::write_line;
use crate::duration::{self, GoDuration};
use crate::flag::number::{Failure, parse_unsigned};
use crate::moment::{self, Clock};

/// Parses a number that is not negative, such as `1_000_000` or `0x10`.
pub(super) fn unsigned(text: &str) -> Result<u64, Failure> {
    parse_unsigned(text, u64::MAX)
}

/// Parses a duration, such as `10s` or `7d`. A number without a unit means seconds.
pub(super) fn timeout(text: &str) -> Result<GoDuration, duration::Error> {
    match text.parse::<u32>() {
        Ok(seconds) => Ok(GoDuration::from_secs(i64::from(seconds))),
        Err(_) => GoDuration::parse_typed(text),
    }
}

/// Parses a time, or a duration before now, and returns Unix time in milliseconds. Prints how it
/// has understood the text, unless that is a complete time of RFC 3339.
pub(super) fn time(text: &str) -> Result<i64, moment::Error> {
    let text = text.trim();
    if let Some(milliseconds) = parse_time(text) {
        return Ok(milliseconds);
    }

    let time = Clock::system().parse(text)?;
    write_line(
        io::stderr(),
        &format!("{text:?} means {}\n", moment::describe(&time)),
    );
    Ok(time.timestamp().as_millisecond())
}

/// The bytes of `--key` or `--prefix`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Key(pub(super) Vec<u8>);

impl Key {
    /// Parses a text in which `\xff` stands for a byte.
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        // `main` has replaced each byte of the arguments that is not UTF-8 with this character.
        if text.contains(char::REPLACEMENT_CHARACTER) {
            return Err("write each byte that is not UTF-8 like \\xff");
        }

        let mut parts = text.split("\\x");
        let mut key = Vec::from(parts.next().unwrap_or_default());
        for part in parts {
            let digits = part
                .get(..2)
                .filter(|it| it.bytes().all(|it| it.is_ascii_hexdigit()));
            let byte = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
            key.push(byte.ok_or("\\x needs two hexadecimal digits; a backslash is \\x5c")?);
            key.extend_from_slice(&part.as_bytes()[2..]);
        }
        Ok(Self(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_without_a_unit_is_in_seconds() {
        assert_eq!(timeout("10"), timeout("10s"));
        assert_eq!(timeout("0"), Ok(GoDuration(0)));
        assert!(timeout("10 years").is_err());
    }
}
