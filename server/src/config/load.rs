//! Loads a [`Config`] from the arguments, the environment or the configuration file. `main` calls
//! this before it opens the log. The steps have the same order as in etcd's
//! `server/etcdmain/config.go`.

use std::path::Path;

use super::source::Source;
use super::{Config, ConfigError, build, check, warnings};
use crate::flag::command_line::CommandLine;
use crate::flag::values::Values;
use crate::flag::{environment, experimental, file};
use crate::logging::{DeferredEvent, LogOptions};

/// The reason why a configuration is invalid, with the options of the log in which to report it.
#[derive(Debug)]
pub struct LoadError {
    pub invalid: Box<ConfigError>,
    /// The log options of the flags, if they are valid; otherwise the defaults.
    pub log: LogOptions,
}

/// Loads and validates the configuration of the member and the options of its log. Warnings are
/// appended to `events`, because the log is not open yet.
///
/// # Errors
/// The error is the first reason to reject the configuration, in etcd's order of checks.
pub fn load(
    line: CommandLine,
    environment: &[(String, String)],
    events: &mut Vec<DeferredEvent>,
) -> Result<(Config, LogOptions), LoadError> {
    let without_log = |invalid| LoadError {
        invalid: Box::new(invalid),
        log: LogOptions::default(),
    };
    if let Some(first) = line.rest.first() {
        return Err(without_log(ConfigError::NotAFlag(first.clone())));
    }
    let (values, source) = collect_values(line.values, environment, events).map_err(without_log)?;
    if source == Source::CommandLine && values.text("discovery-fallback") == "proxy" {
        return Err(without_log(ConfigError::DiscoveryProxy));
    }

    let log = LogOptions::from_values(&values).map_err(|error| without_log(error.into()))?;
    let with_log = |invalid| LoadError {
        invalid: Box::new(invalid),
        log: log.clone(),
    };

    warnings::warn_ineffective_flags(&values, events);
    warnings::warn_replaced_lists(&values, events);
    warnings::warn_name_with_separator(&values, events);

    check::check(&values, source).map_err(with_log)?;
    let config = build::build(&values, source, events).map_err(with_log)?;
    warnings::warn_config(&config, events);
    Ok((config, log))
}

