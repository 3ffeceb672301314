//! Holds the values of all flags. Each flag has its default until the command line, the environment
//! or the configuration file sets it. The module `config` then reads the values by the names of the
//! flags.
//!
//! [`Values`] records which flags were set, but not by which source. The callers decide which
//! source takes precedence.

use std::collections::BTreeSet;

use super::Flag;
use super::feature_gates::FeatureGates;
use super::table::{self, FLAGS};
use super::value::{Error, Kind, UrlSet, Value};
use crate::duration::GoDuration;

/// A value for every flag of the table.
#[derive(Clone, Debug)]
pub struct Values {
    /// The value of each flag, in the order of the table.
    values: Vec<Value>,
    /// Whether each flag was set, in the same order.
    set: Vec<bool>,
    replaced_lists: BTreeSet<&'static str>,
}

impl Default for Values {
    fn default() -> Self {
        let values = FLAGS.iter().map(default_of).collect();
        Self {
            values,
            set: vec![false; FLAGS.len()],
            replaced_lists: BTreeSet::new(),
        }
    }
}

fn default_of(flag: &Flag) -> Value {
    let empty = flag.kind.empty();
    let list = matches!(
        flag.kind,
        Kind::Urls(_) | Kind::List | Kind::Set | Kind::SomeOf(_) | Kind::Limits
    );
    if flag.kind == Kind::Ignored || (list && flag.default.is_empty()) {
        return empty;
    }
    flag.kind
        .read(flag.default, &empty)
        .unwrap_or_else(|error| panic!("the default of --{}: {error}", flag.name))
}

impl Values {
    /// Sets the flag at index `position` of the table from a string.
    ///
    /// # Errors
    /// The string is not a valid value of the flag's kind. Nothing has changed then.
    pub fn read(&mut self, position: usize, text: &str) -> Result<(), Error> {
        let value = FLAGS[position].kind.read(text, &self.values[position])?;
        let is_list = matches!(value, Value::List(_) | Value::Set(_));
        if is_list && self.set[position] && value != self.values[position] {
            self.replaced_lists.insert(FLAGS[position].name);
        }
        self.put(position, value);
        Ok(())
    }

    /// Sets the flag at index `position` of the table.
    pub fn put(&mut self, position: usize, value: Value) {
        self.values[position] = value;
        self.set[position] = true;
    }

    /// Returns whether the flag was set, even to its default.
    pub fn is_set(&self, name: &str) -> bool {
        self.set[flag_index(name)]
    }

    /// Returns the flags that were given with several lists, of which only the last one applies.
    pub fn replaced_lists(&self) -> impl Iterator<Item = &'static str> {
        self.replaced_lists.iter().copied()
    }

    /// Returns the flags that were set.
    pub fn set_flags(&self) -> impl Iterator<Item = &'static Flag> {
        FLAGS
            .iter()
            .zip(&self.set)
            .filter(|(_, set)| **set)
            .map(|(flag, _)| flag)
    }

    /// Returns the value of a flag.
    ///
    /// # Panics
    /// The flag does not exist. The accessors below also panic if it has another kind.
    pub fn get(&self, name: &str) -> &Value {
        &self.values[flag_index(name)]
    }

    pub fn bool(&self, name: &str) -> bool {
        match self.get(name) {
            Value::Bool(value) => *value,
            other => panic_wrong_kind(name, other),
        }
    }

    pub fn text(&self, name: &str) -> &str {
        match self.get(name) {
            Value::Text(value) => value,
            other => panic_wrong_kind(name, other),
        }
    }

    /// Returns the text of a flag, or none if that text is empty.
    pub fn some_text(&self, name: &str) -> Option<&str> {
        Some(self.text(name)).filter(|text| !text.is_empty())
    }

    pub fn signed(&self, name: &str) -> i64 {
        match self.get(name) {
            Value::Signed(value) => *value,
            other => panic_wrong_kind(name, other),
        }
    }

    pub fn unsigned(&self, name: &str) -> u64 {
        match self.get(name) {
            Value::Unsigned(value) => *value,
            other => panic_wrong_kind(name, other),
        }
    }

    pub fn duration(&self, name: &str) -> GoDuration {
        match self.get(name) {
            Value::Duration(value) => *value,
            other => panic_wrong_kind(name, other),
        }
    }

    pub fn urls(&self, name: &str) -> &UrlSet {
        match self.get(name) {
            Value::Urls(value) => value,
            other => panic_wrong_kind(name, other),
        }
    }

    pub fn list(&self, name: &str) -> &[String] {
        match self.get(name) {
            Value::List(value) => value,
            other => panic_wrong_kind(name, other),
        }
    }

    pub fn limits(&self, name: &str) -> &[Vec<String>] {
        match self.get(name) {
            Value::Limits(value) => value,
            other => panic_wrong_kind(name, other),
        }
    }

    pub fn texts(&self, name: &str) -> &BTreeSet<String> {
        match self.get(name) {
            Value::Set(value) => value,
            other => panic_wrong_kind(name, other),
        }
    }

    pub fn gates(&self, name: &str) -> &FeatureGates {
        match self.get(name) {
            Value::Gates(value) => value,
            other => panic_wrong_kind(name, other),
        }
    }
}

fn flag_index(name: &str) -> usize {
    table::position(name).unwrap_or_else(|| panic!("the table has no flag {name}"))
}

fn panic_wrong_kind(name: &str, value: &Value) -> ! {
    panic!("--{name} is read as the wrong kind; its value is {value:?}")
}
