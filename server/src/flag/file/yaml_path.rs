//! Finds the key of a flag in the configuration file, and gives the names that etcd's Go structs
//! have for that key and its type. The parent module needs these names to report a value of the
//! wrong type with the same message as etcd.

use super::super::value::Kind;
use super::super::yaml_value::{Map, YamlValue};
use super::super::{FileKey, Flag};

/// A top-level key of the file whose value is a map of further keys.
pub(super) struct Section {
    pub(super) key: &'static str,
    pub(super) go_type: &'static str,
    /// The Go struct that has this section as a field.
    pub(super) holder: &'static str,
}

pub(super) const PEER_SECURITY: Section = Section {
    key: "peer-transport-security",
    go_type: "embed.securityConfig",
    holder: "configJSON",
};
const CLIENT_SECURITY: Section = Section {
    key: "client-transport-security",
    go_type: "embed.securityConfig",
    holder: "configJSON",
};
const SOCKET_OPTIONS: Section = Section {
    key: "socket-options",
    go_type: "transport.SocketOpts",
    holder: "Config",
};
const DISCOVERY: Section = Section {
    key: "discovery-config",
    go_type: "v3discovery.DiscoveryConfig",
    holder: "Config",
};

pub(super) const SECTIONS: [&Section; 4] = [
    &CLIENT_SECURITY,
    &DISCOVERY,
    &PEER_SECURITY,
    &SOCKET_OPTIONS,
];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct YamlPath {
    /// The keys that lead to the value, outermost first, joined by dots. No key contains a dot.
    pub(super) path: String,
    /// The same place as a message of Go's JSON decoder names it, with the structs and the keys.
    pub(super) go: String,
}

/// Returns the path of a flag, or `None` if the file cannot set the flag.
pub(super) fn for_flag(flag: &Flag) -> Option<YamlPath> {
    let (section, holder, key) = match flag.file {
        FileKey::None => return None,
        FileKey::Config => return Some(top_level("Config", flag.name)),
        FileKey::ConfigJson => return Some(top_level("configJSON", flag.name)),
        FileKey::ClientSecurity(key) => (&CLIENT_SECURITY, "securityConfig", key),
        FileKey::PeerSecurity(key) => (&PEER_SECURITY, "securityConfig", key),
        FileKey::SocketOptions(key) => (&SOCKET_OPTIONS, "SocketOpts", key),
        FileKey::Discovery(key) => {
            let holder = match key.rsplit_once('.').map(|(section, _)| section) {
                None => "DiscoveryConfig",
                Some("client.secure") => "SecureConfig",
                Some("client.auth") => "AuthConfig",
                Some(_) => "ConfigSpec",
            };
            (&DISCOVERY, holder, key)
        }
    };

    let path = format!("{}.{key}", section.key);
    let go = format!("{holder}.{}.{path}", section.holder);
    Some(YamlPath { path, go })
}

fn top_level(holder: &str, key: &str) -> YamlPath {
    YamlPath {
        path: key.to_owned(),
        go: format!("configYAML.{holder}.{key}"),
    }
}

/// Returns the value at a path of keys that are joined by dots.
pub(super) fn node_at<'a>(root: &'a Map, path: &str) -> Option<&'a YamlValue> {
    let Some((key, rest)) = path.split_once('.') else {
        return entry(root, path);
    };
    match entry(root, key)? {
        YamlValue::Map(map) => node_at(map, rest),
        _ => None,
    }
}

/// Returns the entry of `key`. An exact match is preferred; otherwise case is ignored.
pub(super) fn entry<'a>(map: &'a Map, key: &str) -> Option<&'a YamlValue> {
    map.get(key).or_else(|| {
        map.iter()
            .find(|(name, _)| name.eq_ignore_ascii_case(key))
            .map(|(_, node)| node)
    })
}

/// Returns the type of the flag's field in etcd's configuration.
pub(super) fn go_type(flag: &Flag) -> &'static str {
    match flag.kind {
        Kind::Bool | Kind::Switch => "bool",
        Kind::Text | Kind::OneOf(_) | Kind::Urls(_) | Kind::Gates | Kind::Ignored => "string",
        Kind::Signed(go_type) | Kind::Unsigned(go_type) => go_type,
        Kind::Unsigned32 => "uint32",
        Kind::Duration | Kind::TypedDuration => "time.Duration",
        Kind::Set if flag.file == FileKey::ConfigJson => "string",
        Kind::Bytes => "uint64",
        Kind::List | Kind::Set | Kind::Limits => "[]string",
        Kind::SomeOf(_) => "config.V2DeprecationEnum",
    }
}
