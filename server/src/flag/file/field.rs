//! Converts one field of the configuration file to the value of its flag. The parent module calls
//! this for each flag that the file sets. A field must have the type that etcd's Go struct has for
//! it, and the errors are those of Go's JSON decoder.

use super::super::value::{self, Kind, Value};
use super::super::yaml_value::YamlValue;
use super::super::{FileKey, Flag, limits};
use super::error::Error;
use super::yaml_path::{self, YamlPath};
use crate::duration::GoDuration;

/// A field of the file: the flag that it sets, its place in the file, and its value.
pub(super) struct Field<'a> {
    pub(super) flag: &'static Flag,
    pub(super) yaml_path: &'a YamlPath,
    pub(super) node: &'a YamlValue,
}

impl Field<'_> {
    /// Returns the flag's value, or `None` if the flag keeps its `current` value, for example
    /// because the field is an empty list of URLs.
    ///
    /// # Errors
    /// The field has another type, or its value is not allowed.
    pub(super) fn read(&self, current: &Value) -> Result<Option<Value>, Error> {
        let flag = self.flag;
        Ok(Some(match flag.kind {
            Kind::Bool => Value::Bool(self.node.boolean().ok_or_else(|| self.mismatch())?),
            // etcd validates `initial-cluster-state` later, together with the rest of the
            // configuration.
            Kind::OneOf(_) if flag.name != "initial-cluster-state" => {
                let text = self.text()?;
                flag.kind
                    .read(text, current)
                    .map_err(|error| self.invalid_value(text, error))?
            }
            Kind::Text | Kind::OneOf(_) => Value::Text(self.text()?.to_owned()),
            Kind::Signed(_) => Value::Signed(self.integer()?),
            Kind::Unsigned(_) => Value::Unsigned(self.integer()?),
            Kind::Bytes => match self.node {
                YamlValue::Text(text) if self.node.integer().is_none() => {
                    let bytes = flag.kind.read(text, current);
                    bytes.map_err(|error| self.invalid_value(text, error))?
                }
                _ => Value::Unsigned(self.integer()?),
            },
            Kind::Limits => {
                // The reader of the YAML has collected all occurrences of such a key in `Repeated`.
                let YamlValue::Repeated(nodes) = self.node else {
                    return Err(self.mismatch());
                };
                let lists = nodes.iter().map(|node| self.limits(node));
                Value::Limits(lists.collect::<Result<_, _>>()?)
            }
            Kind::Unsigned32 => Value::Unsigned(u64::from(self.integer::<u32>()?)),
            // The durations that etcd has too are integer nanoseconds. Only MetaStore's own can
            // have a unit.
            Kind::Duration => Value::Duration(GoDuration(self.integer()?)),
            Kind::TypedDuration => match self.node {
                YamlValue::Text(text) => {
                    let duration = flag.kind.read(text, current);
                    duration.map_err(|error| self.invalid_value(text, error))?
                }
                _ => Value::Duration(GoDuration(self.integer()?)),
            },
            Kind::List => Value::List(self.texts()?),
            Kind::SomeOf(_) => Value::List(self.text()?.split(',').map(str::to_owned).collect()),
            // In etcd's struct `configJSON`, a set is one string with commas, which the next arm
            // reads. Any other set is a YAML list.
            Kind::Set if flag.file != FileKey::ConfigJson => {
                Value::Set(self.texts()?.into_iter().collect())
            }
            Kind::Set | Kind::Urls(_) | Kind::Gates => {
                let text = self.text()?;
                if text.is_empty() {
                    return Ok(None);
                }
                flag.kind
                    .read(text, current)
                    .map_err(|error| self.invalid_value(text, error))?
            }
            Kind::Switch | Kind::Ignored => return Ok(None),
        }))
    }

    fn text(&self) -> Result<&str, Error> {
        match self.node {
            YamlValue::Text(text) => Ok(text),
            _ => Err(self.mismatch()),
        }
    }

    fn texts(&self) -> Result<Vec<String>, Error> {
        let YamlValue::Sequence(nodes) = self.node else {
            return Err(self.mismatch());
        };
        let text = |node: &YamlValue| match node {
            YamlValue::Text(text) => Ok(text.clone()),
            other => Err(self.mismatch_of(other, "string")),
        };
        nodes.iter().map(text).collect()
    }

    /// Returns the `prefix=limit` items of a node. The node can be a text as on the command line, a
    /// list, or a map from prefixes to limits.
    fn limits(&self, node: &YamlValue) -> Result<Vec<String>, Error> {
        let invalid = |text: &str| self.invalid_value(text, value::Error::Limits);
        let entry = |(prefix, limit): (&String, &YamlValue)| match (limit.integer(), limit) {
            (Some(number), _) => Ok(format!("{prefix}={number}")),
            (None, YamlValue::Text(size)) if !size.contains('=') => Ok(format!("{prefix}={size}")),
            _ => Err(invalid(prefix)),
        };
        let element = |node: &YamlValue| match node {
            YamlValue::Text(text) => Ok(limits::split_element(text)),
            other => self.limits(other),
        };

        match node {
            YamlValue::Null => Ok(Vec::new()),
            YamlValue::Text(text) => Ok(limits::split_value(text)),
            YamlValue::Map(map) => map.iter().map(entry).collect(),
            YamlValue::Sequence(nodes) => {
                let lists: Result<Vec<_>, _> = nodes.iter().map(element).collect();
                Ok(lists?.concat())
            }
            other => Err(invalid(&other.describe("int"))),
        }
    }

    fn integer<T: TryFrom<i128>>(&self) -> Result<T, Error> {
        let number = self.node.integer();
        number
            .and_then(|number| T::try_from(number).ok())
            .ok_or_else(|| self.mismatch())
    }

    /// Returns the error for a field whose value has another type than the flag needs.
    fn mismatch(&self) -> Error {
        self.mismatch_of(self.node, yaml_path::go_type(self.flag))
    }

    fn mismatch_of(&self, node: &YamlValue, go_type: &'static str) -> Error {
        Error::Type {
            actual: node.describe(go_type),
            yaml_path: format!("struct field {}", self.yaml_path.go),
            expected: go_type,
        }
    }

    /// Returns the error for a value that has the right type, but that the flag does not accept.
    fn invalid_value(&self, text: &str, error: value::Error) -> Error {
        match error {
            value::Error::Url(error) => Error::Url {
                key: self.flag.name,
                error,
            },
            value::Error::Gates(error) => Error::Gates(error),
            error => Error::Value {
                key: self.flag.name,
                value: text.to_owned(),
                error,
            },
        }
    }
}
