//! Runs the binary in the same way as a pod.

// A panic is how a test fails.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

fn binary() -> Command {
    Command::new(env!("CARGO_BIN_EXE_metastore-volume"))
}

fn start(verb: &str, volume: &Path, file: &Path) -> Child {
    binary().arg(verb).args([volume, file]).spawn().unwrap()
}

/// Runs the init container of the pod `orders-1`; `halted` names the halted pod.
fn wait(halted: &str, volume: &Path, assigned: &Path) -> Child {
    let mut command = binary();
    command.env("POD_NAME", "orders-1").env("HALTED", halted);
    command.arg("wait").args([volume, assigned]);
    command.stderr(Stdio::piped()).spawn().unwrap()
}

fn first_line(child: &mut Child) -> String {
    let mut line = String::new();
    let stderr = child.stderr.as_mut().unwrap();
    BufReader::new(stderr).read_line(&mut line).unwrap();
    line
}

fn check_exits_on_sigterm(mut child: Child) {
    let pid = child.id().to_string();
    assert!(Command::new("kill").arg(pid).status().unwrap().success());
    assert_eq!(child.wait().unwrap().code(), Some(143));
}

fn look(volume: &Path) -> String {
    let report = tempfile::NamedTempFile::new().unwrap();
    let status = start("look", volume, report.path()).wait();
    assert!(status.unwrap().success());
    fs::read_to_string(report.path()).unwrap()
}

fn wait_for_success(child: &mut Child) {
    let started = Instant::now();
    while started.elapsed() < Duration::from_secs(60) {
        if let Some(status) = child.try_wait().unwrap() {
            assert!(status.success());
            return;
        }
        sleep(Duration::from_millis(20));
    }
    child.kill().unwrap();
    panic!("it still waits");
}

#[test]
fn a_blank_volume_keeps_its_id_until_it_is_wiped() {
    let volume = tempfile::tempdir().unwrap();
    let first = look(volume.path());
    assert!(
        first.starts_with("blank ") && first.len() == 22,
        "{first:?}"
    );
    assert_eq!(look(volume.path()), first);
    fs::remove_file(volume.path().join("VOLUME")).unwrap();
    assert_ne!(look(volume.path()), first);
}

/// Returns the report of a pod that uses the data of this incarnation.
fn look_with_incarnation(incarnation: &str, volume: &Path) -> String {
    let report = tempfile::NamedTempFile::new().unwrap();
    let status = binary()
        .env("INCARNATION", incarnation)
        .arg("look")
        .args([volume, report.path()])
        .status();
    assert!(status.unwrap().success());
    fs::read_to_string(report.path()).unwrap()
}

