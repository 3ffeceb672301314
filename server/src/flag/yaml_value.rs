//! Reads the configuration file into a tree of YAML values, from which the module `file` takes the
//! flags. The values are interpreted as etcd's YAML library does when it converts them to JSON.
//!
//! The last of several equal keys wins, except for the keys of flags with limits, such as
//! `prefix-quota-bytes`, whose values add up. Words such as `yes` and `off`, which only YAML 1.1
//! accepts as booleans, count as booleans if a boolean is expected.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;

use super::value::Kind;
use super::{number, table};
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

pub(super) type Map = BTreeMap<String, YamlValue>;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum YamlValue {
    Null,
    Bool(bool),
    Integer(i128),
    Float(f64),
    Text(String),
    Sequence(Vec<YamlValue>),
    Map(Map),
    /// The values of all occurrences of a key of [`Kind::Limits`].
    Repeated(Vec<YamlValue>),
}

impl YamlValue {
    /// Reads a document. Aliases are replaced by what they stand for. The number of values and the
    /// length of all texts together are limited to `max_size`, so that a short document with many
    /// aliases does not exhaust the memory.
    pub(super) fn read<'de, D: Deserializer<'de>>(
        document: D,
        max_size: usize,
    ) -> Result<Self, D::Error> {
        ValueReader(&Cell::new(max_size)).deserialize(document)
    }

    /// Returns the words with which Go's JSON decoder describes this value when it does not fit
    /// into a field of type `go_type`.
    pub(super) fn describe(&self, go_type: &str) -> String {
        let numeric =
            go_type.starts_with("int") || go_type.starts_with("uint") || go_type == "time.Duration";
        match self {
            Self::Null => "null".to_owned(),
            Self::Bool(_) => "bool".to_owned(),
            Self::Integer(value) if numeric => format!("number {value}"),
            Self::Float(value) if numeric => format!("number {}", float_text(*value)),
            Self::Integer(_) | Self::Float(_) => "number".to_owned(),
            Self::Text(_) => "string".to_owned(),
            Self::Sequence(_) | Self::Repeated(_) => "array".to_owned(),
            Self::Map(_) => "object".to_owned(),
        }
    }

    /// Returns the value as a whole number, also if it is written as `1e3` or `1.0`, or with the
    /// underscores of YAML 1.1.
    pub(super) fn integer(&self) -> Option<i128> {
        match self {
            Self::Text(text) if text.contains('_') => {
                let digits = text.replace('_', "");
                number::parse_signed(&digits).ok().map(i128::from)
            }
            Self::Integer(value) => Some(*value),
            Self::Float(value) if value.fract() == 0.0 && value.abs() < 1e21 => {
                Some(*value as i128)
            }
            _ => None,
        }
    }

    /// Returns the value as a boolean, also if it is one of the words of YAML 1.1.
    pub(super) fn boolean(&self) -> Option<bool> {
        match self {
            Self::Bool(value) => Some(*value),
            Self::Text(text) => match text.as_str() {
                "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" => Some(true),
                "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" => Some(false),
                _ => None,
            },
            _ => None,
        }
    }
}

/// Formats a float as Go's JSON encoder does.
fn float_text(value: f64) -> String {
    if value != 0.0 && (value.abs() < 1e-6 || value.abs() >= 1e21) {
        let text = format!("{value:e}");
        return match text.split_once('e') {
            Some((digits, exponent)) if !exponent.starts_with('-') => {
                format!("{digits}e+{exponent}")
            }
            _ => text,
        };
    }
    value.to_string()
}

/// Reads one value. The cell holds the size that the rest of the document may still have.
#[derive(Clone, Copy)]
struct ValueReader<'s>(&'s Cell<usize>);

impl ValueReader<'_> {
    /// Subtracts a value, whose text has `length` bytes, from the remaining size, and returns the
    /// value. Fails if the document has become too large.
    fn count<E: Error>(self, length: usize, value: YamlValue) -> Result<YamlValue, E> {
        let remaining = self.0.get().checked_sub(length + 1);
        let excessive = || E::custom("document contains excessive aliasing");
        self.0.set(remaining.ok_or_else(excessive)?);
        Ok(value)
    }
}

impl<'de> DeserializeSeed<'de> for ValueReader<'_> {
    type Value = YamlValue;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<YamlValue, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ValueReader<'_> {
    type Value = YamlValue;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a YAML value")
    }

    fn visit_unit<E: Error>(self) -> Result<YamlValue, E> {
        self.count(0, YamlValue::Null)
    }

    fn visit_none<E: Error>(self) -> Result<YamlValue, E> {
        self.count(0, YamlValue::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<YamlValue, D::Error> {
        self.deserialize(deserializer)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<YamlValue, E> {
        self.count(0, YamlValue::Bool(value))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<YamlValue, E> {
        self.count(0, YamlValue::Integer(value.into()))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<YamlValue, E> {
        self.count(0, YamlValue::Integer(value.into()))
    }

    // Go's YAML library converts a number with more than 64 bits to a float.
    fn visit_i128<E: Error>(self, value: i128) -> Result<YamlValue, E> {
        self.count(0, YamlValue::Float(value as f64))
    }

    fn visit_u128<E: Error>(self, value: u128) -> Result<YamlValue, E> {
        self.count(0, YamlValue::Float(value as f64))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<YamlValue, E> {
        self.count(0, YamlValue::Float(value))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<YamlValue, E> {
        self.count(value.len(), YamlValue::Text(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<YamlValue, A::Error> {
        let mut nodes = Vec::new();
        while let Some(node) = sequence.next_element_seed(self)? {
            nodes.push(node);
        }
        self.count(0, YamlValue::Sequence(nodes))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<YamlValue, A::Error> {
        let mut nodes = BTreeMap::new();
        while let Some((key, node)) = map.next_entry_seed(self, self)? {
            let key = match key {
                YamlValue::Text(text) => text,
                YamlValue::Bool(value) => value.to_string(),
                YamlValue::Integer(value) => value.to_string(),
                YamlValue::Sequence(_) | YamlValue::Map(_) => {
                    return Err(A::Error::custom("invalid map key"));
                }
                other => format!("{other:?}"),
            };
            insert(&mut nodes, key, node);
        }
        self.count(0, YamlValue::Map(nodes))
    }
}

/// Adds an entry to a map. It replaces an earlier entry of the same key, unless the key is that of
/// a flag for limits.
fn insert(nodes: &mut Map, key: String, node: YamlValue) {
    let name = key.to_ascii_lowercase();
    let has_limits = table::position(&name).is_some_and(|at| table::FLAGS[at].kind == Kind::Limits);
    if !has_limits {
        nodes.insert(key, node);
    } else if let Some(YamlValue::Repeated(earlier)) = nodes.get_mut(&name) {
        earlier.push(node);
    } else {
        nodes.insert(name, YamlValue::Repeated(vec![node]));
    }
}
