//! Parses a point in time as people type it in flags such as `--until-time`: `2027-01-04 13:45`,
//! `13:45` or `2 hours ago`.
//!
//! Guarantees that a text which can mean two points in time is rejected, never guessed.

use jiff::civil::{Date, DateTime};
use jiff::fmt::temporal::Pieces;
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{SignedDuration, Timestamp, Zoned};

use crate::duration::GoDuration;

/// Why a text does not name one point in time.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error(
        "expected a time such as 13:45, \"yesterday 13:45\", \"2027-01-04 13:45\" or \
         2027-01-04T12:45:06Z, or a duration before now, such as 20m or 2d"
    )]
    Syntax,
    #[error("a day is not one point in time: add the time of day, as in \"{0} 13:45\"")]
    OnlyDay(String),
    #[error("it is not yet {time} today in {zone}: add the day, as in \"yesterday {time}\"")]
    LaterToday { time: String, zone: String },
    #[error(
        "this time occurs twice in {zone}, because the clocks go back: write {first} or {second}"
    )]
    Repeated {
        zone: String,
        first: String,
        second: String,
    },
    #[error("this time does not exist in {0}, because the clocks go forward")]
    Skipped(String),
    #[error(
        "{0} is not a known time zone, or can mean several: write UTC, an offset such as +01:00, \
         or a name such as Europe/Berlin"
    )]
    Zone(String),
    #[error("the local time zone is unknown: correct TZ, or add UTC or an offset such as +01:00")]
    LocalZone,
    #[error("the time is before 1970")]
    BeforeEpoch,
}

/// The current time, and the time zone for texts that name none.
pub struct Clock {
    now: Timestamp,
    /// The local time zone. It is `None` if the system names a zone that cannot be loaded.
    zone: Option<TimeZone>,
}

/// The way in which a text names its day.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Day {
    /// The text has a date.
    Dated,
    /// The text has only a time of day.
    Unnamed,
    Today,
    Yesterday,
}

impl Clock {
    /// Returns the clock of this machine. A system that names no time zone is taken to use UTC.
    pub fn system() -> Self {
        let is_configured =
            std::env::var_os("TZ").is_some() || std::fs::symlink_metadata("/etc/localtime").is_ok();
        let zone = if is_configured {
            TimeZone::try_system().ok()
        } else {
            Some(TimeZone::UTC)
        };
        Self {
            now: Timestamp::now(),
            zone,
        }
    }

    /// Parses a time, or a duration before now.
    ///
    /// # Errors
    /// The text names no point in time, or more than one.
    pub fn parse(&self, text: &str) -> Result<Zoned, Error> {
        let text = text.trim();
        let time = match GoDuration::parse_typed(text.strip_suffix(" ago").unwrap_or(text)) {
            Ok(duration) => self.subtract(duration)?,
            Err(_) => self.parse_civil(text)?,
        };
        if time.timestamp() < Timestamp::UNIX_EPOCH {
            return Err(Error::BeforeEpoch);
        }
        Ok(time)
    }

    /// Returns the time that is `duration` before now.
    fn subtract(&self, duration: GoDuration) -> Result<Zoned, Error> {
        if duration.positive().is_none() {
            return Err(Error::Syntax);
        }
        let time = self.now.checked_sub(SignedDuration::from_nanos(duration.0));
        let zone = self.zone.clone().unwrap_or(TimeZone::UTC);
        Ok(time.map_err(|_| Error::BeforeEpoch)?.to_zoned(zone))
    }

