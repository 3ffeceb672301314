//! The kinds of values that flags have, and the parser of each kind. The table of flags gives each
//! flag a [`Kind`], and parsing a text with that kind yields a [`Value`].
//!
//! The syntax and the error messages are those of Go's `flag` package and etcd's `pkg/flags`.

use std::collections::BTreeSet;

use metastore_transport::url::{self, Url};

use super::feature_gates::FeatureGates;
use super::limits;
use super::number::{Failure, parse_bool, parse_signed, parse_unsigned};
use crate::duration::GoDuration;

/// The kind of a flag's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `true` or `false`. A flag without a value means `true`.
    Bool,
    Text,
    /// Go's `int` or `int64`. The string is the name of that type, for messages about the
    /// configuration file.
    Signed(&'static str),
    /// Go's `uint` or `uint64`, also with the name of the type.
    Unsigned(&'static str),
    /// etcd's own 32-bit type, which has its own messages.
    Unsigned32,
    /// A `uint64`, or a size with a unit.
    Bytes,
    /// Items of the form `prefix=limit`. The flag can be repeated.
    Limits,
    /// Go's `time.Duration`.
    Duration,
    /// A duration as people type it, such as `7d`.
    TypedDuration,
    /// URLs, sorted and without duplicates. The string of this variant is accepted instead of URLs,
    /// and adds no URL. An example is `*` for `--cors`.
    Urls(&'static str),
    /// Comma-separated strings, in their order.
    List,
    /// Comma-separated strings, sorted and without duplicates.
    Set,
    /// One of the listed words.
    OneOf(&'static [&'static str]),
    /// Some of the listed words, separated by commas.
    SomeOf(&'static [&'static str]),
    /// Feature gates, as `A=true,B=false`.
    Gates,
    /// An action of the process itself, such as `--version`.
    Switch,
    /// Any value is accepted and ignored.
    Ignored,
}

/// The parsed value of a flag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// The value of a [`Kind::Bool`] or a [`Kind::Switch`].
    Bool(bool),
    /// The value of a [`Kind::Text`] or a [`Kind::OneOf`].
    Text(String),
    Signed(i64),
    /// The value of a [`Kind::Unsigned`], a [`Kind::Unsigned32`] or a [`Kind::Bytes`].
    Unsigned(u64),
    Duration(GoDuration),
    Urls(UrlSet),
    /// The value of a [`Kind::List`] or a [`Kind::SomeOf`].
    List(Vec<String>),
    /// The items of each occurrence of the flag.
    Limits(Vec<Vec<String>>),
    Set(BTreeSet<String>),
    Gates(FeatureGates),
    Ignored,
}

/// URLs, or the one string that a flag accepts instead of URLs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UrlSet {
    /// The URLs, sorted and without duplicates.
    pub urls: Vec<Url>,
    /// All given strings, including the one that is accepted instead of URLs.
    pub texts: BTreeSet<String>,
}

/// Why a string is not a valid value of a kind.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Go's `errParse`.
    #[error("parse error")]
    Parse,
    /// Go's `errRange`.
    #[error("value out of range")]
    Range,
    /// The message of `strconv.ParseUint`, which etcd's 32-bit type passes on.
    #[error("strconv.ParseUint: parsing {text:?}: {reason}")]
    Unsigned32 { text: String, reason: Failure },
    #[error("expected a number of bytes, or a size such as 512Mi, 1.5Gi or 100MB")]
    Size,
    #[error("expected a list such as [\"/a/=100\", \"/b/=200\"]")]
    Limits,
    #[error(transparent)]
    Duration(#[from] crate::duration::Error),
    #[error(transparent)]
    Url(#[from] url::Error),
    /// The value is not one of the allowed values.
    #[error("invalid value")]
    NotOneOf,
    /// This part is not one of the allowed values.
    #[error("invalid value {0:?}")]
    NotSomeOf(String),
    #[error(transparent)]
    Gates(#[from] super::feature_gates::Error),
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Syntax => Self::Parse,
            Failure::Range => Self::Range,
        }
    }
}

impl Kind {
    /// Returns whether the flag can be given without a value.
    pub fn is_bool(self) -> bool {
        matches!(self, Self::Bool | Self::Switch | Self::Ignored)
    }

    /// Parses `text`, and returns the flag's new value. Gates and limits are added to those of the
    /// `current` value, and lists replace it. The string that is accepted instead of URLs keeps the
    /// current URLs, as in etcd's `pkg/flags/unique_urls.go`.
    ///
    /// # Errors
    /// The text is not a value of this kind. The error has Go's or etcd's message.
    pub fn read(self, text: &str, current: &Value) -> Result<Value, Error> {
        Ok(match self {
            Self::Bool | Self::Switch => Value::Bool(parse_bool(text)?),
            Self::Text => Value::Text(text.to_owned()),
            Self::Signed(_) => Value::Signed(parse_signed(text)?),
            Self::Unsigned(_) => Value::Unsigned(parse_unsigned(text, u64::MAX)?),
            Self::Unsigned32 => {
                let number = parse_unsigned(text, u32::MAX.into());
                let text = text.to_owned();
                Value::Unsigned(number.map_err(|reason| Error::Unsigned32 { text, reason })?)
            }
            Self::Bytes => {
                let bytes = parse_unsigned(text, u64::MAX).ok();
                Value::Unsigned(
                    bytes
                        .or_else(|| limits::parse_size(text))
                        .ok_or(Error::Size)?,
                )
            }
            Self::Limits => {
                let mut lists = match current {
                    Value::Limits(lists) => lists.clone(),
                    _ => Vec::new(),
                };
                lists.push(limits::split_value(text));
                Value::Limits(lists)
            }
            Self::Duration => Value::Duration(GoDuration::parse(text).map_err(|_| Error::Parse)?),
            Self::TypedDuration => Value::Duration(GoDuration::parse_typed(text)?),
            Self::Urls(instead) => Value::Urls(read_urls(text, instead, current)?),
            Self::List => Value::List(text.split(',').map(str::to_owned).collect()),
            Self::Set => Value::Set(text.split(',').map(str::to_owned).collect()),
            Self::OneOf(allowed) => {
                if !allowed.contains(&text) {
                    return Err(Error::NotOneOf);
                }
                Value::Text(text.to_owned())
            }
            Self::SomeOf(allowed) => {
                let texts: Vec<String> = text.split(',').map(str::to_owned).collect();
                if let Some(invalid) = texts.iter().find(|text| !allowed.contains(&text.as_str())) {
                    return Err(Error::NotSomeOf(invalid.clone()));
                }
                Value::List(texts)
            }
            Self::Gates => {
                let mut gates = match current {
                    Value::Gates(gates) => gates.clone(),
                    _ => FeatureGates::default(),
                };
                gates.set(text)?;
                Value::Gates(gates)
            }
            Self::Ignored => Value::Ignored,
        })
    }

