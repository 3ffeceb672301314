//! Output and exit codes of the binary. Expected messages are those of etcd 3.7.5 for the same arguments.

use std::ffi::OsStr;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::ffi::OsStrExt;
use std::process::{Command, Stdio};

use tempfile::TempDir;

struct Run {
    directory: TempDir,
    command: Command,
}

impl Run {
    /// Prepares a run in a new directory with an empty environment, without `HOME`.
    fn new(arguments: &[&str]) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let mut command = Command::new(env!("CARGO_BIN_EXE_metastore"));
        command
            .args(arguments)
            .env_clear()
            // Set when line coverage is measured.
            .envs(std::env::vars().filter(|(name, _)| name == "LLVM_PROFILE_FILE"))
            .current_dir(directory.path());
        Self { directory, command }
    }

    /// Prepares a run in a terminal of its own, by `script` of util-linux. All output is in `stdout`.
    fn on_terminal(arguments: &str) -> Self {
        let mut run = Self::new(&[]);
        let line = format!("exec \"$BINARY\" {arguments}");
        run.command = Command::new("script");
        run.command
            .args(["--quiet", "--return", "--command", &line, "/dev/null"])
            .env("SHELL", "/bin/sh")
            .env("BINARY", env!("CARGO_BIN_EXE_metastore"))
            .current_dir(run.directory.path());
        run
    }

    fn with_variable(mut self, name: &str, value: &str) -> Self {
        self.command.env(name, value);
        self
    }

    fn with_file(self, name: &str, text: &str) -> Self {
        fs::write(self.directory.path().join(name), text).expect("written");
        self
    }

    fn run(mut self) -> Outcome {
        let output = self.command.output().expect("the binary runs");
        let text = |bytes| String::from_utf8(bytes).expect("UTF-8");
        let files = fs::read_dir(self.directory.path()).expect("the directory");
        Outcome {
            code: output.status.code(),
            stdout: text(output.stdout),
            stderr: text(output.stderr),
            files_left: files.count(),
        }
    }
}

#[derive(Debug)]
struct Outcome {
    code: Option<i32>,
    stdout: String,
    stderr: String,
    files_left: usize,
}

impl Outcome {
    /// Returns the lines of the log.
    fn lines(&self) -> Vec<serde_json::Value> {
        self.stderr
            .lines()
            .map(|line| serde_json::from_str(line).unwrap_or_else(|_| panic!("{line}")))
            .collect()
    }

    /// Returns the logged reason why the configuration was rejected.
    fn rejection(&self) -> String {
        let mut lines = self.lines().into_iter();
        let line = lines.find(|line| line["msg"] == "failed to verify flags");
        let line = line.unwrap_or_else(|| panic!("{}", self.stderr));
        line["error"].as_str().expect("an error").to_owned()
    }
}

#[test]
fn the_version_is_printed_with_that_of_etcd() {
    for arguments in [
        &["--version"][..],
        &["version"],
        &["-version"],
        &["--version=true"],
        &["--name=a", "--version"],
    ] {
        let output = Run::new(arguments).run();
        assert_eq!(output.code, Some(0), "{arguments:?}");
        assert_eq!(output.stderr, "", "{arguments:?}");
        let mut lines = output.stdout.lines();
        assert!(
            lines.any(|line| line == "etcd Version: 3.7.5"),
            "{output:?}"
        );
        let own_version = format!("\nMetaStore Version: {}\n", env!("CARGO_PKG_VERSION"));
        assert!(output.stdout.contains(&own_version), "{output:?}");
    }
}

#[test]
fn help_goes_to_standard_output_and_exits_with_0() {
    for argument in ["--help", "-help", "-h", "--h"] {
        let output = Run::new(&[argument]).run();
        assert_eq!(output.code, Some(0), "{argument}");
        assert_eq!(output.stderr, "", "{argument}");
        assert!(output.stdout.starts_with("Usage:\n"), "{}", output.stdout);
        for text in ["\nCommands:\n", "\nMember:\n  --name 'default'\n"] {
            assert!(output.stdout.contains(text), "{}", output.stdout);
        }
    }
}

