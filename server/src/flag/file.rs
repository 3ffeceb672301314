//! Reads the values of the flags from `--config-file`, a YAML file with etcd's keys. If there is
//! such a file, the loader of the configuration ignores the other flags and the environment.
//!
//! This follows `configFromFile` in etcd's `server/embed/config.go`, which converts the YAML to
//! JSON and decodes that. So durations are integer nanoseconds, TLS has its own sections, keys are
//! case-insensitive, and a value of the wrong type causes the message of Go's JSON decoder. Unknown
//! keys are ignored, and MetaStore warns about them.

mod encoding;
mod error;
mod field;
mod suggestion;
mod yaml_path;

use std::path::Path;

pub use error::Error;

use error::MAX_BRACKETS;
use field::Field;
use yaml_path::Section;

use super::table::{self, FLAGS};
use super::value::Value;
use super::values::Values;
use super::yaml_value::{Map, YamlValue};
use crate::logging::DeferredEvent;

/// The keys that etcd knows but that belong to no flag. They have no effect here, and cause no
/// warning.
const KEYS_WITHOUT_FLAG: [&str; 3] = [
    "discovery-config.client.max-request-bytes",
    "discovery-config.client.max-recv-bytes",
    "client-transport-security.skip-client-san-verification",
];

/// The size of the file is limited because the parser needs up to four hundred times that size in
/// memory.
const MAX_FILE_BYTES: u64 = 1 << 20;
/// If the path of a section is longer than this, the warning about unknown keys names only the
/// section. No known section has such a path, and the warning would otherwise repeat it for each
/// key in the section.
const MAX_SECTION_PATH_BYTES: usize = 128;
/// The length up to which a warning lists the unknown keys.
const MAX_KEY_LIST_BYTES: usize = 4096;
/// How many times larger than the file a document may become when its aliases are replaced.
const MAX_EXPANSION_FACTOR: usize = 4;
/// A document may grow by this size in addition, so that a short one can use aliases too.
const EXPANSION_RESERVE: usize = 4 << 10;

/// Returns the values from the file at `path`; all other flags have their defaults. Warnings are
/// appended to `events`.
///
/// # Errors
/// The file cannot be read or is invalid. The error has etcd's message.
pub fn load(path: &Path, events: &mut Vec<DeferredEvent>) -> Result<Values, Error> {
    let bytes =
        metastore_files::read_limited(path, MAX_FILE_BYTES).map_err(|error| Error::Read {
            path: path.to_owned(),
            error,
        })?;
    parse(&bytes, events)
}