fn create_data(data: &Path, member: &str) {
    fs::create_dir_all(data.join("member")).unwrap();
    let identity = format!(r#"{{"cluster_id":"7","member_id":"{member}"}}"#);
    fs::write(data.join("member/IDENTITY"), identity).unwrap();
}

#[test]
fn data_from_before_a_restore_are_moved_once_and_kept() {
    let volume = tempfile::tempdir().unwrap();
    let volume = volume.path();
    create_data(&volume.join("data"), "fa");
    assert_eq!(look_with_incarnation("", volume), "used 00000000000000fa");
    assert!(look_with_incarnation("7", volume).starts_with("blank "));
    assert!(volume.join("data.before-7/member/IDENTITY").exists());

    // The next member's data remains, even if a pod uses a former template.
    create_data(&volume.join("data"), "fb");
    for incarnation in ["7", "6", ""] {
        assert_eq!(
            look_with_incarnation(incarnation, volume),
            "used 00000000000000fb"
        );
    }
    let status = binary().args([Path::new("forget"), volume]).status();
    assert!(status.unwrap().success());
    assert!(!volume.join("data.before-7").exists());
    assert_eq!(look_with_incarnation("7", volume), "used 00000000000000fb");
}

#[test]
fn restored_data_replace_the_former_ones_after_any_interruption() {
    for done in 0..4 {
        let volume = tempfile::tempdir().unwrap();
        let volume = volume.path();
        let (data, former) = (volume.join("data"), volume.join("data.before-7"));
        let restored = volume.join("data.restored-7");
        create_data(&data, "fa");
        create_data(&restored, "fb");
        // Data for a later restore must not be used.
        create_data(&volume.join("data.restored-8"), "fc");
        let steps: [&dyn Fn(); 3] = [
            &|| fs::rename(&data, &former).unwrap(),
            &|| fs::write(volume.join("INCARNATION"), "7").unwrap(),
            &|| fs::rename(&restored, &data).unwrap(),
        ];
        steps.iter().take(done).for_each(|step| step());
        assert_eq!(
            look_with_incarnation("7", volume),
            "used 00000000000000fb",
            "{done}"
        );
        assert!(former.join("member/IDENTITY").exists(), "{done}");
    }
}

#[test]
fn an_unreadable_identity_has_its_own_exit_code() {
    let volume = tempfile::tempdir().unwrap();
    let volume = volume.path();
    create_data(&volume.join("data"), "not a number");
    for verb in ["look", "wait"] {
        let status = start(verb, volume, &volume.join("file")).wait().unwrap();
        assert_eq!(status.code(), Some(65), "{verb}");
    }
}

#[test]
fn a_blank_volume_waits_for_its_own_id() {
    let volume = tempfile::tempdir().unwrap();
    let assigned = volume.path().join("assigned");
    let id = look(volume.path())["blank ".len()..].to_owned();
    fs::write(&assigned, "0123456789abcdef").unwrap();
    let mut child = wait("", volume.path(), &assigned);
    let line = first_line(&mut child);
    assert!(line.contains("is blank: waiting"), "{line}");
    sleep(Duration::from_millis(600));
    assert!(
        child.try_wait().unwrap().is_none(),
        "it took the identity of another volume"
    );
    fs::write(&assigned, id).unwrap();
    wait_for_success(&mut child);
}

#[test]
fn wait_exits_on_sigterm() {
    let volume = tempfile::tempdir().unwrap();
    let mut child = wait("", volume.path(), &volume.path().join("missing"));
    first_line(&mut child);
    check_exits_on_sigterm(child);
}

#[test]
fn a_volume_with_data_does_not_wait_for_an_assignment() {
    let volume = tempfile::tempdir().unwrap();
    let volume = volume.path();
    create_data(&volume.join("data"), "fa");
    assert_eq!(look(volume), "used 00000000000000fa");
    wait_for_success(&mut start("wait", volume, &volume.join("missing")));
}

#[test]
fn a_halted_member_waits_despite_its_data() {
    let volume = tempfile::tempdir().unwrap();
    let volume = volume.path();
    create_data(&volume.join("data"), "fa");
    let missing = volume.join("missing");
    for other in ["", "orders-0"] {
        wait_for_success(&mut wait(other, volume, &missing));
    }
    let mut halted = wait("orders-1", volume, &missing);
    let line = first_line(&mut halted);
    assert!(line.contains("is halted"), "{line}");
    check_exits_on_sigterm(halted);
}

#[test]
fn an_invalid_command_prints_the_usage() {
    let output = binary().arg("--help").output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert_eq!(
        String::from_utf8(output.stderr).unwrap(),
        "usage: metastore-volume look VOLUME REPORT
       metastore-volume wait VOLUME ASSIGNED
       metastore-volume forget VOLUME\n"
    );
}

const ORIGINAL: &str = "orders-1.orders-peer.live.svc.cluster.local";
const COPY: &str = "orders-1.orders-peer.staging.svc.cluster.local";

/// A pod with a DNS name.
struct Pod {
    /// Its `/etc/hosts`, and the files of the kubelet.
    files: tempfile::TempDir,
}

impl Pod {
    fn new(host: &str) -> Self {
        let files = tempfile::tempdir().unwrap();
        let hosts = format!(
            "# Kubernetes-managed hosts file.\n127.0.0.1\tlocalhost\n10.0.0.7\t{host}\torders-1\n\n\
             # Entries added by HostAliases.\n10.0.0.9\tvault.vault.tools.svc.cluster.local\n"
        );
        fs::write(files.path().join("hosts"), hosts).unwrap();
        Self { files }
    }

    fn command(&self, verb: &str, volume: &Path) -> Command {
        let (mut command, files) = (binary(), self.files.path());
        command.env("METASTORE_HOSTS_FILE", files.join("hosts"));
        command.arg(verb).arg(volume).arg(files.join(verb));
        command
    }

    fn look(&self, volume: &Path) -> String {
        self.look_with_incarnation("", volume)
    }

    fn look_with_incarnation(&self, incarnation: &str, volume: &Path) -> String {
        let status = self
            .command("look", volume)
            .env("INCARNATION", incarnation)
            .status();
        assert!(status.unwrap().success());
        fs::read_to_string(self.files.path().join("look")).unwrap()
    }
}

/// Returns a volume on which a member has run in a pod with this name.
fn volume_of(host: &str) -> tempfile::TempDir {
    let volume = tempfile::tempdir().unwrap();
    Pod::new(host).look(volume.path());
    create_data(&volume.path().join("data"), "fa");
    volume
}

#[test]
fn no_member_starts_on_a_volume_that_was_made_for_another_address() {
    let volume = volume_of(ORIGINAL);
    let volume = volume.path();
    let renamed = "invoices-1.invoices-peer.live.svc.cluster.local";
    for host in [COPY, renamed, "orders-1.orders-peer.live.svc.west.example"] {
        let pod = Pod::new(host);
        assert_eq!(pod.look(volume), format!("copied {ORIGINAL}"));
        let mut waiting = pod
            .command("wait", volume)
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        assert!(first_line(&mut waiting).contains(ORIGINAL));
        check_exits_on_sigterm(waiting);
    }
    let original = Pod::new(ORIGINAL);
    assert_eq!(original.look(volume), "used 00000000000000fa");
    wait_for_success(&mut original.command("wait", volume).spawn().unwrap());
    // The pod of a Job has no DNS name, whatever its aliases.
    assert_eq!(Pod::new("restore-x7").look(volume), "used 00000000000000fa");
}

#[test]
fn a_volume_of_an_earlier_version_is_recognized_by_its_peer_url() {
    let report = |members: &[&str], host: &str| {
        let volume = tempfile::tempdir().unwrap();
        let member = |id: &&str| serde_json::json!({ "id": id, "peer_urls": [format!("https://{ORIGINAL}:2380")] });
        let members: Vec<_> = members.iter().map(member).collect();
        let identity = serde_json::json!({ "member_id": "fa", "founders": members });
        let directory = volume.path().join("data/member");
        fs::create_dir_all(&directory).unwrap();
        fs::write(directory.join("IDENTITY"), identity.to_string()).unwrap();
        let report = Pod::new(host).look(volume.path());
        (report, fs::read_to_string(volume.path().join("HOST")).ok())
    };
    assert_eq!(
        report(&["f9", "fa"], COPY),
        (format!("copied {ORIGINAL}"), None)
    );
    // The original, also if the spec has an alias of the kubelet's domain, and a single member that was moved by hand.
    let alias = "orders-1.orders-peer.live.svc.alias.example";
    for (members, host) in [
        (&["f9", "fa"][..], ORIGINAL),
        (&["f9", "fa"][..], alias),
        (&["fa"][..], COPY),
    ] {
        let used = ("used 00000000000000fa".to_owned(), Some(host.to_owned()));
        assert_eq!(report(members, host), used);
    }
}

#[test]
fn a_copy_of_a_blank_volume_gets_another_id() {
    let volume = tempfile::tempdir().unwrap();
    let original = Pod::new(ORIGINAL).look(volume.path());
    assert_eq!(Pod::new(ORIGINAL).look(volume.path()), original);
    let copy = Pod::new(COPY).look(volume.path());
    assert!(copy.starts_with("blank ") && copy != original, "{copy}");
}

#[test]
fn a_copied_volume_belongs_to_its_pod_after_its_data_are_replaced() {
    let (first, other, pod) = (volume_of(ORIGINAL), volume_of(ORIGINAL), Pod::new(COPY));
    let (first, other) = (first.path(), other.path());
    let id = fs::read(first.join("VOLUME")).unwrap();
    create_data(&first.join("data.restored-7"), "fb");
    assert_eq!(
        pod.look_with_incarnation("7", first),
        "used 00000000000000fb"
    );
    assert_eq!(fs::read(first.join("VOLUME")).unwrap(), id);
    assert_eq!(Pod::new(ORIGINAL).look(first), format!("copied {COPY}"));
    assert!(pod.look_with_incarnation("7", other).starts_with("blank "));
}
