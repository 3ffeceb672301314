//! Parses the URLs in etcd's flags and in the list of members: `http://host:port`, `https://…`,
//! `unix:/path` and `unixs:/path`.
//!
//! The parser follows etcd's rules and messages (`client/pkg/types/urls.go`), on top of those of
//! Go's `url.Parse`. It resolves no names.

mod password;

use std::fmt;
use std::io;
use std::path::PathBuf;

pub use password::{REDACTED, redact_passwords};

/// The transport of a URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scheme {
    /// TCP.
    Http,
    /// TCP with TLS.
    Https,
    /// A Unix socket.
    Unix,
    /// A Unix socket with TLS.
    Unixs,
}

/// A parsed URL. It is compared and printed as its text.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Url {
    text: String,
    scheme: Scheme,
    /// `host:port` for TCP; the part between `//` and the path for a socket.
    authority: Box<str>,
    host: Box<str>,
    path: Box<str>,
}

/// Why a URL is rejected, with the messages of etcd and of Go's `net/url`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("parse {url:?}: {reason}")]
    Parse {
        url: String,
        /// Go's reason.
        reason: String,
    },
    #[error("URL scheme must be http, https, unix, or unixs: {0}")]
    Scheme(String),
    /// The port is missing.
    #[error("URL address does not have the form \"host:port\": {0}")]
    Address(String),
    #[error("URL must not contain a path: {0}")]
    Path(String),
    /// The URL contains a password, which is redacted in the value.
    #[error("URL must not contain a password: {0}")]
    Password(String),
}

impl Url {
    /// Parses one URL; surrounding spaces are ignored.
    ///
    /// # Errors
    /// Fails with etcd's message if the URL is invalid.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let text = text.trim();
        reject_passwords(text)?;

        // These are the checks of Go's `url.Parse`.
        let parse_error = |reason: String| Error::Parse {
            url: text.to_owned(),
            reason,
        };
        if text.bytes().any(|b| b < 0x20 || b == 0x7f) {
            return Err(parse_error(
                "net/url: invalid control character in URL".to_owned(),
            ));
        }

        let (scheme, rest) = split_scheme(text).map_err(|reason| parse_error(reason.to_owned()))?;
        if scheme.is_empty() && !rest.starts_with('/') {
            let segment = rest.split('/').next().unwrap_or_default();
            if segment.contains(':') {
                return Err(parse_error(
                    "first path segment in URL cannot contain colon".to_owned(),
                ));
            }
        }

        let (authority, path) = match rest.strip_prefix("//") {
            Some(remainder) if !scheme.is_empty() => {
                let end = remainder.find(['/', '?', '#']).unwrap_or(remainder.len());
                let (authority, path) = remainder.split_at(end);
                (authority, path.split(['?', '#']).next().unwrap_or_default())
            }
            _ if rest.starts_with('/') => ("", rest),
            _ => ("", ""),
        };
        check_host(authority).map_err(parse_error)?;

        // The remaining checks are etcd's.
        let scheme = match scheme.as_str() {
            "http" => Scheme::Http,
            "https" => Scheme::Https,
            "unix" => Scheme::Unix,
            "unixs" => Scheme::Unixs,
            _ => return Err(Error::Scheme(text.to_owned())),
        };
        let url = Self {
            text: format!("{}{}", scheme.as_str(), &text[scheme.as_str().len()..]),
            scheme,
            authority: authority.into(),
            host: decode_host(authority).into(),
            path: path.into(),
        };

