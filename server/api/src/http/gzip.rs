//! Compresses the response of `/metrics` for clients that accept gzip, as Prometheus' handler does.

use std::io::{self, Write as _};

use flate2::Compression;
use flate2::write::GzEncoder;
use http::HeaderMap;
use http::header::ACCEPT_ENCODING;

/// Returns whether the client prefers gzip to an uncompressed response.
pub(super) fn is_accepted(headers: &HeaderMap) -> bool {
    let values = headers.get_all(ACCEPT_ENCODING).into_iter();
    let accepted = values
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .map(parse);

    let mut gzip = 0.0;
    let mut identity = 0.0;
    for (name, quality) in accepted {
        match name {
            "gzip" => gzip = quality,
            "identity" | "*" => identity = quality,
            _ => {}
        }
    }
    gzip > identity
}

/// Returns the name of an encoding and its quality: 0.5 for `gzip;q=0.5`.
fn parse(item: &str) -> (&str, f32) {
    let (name, parameters) = item.split_once(';').unwrap_or((item, ""));
    let quality = parameters.trim().strip_prefix("q=");
    (
        name.trim(),
        quality.map_or(1.0, |text| text.parse().unwrap_or(0.0)),
    )
}

pub(super) fn compress(text: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text)?;
    encoder.finish()
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn gzip_is_used_if_the_client_prefers_it() {
        for (value, expected) in [
            ("gzip", true),
            ("deflate, gzip;q=1.0, *;q=0.5", true),
            ("gzip, deflate, br", true),
            ("identity", false),
            ("gzip;q=0", false),
            ("identity, gzip;q=0.5", false),
            ("br", false),
            ("", false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(ACCEPT_ENCODING, HeaderValue::from_static(value));
            assert_eq!(is_accepted(&headers), expected, "{value}");
        }
        assert!(!is_accepted(&HeaderMap::new()));
    }
}