#[test]
fn an_invalid_command_line_exits_with_2() {
    for (arguments, first) in [
        (&["--foo"][..], "flag provided but not defined: -foo"),
        (
            &["--experimental-memory-mlock"],
            "flag provided but not defined: -experimental-memory-mlock",
        ),
        (&["--name"], "flag needs an argument: -name"),
        (
            &["--pre-vote=maybe"],
            "invalid boolean value \"maybe\" for -pre-vote: parse error",
        ),
        (
            &["--version", "--heartbeat-interval=x"],
            "invalid value \"x\" for flag -heartbeat-interval: parse error",
        ),
        (&["---x"], "bad flag syntax: ---x"),
    ] {
        let output = Run::new(arguments).run();
        assert_eq!(output.code, Some(2), "{arguments:?}");
        assert_eq!(output.stdout, "", "{arguments:?}");
        let mut lines = output.stderr.lines();
        assert_eq!(
            (lines.next(), lines.next()),
            (Some(first), Some("Usage:")),
            "{arguments:?}"
        );
    }
}

#[test]
fn an_invalid_configuration_is_logged_and_exits_with_1() {
    let listen = "--listen-client-urls=http://127.0.0.1:2379";
    let advertise = "--advertise-client-urls=http://127.0.0.1:2379";
    for (arguments, error) in [
        (&["foo"][..], "\"foo\" is not a valid flag"),
        (&["-"], "\"-\" is not a valid flag"),
        (&["--version", "foo"], "\"foo\" is not a valid flag"),
        (
            &[listen],
            "--advertise-client-urls is required when --listen-client-urls is set explicitly",
        ),
        (
            &["--logger=capnslog"],
            "--logger=capnslog is removed in v3.5",
        ),
        (
            &["--log-format=foo"],
            "unknown log format: foo, supported values json, console",
        ),
        (
            &["--log-outputs="],
            "open sink \"\": open : no such file or directory",
        ),
        (
            &["--listen-peer-urls=http://foo:22380"],
            "expected IP in URL for binding (http://foo:22380)",
        ),
        (
            &["--config-file=nope.yaml"],
            "open nope.yaml: no such file or directory",
        ),
        (
            &["--cipher-suites=foo", listen, advertise],
            "unexpected TLS cipher suite \"foo\"",
        ),
    ] {
        let output = Run::new(arguments).run();
        assert_eq!(output.code, Some(1), "{arguments:?}");
        assert_eq!(output.stdout, "", "{arguments:?}");
        assert_eq!(output.rejection(), error, "{arguments:?}");
        assert_eq!(output.files_left, 0, "{arguments:?}");
    }
}

#[test]
fn log_lines_have_the_format_of_etcd() {
    let output = Run::new(&["foo"]).run();
    let first = output.stderr.lines().next().expect("a line");
    assert!(
        first.starts_with("{\"level\":\"info\",\"ts\":\"20"),
        "{first}"
    );
    assert!(first.contains("\",\"caller\":\"server/main.rs:"), "{first}");
    assert!(
        first.contains("\",\"msg\":\"Running: \",\"args\":[\""),
        "{first}"
    );
    let line = &output.lines()[0];
    let time = line["ts"].as_str().expect("a time");
    assert_eq!((time.len(), &time[10..11], &time[26..]), (27, "T", "Z"));
    let console = Run::new(&["--log-format=console", "--name=", "--heartbeat-interval=0"]).run();
    assert!(
        console.stderr.contains("Z\twarn\tserver/main.rs:")
            && console.stderr.contains("\tfailed to verify flags\t{\"error\": \"--heartbeat-interval must be >0 (set to 0ms)\"}"),
        "{}",
        console.stderr
    );
}

#[test]
fn the_environment_sets_flags_and_a_conflict_prevents_the_start() {
    let invalid = Run::new(&[])
        .with_variable("ETCD_HEARTBEAT_INTERVAL", "x")
        .run();
    assert_eq!(invalid.code, Some(1));
    assert_eq!(
        invalid.rejection(),
        "invalid value \"x\" for ETCD_HEARTBEAT_INTERVAL: parse error"
    );
    let valid = Run::new(&[])
        .with_variable("ETCD_HEARTBEAT_INTERVAL", "0")
        .with_variable("ETCD_FOO", "1")
        .run();
    assert_eq!(
        valid.rejection(),
        "--heartbeat-interval must be >0 (set to 0ms)"
    );
    assert!(valid.lines().iter().any(|line| {
        line["level"] == "warn"
            && line["msg"] == "unrecognized environment variable"
            && line["environment-variable"] == "ETCD_FOO"
    }));
    let conflict = Run::new(&["--name=a"])
        .with_variable("ETCD_NAME", "b")
        .run();
    let last = conflict.lines().pop().expect("a line");
    assert_eq!(
        (conflict.code, &last["level"], &last["environment-variable"]),
        (Some(1), &"fatal".into(), &"ETCD_NAME".into())
    );
}

