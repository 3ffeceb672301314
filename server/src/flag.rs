//! The flags of a member, and the three ways to set them: the command line, the environment and the
//! configuration file. This module only reads the values. The module `config` interprets their
//! combination.
//!
//! It guarantees that what etcd 3.7 accepts is accepted, and that what etcd rejects is rejected
//! with the same message and exit code. The flags of [`experimental`] are the only exception.
//! Everything about a flag (name, kind, default, effect) is defined once, in [`table::FLAGS`]. The
//! help, the environment variables, the keys of the file and the documentation are derived from
//! that table.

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

/// One row of the table of flags.
#[derive(Clone, Copy, Debug)]
pub struct Flag {
    /// The name, without the leading dashes.
    pub name: &'static str,
    /// The heading under which the help and the documentation list the flag.
    pub section: Section,
    pub kind: Kind,
    /// The default, as a user would type it.
    pub default: &'static str,
    /// The description of the flag in the help and the documentation.
    pub doc: &'static str,
    pub effect: Effect,
    pub file: FileKey,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The flag has the documented effect.
    Effective,
    /// The flag is accepted but has no effect, for the given reason. One warning names all such
    /// flags that were set.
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
    /// These flags are accepted for compatibility with old command lines, and are never shown.
    /// Despite the name, those of the module `experimental` have an effect.
    Ignored,
}

/// The key of a flag in the configuration file. The variants name the Go structs of etcd's
/// `server/embed/config.go`, because the messages about a wrong type contain these names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKey {
    /// The file cannot set the flag.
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
    /// Returns the environment variable that sets the flag: `ETCD_` and the name in capitals.
    pub fn environment_variable(&self) -> String {
        format!("ETCD_{}", self.name.to_ascii_uppercase().replace('-', "_"))
    }
}