/// Collects the values of all flags: from the configuration file if there is one, otherwise from
/// arguments and environment.
fn collect_values(
    mut values: Values,
    environment: &[(String, String)],
    events: &mut Vec<DeferredEvent>,
) -> Result<(Values, Source), ConfigError> {
    environment::warn_of_misnamed(environment, events);

    let variable = environment
        .iter()
        .find(|(key, _)| key == "ETCD_CONFIG_FILE")
        .map(|(_, value)| value.as_str());
    if let Some(path) = variable {
        environment::warn_of_mistakes("ETCD_CONFIG_FILE", path, events);
    }

    let path = values
        .some_text("config-file")
        .or(variable.filter(|path| !path.is_empty()));
    if let Some(path) = path {
        warnings::warn_flags_beside_file(&values, environment, events);
        let values = file::load(Path::new(path), events)?;
        events.push(
            DeferredEvent::info(
                "loaded server configuration, other configuration command line flags and environment \
                 variables will be ignored if provided",
            )
            .with("path", path),
        );
        return Ok((values, Source::File));
    }

    environment::apply(&mut values, environment, events)?;
    experimental::apply(&mut values);
    Ok((values, Source::CommandLine))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::flag::table::FLAGS;
    use crate::flag::value::Kind;
    use crate::flag::{Effect, Flag, command_line};

    type Loaded = Result<(Config, LogOptions, Vec<DeferredEvent>), String>;

    fn load(arguments: &[&str]) -> Loaded {
        let line = command_line::parse(arguments).map_err(|error| error.to_string())?;
        let mut events = Vec::new();
        let (config, log) =
            super::load(line, &[], &mut events).map_err(|error| error.invalid.to_string())?;
        Ok((config, log, events))
    }

    fn load_file(text: &str) -> Loaded {
        let file = tempfile::NamedTempFile::new().expect("a file");
        fs::write(file.path(), text).expect("written");
        load(&["--config-file", file.path().to_str().expect("UTF-8")])
    }

    const ADVERTISE: &str = "--advertise-client-urls=http://127.0.0.1:2379";

    /// Messages of etcd 3.7.5 for the same arguments. The last ones occur when it opens its
    /// listeners.
    #[rustfmt::skip]
    const REJECTIONS: &[(&[&str], &str)] = &[
        (&["--listen-client-urls=http://foo.bar:2379", ADVERTISE], "expected IP in URL for binding (http://foo.bar:2379)"),
        (&["--listen-metrics-urls=http://foo:1"], "expected IP in URL for binding (http://foo:1)"),
        (&["--initial-advertise-peer-urls=http://:2380"], "--initial-advertise-peer-urls \"http://:2380\" must be \"host:port\" (unexpected empty host (http://:2380))"),
        (&["--advertise-client-urls=http://:2379"], "--advertise-client-urls \"http://:2379\" must be in the format \"host:port\", \"unix:/path/to/socket\" or \"unixs:/path/to/socket\" (unexpected empty host (http://:2379))"),
        (&["--initial-cluster=a=http://a:1", "--discovery-srv=foo"], "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \"discovery-endpoints\" or \"discovery-srv\""),
        (&["--discovery-srv=foo", "--discovery-endpoints=a", "--discovery-token=b"], "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \"discovery-endpoints\" or \"discovery-srv\""),
        (&["--discovery-token=x"], "both --discovery-token and --discovery-endpoints must be set"),
        (&["--discovery-token=x", "--discovery-endpoints=a,,b"], "--discovery-endpoints must not contain empty endpoints"),
        (&["--heartbeat-interval=0"], "--heartbeat-interval must be >0 (set to 0ms)"),
        (&["--election-timeout=0"], "--election-timeout must be >0 (set to 0ms)"),
        (&["--election-timeout=100"], "--election-timeout[100ms] should be at least as 5 times as --heartbeat-interval[100ms]"),
        (&["--election-timeout=100000", "--heartbeat-interval=1000"], "--election-timeout[100000ms] is too long, and should be set less than 50000ms"),
        (&["--listen-client-urls="], "--advertise-client-urls is required when --listen-client-urls is set explicitly"),
        (&["--auto-compaction-mode="], "undefined auto-compaction-mode"),
        (&["--auto-compaction-mode=foo"], "unknown auto-compaction-mode \"foo\""),
        (&["--enable-distributed-tracing", "--distributed-tracing-sampling-rate=-1"], "distributed tracing configurition is not valid: (tracing sampling rate must be positive)"),
        (&["--enable-distributed-tracing", "--distributed-tracing-sampling-rate=1000001"], "distributed tracing configurition is not valid: (tracing sampling rate must be less than 1000000)"),
        (&["--feature-gates=LeaseCheckpointPersist=true"], "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint"),
        (&["--compact-hash-check-time=0s"], "--compact-hash-check-time must be >0 (set to 0s)"),
        (&["--compact-hash-check-time=-1m"], "--compact-hash-check-time must be >0 (set to -1m0s)"),
        (&["--tls-min-version=foo"], "unexpected TLS version \"foo\" (must be one of: TLS1.2, TLS1.3)"),
        (&["--tls-max-version=TLS1.1"], "unexpected TLS version \"TLS1.1\" (must be one of: TLS1.2, TLS1.3)"),
        (&["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"], "min version (TLS1.3) is greater than max version (TLS1.2)"),
        (&["--tls-min-version=TLS1.3", "--cipher-suites=TLS_AES_128_GCM_SHA256"], "cipher suites cannot be configured when only TLS1.3 is enabled"),
        (&["--discovery-fallback=proxy"], "v2 proxy is deprecated, and --discovery-fallback can't be configured as \"proxy\""),
        (&["--cipher-suites=foo"], "unexpected TLS cipher suite \"foo\""),
        (&["--auto-tls", "--self-signed-cert-validity=0"], "selfSignedCertValidity is invalid,it should be greater than 0"),
        (&["--listen-peer-urls=https://127.0.0.1:22380"], "cannot listen on TLS for 127.0.0.1:22380: KeyFile and CertFile are not presented"),
        (&["--listen-client-urls=https://127.0.0.1:2379", ADVERTISE], "TLS key/cert (--cert-file, --key-file) must be provided for client url https://127.0.0.1:2379 with HTTPS scheme"),
        (&["--listen-client-http-urls=http://localhost:2379"], "cannot bind both --listen-client-urls and --listen-client-http-urls on the same url http://localhost:2379"),
        (&["--auto-compaction-retention=foo"], "error parsing CompactionRetention: time: invalid duration \"foo\""),
        (&["--listen-metrics-urls=https://127.0.0.1:1"], "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url"),
        (&["--auth-token=foo"], "auth: invalid auth options"),
    ];

    #[test]
    fn invalid_configurations_are_rejected_with_the_errors_of_etcd() {
        for (arguments, error) in REJECTIONS {
            assert_eq!(
                load(arguments).map(|_| ()),
                Err((*error).to_owned()),
                "{arguments:?}"
            );
        }
    }

    #[test]
    fn the_default_cluster_is_ignored_if_members_are_discovered() {
        let cluster = |arguments: &[&str]| {
            let (config, ..) = load(arguments).expect("a configuration");
            (config.cluster.initial, config.cluster.token)
        };
        let pair = |initial: &str, token: &str| (initial.to_owned(), token.to_owned());
        let token = "--initial-cluster-token=own";
        assert_eq!(cluster(&["--discovery-srv=x", token]), pair("", "own"));
        assert_eq!(cluster(&["--discovery-srv-name=x", token]), pair("", "own"));
        // Until the others are discovered, the cluster has only this member.
        let urls = "--initial-advertise-peer-urls=http://b:1,http://a:1";
        let registry = [
            "--name=m",
            urls,
            "--discovery-token=t",
            "--discovery-endpoints=x:1",
        ];
        let only_this_member = pair("m=http://a:1,m=http://b:1", "t");
        assert_eq!(cluster(&registry), only_this_member);
        let existing = [&registry[..], &["--initial-cluster-state=existing"]].concat();
        let (config, ..) = load(&existing).expect("a configuration");
        assert_eq!(
            config
                .members_of_new_cluster()
                .expect_err("rejected")
                .to_string(),
            "discovery URL should not be set when joining existing initial cluster"
        );
    }

    #[test]
    fn the_defaults_are_etcds() {
        let (config, _, events) = load(&[]).expect("a configuration");
        assert_eq!(config.name, "default");
        assert_eq!(config.data.location.directory, Path::new("default.etcd"));
        assert_eq!(config.cluster.initial, "default=http://localhost:2380");
        assert_eq!(config.limits.quota_backend_bytes, Some(2 << 30));
        assert_eq!(config.limits.max_request_bytes, 1_572_864);
        assert_eq!(config.raft.heartbeat.as_millis(), 100);
        assert_eq!(config.raft.election.as_millis(), 1000);
        assert_eq!(config.watch_progress_interval.as_secs(), 600);
        assert_eq!(config.compaction.auto, None);
        assert_eq!(config.compaction.batch_limit, None);
        assert_eq!(config.checks.compactions, None);
        assert!(config.client_tls == config.peer_tls && !config.client_tls.has_files());
        let messages: Vec<_> = events
            .iter()
            .map(|event| event.message().split(',').next().unwrap_or_default())
            .collect();
        assert_eq!(
            messages,
            [
                "'data-dir' was empty; using default",
                "it isn't recommended to use default name"
            ]
        );
    }

    #[test]
    fn a_name_is_enough_for_a_cluster_of_one_member() {
        let (config, ..) = load(&["--name=a"]).expect("a configuration");
        let members = config.members_of_new_cluster().expect("members");
        assert_eq!(members.keys().collect::<Vec<_>>(), ["a"]);
        assert_eq!(config.data.location.directory.to_str(), Some("a.etcd"));
    }

    #[test]
    fn an_empty_file_and_a_name_with_a_separator_cause_warnings() {
        let warns = |loaded: Loaded, cause: &str| {
            let (.., events) = loaded.expect("a configuration");
            events.iter().any(|event| event.message().contains(cause))
        };
        for text in ["", "\u{feff}\r\n", "# name: a\n", "---\n", "{}", "name:\n"] {
            assert!(warns(load_file(text), "sets nothing"), "{text:?}");
        }
        assert!(!warns(load_file("name: a"), "sets nothing"));
        assert!(warns(load_file("name: a,b"), "a comma"));
        assert!(warns(load(&["--name=a,b"]), "a comma"));
        assert!(warns(load(&["--name=a=b"]), "an equals sign"));
    }

    /// Messages of etcd 3.7.5.
    #[test]
    fn an_invalid_initial_cluster_is_rejected_with_the_error_of_etcd() {
        let peer = "--initial-advertise-peer-urls=http://127.0.0.1:22380";
        for (arguments, error) in [
            (
                &["--name=foo", "--initial-cluster=bar=http://127.0.0.1:22380"][..],
                "couldn't find local name \"foo\" in the initial cluster configuration",
            ),
            (
                &["--initial-cluster="],
                "couldn't find local name \"default\" in the initial cluster configuration",
            ),
            (
                &["--initial-cluster=foo"],
                "error setting up initial cluster: URL scheme must be http, https, unix, or unixs: ",
            ),
            (
                &[
                    peer,
                    "--initial-cluster=default=http://127.0.0.1:22380,b=http://127.0.0.1:22380",
                ],
                "initial cluster b=http://127.0.0.1:22380,default=http://127.0.0.1:22380 has duplicate url",
            ),
            (
                &[
                    peer,
                    "--initial-cluster-state=existing",
                    "--initial-cluster=default=http://a:1,b=http://a:1",
                ],
                "initial cluster b=http://a:1,default=http://a:1 has duplicate url",
            ),
        ] {
            let (config, ..) = load(arguments).expect("a configuration");
            let failure = config.members_of_new_cluster().expect_err("rejected");
            assert_eq!(failure.to_string(), error, "{arguments:?}");
        }
        // A joining member has already registered its URLs with the cluster.
        let (config, ..) = load(&[
            "--initial-cluster-state=existing",
            "--initial-cluster=default=http://a:1",
        ])
        .expect("a configuration");
        assert!(config.members_of_new_cluster().is_ok());
    }

    #[test]
    fn a_file_keeps_the_default_client_urls_and_is_validated() {
        let (config, ..) = load_file("name: a\nlisten-client-urls: http://127.0.0.1:22379\n")
            .expect("a configuration");
        assert_eq!(config.advertise.client[0].as_str(), "http://localhost:2379");
        let result = load_file("initial-cluster-state: bogus\n").map(|_| ());
        assert_eq!(result, Err("unexpected clusterState \"bogus\"".to_owned()));
        assert!(load_file("discovery-fallback: proxy\n").is_ok());
        let (config, ..) = load_file("discovery-config:\n  token: a\n  client: {endpoints: [b]}\n")
            .expect("a configuration");
        assert_eq!(config.cluster.token, "a");
    }

    /// Returns the other flags without which a flag has no effect.
    fn required_flags(name: &str) -> &'static [&'static str] {
        match name {
            "listen-client-urls" => &["--advertise-client-urls=http://localhost:2379"],
            "compact-hash-check-time" => &["--feature-gates=CompactHashCheck=true"],
            "auto-compaction-mode" => &["--auto-compaction-retention=7"],
            "enable-log-rotation" => &["--log-outputs=/a"],
            "log-rotation-config-json" => &["--log-outputs=/a", "--enable-log-rotation"],
            "discovery-srv" => &[],
            "discovery-srv-name" => &["--discovery-srv=a"],
            _ if name.starts_with("discovery-") => &[
                "--discovery-token=a",
                "--discovery-endpoints=a:1",
                "--discovery-user=a",
                "--discovery-password=a",
            ],
            "backup-retention" | "backup-max-bytes" | "backup-reserve-bytes" => {
                &["--backup-dir=backups"]
            }
            _ if name.starts_with("distributed-tracing-") => &["--enable-distributed-tracing"],
            _ => &[],
        }
    }

    /// Returns a valid value that differs from the default.
    fn other_value(flag: &Flag) -> &'static str {
        match (flag.name, flag.kind) {
            ("feature-gates", _) => "LeaseCheckpoint=true",
            ("heartbeat-interval", _) => "70",
            ("election-timeout", _) => "7000",
            ("auto-compaction-mode", _) => "revision",
            ("auto-compaction-retention", _) => "7",
            ("tls-min-version" | "tls-max-version", _) => "TLS1.3",
            ("cipher-suites", _) => "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
            ("auth-token", _) => "jwt,sign-method=HS256",
            ("metrics", _) => "extensive",
            ("prefix-quota-bytes" | "prefix-quota-keys", _) => "/a/=7",
            ("backup-max-bytes" | "backup-reserve-bytes", _) => "7Gi",
            ("log-level", _) => "debug",
            ("log-format", _) => "console",
            ("log-rotation-config-json", _) => "{\"maxsize\":7}",
            (_, Kind::Bool) if flag.default == "true" => "false",
            (_, Kind::Bool) => "true",
            (_, Kind::Signed(_) | Kind::Unsigned(_) | Kind::Unsigned32 | Kind::Bytes) => "7",
            (_, Kind::Duration | Kind::TypedDuration) => "7m",
            (_, Kind::Urls(_)) => "http://127.0.0.1:7",
            (_, Kind::OneOf(values)) => values[1],
            _ => "other",
        }
    }

    #[test]
    fn each_flag_with_an_effect_changes_the_configuration() {
        let effective = FLAGS.iter().filter(|flag| flag.effect == Effect::Effective);
        for flag in effective {
            // The process handles these flags itself, and `logger` has only one value.
            if ["config-file", "version", "logger"].contains(&flag.name) {
                continue;
            }
            let argument = format!("--{}={}", flag.name, other_value(flag));
            let required = required_flags(flag.name);
            let all = [required, &[&argument]].concat();
            let config_text = |arguments: &[&str]| {
                let (config, log, _) = load(arguments).expect(&argument);
                format!("{config:?} {log:?}")
            };
            assert_ne!(config_text(&all), config_text(required), "{argument}");
        }
    }

    #[test]
    fn a_value_that_does_not_apply_is_reported() {
        for (arguments, warning) in [
            (
                ["--config-file=/dev/null", "--prefix-quota-keys=/a/=1"],
                "set it in that file",
            ),
            (
                ["--client-cert-allowed-cn=a", "--client-cert-allowed-cn=b"],
                "only its last list",
            ),
            (
                ["--group-quota-enforce", "--group-quota-percent=0"],
                "no share",
            ),
            (
                ["--group-quota-enforce", "--quota-backend-bytes=-1"],
                "no share",
            ),
        ] {
            let warns =
                |arguments| format!("{:?}", load(arguments).expect("valid").2).contains(warning);
            assert!(
                warns(&arguments[..]) && !warns(&arguments[..1]),
                "{warning}"
            );
        }
    }
}
