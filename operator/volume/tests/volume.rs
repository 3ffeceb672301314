//! Runs the program in the same way as a pod.

// A panic is how a test fails.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

fn start(verb: &str, volume: &Path, file: &Path) -> Child {
    Command::new(env!("CARGO_BIN_EXE_metastore-volume"))
        .arg(verb)
        .args([volume, file])
        .spawn()
        .unwrap()
}

/// Runs the init container of the pod `orders-1`; `halted` names the halted pod.
fn wait(halted: &str, volume: &Path, assigned: &Path) -> Child {
    let mut program = Command::new(env!("CARGO_BIN_EXE_metastore-volume"));
    program.env("POD_NAME", "orders-1").env("HALTED", halted);
    program.arg("wait").args([volume, assigned]);
    program.stderr(Stdio::piped()).spawn().unwrap()
}

/// Returns the first line of its output.
fn first_line(child: &mut Child) -> String {
    let mut line = String::new();
    let stderr = child.stderr.as_mut().unwrap();
    BufReader::new(stderr).read_line(&mut line).unwrap();
    line
}

/// Checks that SIGTERM stops a waiting program.
fn check_exits_on_sigterm(mut child: Child) {
    let pid = child.id().to_string();
    assert!(Command::new("kill").arg(pid).status().unwrap().success());
    assert_eq!(child.wait().unwrap().code(), Some(143));
}

fn look(volume: &Path) -> String {
    let report = tempfile::NamedTempFile::new().unwrap();
    assert!(
        start("look", volume, report.path())
            .wait()
            .unwrap()
            .success()
    );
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

/// Returns the report of a pod that uses the data with this number.
fn look_with_incarnation(incarnation: &str, volume: &Path) -> String {
    let report = tempfile::NamedTempFile::new().unwrap();
    let status = Command::new(env!("CARGO_BIN_EXE_metastore-volume"))
        .env("INCARNATION", incarnation)
        .arg("look")
        .args([volume, report.path()])
        .status();
    assert!(status.unwrap().success());
    fs::read_to_string(report.path()).unwrap()
}

/// Creates a member's data directory.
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

    // The next member's data remain, even if a pod uses a former template.
    create_data(&volume.join("data"), "fb");
    for incarnation in ["7", "6", ""] {
        assert_eq!(
            look_with_incarnation(incarnation, volume),
            "used 00000000000000fb"
        );
    }
    let status = Command::new(env!("CARGO_BIN_EXE_metastore-volume"))
        .args([Path::new("forget"), volume])
        .status();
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
    fs::create_dir_all(volume.path().join("data/member")).unwrap();
    fs::write(
        volume.path().join("data/member/IDENTITY"),
        r#"{"cluster_id":"7","member_id":"fa"}"#,
    )
    .unwrap();
    assert_eq!(look(volume.path()), "used 00000000000000fa");
    wait_for_success(&mut start(
        "wait",
        volume.path(),
        &volume.path().join("missing"),
    ));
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
    let output = Command::new(env!("CARGO_BIN_EXE_metastore-volume"))
        .arg("--help")
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert_eq!(
        String::from_utf8(output.stderr).unwrap(),
        "usage: metastore-volume look VOLUME REPORT
       metastore-volume wait VOLUME ASSIGNED
       metastore-volume forget VOLUME\n"
    );
}
