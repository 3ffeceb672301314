//! The table of all flags of a member: those of etcd 3.7 in the order of its help, and MetaStore's
//! own. The parsers of the command line, the environment and the file read it, and the help and the
//! documentation are generated from it.
//!
//! This is the only place to add a flag or to change its effect. The table follows `AddFlags` in
//! etcd's `server/embed/config.go` and `newConfig` in `server/etcdmain/config.go`.

use super::value::Kind;
use super::{Effect, FileKey, Flag, Section};

use Effect::{Effective, NoEffect};
use FileKey::{ClientSecurity, Config, ConfigJson, Discovery, PeerSecurity, SocketOptions};

const INT: Kind = Kind::Signed("int");
const INT64: Kind = Kind::Signed("int64");
const UINT: Kind = Kind::Unsigned("uint");
const UINT64: Kind = Kind::Unsigned("uint64");
const URLS: Kind = Kind::Urls("");

const NO_BBOLT: Effect = NoEffect("there is no bbolt file");
const RETAINED_BY_BYTES: Effect = NoEffect("--raft-log-retention-bytes limits the log instead");

/// The default of `--log-rotation-config-json`.
pub const DEFAULT_LOG_ROTATION: &str =
    r#"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#;

/// The values of `--v2-deprecation`.
const V2_STAGES: &[&str] = &[
    "write-only",
    "write-only-skip-check",
    "write-only-drop-data",
    "gone",
];

/// Creates a row of the table. The parameters are its columns.
const fn flag(
    section: Section,
    name: &'static str,
    kind: Kind,
    default: &'static str,
    file: FileKey,
    effect: Effect,
    doc: &'static str,
) -> Flag {
    Flag {
        name,
        section,
        kind,
        default,
        doc,
        effect,
        file,
    }
}

/// Creates a row for a flag that etcd has removed and still accepts.
const fn removed_flag(name: &'static str) -> Flag {
    flag(
        Section::Ignored,
        name,
        Kind::Ignored,
        "",
        FileKey::None,
        NoEffect("etcd ignores it too"),
        "",
    )
}