/// Does the work of [`load`] for the content of a file.
pub(crate) fn parse(bytes: &[u8], events: &mut Vec<DeferredEvent>) -> Result<Values, Error> {
    let root = root(bytes, events)?;
    for section in yaml_path::SECTIONS {
        check_section(&root, section)?;
    }

    // Go decodes the keys in this order and reports the first invalid one.
    let mut flags: Vec<_> = FLAGS
        .iter()
        .enumerate()
        .filter_map(|(position, flag)| Some((yaml_path::for_flag(flag)?, position, flag)))
        .collect();
    flags.sort_by(|(a, ..), (b, ..)| a.cmp(b));

    let mut values = Values::default();
    let mut first_error = None;
    for (yaml_path, position, flag) in &flags {
        let node = match yaml_path::node_at(&root, &yaml_path.path) {
            None | Some(YamlValue::Null) => continue,
            Some(node) => node,
        };

        let field = Field {
            flag,
            yaml_path,
            node,
        };
        match field.read(values.get(flag.name)) {
            Ok(Some(value)) => values.put(*position, value),
            Ok(None) => {}
            // Go checks all types before any value, so a wrong type takes precedence over
            // `first_error`.
            Err(error @ Error::Type { .. }) => {
                if let Some(line) = suggestion::line(flag, &yaml_path.path, node) {
                    let event =
                        DeferredEvent::warn("a value in the configuration file has the wrong type");
                    events.push(
                        event
                            .with("key", yaml_path.path.as_str())
                            .with("write", line),
                    );
                }
                return Err(error);
            }
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }

    if let Some(error) = first_error {
        return Err(error);
    }
    set_fallbacks(&mut values);

    let is_known = |path: &String| {
        let same = |key: &str| key.eq_ignore_ascii_case(path);
        KEYS_WITHOUT_FLAG.iter().any(|key| same(key))
            || flags.iter().any(|(yaml_path, ..)| same(&yaml_path.path))
    };
    warn_of_keys(&root, is_known, events);
    Ok(values)
}

/// Adds a warning if the file sets nothing, and one that lists its unknown keys.
fn warn_of_keys(root: &Map, is_known: impl Fn(&String) -> bool, events: &mut Vec<DeferredEvent>) {
    let mut keys = Vec::new();
    collect_leaves("", root, &mut keys);
    if keys.is_empty() {
        events.push(DeferredEvent::warn(
            "the configuration file is empty or sets nothing; the member uses the default of every flag",
        ));
    }

    let unknown_keys: Vec<_> = keys.into_iter().filter(|path| !is_known(path)).collect();
    if !unknown_keys.is_empty() {
        events.push(
            DeferredEvent::warn(
                "ignoring keys of the configuration file that etcd does not know either",
            )
            .with("keys", list_keys(&unknown_keys)),
        );
    }
}

/// Returns the content of the first YAML document in the file. etcd ignores the other documents
/// too.
fn root(bytes: &[u8], events: &mut Vec<DeferredEvent>) -> Result<Map, Error> {
    let text = encoding::decode(bytes);
    if suggestion::is_environment_file(&text) {
        events.push(DeferredEvent::warn(
            "the configuration file sets environment variables: name it in EnvironmentFile= of a systemd unit instead",
        ));
    }
    if let Some(line) = suggestion::line_with_no_break_space(&text) {
        let message =
            "the configuration file contains a no-break space; write an ordinary space instead";
        events.push(DeferredEvent::warn(message).with("line", line));
    }

    let brackets = text.iter().filter(|byte| matches!(byte, b'[' | b'{'));
    if brackets.count() > MAX_BRACKETS {
        return Err(Error::TooManyBrackets);
    }

    let mut documents = serde_yaml::Deserializer::from_slice(&text);
    let Some(first) = documents.next() else {
        return Ok(Map::new());
    };
    let max_size = MAX_EXPANSION_FACTOR * text.len() + EXPANSION_RESERVE;
    let root = YamlValue::read(first, max_size).map_err(Error::Yaml)?;
    if documents.next().is_some() {
        events.push(DeferredEvent::warn(
            "the configuration file has several documents; only the first one is used",
        ));
    }

    match root {
        YamlValue::Null => Ok(Map::new()),
        YamlValue::Map(map) => Ok(map),
        other => Err(Error::Type {
            actual: other.describe(""),
            yaml_path: "value".to_owned(),
            expected: "embed.configYAML",
        }),
    }
}

/// Checks that a section is a map, if the file has it. As in etcd, a section may be empty, except
/// for `peer-transport-security`.
fn check_section(root: &Map, section: &Section) -> Result<(), Error> {
    match yaml_path::entry(root, section.key) {
        None | Some(YamlValue::Map(_)) => Ok(()),
        Some(YamlValue::Null) if section.key == yaml_path::PEER_SECURITY.key => {
            Err(Error::EmptySection)
        }
        Some(YamlValue::Null) => Ok(()),
        Some(other) => Err(Error::Type {
            actual: other.describe(section.go_type),
            yaml_path: format!("struct field configYAML.{}.{}", section.holder, section.key),
            expected: section.go_type,
        }),
    }
}

/// Replaces a zero or empty value of two flags by the value that etcd uses then.
fn set_fallbacks(values: &mut Values) {
    let position = |name| table::position(name).expect("the name is in the table");
    if values.unsigned("self-signed-cert-validity") == 0 {
        values.put(position("self-signed-cert-validity"), Value::Unsigned(1));
    }
    if values.text("initial-cluster-state").is_empty() {
        values.put(
            position("initial-cluster-state"),
            Value::Text("new".to_owned()),
        );
    }
}

/// Joins the keys for a log line, and cuts a long list off.
fn list_keys(keys: &[String]) -> String {
    let list = keys.join(",");
    if list.len() <= MAX_KEY_LIST_BYTES {
        return list;
    }
    let start = &list[..list.floor_char_boundary(MAX_KEY_LIST_BYTES)];
    format!("{start}… ({} in all)", keys.len())
}

/// Adds the path of each key with a value to `keys`, and descends into sections. Keys without a
/// value, which etcd's sample file has, are skipped.
fn collect_leaves(prefix: &str, map: &Map, keys: &mut Vec<String>) {
    for (key, node) in map {
        match node {
            YamlValue::Map(map) if prefix.len() + key.len() <= MAX_SECTION_PATH_BYTES => {
                collect_leaves(&format!("{prefix}{key}."), map, keys);
            }
            YamlValue::Null => {}
            _ => keys.push(format!("{prefix}{key}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<(Values, Vec<DeferredEvent>), String> {
        let mut events = Vec::new();
        let values =
            super::parse(text.as_bytes(), &mut events).map_err(|error| error.to_string())?;
        Ok((values, events))
    }

    fn error(text: &str) -> String {
        parse(text).expect_err(text)
    }

    fn values(text: &str) -> Values {
        parse(text).expect("a configuration file").0
    }

    #[test]
    fn keys_set_the_flags_of_their_names() {
        let values = values(
            "name: a\nheartbeat-interval: 50\npre-vote: no\nenable-pprof: on\ngrpc-keepalive-min-time: 7000000000\n\
             quota-backend-bytes: 1e3\nlog-outputs: [stdout]\nlisten-peer-urls: http://127.0.0.1:1,http://127.0.0.1:2\n\
             feature-gates: LeaseCheckpoint=true\nstorage-engine: memory\nsocket-options: {reuse-port: true}\n",
        );
        assert_eq!(
            (values.text("name"), values.unsigned("heartbeat-interval")),
            ("a", 50)
        );
        assert!(
            !values.bool("pre-vote")
                && values.bool("enable-pprof")
                && values.bool("socket-reuse-port")
        );
        assert_eq!(values.duration("grpc-keepalive-min-time").to_string(), "7s");
        assert_eq!(values.signed("quota-backend-bytes"), 1000);
        assert!(
            values.texts("log-outputs").contains("stdout")
                && values.texts("log-outputs").len() == 1
        );
        assert_eq!(values.urls("listen-peer-urls").urls.len(), 2);
        assert!(values.gates("feature-gates").enabled("LeaseCheckpoint"));
        assert_eq!(values.text("storage-engine"), "memory");
        assert!(values.is_set("name") && !values.is_set("data-dir"));
    }

    #[test]
    fn files_are_read_in_the_encodings_of_editors() {
        let text = "name: a\nquota-backend-bytes: 4_294_967_296\n";
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [
            [b"\xef\xbb\xbf", text.as_bytes()].concat(),
            [b"\xff\xfe", &utf16[..]].concat(),
            text.replace('\n', "\r\n").into_bytes(),
            format!("---\n{text}...\n").into_bytes(),
        ] {
            let values = super::parse(&bytes, &mut Vec::new()).expect("a configuration file");
            assert_eq!(values.text("name"), "a");
            assert_eq!(values.signed("quota-backend-bytes"), 1 << 32);
        }
    }

    #[test]
    fn only_the_first_document_is_used() {
        let (values, events) = parse("name: a\n---\nname: b\n").expect("a file");
        assert_eq!((values.text("name"), events.len()), ("a", 1));
    }

    #[test]
    fn a_value_of_the_wrong_type_is_reported_with_a_correct_line() {
        for (text, line) in [
            (
                "warning-apply-duration: 100ms",
                "warning-apply-duration: 100000000  # nanoseconds",
            ),
            ("heartbeat-interval: '50'", "heartbeat-interval: 50"),
            ("pre-vote: 'true'", "pre-vote: true"),
            ("name: 5", "name: \"5\""),
            ("log-outputs: stderr", "log-outputs: [\"stderr\"]"),
            ("cipher-suites: a, b", "cipher-suites: [\"a\", \"b\"]"),
            ("listen-peer-urls: [a, b]", "listen-peer-urls: \"a,b\""),
            (
                "client-transport-security: {cert-file: 1}",
                "cert-file: \"1\"",
            ),
        ] {
            let mut events = Vec::new();
            super::parse(text.as_bytes(), &mut events).expect_err("the wrong type");
            // The text of an event is JSON.
            let line = line.replace('"', "\\\"");
            let event = events.first().map(ToString::to_string);
            assert!(
                event.is_some_and(|event| event.contains(&line)),
                "{text}: {events:?}"
            );
        }
    }

    #[test]
    fn a_file_of_environment_variables_is_reported_as_such() {
        let text = b"## etcd(1) daemon options\nETCD_NAME=\"a\"\n#ETCD_CORS\nETCD_LISTEN_PEER_URLS=\"http://a:1\"\n";
        let mut events = Vec::new();
        super::parse(text, &mut events).expect_err("no YAML map");
        assert!(
            events[0].message().contains("EnvironmentFile="),
            "{events:?}"
        );
    }

    #[test]
    fn a_no_break_space_is_reported_with_its_line() {
        let mut events = Vec::new();
        let text = "# a\u{a0}member\nname:\u{a0}a\ndata-dir: b\n";
        super::parse(text.as_bytes(), &mut events).expect_err("no YAML map");
        let event = events[0].to_string();
        assert!(
            event.contains("no-break") && event.contains("\"line\":2"),
            "{event}"
        );
    }

    #[test]
    fn tls_options_are_read_from_their_sections() {
        let values = values(
            "client-transport-security:\n  cert-file: c\n  client-cert-auth: true\n  allowed-cn: [x, y]\n\
             peer-transport-security:\n  key-file: k\n  auto-tls: true\n  skip-client-san-verification: true\n",
        );
        assert_eq!(
            (values.text("cert-file"), values.text("peer-key-file")),
            ("c", "k")
        );
        assert!(values.bool("client-cert-auth") && values.bool("peer-auto-tls"));
        assert!(values.bool("peer-skip-client-san-verification") && !values.bool("auto-tls"));
        assert_eq!(values.list("client-cert-allowed-cn"), ["x", "y"]);
    }

    #[test]
    fn null_and_empty_leave_the_default() {
        let values = values(
            "name:\nlisten-peer-urls: ''\ncors:\ninitial-cluster-state: ''\nself-signed-cert-validity: 0\nclient-transport-security:\n",
        );
        assert_eq!(
            (values.text("name"), values.text("initial-cluster-state")),
            ("default", "new")
        );
        assert_eq!(
            values.urls("listen-peer-urls").urls[0].as_str(),
            "http://localhost:2380"
        );
        assert_eq!(values.unsigned("self-signed-cert-validity"), 1);
        assert_eq!(
            parse(" \n").expect("an empty file").0.text("name"),
            "default"
        );
    }

    #[test]
    fn case_does_not_matter_and_the_last_of_equal_keys_wins() {
        assert_eq!(values("Name: z\n").text("name"), "z");
        assert_eq!(values("name: a\nname: b\n").text("name"), "b");
        assert_eq!(values("{\"name\": \"json\"}").text("name"), "json");
    }

    #[test]
    fn unknown_keys_are_ignored_with_a_warning() {
        let (values, events) =
            parse("name: x\nbogus: 3\nclient-transport-security:\n  cert-files: a\nproxy:\n")
                .expect("a file");
        assert_eq!((values.text("name"), events.len()), ("x", 1));
        assert!(
            events[0]
                .to_string()
                .contains("bogus,client-transport-security.cert-files"),
            "{}",
            events[0]
        );
    }

    /// The messages of Go's JSON decoder in etcd 3.7.5 for the same files.
    #[rustfmt::skip]
    const MISMATCHES: &[(&str, &str)] = &[
        ("name: [1,2]", "array into Go struct field configYAML.Config.name of type string"),
        ("name: 5", "number into Go struct field configYAML.Config.name of type string"),
        ("name: true", "bool into Go struct field configYAML.Config.name of type string"),
        ("name: {a: b}", "object into Go struct field configYAML.Config.name of type string"),
        ("heartbeat-interval: 100ms", "string into Go struct field configYAML.Config.heartbeat-interval of type uint"),
        ("heartbeat-interval: -1", "number -1 into Go struct field configYAML.Config.heartbeat-interval of type uint"),
        ("heartbeat-interval: 1.5", "number 1.5 into Go struct field configYAML.Config.heartbeat-interval of type uint"),
        ("warning-apply-duration: 100ms", "string into Go struct field configYAML.Config.warning-apply-duration of type time.Duration"),
        ("max-concurrent-streams: 5000000000", "number 5000000000 into Go struct field configYAML.Config.max-concurrent-streams of type uint32"),
        ("quota-backend-bytes: 10000000000000000000000", "number 1e+22 into Go struct field configYAML.Config.quota-backend-bytes of type int64"),
        ("log-outputs: stderr", "string into Go struct field configYAML.Config.log-outputs of type []string"),
        ("cipher-suites: a", "string into Go struct field configYAML.Config.cipher-suites of type []string"),
        ("pre-vote: 'true'", "string into Go struct field configYAML.Config.pre-vote of type bool"),
        ("listen-metrics-urls: 3", "number into Go struct field configYAML.Config.listen-metrics-urls of type string"),
        ("feature-gates: {LeaseCheckpoint: true}", "object into Go struct field configYAML.configJSON.feature-gates of type string"),
        ("client-transport-security: {cert-file: [a]}", "array into Go struct field securityConfig.configJSON.client-transport-security.cert-file of type string"),
        ("peer-transport-security: {allowed-cn: a}", "string into Go struct field securityConfig.configJSON.peer-transport-security.allowed-cn of type []string"),
        ("peer-transport-security: foo", "string into Go struct field configYAML.configJSON.peer-transport-security of type embed.securityConfig"),
        ("socket-options: {reuse-port: 3}", "number into Go struct field SocketOpts.Config.socket-options.reuse-port of type bool"),
        ("discovery-config: {token: 3}", "number into Go struct field DiscoveryConfig.Config.discovery-config.token of type string"),
        ("discovery-config: {client: {endpoints: 3}}", "number into Go struct field ConfigSpec.Config.discovery-config.client.endpoints of type []string"),
        ("- a", "array into Go value of type embed.configYAML"),
        ("hello", "string into Go value of type embed.configYAML"),
        ("name: 4\nlisten-metrics-urls: 3", "number into Go struct field configYAML.Config.listen-metrics-urls of type string"),
        ("feature-gates: A=true\ninitial-cluster: 5", "number into Go struct field configYAML.Config.initial-cluster of type string"),
        ("log-outputs: [1]", "number into Go struct field configYAML.Config.log-outputs of type string"),
    ];

    #[test]
    fn a_value_of_the_wrong_type_is_rejected_with_the_error_of_go() {
        let prefix = "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal ";
        for (text, expected) in MISMATCHES {
            assert_eq!(error(text), format!("{prefix}{expected}"), "{text}");
        }
    }

    #[test]
    fn other_invalid_files_are_rejected_with_the_errors_of_etcd() {
        #[rustfmt::skip]
        let invalid_files = [
            ("feature-gates: Foo=true", "unrecognized feature gate: Foo"),
            ("listen-peer-urls: foo", "unexpected error setting up listen-peer-urls: URL scheme must be http, https, unix, or unixs: foo"),
            ("storage-engine: bbolt", "invalid value \"bbolt\" for storage-engine: invalid value"),
            ("peer-transport-security:", "invalid peer-transport-security"),
        ];
        for (text, expected) in invalid_files {
            assert_eq!(error(text), expected, "{text}");
        }
        assert!(error("a: [1").starts_with("error converting YAML to JSON: yaml: "));
        let load_error = |path: &str| {
            let result = load(Path::new(path), &mut Vec::new());
            result.expect_err(path).to_string()
        };
        assert_eq!(
            load_error("nope.yaml"),
            "open nope.yaml: no such file or directory"
        );
        assert_eq!(load_error("/"), "read /: is a directory");
        assert_eq!(
            load_error("/dev/zero"),
            "open /dev/zero: the file has more than 1048576 bytes"
        );
    }

    #[test]
    fn a_short_file_cannot_contain_a_large_document() {
        let keys = format!("{}a", "? ".repeat(20));
        let aliases = format!("a: &a {}\nb: [{}]", "x".repeat(1_000), "*a,".repeat(1_000));
        for (text, reason) in [
            (keys, "invalid map key"),
            ("[".repeat(200), "recursion limit exceeded"),
            ("{a: [']}', ".repeat(3_000), "opening brackets"),
            (aliases, "document contains excessive aliasing"),
        ] {
            let error = error(&text);
            assert!(error.contains(reason), "{error}");
        }
        let (values, _) = parse("a: &a b\nname: *a").expect("a file");
        assert_eq!(values.text("name"), "b");
    }

    #[test]
    fn the_sample_file_of_etcd_is_accepted() {
        let sample = "name: 'default'\ndata-dir:\nsnapshot-count: 10000\ndiscovery:\ndiscovery-fallback: 'proxy'\nproxy: 'off'\n\
            client-transport-security:\n  cert-file:\n  client-cert-auth: false\npeer-transport-security:\n  cert-file:\n  allowed-cn:\n\
            auto-compaction-retention: \"1\"\ncipher-suites: [\n  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,\n]\ntls-max-version: 'TLS1.3'\n";
        assert_eq!(values(sample).text("auto-compaction-retention"), "1");
    }

    #[test]
    fn only_the_sizes_that_etcd_lacks_have_units() {
        for size in ["2048", "2_048", "'0x800'", "2Ki"] {
            let values = values(&format!("value-cache-bytes: {size}"));
            assert_eq!(values.unsigned("value-cache-bytes"), 2048);
        }
        assert!(error("value-cache-bytes: 2x").contains("such as 512Mi"));
        assert!(error("quota-backend-bytes: 2Gi").contains("of type int64"));
    }

    #[test]
    fn a_section_with_a_long_name_is_one_unknown_key() {
        let name = "k".repeat(MAX_SECTION_PATH_BYTES + 1);
        let text = format!("{name}: {{ a: 1, b: 2 }}\nshort: {{ c: 3 }}");
        let root = root(text.as_bytes(), &mut Vec::new()).expect("valid");
        let mut keys = Vec::new();
        collect_leaves("", &root, &mut keys);
        assert_eq!(keys, [name.as_str(), "short.c"]);
    }

    #[test]
    fn a_long_list_of_unknown_keys_is_cut_off() {
        let list = list_keys(&vec!["键".repeat(100); 1_000]);
        assert!(list.len() < MAX_KEY_LIST_BYTES + 20);
        assert!(list.ends_with("键… (1000 in all)"), "{list}");
    }
}