#[test]
fn a_configuration_file_overrides_flags_and_environment() {
    let output = Run::new(&["--config-file=c.yaml", "--heartbeat-interval=100"])
        .with_variable("ETCD_HEARTBEAT_INTERVAL", "200")
        .with_file("c.yaml", "heartbeat-interval: 0\n")
        .run();
    assert_eq!(
        output.rejection(),
        "--heartbeat-interval must be >0 (set to 0ms)"
    );
    let from_variable = Run::new(&[])
        .with_variable("ETCD_CONFIG_FILE", "c.yaml")
        .with_file("c.yaml", "election-timeout: 1\n")
        .run();
    assert_eq!(
        from_variable.rejection(),
        "--election-timeout[1ms] should be at least as 5 times as --heartbeat-interval[100ms]"
    );
    let url = Run::new(&["--config-file=c.yaml"])
        .with_file("c.yaml", "listen-peer-urls: foo\n")
        .run();
    assert_eq!(
        (url.code, url.stderr.as_str()),
        (
            Some(1),
            "unexpected error setting up listen-peer-urls: URL scheme must be http, https, unix, or unixs: foo\n"
        )
    );
}

#[test]
fn logs_are_written_to_the_configured_outputs() {
    let mut run = Run::new(&[
        "--log-outputs=a.log,stdout",
        "--log-level=warn",
        "--heartbeat-interval=0",
    ]);
    let output = run.command.output().expect("the binary runs");
    let file = fs::read_to_string(run.directory.path().join("a.log")).expect("the log");
    assert_eq!(
        (file.as_bytes(), output.stderr.as_slice()),
        (output.stdout.as_slice(), &b""[..])
    );
    assert!(
        file.contains("failed to verify flags") && !file.contains("\"level\":\"info\""),
        "{file}"
    );
}

#[test]
fn flags_without_effect_are_listed_in_one_warning() {
    let output = Run::new(&[
        "--max-wals=9",
        "--snapshot=1",
        "--feature-gates=StopGRPCServiceOnDefrag=true",
        "--heartbeat-interval=0",
    ])
    .with_variable("ETCD_BACKEND_BATCH_LIMIT", "5")
    .run();
    let lines = output.lines();
    let warnings: Vec<_> = lines
        .iter()
        .filter(|line| line["msg"] == "flags that have no effect in MetaStore were set")
        .collect();
    let [warnings] = warnings[..] else {
        panic!("{}", output.stderr)
    };
    let flags = warnings["flags"].to_string();
    for name in [
        "--max-wals: ",
        "--snapshot: ",
        "--backend-batch-limit: ",
        "StopGRPCServiceOnDefrag: ",
    ] {
        assert!(flags.contains(name), "{flags}");
    }
    assert!(!flags.contains("heartbeat"), "{flags}");
}

#[test]
fn the_log_file_is_rotated() {
    let files_after_start = |flags: &[&str]| {
        let mut arguments = vec!["--log-outputs=a.log", "--heartbeat-interval=0"];
        arguments.extend(flags);
        let full_log = "x".repeat(3 << 20);
        let output = Run::new(&arguments).with_file("a.log", &full_log).run();
        assert_eq!(output.code, Some(1), "{flags:?}: {output:?}");
        output.files_left
    };
    let small = "--log-rotation-config-json={\"maxsize\":1}";
    assert_eq!(files_after_start(&[small]), 1, "only with the flag");
    assert_eq!(files_after_start(&["--enable-log-rotation", small]), 2);
    let large = "--log-rotation-config-json={\"maxsize\":5}";
    assert_eq!(files_after_start(&["--enable-log-rotation", large]), 1);
}