    /// Parses a time of day, with an optional day before it and an optional zone or offset after
    /// it.
    fn parse_civil(&self, text: &str) -> Result<Zoned, Error> {
        let words = Vec::from_iter(text.split_whitespace());
        let (day, date, rest) = split_day(&words)?;
        let (clock, zone_name) = match *rest.as_slice() {
            [] => return Err(Error::OnlyDay(text.to_owned())),
            [clock] => (clock.to_owned(), None),
            [clock, offset] if offset.starts_with(['+', '-']) => (format!("{clock}{offset}"), None),
            [clock, zone] => (clock.to_owned(), Some(zone)),
            _ => return Err(Error::Syntax),
        };

        // The text must have a colon, because ISO 8601 would read `20` as a time of day. An hour
        // with one digit is padded, because ISO 8601 requires two.
        let padding = match clock.find(':') {
            Some(1) => "0",
            Some(2) => "",
            _ => return Err(Error::Syntax),
        };

        // Without a date in the text, `date` is a placeholder that only lets the time be parsed.
        let iso = format!("{date}T{padding}{clock}");
        let pieces = Pieces::parse(&iso).map_err(|_| Error::Syntax)?;
        let time = pieces.time().ok_or(Error::Syntax)?;
        let zone = self.select_zone(&pieces, zone_name)?;

        let today = self.now.to_zoned(zone.clone()).date();
        let date = match day {
            Day::Dated => pieces.date(),
            Day::Unnamed | Day::Today => today,
            Day::Yesterday => today.yesterday().map_err(|_| Error::BeforeEpoch)?,
        };

        let resolved = resolve(date.to_datetime(time), &zone)?;
        // A later time of day could mean today or yesterday, so the user must name the day.
        if day == Day::Unnamed && resolved.timestamp() > self.now {
            return Err(Error::LaterToday {
                time: text.to_owned(),
                zone: zone_label(&zone),
            });
        }
        Ok(resolved)
    }

    /// Returns the zone that the text names by an offset or by `name`, or else the local zone.
    fn select_zone(&self, pieces: &Pieces<'_>, name: Option<&str>) -> Result<TimeZone, Error> {
        if pieces.time_zone_annotation().is_some() {
            return Err(Error::Syntax);
        }
        match (pieces.to_numeric_offset(), name) {
            (Some(_), Some(_)) => Err(Error::Syntax),
            (Some(offset), None) => Ok(TimeZone::fixed(offset)),
            (None, Some(name)) => find_zone(name),
            (None, None) => self.zone.clone().ok_or(Error::LocalZone),
        }
    }
}

/// Splits the day from the words of a time. Returns the kind of day, its date, and the remaining
/// words. The date is a placeholder unless the kind is [`Day::Dated`].
fn split_day<'a>(words: &[&'a str]) -> Result<(Day, Date, Vec<&'a str>), Error> {
    let (first, rest) = words.split_first().ok_or(Error::Syntax)?;
    for (name, day) in [("today", Day::Today), ("yesterday", Day::Yesterday)] {
        if first.eq_ignore_ascii_case(name) {
            return Ok((day, Date::ZERO, rest.to_vec()));
        }
    }

    let mut parts = first.splitn(2, ['T', 't']);
    let date = parts.next().unwrap_or_default();
    match date.parse() {
        Ok(date) => Ok((
            Day::Dated,
            date,
            parts.chain(rest.iter().copied()).collect(),
        )),
        Err(_) => Ok((Day::Unnamed, Date::ZERO, words.to_vec())),
    }
}

/// Returns UTC, or the zone with a name such as `Europe/Berlin`. Other abbreviations are rejected,
/// because they are ambiguous: CST is used in America and in China, and people type CET in summer
/// too.
fn find_zone(name: &str) -> Result<TimeZone, Error> {
    if matches!(name.to_ascii_uppercase().as_str(), "UTC" | "GMT" | "Z") {
        return Ok(TimeZone::UTC);
    }
    if matches!(name.to_ascii_uppercase().as_str(), "AM" | "PM") {
        return Err(Error::Syntax);
    }
    if !name.contains('/') {
        return Err(Error::Zone(name.to_owned()));
    }
    TimeZone::get(name).map_err(|_| Error::Zone(name.to_owned()))
}

/// Returns the only point in time at which the clocks of a zone show `civil`.
fn resolve(civil: DateTime, zone: &TimeZone) -> Result<Zoned, Error> {
    let candidates = zone.to_ambiguous_zoned(civil);
    match candidates.offset() {
        AmbiguousOffset::Unambiguous { .. } => candidates.unambiguous().map_err(|_| Error::Syntax),
        AmbiguousOffset::Gap { .. } => Err(Error::Skipped(zone_label(zone))),
        AmbiguousOffset::Fold { before, after } => {
            let with_offset = |offset| Pieces::from(civil).with_offset(offset).to_string();
            Err(Error::Repeated {
                zone: zone_label(zone),
                first: with_offset(before),
                second: with_offset(after),
            })
        }
    }
}

/// Returns the name of a zone for messages.
fn zone_label(zone: &TimeZone) -> String {
    match (zone.iana_name(), zone.to_fixed_offset()) {
        (Some(name), _) => name.to_owned(),
        (None, Ok(offset)) => format!("UTC{offset}"),
        (None, Err(_)) => "the local time zone".to_owned(),
    }
}