/// All flags, in the order in which the help lists them. The flags of `Section::Ignored` are not
/// listed. The three `experimental-` ones among them still have an effect, through the module
/// `experimental`.
#[rustfmt::skip]
pub const FLAGS: &[Flag] = {
    use Section::{
        Auth, Clustering, Features, Logging, Member, MetaStore, Monitoring, Security, Tracing, Unsafe,
    };
    &[
        flag(Member, "name", Kind::Text, "default", Config, Effective, "Human-readable name of this member."),
        flag(Member, "data-dir", Kind::Text, "", Config, Effective, "Data directory; ${name}.etcd in the current directory if empty."),
        flag(Member, "wal-dir", Kind::Text, "", Config, Effective, "Separate directory for the log; inside the data directory if empty."),
        flag(Member, "snapshot-count", UINT64, "10000", Config, RETAINED_BY_BYTES, "Committed entries after which etcd takes a snapshot."),
        flag(Member, "heartbeat-interval", UINT, "100", Config, Effective, "Milliseconds between two heartbeats of the leader."),
        flag(Member, "election-timeout", UINT, "1000", Config, Effective, "Milliseconds without a heartbeat after which a follower starts an election; at least five heartbeat intervals, at most 50000."),
        flag(Member, "initial-election-tick-advance", Kind::Bool, "true", Config, Effective, "After a start, begin an election as soon as a quorum is reachable and none of its members knows a leader, instead of after an election timeout."),
        flag(Member, "listen-peer-urls", URLS, "http://localhost:2380", ConfigJson, Effective, "URLs to listen on for other members."),
        flag(Member, "listen-client-urls", URLS, "http://localhost:2379", ConfigJson, Effective, "URLs to listen on for clients: gRPC, and HTTP unless --listen-client-http-urls is set."),
        flag(Member, "listen-client-http-urls", URLS, "", ConfigJson, Effective, "URLs to listen on for HTTP requests of clients; --listen-client-urls then serves gRPC only."),
        flag(Member, "max-snapshots", UINT, "5", Config, NoEffect("MetaStore keeps no snapshot files"), "Snapshot files that etcd keeps."),
        flag(Member, "max-wals", UINT, "5", Config, RETAINED_BY_BYTES, "Log files that etcd keeps."),
        flag(Member, "memory-mlock", Kind::Bool, "false", Config, Effective, "Lock all memory of the process, so that it is never swapped out."),
        flag(Member, "quota-backend-bytes", INT64, "0", Config, Effective, "Bytes of data above which the store recovers or raises the NOSPACE alarm; 0 means 2 GiB, less than 0 means no quota."),
        flag(Member, "backend-bbolt-freelist-type", Kind::Text, "", Config, NO_BBOLT, "Type of bbolt's free list."),
        flag(Member, "backend-batch-interval", Kind::Duration, "0s", Config, NO_BBOLT, "Maximum time before a transaction of bbolt is committed."),
        flag(Member, "backend-batch-limit", INT, "0", Config, NO_BBOLT, "Maximum number of operations before a transaction of bbolt is committed."),
        flag(Member, "max-txn-ops", UINT, "128", Config, Effective, "Maximum number of operations in one transaction."),
        flag(Member, "max-request-bytes", UINT, "1572864", Config, Effective, "Largest request of a client, in bytes."),
        flag(Member, "max-concurrent-streams", Kind::Unsigned32, "4294967295", Config, Effective, "Maximum number of concurrent streams on one connection of a client."),
        flag(Member, "grpc-keepalive-min-time", Kind::Duration, "5s", Config, NoEffect("every ping is answered, however short the interval"), "Shortest time between two pings of a client."),
        flag(Member, "grpc-keepalive-interval", Kind::Duration, "2h0m0s", Config, Effective, "Idle time of a connection after which the server sends a ping; 0 disables pings."),
        flag(Member, "grpc-keepalive-timeout", Kind::Duration, "20s", Config, Effective, "Time within which a ping of the server must be answered; 0 disables pings."),
        flag(Member, "socket-reuse-port", Kind::Bool, "false", SocketOptions("reuse-port"), Effective, "Set SO_REUSEPORT on listeners."),
        flag(Member, "socket-reuse-address", Kind::Bool, "false", SocketOptions("reuse-address"), NoEffect("every listener has it, so that a restart never waits for TIME_WAIT"), "Set SO_REUSEADDR on listeners."),
        flag(Member, "enable-grpc-gateway", Kind::Bool, "true", Config, Effective, "Serve JSON over HTTP under /v3."),
        flag(Member, "raft-read-timeout", Kind::Duration, "5s", FileKey::None, Effective, "Idle timeout of connections from other members; at least 5s."),
        flag(Member, "raft-write-timeout", Kind::Duration, "5s", FileKey::None, Effective, "Time after which a connection is closed if the other member does not read from it; at least 5s."),
        flag(Member, "feature-gates", Kind::Gates, "", ConfigJson, Effective, "Feature gates, as A=true,B=false."),
        //
        flag(MetaStore, "storage-engine", Kind::OneOf(&["rocksdb", "memory"]), "rocksdb", Config, Effective, "Where the state is kept: rocksdb, or memory (durable by the log and its snapshots). The engine of a data directory cannot be changed."),
        flag(MetaStore, "transparent-huge-pages", Kind::Bool, "false", Config, Effective, "Let the kernel's setting decide whether the member gets transparent huge pages, which need more memory."),
        flag(MetaStore, "value-cache-bytes", Kind::Bytes, "41943040", Config, Effective, "Size of the cache for the values of current keys, in bytes. If it is not set, it follows the memory limit."),
        flag(MetaStore, "engine-memory-bytes", Kind::Bytes, "67108864", Config, Effective, "Bytes of memory for RocksDB's write buffers and block cache together. If it is not set, it follows the memory limit."),
        flag(MetaStore, "response-memory-bytes", Kind::Bytes, "0", Config, Effective, "Bytes of memory for large responses that are not sent yet; 0 means a quarter of the memory limit, between 32 MiB and 1 GiB."),
        flag(MetaStore, "quota-recovery", Kind::OneOf(&["kubernetes", "always", "never"]), "kubernetes", Config, Effective, "For which stores a member compacts the oldest history at the quota, instead of raising the NOSPACE alarm: kubernetes, always or never."),
        flag(MetaStore, "group-depth", UINT64, "1", Config, Effective, "Number of path segments by which keys outside /registry/ are grouped. If it is set, metrics show these segments even while authentication is enabled."),
        flag(MetaStore, "group-quota-percent", UINT64, "50", Config, Effective, "Share of the quota for any one group of keys, in percent; 0 means none."),
        flag(MetaStore, "group-quota-enforce", Kind::Bool, "false", Config, Effective, "Reject writes that let a group exceed its share, instead of only logging a warning."),
        flag(MetaStore, "prefix-quota-bytes", Kind::Limits, "", Config, Effective, "Maximum bytes below key prefixes, such as /a/=1Gi,/b/=500M. It can be repeated."),
        flag(MetaStore, "prefix-quota-keys", Kind::Limits, "", Config, Effective, "Maximum number of keys below key prefixes, such as /a/=1000,/b/=50. It can be repeated."),
        flag(MetaStore, "raft-log-retention-bytes", Kind::Bytes, "1073741824", Config, Effective, "Bytes of the log that are retained for members that are behind; fewer if disk space is short."),
        flag(MetaStore, "auto-repair", Kind::Bool, "false", Config, Effective, "Replace this member by a new one if its files are damaged, rolled back or gone, and as the leader do so for the others. Set it on all members."),
        flag(MetaStore, "backup-dir", Kind::Text, "", Config, Effective, "Directory in which this member keeps snapshots and all changes between them. It may be a folder in the data directory."),
        flag(MetaStore, "backup-retention", Kind::TypedDuration, "72h0m0s", Config, Effective, "How far back the backups of --backup-dir reach, such as 36h or 7d; 0 means as far as their size allows."),
        flag(MetaStore, "backup-max-bytes", Kind::Bytes, "0", Config, Effective, "Size of the backups of --backup-dir; 0 means four times the quota, and at least 8 GiB."),
        flag(MetaStore, "backup-reserve-bytes", Kind::Bytes, "0", Config, Effective, "Disk space that the backups of --backup-dir leave free; 0 means 16 % of the disk, and at least 512 MiB."),
        flag(MetaStore, "force-new-cluster-bump-amount", UINT64, "1000000000", Config, Effective, "Number that --force-new-cluster adds to the revision if it removes voters; 0 keeps the revision and the history. If it is not set, it applies only to a store of Kubernetes."),
        flag(MetaStore, "client-cert-allowed-cn", Kind::List, "", ClientSecurity("allowed-cn"), Effective, "Common names, separated by commas, one of which a client's certificate must have. In etcd it exists in the configuration file only."),
        //
        flag(Clustering, "initial-advertise-peer-urls", URLS, "http://localhost:2380", ConfigJson, Effective, "URLs under which other members reach this one."),
        flag(Clustering, "initial-cluster", Kind::Text, "default=http://localhost:2380", Config, Effective, "Members of a new cluster, as name=url,name=url."),
        flag(Clustering, "initial-cluster-state", Kind::OneOf(&["new", "existing"]), "new", Config, Effective, "new for a new cluster, existing to join one; ignored if the member has data."),
        flag(Clustering, "initial-cluster-token", Kind::Text, "etcd-cluster", Config, Effective, "Token of the cluster: its id is made from it."),
        flag(Clustering, "advertise-client-urls", URLS, "http://localhost:2379", ConfigJson, Effective, "URLs under which clients reach this member."),
        flag(Clustering, "discovery-token", Kind::Text, "", Discovery("token"), Effective, "Discovery: token of the cluster, under which its members register."),
        flag(Clustering, "discovery-endpoints", Kind::Set, "", Discovery("client.endpoints"), Effective, "Discovery: client endpoints of the etcd or MetaStore cluster that is the registry."),
        flag(Clustering, "discovery-dial-timeout", Kind::Duration, "2s", Discovery("client.dial-timeout"), Effective, "Discovery: timeout for connecting and for authentication."),
        flag(Clustering, "discovery-request-timeout", Kind::Duration, "5s", Discovery("client.request-timeout"), Effective, "Discovery: timeout of a request, including its retries; after that the member waits for 2s to 256s before it tries again."),
        flag(Clustering, "discovery-keepalive-time", Kind::Duration, "2s", Discovery("client.keepalive-time"), Effective, "Discovery: idle time of a connection after which a ping is sent; at least 10s, as in etcd; 0 disables pings."),
        flag(Clustering, "discovery-keepalive-timeout", Kind::Duration, "6s", Discovery("client.keepalive-timeout"), Effective, "Discovery: time within which a ping must be answered."),
        flag(Clustering, "discovery-insecure-transport", Kind::Bool, "true", Discovery("client.secure.insecure-transport"), Effective, "Discovery: do not use TLS for endpoints without a scheme, unless another flag requires it."),
        flag(Clustering, "discovery-insecure-skip-tls-verify", Kind::Bool, "false", Discovery("client.secure.insecure-skip-tls-verify"), Effective, "Discovery: do not verify the server's certificate. For tests only."),
        flag(Clustering, "discovery-cert", Kind::Text, "", Discovery("client.secure.cert"), Effective, "Discovery: client certificate."),
        flag(Clustering, "discovery-key", Kind::Text, "", Discovery("client.secure.key"), Effective, "Discovery: key of that certificate."),
        flag(Clustering, "discovery-cacert", Kind::Text, "", Discovery("client.secure.cacert"), Effective, "Discovery: trusted CA certificates; those of the system if empty."),
        flag(Clustering, "discovery-user", Kind::Text, "", Discovery("client.auth.username"), Effective, "Discovery: user, or user:password."),
        flag(Clustering, "discovery-password", Kind::Text, "", Discovery("client.auth.password"), Effective, "Discovery: password. Prefer ETCD_DISCOVERY_PASSWORD, because other users can see the command line."),
        flag(Clustering, "discovery-fallback", Kind::OneOf(&["exit", "proxy"]), "exit", FileKey::None, NoEffect("as in etcd, exit is the only behaviour"), "What to do when discovery fails: exit."),
        flag(Clustering, "discovery-srv", Kind::Text, "", Config, Effective, "DNS domain whose SRV records name the members of a new cluster."),
        flag(Clustering, "discovery-srv-name", Kind::Text, "", Config, Effective, "Suffix of the services in those records: with blue they are _etcd-server-blue and _etcd-server-ssl-blue."),
        flag(Clustering, "strict-reconfig-check", Kind::Bool, "true", Config, Effective, "Reject membership changes that would cost the quorum."),
        flag(Clustering, "pre-vote", Kind::Bool, "true", Config, Effective, "Check before an election whether it can be won, so that a member that was disconnected does not disrupt the cluster when it returns."),
        flag(Clustering, "auto-compaction-retention", Kind::Text, "0", Config, Effective, "History that automatic compaction retains; 0 disables automatic compaction."),
        flag(Clustering, "auto-compaction-mode", Kind::Text, "periodic", Config, Effective, "periodic: the retention is a duration, in hours without a unit; revision: it is a number of revisions."),
        flag(Clustering, "v2-deprecation", Kind::SomeOf(V2_STAGES), "", Config, NoEffect("there is no v2 store"), "Deprecation stage of etcd's v2 store."),
        //
        flag(Security, "cert-file", Kind::Text, "", ClientSecurity("cert-file"), Effective, "Certificate of the client port, PEM; reloaded when the file changes."),
        flag(Security, "key-file", Kind::Text, "", ClientSecurity("key-file"), Effective, "Key of that certificate, PEM; reloaded when the file changes."),
        flag(Security, "client-cert-auth", Kind::Bool, "false", ClientSecurity("client-cert-auth"), Effective, "Require client certificates; if authentication is enabled, the common name of a certificate is its user."),
        flag(Security, "client-cert-file", Kind::Text, "", ClientSecurity("client-cert-file"), NoEffect("a member does not connect to itself"), "Certificate that the server presents when it connects to itself."),
        flag(Security, "client-key-file", Kind::Text, "", ClientSecurity("client-key-file"), NoEffect("a member does not connect to itself"), "Key of that certificate."),
        flag(Security, "client-crl-file", Kind::Text, "", FileKey::None, Effective, "Revoked certificates of clients, DER or PEM; reloaded when the file changes."),
        flag(Security, "client-cert-allowed-hostname", Kind::List, "", ClientSecurity("allowed-hostname"), Effective, "Host names or addresses, separated by commas, one of which a client's certificate must be valid for."),
        flag(Security, "trusted-ca-file", Kind::Text, "", ClientSecurity("trusted-ca-file"), Effective, "CA certificates for client certificates, PEM; makes client certificates mandatory; reloaded when the file changes."),
        flag(Security, "auto-tls", Kind::Bool, "false", ClientSecurity("auto-tls"), Effective, "Serve clients with a certificate that is generated at the first start."),
        flag(Security, "peer-cert-file", Kind::Text, "", PeerSecurity("cert-file"), Effective, "Certificate of the peer port, PEM; also presented to other members; reloaded when the file changes."),
        flag(Security, "peer-key-file", Kind::Text, "", PeerSecurity("key-file"), Effective, "Key of that certificate, PEM; reloaded when the file changes."),
        flag(Security, "peer-client-cert-auth", Kind::Bool, "false", PeerSecurity("client-cert-auth"), Effective, "Require certificates of other members."),
        flag(Security, "peer-client-cert-file", Kind::Text, "", PeerSecurity("client-cert-file"), Effective, "Certificate to present to other members instead of --peer-cert-file."),
        flag(Security, "peer-client-key-file", Kind::Text, "", PeerSecurity("client-key-file"), Effective, "Key of that certificate."),
        flag(Security, "peer-trusted-ca-file", Kind::Text, "", PeerSecurity("trusted-ca-file"), Effective, "CA certificates for the certificates of other members, PEM; makes these certificates mandatory; reloaded when the file changes."),
        flag(Security, "peer-cert-allowed-cn", Kind::List, "", PeerSecurity("allowed-cn"), Effective, "Common names, separated by commas, one of which another member's certificate must have."),
        flag(Security, "peer-cert-allowed-hostname", Kind::List, "", PeerSecurity("allowed-hostname"), Effective, "Host names or addresses, separated by commas, one of which another member's certificate must be valid for."),
        flag(Security, "peer-auto-tls", Kind::Bool, "false", PeerSecurity("auto-tls"), Effective, "Use TLS between members with certificates that are generated at the first start; members do not verify each other."),
        flag(Security, "self-signed-cert-validity", UINT, "1", Config, Effective, "Years for which the certificates of --auto-tls and --peer-auto-tls are valid."),
        flag(Security, "peer-crl-file", Kind::Text, "", FileKey::None, Effective, "Revoked certificates of members, DER or PEM; reloaded when the file changes."),
        flag(Security, "peer-skip-client-san-verification", Kind::Bool, "false", PeerSecurity("skip-client-san-verification"), Effective, "Do not compare the names in another member's certificate with the address it connects from."),
        flag(Security, "cipher-suites", Kind::List, "", Config, Effective, "TLS 1.2 cipher suites, separated by commas, by their names in Go; all secure ones if empty."),
        flag(Security, "tls-min-version", Kind::Text, "TLS1.2", Config, Effective, "Lowest version of TLS: TLS1.2 or TLS1.3."),
        flag(Security, "tls-max-version", Kind::Text, "", Config, Effective, "Highest version of TLS: TLS1.2 or TLS1.3; the highest supported one if empty."),
        flag(Security, "cors", Kind::Urls("*"), "*", ConfigJson, Effective, "Allowed CORS origins, separated by commas; * for all."),
        flag(Security, "host-whitelist", Kind::Set, "*", ConfigJson, Effective, "Accepted host names in HTTP requests without TLS, separated by commas; * for all."),
        //
        flag(Auth, "auth-token", Kind::Text, "simple", Config, Effective, "Type of tokens and its options: simple, or jwt,sign-method=...,pub-key=...,priv-key=...,ttl=...."),
        flag(Auth, "bcrypt-cost", UINT, "10", Config, Effective, "Cost of hashing a password, between 4 and 31."),
        flag(Auth, "auth-token-ttl", UINT, "300", Config, Effective, "Seconds after its last use for which a simple token is valid."),
        //
        flag(Monitoring, "enable-pprof", Kind::Bool, "false", Config, Effective, "Serve profiles of the process under /debug/pprof/, for go tool pprof."),
        flag(Monitoring, "metrics", Kind::Text, "basic", Config, Effective, "extensive adds histograms of gRPC's handling times."),
        flag(Monitoring, "listen-metrics-urls", URLS, "", Config, Effective, "URLs to listen on for /metrics and /health alone."),
        //
        flag(Logging, "logger", Kind::Text, "zap", Config, Effective, "Format of the log lines; zap is the only value."),
        flag(Logging, "log-outputs", Kind::Set, "default", Config, Effective, "Destinations of the log: default (stderr), stderr, stdout, systemd/journal, or paths of files, separated by commas."),
        flag(Logging, "log-level", Kind::Text, "info", Config, Effective, "Lowest level that is logged: debug, info, warn, error, panic or fatal."),
        flag(Logging, "log-format", Kind::Text, "json", Config, Effective, "json or console."),
        flag(Logging, "enable-log-rotation", Kind::Bool, "false", Config, Effective, "Rotate the log file; --log-outputs must have exactly one file."),
        flag(Logging, "log-rotation-config-json", Kind::Text, DEFAULT_LOG_ROTATION, Config, Effective, "Settings of the log rotation: maxsize in MB, maxage in days, maxbackups (0: no limit); compress (with gzip); localtime is always UTC here."),
        flag(Logging, "warning-unary-request-duration", Kind::Duration, "300ms", Config, Effective, "Unary requests that take longer are logged."),
        //
        flag(Tracing, "enable-distributed-tracing", Kind::Bool, "false", Config, Effective, "Send spans to an OpenTelemetry collector."),
        flag(Tracing, "distributed-tracing-address", Kind::Text, "localhost:4317", Config, Effective, "Address of the collector, for OTLP over gRPC without TLS."),
        flag(Tracing, "distributed-tracing-service-name", Kind::Text, "etcd", Config, Effective, "Name of the service in spans."),
        flag(Tracing, "distributed-tracing-instance-id", Kind::Text, "", Config, Effective, "Name of the instance in spans."),
        flag(Tracing, "distributed-tracing-sampling-rate", INT, "0", Config, Effective, "Number of traced calls in a million; calls that the client traces are always traced."),
        //
        flag(Features, "corrupt-check-time", Kind::Duration, "0s", Config, Effective, "Interval of checks that all members have the same data; 0 disables them."),
        flag(Features, "compact-hash-check-time", Kind::Duration, "1m0s", Config, Effective, "Interval of checks of the hashes at the last compaction, with the feature gate CompactHashCheck."),
        flag(Features, "compaction-batch-limit", INT, "0", Config, Effective, "Maximum number of revisions in one step of a compaction; 0 means 256."),
        flag(Features, "compaction-sleep-interval", Kind::Duration, "0s", Config, Effective, "Pause between two steps of compaction; 0 means 1ms."),
        flag(Features, "watch-progress-notify-interval", Kind::Duration, "0s", Config, Effective, "Interval of progress notifications for watches that request them; 0 means 10m."),
        flag(Features, "warning-apply-duration", Kind::Duration, "100ms", Config, Effective, "Reads and applied log entries that take longer are logged."),
        flag(Features, "bootstrap-defrag-threshold-megabytes", UINT, "0", Config, NO_BBOLT, "Megabytes that can be freed, above which etcd defragments at startup."),
        flag(Features, "max-learners", INT, "1", Config, Effective, "Maximum number of learners in the cluster."),
        flag(Features, "downgrade-check-time", Kind::Duration, "5s", Config, Effective, "Interval of checks whether all members run the target version of a downgrade; 0 disables them."),
        flag(Features, "snapshot-catchup-entries", UINT64, "5000", Config, RETAINED_BY_BYTES, "Entries that etcd retains for a member that is behind."),
        //
        flag(Unsafe, "force-new-cluster", Kind::Bool, "false", Config, Effective, "Create a cluster of one member from this member's data."),
        flag(Unsafe, "unsafe-no-fsync", Kind::Bool, "false", Config, Effective, "Never sync files. A power failure then loses data."),
        //
        flag(Member, "config-file", Kind::Text, "", FileKey::None, Effective, "YAML file with all settings; other flags and the environment are ignored."),
        flag(Member, "version", Kind::Switch, "false", FileKey::None, Effective, "Print the version and exit."),
        //
        flag(Section::Ignored, "experimental-initial-corrupt-check", Kind::Bool, "false", FileKey::None, Effective, ""),
        flag(Section::Ignored, "experimental-compact-hash-check-enabled", Kind::Bool, "false", FileKey::None, Effective, ""),
        flag(Section::Ignored, "experimental-watch-progress-notify-interval", Kind::Duration, "0s", FileKey::None, Effective, ""),
        //
        removed_flag("cluster-active-size"),
        removed_flag("cluster-remove-delay"),
        removed_flag("cluster-sync-interval"),
        removed_flag("config"),
        removed_flag("force"),
        removed_flag("max-result-buffer"),
        removed_flag("max-retry-attempts"),
        removed_flag("peer-heartbeat-interval"),
        removed_flag("peer-election-timeout"),
        removed_flag("retry-interval"),
        removed_flag("snapshot"),
        removed_flag("v"),
        removed_flag("vv"),
        removed_flag("test.coverprofile"),
        removed_flag("test.outputdir"),
    ]
};

/// Returns the index of a flag in [`FLAGS`].
pub fn position(name: &str) -> Option<usize> {
    FLAGS.iter().position(|flag| flag.name == name)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::flag::values::Values;

    #[test]
    fn names_are_unique_and_defaults_are_valid() {
        let mut names = BTreeSet::new();
        for flag in FLAGS {
            assert!(names.insert(flag.name), "{} is defined twice", flag.name);
        }
        // Panics at an invalid default.
        Values::default();
    }

    #[test]
    fn every_flag_of_etcd_is_here() {
        for name in include_str!("etcd_flags.txt").lines() {
            assert!(position(name).is_some(), "{name} is missing");
        }
    }
}