#[test]
fn completion_scripts_contain_flags_and_commands() {
    for shell in ["bash", "zsh", "fish"] {
        let output = Run::new(&["completion", shell]).run();
        assert_eq!(output.code, Some(0), "{shell}");
        assert_eq!(output.stderr, "", "{shell}");
        for word in ["listen-client-urls", "storage-engine", "archive-changes"] {
            assert!(output.stdout.contains(word), "{shell}: {word}");
        }
    }
    assert_eq!(Run::new(&["completion", "nonsense"]).run().code, Some(1));
}

#[test]
fn a_grpc_proxy_with_invalid_flags_does_not_start() {
    for (flag, reason) in [
        ("--resolver-prefix=proxies", "invalid resolver-ttl 0"),
        (
            "--endpoints=m1",
            "URL address does not have the form \"host:port\"",
        ),
        (
            "--listen-addr=127.0.0.1",
            "URL address does not have the form",
        ),
        ("--no-such-flag", "--no-such-flag"),
    ] {
        let output = Run::new(&["grpc-proxy", "start", flag]).run();
        assert_eq!(output.code, Some(1), "{flag}: {}", output.stderr);
        assert!(output.stderr.contains(reason), "{flag}: {}", output.stderr);
    }
}

#[test]
fn a_port_in_use_prevents_the_start_without_leaving_files() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    for (used, free) in [("client", "peer"), ("peer", "client")] {
        let used = format!("--listen-{used}-urls=http://{address}");
        let free = format!("--listen-{free}-urls=http://127.0.0.1:0");
        let advertised = "--advertise-client-urls=http://127.0.0.1:1";
        let output = Run::new(&[used.as_str(), free.as_str(), advertised]).run();
        let reason = format!("listen tcp {address}: bind: address already in use");
        assert!(output.stderr.contains(&reason), "{}", output.stderr);
        assert_eq!((output.code, output.files_left), (Some(1), 0));
    }
}

#[test]
fn a_failed_restore_reports_the_reason_and_leaves_no_files() {
    let restore = |flags: &[&str]| {
        let arguments = ["snapshot", "restore", "a.db", "--storage-engine=memory"];
        Run::new(&[&arguments, flags].concat()).with_file("a.db", &"no database".repeat(2_000))
    };
    for (flags, code, reason) in [
        (&[][..], 1, "Error: a.db: no bbolt database"),
        (&["--skip-hash-check"], 1, "Error: a.db: no bbolt database"),
        (&["--bump-revision=5"], 128, "--mark-compacted required"),
        (&["--mark-compacted"], 128, "--mark-compacted required"),
        (&["--seen-revision=5"], 128, "--bump-revision"),
        (&["--name=x"], 1, "x"),
        (
            &["--initial-advertise-peer-urls="],
            1,
            "--initial-advertise-peer-urls is empty",
        ),
        (&["--no-such-flag"], 1, "--no-such-flag"),
        (&["b.db"], 128, "b.db"),
    ] {
        let output = restore(flags).run();
        assert_eq!(output.code, Some(code), "{flags:?}: {output:?}");
        assert!(output.stderr.contains(reason), "{flags:?}: {output:?}");
        assert_eq!(output.files_left, 1, "{flags:?}");
    }
}

#[test]
fn errors_about_a_file_have_its_name() {
    for (arguments, error) in [
        (
            &["snapshot", "status", "b.db"][..],
            "Error: open b.db: no such file or directory\n",
        ),
        (
            &["snapshot", "restore", "b.db"],
            "Error: open b.db: no such file or directory\n",
        ),
        (
            &["hashkv", "a.db"],
            "Error: a.db: the file is compressed: unpack it with `bzip2 -dc a.db > snapshot.db`\n",
        ),
    ] {
        let output = Run::new(arguments).with_file("a.db", "BZh91AY&SY").run();
        assert_eq!((output.code, output.stderr.as_str()), (Some(1), error));
    }
}

