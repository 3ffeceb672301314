//! Times in whole seconds as users read and write them: `2026-11-23T20:40:52Z`.

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Formats a Unix time in UTC.
pub(super) fn format_time(seconds: i64) -> String {
    let time = OffsetDateTime::from_unix_timestamp(seconds).ok();
    time.and_then(|time| time.format(&Rfc3339).ok())
        .unwrap_or_else(|| format!("{seconds}s"))
}

/// Parses a time in UTC and returns it as Unix time; `None` for one before the epoch, or another format.
pub fn parse_time(text: &str) -> Option<i64> {
    let seconds = OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp();
    (seconds >= 0 && format_time(seconds) == text).then_some(seconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_round_trip() {
        for (seconds, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_400, "2000-02-29T00:00:00Z"),
            (1_795_466_452, "2026-11-23T20:40:52Z"),
            (4_102_444_800, "2100-01-01T00:00:00Z"),
        ] {
            assert_eq!(format_time(seconds), text);
            assert_eq!(parse_time(text), Some(seconds));
        }
        for text in [
            "",
            "2026-11-23",
            "2026-11-23T20:40:52",
            "2026-11-23T20:40:52.5Z",
            "2026-11-23T24:00:00Z",
            "2026-02-29T00:00:00Z",
            "2026-13-01T00:00:00Z",
            "1969-12-31T23:59:59Z",
        ] {
            assert_eq!(parse_time(text), None, "{text}");
        }
    }
}