    /// Returns the value before anything was parsed.
    pub fn empty(self) -> Value {
        match self {
            Self::Bool | Self::Switch => Value::Bool(false),
            Self::Text | Self::OneOf(_) => Value::Text(String::new()),
            Self::Signed(_) => Value::Signed(0),
            Self::Unsigned(_) | Self::Unsigned32 | Self::Bytes => Value::Unsigned(0),
            Self::Limits => Value::Limits(Vec::new()),
            Self::Duration | Self::TypedDuration => Value::Duration(GoDuration::default()),
            Self::Urls(_) => Value::Urls(UrlSet::default()),
            Self::List | Self::SomeOf(_) => Value::List(Vec::new()),
            Self::Set => Value::Set(BTreeSet::new()),
            Self::Gates => Value::Gates(FeatureGates::default()),
            Self::Ignored => Value::Ignored,
        }
    }
}

/// Parses a list of URLs. `unset_text` is the string that the flag accepts instead of URLs.
fn read_urls(text: &str, unset_text: &str, current: &Value) -> Result<UrlSet, url::Error> {
    let current = match current {
        Value::Urls(set) => set.clone(),
        _ => UrlSet::default(),
    };

    // A text that the flag already has changes nothing.
    if current.texts.contains(text) {
        return Ok(current);
    }
    if text == unset_text {
        let mut set = current;
        set.texts.insert(text.to_owned());
        return Ok(set);
    }

    let mut urls = Url::parse_list(text)?;
    urls.dedup();
    let texts = urls.iter().map(|url| url.as_str().to_owned()).collect();
    Ok(UrlSet { urls, texts })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(kind: Kind, text: &str) -> Result<Value, String> {
        kind.read(text, &kind.empty())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn each_kind_has_its_own_error() {
        for (kind, text, error) in [
            (Kind::Bool, "maybe", "parse error"),
            (Kind::Unsigned("uint"), "x", "parse error"),
            (Kind::Unsigned("uint"), "-1", "parse error"),
            (
                Kind::Signed("int64"),
                "99999999999999999999",
                "value out of range",
            ),
            (
                Kind::Unsigned32,
                "99999999999",
                "strconv.ParseUint: parsing \"99999999999\": value out of range",
            ),
            (
                Kind::Unsigned32,
                "x",
                "strconv.ParseUint: parsing \"x\": invalid syntax",
            ),
            (Kind::Duration, "5", "parse error"),
            (
                Kind::Urls(""),
                "foo",
                "URL scheme must be http, https, unix, or unixs: foo",
            ),
            (
                Kind::Urls("*"),
                "",
                "URL scheme must be http, https, unix, or unixs: ",
            ),
            (Kind::OneOf(&["new", "existing"]), "bogus", "invalid value"),
            (Kind::SomeOf(&["gone"]), "gone,foo", "invalid value \"foo\""),
        ] {
            assert_eq!(read(kind, text), Err(error.to_owned()), "{kind:?}");
        }
    }

    #[test]
    fn urls_are_sorted_and_deduplicated() {
        let Ok(Value::Urls(set)) = read(Kind::Urls(""), "http://b:1,http://a:1,http://b:1") else {
            panic!()
        };
        assert_eq!(
            set.urls.iter().map(Url::as_str).collect::<Vec<_>>(),
            ["http://a:1", "http://b:1"]
        );
    }

    #[test]
    fn the_text_for_no_url_keeps_the_urls() {
        let kind = Kind::Urls("");
        let current = read(kind, "http://a:1").expect("URLs");
        let Ok(Value::Urls(set)) = kind.read("", &current) else {
            panic!()
        };
        assert_eq!(set.urls.len(), 1);
        let star = Kind::Urls("*").read("*", &Kind::Urls("*").empty());
        let Ok(Value::Urls(set)) = star else { panic!() };
        assert!(set.urls.is_empty() && set.texts.contains("*"));
    }

    #[test]
    fn gates_add_up_and_lists_are_replaced() {
        let first = read(Kind::Gates, "LeaseCheckpoint=true").expect("gates");
        let Ok(Value::Gates(gates)) = Kind::Gates.read("CompactHashCheck=true", &first) else {
            panic!()
        };
        assert!(gates.enabled("LeaseCheckpoint") && gates.enabled("CompactHashCheck"));
        let first = read(Kind::List, "b,a").expect("a list");
        assert_eq!(
            Kind::List.read("c", &first),
            Ok(Value::List(vec!["c".to_owned()]))
        );
    }
}
