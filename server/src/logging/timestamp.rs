//! Formats the timestamps of the log, in UTC. A line has microseconds, as in
//! `2026-11-23T20:40:52.419025Z`. The name of a rotated file has milliseconds.

use std::fmt::Write;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const SECONDS_PER_DAY: u64 = 86_400;

/// Appends the time of a line.
pub(super) fn append(text: &mut String, time: SystemTime) {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    let Date { year, month, day } = date_of(since.as_secs());
    let second = since.as_secs() % SECONDS_PER_DAY;

    // Writing to a string cannot fail.
    let _ = write!(
        text,
        "{year:04}-{month:02}-{day:02}T{:02}:{:02}:{:02}.{:06}Z",
        second / 3600,
        second / 60 % 60,
        second % 60,
        since.subsec_micros()
    );
}

/// Returns the time in the name of a rotated file: `2026-11-23T20-40-52.419`.
pub(super) fn of_file(time: SystemTime) -> String {
    let mut text = String::new();
    append(&mut text, time);
    text.truncate(text.len() - "000Z".len());
    text.replace(':', "-")
}

/// A day of the Gregorian calendar.
struct Date {
    year: u64,
    month: u64,
    day: u64,
}

/// Returns the date of a Unix time.
fn date_of(seconds: u64) -> Date {
    // The days are counted from 0000-03-01, so that the leap day is the last day of a year.
    let days = seconds / SECONDS_PER_DAY + 719_468;

    // An era is the period of 400 years after which the calendar repeats.
    let era = days / 146_097;
    let day_of_era = days % 146_097;
    let year_of_era =
        (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let year = era * 400 + year_of_era;

    // From March on, every five months have 153 days.
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let months_since_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * months_since_march + 2) / 5 + 1;

    if months_since_march < 10 {
        let month = months_since_march + 3;
        Date { year, month, day }
    } else {
        // January and February belong to the next calendar year.
        Date {
            year: year + 1,
            month: months_since_march - 9,
            day,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_written_in_utc_with_microseconds() {
        for (microseconds, text) in [
            (0, "1970-01-01T00:00:00.000000Z"),
            (951_782_400_000_001, "2000-02-29T00:00:00.000001Z"),
            (1_709_251_199_999_999, "2024-02-29T23:59:59.999999Z"),
            (1_795_466_452_419_025, "2026-11-23T20:40:52.419025Z"),
            (4_102_444_800_000_000, "2100-01-01T00:00:00.000000Z"),
        ] {
            let mut written = String::new();
            append(
                &mut written,
                UNIX_EPOCH + Duration::from_micros(microseconds),
            );
            assert_eq!(written, text);
        }
        assert_eq!(
            of_file(UNIX_EPOCH + Duration::from_millis(1_795_466_452_419)),
            "2026-11-23T20-40-52.419"
        );
    }
}
