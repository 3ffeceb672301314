//! The parsers for values that the flags of several subcommands share. They parse numbers in Go's
//! notation, as etcdutl does, and times and durations as people type them.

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
