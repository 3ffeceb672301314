//! Parses and formats the durations in flags. They are in Go's notation, as in etcd: `1h0m0s`,
//! `100ms`, `1us`, `-1.5h`.
//!
//! The parser accepts the same as Go's `time.ParseDuration`, and has the same error messages. The
//! format is that of Go's `Duration.String`. MetaStore's own flags also accept days, weeks and
//! words, such as `7d` and `2 hours`.

use std::fmt;
use std::time::Duration;

use jiff::{Span, SpanRelativeTo};

/// A signed number of nanoseconds, like Go's `time.Duration`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GoDuration(pub i64);

/// Go's units, each with its nanoseconds. Unicode has two characters for "micro".
const UNITS: [(&str, u64); 8] = [
    ("ns", 1),
    ("us", 1_000),
    ("\u{b5}s", 1_000),
    ("\u{3bc}s", 1_000),
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60_000_000_000),
    ("h", 3_600_000_000_000),
];

/// Why a duration is invalid. The messages are Go's, except for that of `Typed`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("time: invalid duration {0:?}")]
    Invalid(String),
    #[error("time: missing unit in duration {0:?}")]
    MissingUnit(String),
    #[error("time: unknown unit {unit:?} in duration {duration:?}")]
    UnknownUnit {
        unit: String,
        /// The whole text that was parsed.
        duration: String,
    },
    /// The text is invalid for [`GoDuration::parse_typed`].
    #[error("expected a duration such as 90s, 20m, 1h30m, 7d or \"2 weeks\"")]
    Typed,
}

impl GoDuration {
    pub const fn from_millis(milliseconds: i64) -> Self {
        Self(milliseconds * 1_000_000)
    }

    pub const fn from_secs(seconds: i64) -> Self {
        Self(seconds * 1_000_000_000)
    }

    /// Converts to a standard duration. Returns `None` if the duration is negative.
    pub fn to_std(self) -> Option<Duration> {
        u64::try_from(self.0).ok().map(Duration::from_nanos)
    }

    /// Converts to a standard duration. Returns `None` if the duration is 0 or negative.
    pub fn positive(self) -> Option<Duration> {
        self.to_std().filter(|duration| !duration.is_zero())
    }

    /// Parses what `time.ParseDuration` parses.
    ///
    /// # Errors
    /// The text is invalid or out of range. The message is Go's.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let invalid = || Error::Invalid(text.to_owned());
        let (negative, mut rest) = match text.as_bytes().first() {
            Some(b'-') => (true, &text[1..]),
            Some(b'+') => (false, &text[1..]),
            _ => (false, text),
        };
        if rest == "0" {
            return Ok(Self(0));
        }
        if rest.is_empty() {
            return Err(invalid());
        }

        // The sum may reach 2^63, because that is the magnitude of the smallest negative duration.
        let mut total: u64 = 0;
        while !rest.is_empty() {
            let (nanoseconds, after) = Self::parse_term(text, rest)?;
            total = total
                .checked_add(nanoseconds)
                .filter(|sum| *sum <= 1 << 63)
                .ok_or_else(invalid)?;
            rest = after;
        }

        if negative {
            return Ok(Self((total as i64).wrapping_neg()));
        }
        i64::try_from(total).map(Self).map_err(|_| invalid())
    }

    /// Parses Go's notation, or a duration as people type it, such as `7d` or `2 hours`. A day has
    /// 24 hours. Months and years are rejected, because their length varies.
    ///
    /// # Errors
    /// The text is invalid or out of range. The message lists valid forms.
    pub fn parse_typed(text: &str) -> Result<Self, Error> {
        let text = text.trim();
        if let Ok(duration) = Self::parse(text) {
            return Ok(duration);
        }
        // jiff would read the time of day `13:45:06` as a duration, and `1,000s` as one second.
        if text.contains([':', ',']) {
            return Err(Error::Typed);
        }

        let span: Span = text.parse().map_err(|_| Error::Typed)?;
        let duration = span.to_duration(SpanRelativeTo::days_are_24_hours());
        let nanoseconds = duration.map_err(|_| Error::Typed)?.as_nanos();
        i64::try_from(nanoseconds)
            .map(Self)
            .map_err(|_| Error::Typed)
    }

    /// Parses one number with its unit at the start of `rest`. Returns its nanoseconds, and the
    /// text that follows it. `text` is the whole duration, for error messages.
    fn parse_term<'a>(text: &str, rest: &'a str) -> Result<(u64, &'a str), Error> {
        let invalid = || Error::Invalid(text.to_owned());
        let digits = |s: &str| s.bytes().take_while(u8::is_ascii_digit).count();

        let whole_length = digits(rest);
        let (integer_part, mut rest) = rest.split_at(whole_length);
        let mut fraction = "";
        let mut has_point = false;
        if let Some(after) = rest.strip_prefix('.') {
            has_point = true;
            (fraction, rest) = after.split_at(digits(after));
        }
        if integer_part.is_empty() && (!has_point || fraction.is_empty()) {
            return Err(invalid());
        }

        let unit_length = rest
            .find(|c: char| c == '.' || c.is_ascii_digit())
            .unwrap_or(rest.len());
        let (unit, rest) = rest.split_at(unit_length);
        if unit.is_empty() {
            return Err(Error::MissingUnit(text.to_owned()));
        }

        let scale = UNITS
            .iter()
            .find(|(name, _)| *name == unit)
            .map(|(_, scale)| *scale)
            .ok_or_else(|| Error::UnknownUnit {
                unit: unit.to_owned(),
                duration: text.to_owned(),
            })?;

        let integer_part: u64 = if integer_part.is_empty() {
            0
        } else {
            integer_part.parse().map_err(|_| invalid())?
        };
        let nanoseconds = integer_part
            .checked_mul(scale)
            .filter(|n| *n <= 1 << 63)
            .ok_or_else(invalid)?;
        let nanoseconds = nanoseconds + fraction_of(fraction, scale);
        Ok((nanoseconds, rest))
    }
}