#[test]
fn the_name_of_a_file_controls_neither_the_terminal_nor_an_advised_command() {
    let name = "a b\x1b[2J.db";
    let output = Run::new(&["hashkv", name])
        .with_file(name, "BZh91AY&SY")
        .run();
    assert_eq!(
        output.stderr,
        "Error: a b\\u001b[2J.db: the file is compressed: unpack it with \
         `bzip2 -dc $'a b\\x1b[2J.db' > snapshot.db`\n"
    );

    let status = Run::new(&["snapshot", "status", "."])
        .with_file("a\nb\x1b.db", "")
        .with_file("a\nb\x1b.changes", "");
    let errors = status.run().stderr;
    assert!(errors.contains(r"backup a\u000ab\u001b is"), "{errors}");
    assert_eq!(errors.lines().count(), 1, "{errors}");

    let log = Run::new(&["--log-format=console", "--data-dir=\u{9b}", "x"]).run();
    assert!(log.stderr.contains(r"--data-dir=\u009b"), "{log:?}");
}

#[test]
fn no_message_repeats_the_password_of_an_endpoint() {
    let url = "https://root:hush/,hush@127.0.0.1:1";
    let plain = "root:hush@127.0.0.1:1";
    let listen = "--listen-peer-urls=http://127.0.0.1:0 --listen-client-urls=http://127.0.0.1:0 \
                  --advertise-client-urls=http://127.0.0.1:1";
    let lines = [
        format!("top --endpoints {url}"),
        format!("check --from {plain}"),
        format!("archive-changes --from {url} --after 1 --into a"),
        format!("gateway start --endpoints {url}"),
        format!("grpc-proxy start --listen-addr 127.0.0.1:0 --endpoints {plain}"),
        format!("--advertise-client-urls {url}"),
        format!("{listen} --initial-cluster default={url}"),
        format!("--discovery-token a --discovery-endpoints={plain}"),
    ];
    let mut runs = Vec::new();
    for line in &lines {
        runs.push(Run::new(&Vec::from_iter(line.split(' '))));
    }
    runs.push(Run::new(&["top"]).with_variable("ETCDCTL_ENDPOINTS", url));
    runs.push(Run::new(&[]).with_variable("ETCD_LISTEN_PEER_URLS", url));
    let file = format!("listen-peer-urls: {url}");
    runs.push(Run::new(&["--config-file=a"]).with_file("a", &file));

    for output in runs.into_iter().map(Run::run) {
        let text = format!("{output:?}");
        assert!(text.contains("must not contain a password"), "{text}");
        assert!(!text.contains("hush"), "{text}");
    }
}

#[test]
fn a_file_without_an_end_is_not_read_whole() {
    let tls = "--listen-client-urls=https://127.0.0.1:0 --advertise-client-urls=https://a:1 \
               --listen-peer-urls=http://127.0.0.1:0 --key-file=/dev/zero --cert-file=/dev/zero";
    let jwt = "--listen-client-urls=http://127.0.0.1:0 --advertise-client-urls=http://a:1 \
               --listen-peer-urls=http://127.0.0.1:0 \
               --auth-token=jwt,sign-method=HS256,priv-key=/dev/zero";
    for flags in [tls, jwt] {
        let output = Run::new(&Vec::from_iter(flags.split(' '))).run();
        let error = "/dev/zero: the file has more than 33554432 bytes";
        assert!(output.stderr.contains(error), "{output:?}");
    }
}

#[test]
fn help_lists_the_commands_and_explains_one() {
    for (arguments, text) in [
        (&["help"][..], "\nCommands:\n"),
        (
            &["help", "snapshot", "restore"],
            "Usage: metastore snapshot restore ",
        ),
        (
            &["help", "follow"],
            "Example:\n  metastore archive-changes ",
        ),
    ] {
        let output = Run::new(arguments).run();
        assert_eq!(output.code, Some(0), "{output:?}");
        assert!(output.stdout.contains(text), "{output:?}");
    }
    let output = Run::new(&["help", "snapshto"]).run();
    assert_eq!(output.code, Some(1));
    assert!(
        output.stderr.contains("`metastore snapshot`?"),
        "{output:?}"
    );
}

#[test]
fn a_terminal_gets_the_message_of_etcd_and_a_hint_in_plain_text() {
    for (arguments, code, start) in [
        (
            "snapshto",
            1,
            "Error: \"snapshto\" is not a valid flag\r\ndid you mean `metastore snapshot`?\r\n",
        ),
        (
            "--datadir=a",
            2,
            "flag provided but not defined: -datadir\r\ndid you mean --data-dir?\r\n",
        ),
        (
            "--log-level=all",
            1,
            "Error: unrecognized level: \"all\"\r\nexpected debug, ",
        ),
    ] {
        let output = Run::on_terminal(arguments).run();
        assert_eq!(output.code, Some(code), "{output:?}");
        assert!(output.stdout.starts_with(start), "{output:?}");
    }
}

