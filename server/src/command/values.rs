//! Parses the values of flags in Go's notation, as etcdutl does.

use crate::duration::{self, GoDuration};
use crate::flag::number::{Failure, parse_unsigned};

/// Parses a number that is not negative, such as `1_000_000` or `0x10`.
pub(super) fn unsigned(text: &str) -> Result<u64, Failure> {
    parse_unsigned(text, u64::MAX)
}

/// Parses a duration, such as `10s`. Unlike etcdutl, also accepts a number without a unit: seconds.
pub(super) fn timeout(text: &str) -> Result<GoDuration, duration::Error> {
    match text.parse::<u32>() {
        Ok(seconds) => Ok(GoDuration::from_secs(i64::from(seconds))),
        Err(_) => GoDuration::parse(text),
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
