//! The versions that a member reports to clients and to other members, and the output of the
//! commands that print them.

/// The version of etcd with which MetaStore is compatible. A member reports it wherever etcd
/// reports its own version, because clients parse it.
pub const ETCD: &str = "3.7.5";

/// MetaStore's own version.
pub const METASTORE: &str = env!("CARGO_PKG_VERSION");

/// Returns the output of `etcdutl version`.
pub fn etcdutl_text() -> String {
    let api = ETCD.rsplit_once('.').map_or(ETCD, |(api, _)| api);
    format!("etcdutl version: {ETCD}\nAPI version: {api}\n")
}

/// Returns the output of `--version`, whose lines have the format of etcd's.
pub fn text() -> String {
    let platform = platform();
    format!("etcd Version: {ETCD}\nMetaStore Version: {METASTORE}\nOS/Arch: {platform}\n")
}

/// Returns the operating system and the architecture, by their names in Go.
pub fn platform() -> String {
    let architecture = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    format!("{}/{architecture}", std::env::consts::OS)
}