#[test]
fn a_misnamed_variable_gets_a_warning_with_the_right_name() {
    let output = Run::new(&[])
        .with_variable("METASTORE_BACKUP_DIR", "a")
        .with_variable("METASTORE_SERVICE_HOST", "a")
        .with_variable("ETCD_DATADIR", "a")
        .with_variable("ETCD_AUTO_REPAIR", "yes")
        .run();
    let lines = output.lines();
    let hints = Vec::from_iter(lines.iter().filter_map(|line| line["hint"].as_str()));
    let expected = [
        "did you mean ETCD_BACKUP_DIR?",
        "did you mean ETCD_DATA_DIR?",
        "expected true or false",
    ];
    assert_eq!(hints, expected);
}

#[test]
fn a_start_says_where_it_is_ready_and_a_second_one_what_to_do() {
    let flags = |socket: &str| {
        format!(
            "--storage-engine=memory --listen-client-urls=unix://{socket}:1 \
             --advertise-client-urls=unix://{socket}:1 --listen-peer-urls=unix://{socket}:2"
        )
    };
    let mut first = Run::on_terminal(&flags("a"));
    let command = first.command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut terminal = command.spawn().expect("`script` runs");
    let mut screen = BufReader::new(terminal.stdout.take().expect("the output")).lines();
    let ready = screen
        .by_ref()
        .map_while(Result::ok)
        .find(|line| !line.starts_with('{'));

    let data_dir = first.directory.path().join("default.etcd");
    let mut second = Run::new(&Vec::from_iter(flags("b").split(' ')));
    second.command.arg("--data-dir").arg(&data_dir);
    let second = second.run();
    let mut keyboard = terminal.stdin.take().expect("the input");
    keyboard.write_all(b"\x03").expect("Ctrl-C is typed");
    screen.map_while(Result::ok).for_each(drop);
    terminal.wait().expect("the member stops");

    let expected =
        "MetaStore is ready at unix://a:1, with its data in default.etcd. Ctrl-C stops it.";
    assert_eq!(ready.as_deref(), Some(expected));
    assert_eq!(second.code, Some(1));
    assert!(!second.stderr.contains("salvage"), "{second:?}");
    let last = second.lines().pop().expect("a line");
    assert!(
        last["hint"].to_string().contains("stop the member"),
        "{last}"
    );
    assert_json_on_request(&data_dir);
}

/// Saves, restores and defragments a stopped member, under both names of the binary.
fn assert_json_on_request(data_dir: &std::path::Path) {
    let directory = data_dir.parent().expect("a parent");
    for name in ["metastore", "etcdutl"] {
        for (arguments, field) in [
            (
                format!("snapshot save --data-dir=default.etcd {name}.db"),
                "revision",
            ),
            (
                format!("snapshot restore {name}.db --storage-engine=memory --data-dir={name}"),
                "revision",
            ),
            (format!("defrag --data-dir={name}"), "bytesAfter"),
        ] {
            let mut run = Run::new(&Vec::from_iter(arguments.split(' ').chain(["-w", "json"])));
            std::os::unix::process::CommandExt::arg0(&mut run.command, name).current_dir(directory);
            let output = run.run();
            assert_eq!(output.code, Some(0), "{output:?}");
            if name == "etcdutl" {
                assert_eq!(output.stdout, "");
            } else {
                let report: serde_json::Value = serde_json::from_str(&output.stdout).expect("JSON");
                assert!(report[field].is_u64(), "{report}");
            }
        }
    }
}

#[test]
fn a_data_directory_whose_name_is_not_utf8_is_rejected() {
    let mut run = Run::new(&["--data-dir"]);
    run.command.arg(OsStr::from_bytes(b"caf\xe9"));

    let outcome = run.run();

    assert_eq!(outcome.code, Some(2));
    assert_eq!(outcome.stderr, "a flag or its value is not valid UTF-8\n");
    assert_eq!(outcome.files_left, 0);
}
