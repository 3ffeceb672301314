//! Parses the values of MetaStore's own flags for limits: sizes with units, and lists of
//! `prefix=limit` items, as in `--prefix-quota-bytes`. The lists are only split here, and the
//! module `config::quota` interprets their items.

/// Parses a size such as `512Mi`, `1.5GiB` or `100MB`, with the units of Kubernetes. Rounds up to
/// whole bytes.
pub fn parse_size(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.')?);
    let factor: u128 = match unit.strip_suffix('B').unwrap_or(unit) {
        "" if !number.contains('.') => 1,
        "k" | "K" => 1_000,
        "M" => 1_000_000,
        "G" => 1_000_000_000,
        "T" => 1_000_000_000_000,
        "Ki" => 1 << 10,
        "Mi" => 1 << 20,
        "Gi" => 1 << 30,
        "Ti" => 1 << 40,
        _ => return None,
    };

    // The calculation uses whole numbers, so that it is exact: 1.5Gi is 15 × 2³⁰ / 10.
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let scale = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
    digits.checked_mul(factor)?.div_ceil(scale).try_into().ok()
}

/// Splits the value of a flag into its items. In such a value every comma is a separator.
pub(super) fn split_value(text: &str) -> Vec<String> {
    text.split(',').flat_map(split_element).collect()
}

/// Splits one element of a YAML list into its items. In such an element a prefix can contain
/// commas.
pub(super) fn split_element(text: &str) -> Vec<String> {
    let parts = split_if_list(text, |c| c == ',').into_iter();
    let items =
        parts.flat_map(|part| split_if_list(part.trim(), |c| c == ';' || c.is_whitespace()));
    items
        .filter(|item| !item.is_empty())
        .map(str::to_owned)
        .collect()
}

/// Splits a text into items, but only if some part before a separator ends with `=limit`. Otherwise
/// the text is one item, and the separators belong to its prefix. A text that is split is split at
/// all separators, so that the `GiB` of `/a/=1 GiB /b/=2` is an invalid item, and not the start of
/// a prefix.
fn split_if_list(text: &str, is_separator: fn(char) -> bool) -> Vec<&str> {
    let ends_with_limit = |part: &str| {
        part.trim_end().rsplit_once('=').is_some_and(|(_, limit)| {
            limit.starts_with(|c: char| c.is_ascii_digit())
                && limit
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || c == '.' || c == '_')
        })
    };

    if text.rsplit(is_separator).skip(1).any(ends_with_limit) {
        text.split(is_separator).collect()
    } else {
        vec![text]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_the_units_of_kubernetes() {
        for (text, bytes) in [
            ("1Gi", 1 << 30),
            ("1.5GiB", 3 << 29),
            ("100MB", 100_000_000),
            ("0.1Ki", 103),
            ("7B", 7),
        ] {
            assert_eq!(parse_size(text), Some(bytes), "{text}");
        }
        for text in [
            "Gi",
            "100m",
            "1Gb",
            "-1Gi",
            "1,5Gi",
            "1.2.3Gi",
            "1.000B",
            "16777216Ti",
        ] {
            assert_eq!(parse_size(text), None, "{text}");
        }
    }
}
