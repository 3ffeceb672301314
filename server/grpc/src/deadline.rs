//! Parses the header `grpc-timeout`, in which a client says how long it waits for a call. The
//! client API reads it at the start of each call.

use std::time::Duration;

use crate::code::Code;
use crate::status::Status;

/// A value has at most eight digits and a unit.
const MAX_VALUE_LEN: usize = 9;

/// Parses a value such as `5S` or `200m`.
#[inline]
pub fn parse_timeout(value: &[u8]) -> Result<Duration, Status> {
    read(value).ok_or_else(|| {
        let text = format!(
            "malformed grpc-timeout: {:?}",
            String::from_utf8_lossy(value)
        );
        Status::with_text(Code::Internal, text)
    })
}

fn read(value: &[u8]) -> Option<Duration> {
    let (unit, digits) = value.split_last()?;
    if digits.is_empty() || value.len() > MAX_VALUE_LEN || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }

    let amount = digits
        .iter()
        .fold(0, |sum: u64, digit| sum * 10 + u64::from(digit - b'0'));
    Some(match unit {
        b'H' => Duration::from_secs(amount * 3600),
        b'M' => Duration::from_secs(amount * 60),
        b'S' => Duration::from_secs(amount),
        b'm' => Duration::from_millis(amount),
        b'u' => Duration::from_micros(amount),
        b'n' => Duration::from_nanos(amount),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_the_units_of_the_protocol() {
        for (value, expected) in [
            ("5S", Duration::from_secs(5)),
            ("99999999H", Duration::from_secs(99_999_999 * 3600)),
            ("4999912u", Duration::from_micros(4_999_912)),
            ("20m", Duration::from_millis(20)),
        ] {
            assert_eq!(parse_timeout(value.as_bytes()), Ok(expected), "{value}");
        }
    }

    #[test]
    fn rejects_malformed_timeouts() {
        for value in ["", "S", "5", "5s", "-5S", "999999999S", "1.5S"] {
            assert!(parse_timeout(value.as_bytes()).is_err(), "{value}");
        }
    }
}