        if !url.is_unix() {
            if split_host_port(&url.authority).is_none() {
                return Err(Error::Address(text.to_owned()));
            }
            if !url.path.is_empty() {
                return Err(Error::Path(text.to_owned()));
            }
        }
        Ok(url)
    }

    /// Parses comma-separated URLs and sorts them as etcd does.
    ///
    /// # Errors
    /// Fails like [`Url::parse`], for the first invalid URL.
    pub fn parse_list(text: &str) -> Result<Vec<Self>, Error> {
        reject_passwords(text)?;
        let mut urls = text
            .split(',')
            .map(Self::parse)
            .collect::<Result<Vec<_>, _>>()?;
        urls.sort();
        Ok(urls)
    }

    /// Creates a TCP URL from `port` and `host`, which may be an IPv6 address.
    pub fn tcp(scheme: Scheme, host: &str, port: &str) -> Self {
        let authority = if host.contains(':') {
            format!("[{}]:{port}", host.replacen('%', "%25", 1))
        } else {
            format!("{host}:{port}")
        };
        Self {
            text: format!("{}://{authority}", scheme.as_str()),
            scheme,
            authority: authority.into(),
            host: host.into(),
            path: Box::default(),
        }
    }

    pub fn as_str(&self) -> &str {
        &self.text
    }

    pub fn scheme(&self) -> Scheme {
        self.scheme
    }

    pub fn is_unix(&self) -> bool {
        matches!(self.scheme, Scheme::Unix | Scheme::Unixs)
    }

    pub fn is_secure(&self) -> bool {
        matches!(self.scheme, Scheme::Https | Scheme::Unixs)
    }

    /// Returns the host without brackets; empty for a socket without one. An IPv6 address can have
    /// a zone, as in `fe80::1%eth0`.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the host and the port as a number, which the resolver needs.
    ///
    /// # Errors
    /// Fails if the port is empty or too large.
    pub fn host_and_port(&self) -> io::Result<(&str, u16)> {
        let invalid = |_| io::Error::new(io::ErrorKind::InvalidInput, "invalid port value");
        Ok((self.host(), self.port().parse().map_err(invalid)?))
    }

    /// Returns the port as it was written; empty if there is none.
    pub fn port(&self) -> &str {
        split_host_port(&self.authority).map_or("", |(_, port)| port)
    }

    /// Returns `host:port`.
    pub fn authority(&self) -> &str {
        &self.authority
    }

    /// Returns the path of a Unix socket. As in etcd, it consists of host and path.
    pub fn socket_path(&self) -> Option<PathBuf> {
        self.is_unix()
            .then(|| PathBuf::from(format!("{}{}", self.authority, self.path)))
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Scheme {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Https => "https",
            Self::Unix => "unix",
            Self::Unixs => "unixs",
        }
    }
}

pub fn to_strings(urls: &[Url]) -> Vec<String> {
    urls.iter().map(Url::to_string).collect()
}

/// Checks that an endpoint, or a list of them, has no password. Callers do this first, before any
/// message can repeat the text.
///
/// # Errors
/// Fails if the text contains a password, which no connection would use.
pub fn reject_passwords(text: &str) -> Result<(), Error> {
    let redacted = redact_passwords(text);
    if redacted == text {
        Ok(())
    } else {
        Err(Error::Password(redacted))
    }
}

/// Returns the host. In a URL, the `%` before the zone of an IPv6 address is written as `%25`.
fn decode_host(authority: &str) -> String {
    let host = split_host_port(authority).map_or(authority, |(host, _)| host);
    match host.split_once("%25") {
        Some((address, zone)) if !zone.is_empty() => format!("{address}%{zone}"),
        _ => host.to_owned(),
    }
}

/// Returns the scheme in lower case, and the rest after its colon (Go: `getScheme`).
fn split_scheme(text: &str) -> Result<(String, &str), &'static str> {
    for (index, byte) in text.bytes().enumerate() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' => {}
            b'0'..=b'9' | b'+' | b'-' | b'.' if index > 0 => {}
            b':' if index == 0 => return Err("missing protocol scheme"),
            b':' => return Ok((text[..index].to_ascii_lowercase(), &text[index + 1..])),
            _ => break,
        }
    }
    Ok((String::new(), text))
}

/// Applies Go's checks to the part between `//` and the path.
fn check_host(authority: &str) -> Result<(), String> {
    let port = if let Some(inside) = authority.strip_prefix('[') {
        let end = inside.find(']').ok_or("missing ']' in host")?;
        &inside[end + 1..]
    } else {
        authority.find(':').map_or("", |at| &authority[at..])
    };
    if !port.is_empty()
        && (!port.starts_with(':') || !port[1..].bytes().all(|b| b.is_ascii_digit()))
    {
        return Err(format!("invalid port {port:?} after host"));
    }

    if let Some(invalid) = authority
        .chars()
        .find(|c| matches!(c, ' ' | '\\' | '^' | '`' | '{' | '|' | '}'))
    {
        return Err(format!(
            "invalid character {:?} in host name",
            invalid.to_string()
        ));
    }
    Ok(())
}

