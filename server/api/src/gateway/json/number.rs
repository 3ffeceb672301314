//! Parses the integers in a JSON request to the gateway. Like Go's `protojson`, it accepts any
//! notation whose value is an integer, such as `1.50e2` for 150.

/// Maximum number of digits of a 64-bit integer.
const MAX_DIGITS: i64 = 20;

/// Returns the number in `text` as a sign and plain digits, or `None` if it is not an integer.
///
/// Like `protojson`, the function ignores everything after the end of the number, such as a comma.
pub(super) fn parse_integer(text: &[u8]) -> Option<String> {
    let (sign, rest) = match text.strip_prefix(b"-") {
        Some(rest) => ("-", rest),
        None => ("", text),
    };
    // An integer part of 0 is represented by no digits.
    let (integer, rest) = match rest.strip_prefix(b"0") {
        Some(rest) => (&b""[..], rest),
        None => Some(digits(rest)).filter(|(digits, _)| !digits.is_empty())?,
    };
    let (fraction, rest) = match rest.strip_prefix(b".").map(digits) {
        Some((fraction, rest)) if !fraction.is_empty() => (fraction, rest),
        _ => (&b""[..], rest),
    };
    let (exponent, rest) = exponent(rest)?;

    // The byte after the number must not look like a part of it.
    if rest
        .first()
        .is_some_and(|byte| byte.is_ascii_alphanumeric() || b"-+._".contains(byte))
    {
        return None;
    }

    // Zeros at the end of the fraction do not change the value.
    let zeros = fraction.iter().rev().take_while(|digit| **digit == b'0');
    let fraction = &fraction[..fraction.len() - zeros.count()];
    if integer.is_empty() && fraction.is_empty() {
        return Some("0".to_owned());
    }

    let digits = shift_decimal_point(integer, fraction, exponent.parse().ok()?)?;
    Some(format!("{sign}{digits}"))
}

/// Splits `text` into its leading digits and the rest.
fn digits(text: &[u8]) -> (&[u8], &[u8]) {
    let count = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    text.split_at(count)
}

/// Splits `text` into its leading exponent and the rest. The exponent is `0` if there is none.
fn exponent(text: &[u8]) -> Option<(&str, &[u8])> {
    let [b'e' | b'E', _, ..] = text else {
        return Some(("0", text));
    };
    let sign_bytes = usize::from(matches!(text[1], b'+' | b'-'));
    let (number, rest) = digits(&text[1 + sign_bytes..]);
    let signed_number = &text[1..1 + sign_bytes + number.len()];
    Some((std::str::from_utf8(signed_number).ok()?, rest))
}

/// Returns the digits of `integer.fraction` times ten to the power of `exponent`. Returns `None` if
/// a fraction would remain, or if a shift to the right gives too many digits.
fn shift_decimal_point(integer: &[u8], fraction: &[u8], exponent: i32) -> Option<String> {
    let exponent = i64::from(exponent);
    let length = i64::try_from(integer.len()).ok()?;
    // This many zeros must be appended. A negative number means that a fraction remains.
    let missing = exponent - i64::try_from(fraction.len()).ok()?;

    let digits = if exponent >= 0 {
        if missing < 0 || length + exponent > MAX_DIGITS {
            return None;
        }
        let zeros = vec![b'0'; usize::try_from(missing).ok()?];
        [integer, fraction, &zeros].concat()
    } else {
        // The point moves to the left, so the digits that end up behind it must all be zeros.
        let (retained, removed) =
            integer.split_at_checked(usize::try_from(length + exponent).ok()?)?;
        if !fraction.is_empty() || removed.iter().any(|digit| *digit != b'0') {
            return None;
        }
        retained.to_vec()
    };

    String::from_utf8(digits).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_any_notation_of_an_integer() {
        let cases = [
            ("0", "0"),
            ("-0", "0"),
            ("-17", "-17"),
            ("1.0", "1"),
            ("1.50e2", "150"),
            ("0.5E+1", "5"),
            ("1200e-2", "12"),
            ("5,6", "5"),
        ];
        for (text, number) in cases {
            assert_eq!(
                parse_integer(text.as_bytes()).as_deref(),
                Some(number),
                "{text}"
            );
        }
    }

    #[test]
    fn rejects_other_numbers() {
        for text in [
            "",
            "-",
            "x",
            "1x",
            "01",
            "1.5",
            "1.",
            "1e",
            "1e+",
            "15e-1",
            "5e-9",
            "1e21",
            "1e99999999999",
            "+1",
            " 1",
        ] {
            assert_eq!(parse_integer(text.as_bytes()), None, "{text}");
        }
    }
}
