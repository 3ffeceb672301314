//! etcd's flags: one table, Go's command line, the environment and the configuration file.
//!
//! Guarantees that what etcd 3.7 accepts is accepted, and that what it rejects is rejected with its
//! message and exit code, except for the flags of [`experimental`]. Everything about a flag (name,
//! kind, default, effect) is defined once, in [`table::FLAGS`]. Usage, environment, file and
//! documentation are derived from it. `config` interprets the combination of values.

pub mod command_line;
pub mod environment;
pub mod experimental;
pub mod feature_gates;
pub mod file;
#[cfg(test)]
mod flag_tests;
pub mod hint;
pub mod limits;
pub mod number;
pub mod redaction;
pub mod table;
pub mod usage;
pub mod value;
pub mod values;
mod yaml_value;

use value::Kind;

#[derive(Clone, Copy, Debug)]
pub struct Flag {
    /// Its name without dashes.
    pub name: &'static str,
    /// Its heading in usage and documentation.
    pub section: Section,
    pub kind: Kind,
    /// The default, as a user would type it.
    pub default: &'static str,
    /// Its purpose in one English sentence.
    pub doc: &'static str,
    pub effect: Effect,
    pub file: FileKey,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// As documented by etcd.
    Effective,
    /// Accepted without effect, for this reason. One warning names all such flags that were set.
    NoEffect(&'static str),
}

/// A heading of the usage text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Section {
    Member,
    MetaStore,
    Clustering,
    Security,
    Auth,
    Monitoring,
    Logging,
    Tracing,
    Features,
    Unsafe,
    /// Accepted for compatibility with old command lines, never shown.
    Ignored,
}

/// The key of a flag in the configuration file (`server/embed/config.go`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKey {
    None,
    /// A field of etcd's `Config`, under the flag's name.
    Config,
    /// A field of etcd's `configJSON`, under the flag's name.
    ConfigJson,
    /// A field of `client-transport-security`.
    ClientSecurity(&'static str),
    /// A field of `peer-transport-security`.
    PeerSecurity(&'static str),
    /// A field of `socket-options`.
    SocketOptions(&'static str),
    /// The token of `discovery-config`, or a field of its `client`.
    Discovery(&'static str),
}

impl Flag {
    /// Returns the environment variable that sets it: `ETCD_` and the name in capitals.
    pub fn environment_variable(&self) -> String {
        format!("ETCD_{}", self.name.to_ascii_uppercase().replace('-', "_"))
    }
}