/// Formats a time for people. The text has the time in its own zone, and also in UTC, which the
/// listings of backups use.
pub fn describe(time: &Zoned) -> String {
    let utc = Timestamp::from_millisecond(time.timestamp().as_millisecond());
    format!(
        "{} in {}, which is {}",
        time.strftime("%a %F %T"),
        zone_label(time.time_zone()),
        utc.unwrap_or(time.timestamp())
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Berlin at 14:00 on 4 January 2027. The rule needs no database of zones.
    fn clock() -> Clock {
        Clock {
            now: "2027-01-04T13:00:00Z".parse().expect("a time"),
            zone: Some(TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a zone")),
        }
    }

    fn parse(clock: &Clock, text: &str) -> Result<String, Error> {
        clock.parse(text).map(|time| time.timestamp().to_string())
    }

    #[test]
    fn times_are_understood_as_people_type_them() {
        for (text, expected) in [
            ("13:45", "2027-01-04T12:45:00Z"),
            (" 9:05:07.25\r", "2027-01-04T08:05:07.25Z"),
            ("12:45 UTC", "2027-01-04T12:45:00Z"),
            ("today 23:45-08:00", "2027-01-05T07:45:00Z"),
            ("Yesterday 23:50", "2027-01-03T22:50:00Z"),
            ("today 00:10", "2027-01-03T23:10:00Z"),
            ("2027-01-04 13:45", "2027-01-04T12:45:00Z"),
            ("2026-07-04T13:45", "2026-07-04T11:45:00Z"),
            ("2027-01-04T13:45Z", "2027-01-04T13:45:00Z"),
            ("2027-01-04 13:45:06 utc", "2027-01-04T13:45:06Z"),
            ("2027-01-04T13:45:06+0800", "2027-01-04T05:45:06Z"),
            ("2027-01-04  13:45 -05:00", "2027-01-04T18:45:00Z"),
            ("20m", "2027-01-04T12:40:00Z"),
            ("1d", "2027-01-03T13:00:00Z"),
            ("2 hours ago", "2027-01-04T11:00:00Z"),
        ] {
            assert_eq!(parse(&clock(), text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn a_text_that_can_mean_two_times_or_none_is_rejected_with_the_cause() {
        for (text, cause) in [
            (
                "2026-10-25 02:30",
                "2026-10-25T02:30:00+02:00 or 2026-10-25T02:30:00+01:00",
            ),
            ("2026-03-29 02:30", "does not exist"),
            ("23:50", "\"yesterday 23:50\""),
            ("13:45 UTC", "not yet"),
            ("yesterday", "\"yesterday 13:45\""),
            ("2027-01-04", "\"2027-01-04 13:45\""),
            ("13:45 CST", "CST is not a known time zone"),
            ("13:45 Europe/Atlantis", "not a known time zone"),
            ("1969-12-31 13:45", "before 1970"),
            ("100000d", "before 1970"),
        ] {
            let error = parse(&clock(), text).expect_err(text).to_string();
            assert!(error.contains(cause), "{text}: {error}");
        }
        for text in [
            "",
            "20",
            "1345",
            "-20m",
            "0s",
            "1 month",
            "01/02/2027 13:45",
            "2027-02-30 13:45",
            "25:00",
            "1:45 PM",
            "13:45+01:00 UTC",
            "13:45[Asia/Tokyo]",
            "é:45",
        ] {
            assert_eq!(parse(&clock(), text), Err(Error::Syntax), "{text}");
        }
    }

    #[test]
    fn an_unknown_local_zone_rejects_only_the_times_that_need_it() {
        let clock = Clock {
            zone: None,
            ..clock()
        };
        assert_eq!(parse(&clock, "12:45"), Err(Error::LocalZone));
        assert!(parse(&clock, "12:45 UTC").is_ok());
        assert!(parse(&clock, "20m").is_ok());
    }

    #[test]
    fn a_time_is_described_in_its_zone_and_in_utc() {
        let time = clock().parse("2027-01-04 13:45 +08:00").expect("a time");
        let expected = "Mon 2027-01-04 13:45:00 in UTC+08, which is 2027-01-04T05:45:00Z";
        assert_eq!(describe(&time), expected);
    }
}