/// Splits an authority into host and port like Go's `net.SplitHostPort`. Returns `None` if that
/// would fail.
fn split_host_port(authority: &str) -> Option<(&str, &str)> {
    if let Some(inside) = authority.strip_prefix('[') {
        let (host, after) = inside.split_once(']')?;
        return after.strip_prefix(':').map(|port| (host, port));
    }
    let (host, port) = authority.rsplit_once(':')?;
    (!host.contains(':')).then_some((host, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Messages of etcd 3.7.5 for each URL as `--listen-peer-urls`.
    #[test]
    fn rejects_invalid_urls_with_the_errors_of_etcd() {
        for (text, error) in [
            ("foo", "URL scheme must be http, https, unix, or unixs: foo"),
            ("", "URL scheme must be http, https, unix, or unixs: "),
            (
                "localhost:2379",
                "URL scheme must be http, https, unix, or unixs: localhost:2379",
            ),
            (
                "tcp://localhost:2379",
                "URL scheme must be http, https, unix, or unixs: tcp://localhost:2379",
            ),
            (
                "http://localhost",
                "URL address does not have the form \"host:port\": http://localhost",
            ),
            (
                "http://[::1]",
                "URL address does not have the form \"host:port\": http://[::1]",
            ),
            (
                "http://::1:2379",
                "parse \"http://::1:2379\": invalid port \"::1:2379\" after host",
            ),
            (
                "unix://localhost:m0",
                "parse \"unix://localhost:m0\": invalid port \":m0\" after host",
            ),
            (
                "http://localhost:2379/",
                "URL must not contain a path: http://localhost:2379/",
            ),
            (
                "127.0.0.1:2379",
                "parse \"127.0.0.1:2379\": first path segment in URL cannot contain colon",
            ),
            (":2379", "parse \":2379\": missing protocol scheme"),
            (
                "http://a:b",
                "parse \"http://a:b\": invalid port \":b\" after host",
            ),
            ("http://[::1", "parse \"http://[::1\": missing ']' in host"),
            (
                "http://a b:1",
                "parse \"http://a b:1\": invalid character \" \" in host name",
            ),
        ] {
            assert_eq!(
                Url::parse(text).map_err(|e| e.to_string()),
                Err(error.to_owned()),
                "{text}"
            );
        }
    }

    #[test]
    fn reads_host_and_port_of_tcp_urls() {
        let url = Url::parse(" https://[::1]:2380 ").expect("a URL");
        assert_eq!(
            (url.scheme(), url.host(), url.port(), url.is_secure()),
            (Scheme::Https, "::1", "2380", true)
        );
        assert_eq!(url.to_string(), "https://[::1]:2380");
        assert_eq!(
            Url::parse("HTTP://a:1").expect("a URL").as_str(),
            "http://a:1"
        );
        let url = Url::parse("http://10.0.0.1:").expect("a URL");
        assert_eq!((url.host(), url.port()), ("10.0.0.1", ""));
    }

    #[test]
    fn decodes_the_zone_of_an_address() {
        let url = Url::parse("http://[fe80::1%25eth0]:2380").expect("a URL");
        assert_eq!(url.host(), "fe80::1%eth0");
        assert_eq!(url.as_str(), "http://[fe80::1%25eth0]:2380");
        assert_eq!(Url::tcp(Scheme::Http, url.host(), url.port()), url);
    }

    #[test]
    fn reads_the_path_of_unix_urls() {
        for (text, path) in [
            ("unix:///run/etcd.sock", "/run/etcd.sock"),
            ("unix:/run/etcd.sock", "/run/etcd.sock"),
            ("unixs://localhost:20", "localhost:20"),
            ("unix://localhost:2379", "localhost:2379"),
        ] {
            assert_eq!(
                Url::parse(text).expect("a URL").socket_path(),
                Some(PathBuf::from(path)),
                "{text}"
            );
        }
    }

    #[test]
    fn sorts_lists_of_urls() {
        let urls = Url::parse_list("http://b:1, http://a:2").expect("URLs");
        assert_eq!(
            urls.iter().map(Url::as_str).collect::<Vec<_>>(),
            ["http://a:2", "http://b:1"]
        );
    }
}