/// Returns the nanoseconds of the digits after the decimal point, rounded as in Go: digits that do
/// not fit are dropped.
fn fraction_of(digits: &str, unit: u64) -> u64 {
    let mut value: u64 = 0;
    let mut scale = 1.0;
    for digit in digits.bytes() {
        let next = value
            .saturating_mul(10)
            .saturating_add(u64::from(digit - b'0'));
        if next > i64::MAX as u64 {
            break;
        }
        value = next;
        scale *= 10.0;
    }
    (value as f64 * (unit as f64 / scale)) as u64
}

impl fmt::Display for GoDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let magnitude = self.0.unsigned_abs();
        if self.0 < 0 {
            f.write_str("-")?;
        }

        match magnitude {
            0 => f.write_str("0s"),
            1..1_000 => write!(f, "{magnitude}ns"),
            1_000..1_000_000 => write!(f, "{}\u{b5}s", decimal(magnitude, 1_000)),
            1_000_000..1_000_000_000 => write!(f, "{}ms", decimal(magnitude, 1_000_000)),
            _ => {
                let minutes = magnitude / 60_000_000_000;
                let seconds = decimal(magnitude % 60_000_000_000, 1_000_000_000);
                match (minutes / 60, minutes % 60) {
                    (0, 0) => write!(f, "{seconds}s"),
                    (0, minutes) => write!(f, "{minutes}m{seconds}s"),
                    (hours, minutes) => write!(f, "{hours}h{minutes}m{seconds}s"),
                }
            }
        }
    }
}

/// Formats `value / unit` as a decimal number without trailing zeros.
fn decimal(value: u64, unit: u64) -> String {
    let integer_part = value / unit;
    let part = value % unit;
    if part == 0 {
        return integer_part.to_string();
    }
    let width = unit.ilog10() as usize;
    let digits = format!("{part:0width$}");
    format!("{integer_part}.{}", digits.trim_end_matches('0'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed_as_in_go() {
        for (text, nanoseconds) in [
            ("0", 0),
            ("0s", 0),
            ("5s", 5_000_000_000),
            ("+5s", 5_000_000_000),
            ("-5s", -5_000_000_000),
            ("1h0m0s", 3_600_000_000_000),
            ("100ms", 100_000_000),
            ("1us", 1_000),
            ("1\u{b5}s", 1_000),
            ("1\u{3bc}s", 1_000),
            ("1ns", 1),
            ("1.5h", 5_400_000_000_000),
            (".5s", 500_000_000),
            ("1.s", 1_000_000_000),
            ("1h2m3.004s", 3_723_004_000_000),
            ("0.000000001s", 1),
            ("0.3333333333333333333h", 1_200_000_000_000),
            ("9223372036854775807ns", i64::MAX),
            ("-9223372036854775808ns", i64::MIN),
        ] {
            assert_eq!(
                GoDuration::parse(text),
                Ok(GoDuration(nanoseconds)),
                "{text}"
            );
        }
    }

    #[test]
    fn invalid_durations_are_rejected_with_the_errors_of_go() {
        for (text, error) in [
            ("", "time: invalid duration \"\""),
            ("-", "time: invalid duration \"-\""),
            ("foo", "time: invalid duration \"foo\""),
            (".s", "time: invalid duration \".s\""),
            ("5", "time: missing unit in duration \"5\""),
            ("-1", "time: missing unit in duration \"-1\""),
            ("1d", "time: unknown unit \"d\" in duration \"1d\""),
            ("1S", "time: unknown unit \"S\" in duration \"1S\""),
            ("1s5", "time: missing unit in duration \"1s5\""),
            (
                "9223372036854775808ns",
                "time: invalid duration \"9223372036854775808ns\"",
            ),
            (
                "99999999999999999999s",
                "time: invalid duration \"99999999999999999999s\"",
            ),
        ] {
            assert_eq!(
                GoDuration::parse(text).map_err(|e| e.to_string()),
                Err(error.to_owned()),
                "{text}"
            );
        }
    }

    #[test]
    fn typed_durations_have_days_and_words() {
        for (text, same) in [
            ("7d", "168h"),
            ("1d12h", "36h"),
            ("2 weeks", "336h"),
            ("1 hour 30 minutes", "90m"),
            ("1.5h", "90m"),
            ("0", "0s"),
        ] {
            assert_eq!(
                GoDuration::parse_typed(text),
                GoDuration::parse(same),
                "{text}"
            );
        }
        for text in ["", "7", "1M", "1mo", "1y", "1,000s", "13:45:06", "200000d"] {
            assert_eq!(GoDuration::parse_typed(text), Err(Error::Typed), "{text}");
        }
    }

    #[test]
    fn durations_are_printed_as_go_prints_them() {
        for (nanoseconds, text) in [
            (0, "0s"),
            (1, "1ns"),
            (1_100, "1.1\u{b5}s"),
            (2_200_000, "2.2ms"),
            (3_300_000_000, "3.3s"),
            (245_000_000_000, "4m5s"),
            (245_001_000_000, "4m5.001s"),
            (18_367_001_000_000, "5h6m7.001s"),
            (7_200_000_000_000, "2h0m0s"),
            (60_000_000_000, "1m0s"),
            (-5_000_000_000, "-5s"),
            (i64::MIN, "-2562047h47m16.854775808s"),
        ] {
            assert_eq!(GoDuration(nanoseconds).to_string(), text);
        }
    }
}
