use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::directory::tests::{new_location, new_location_with_log};

fn build_error(data: &Location) -> String {
    StagedDataDir::begin(data)
        .expect_err("rejected")
        .to_string()
}

#[test]
fn directory_is_built_by_one_process_at_a_time() {
    let (_root, data) = new_location();
    let first = StagedDataDir::begin(&data).expect("started");
    let member = first.path.join("member");
    fs::create_dir_all(&member).expect("created");
    assert!(build_error(&data).ends_with("a.etcd is in use by another process"));
    assert!(member.exists());
    first.finish().expect("finished");
    assert!(data.directory.join("member").exists());
    assert!(!data.directory.join(STAGING_DIR).exists());
}

#[test]
fn cancelled_build_leaves_no_files() {
    let (_root, data) = new_location();
    let staged = StagedDataDir::begin(&data).expect("started");
    fs::create_dir_all(staged.path.join("member")).expect("created");
    let permissions = fs::metadata(&data.directory)
        .expect("present")
        .permissions();
    assert_eq!(permissions.mode() & 0o777, 0o700);
    drop(staged);
    assert!(!data.directory.exists());
}

#[test]
fn auth_revision_without_a_successor_is_rejected() {
    let (_root, data) = new_location();
    let identity = Identity::example(8);
    let fill = |engine: &Arc<dyn Engine>, _: &Path| -> anyhow::Result<()> {
        let users = AuthState {
            revision: u64::MAX,
            ..AuthState::default()
        };
        let mut batch = Batch::new();
        users.put_into(&mut batch);
        Ok(engine.write(&batch)?)
    };
    let error = build_data_dir(&data, &identity, 0, fill).expect_err("rejected");
    assert_eq!(error.to_string(), "stored row auth/revision is damaged");
    assert!(!data.directory.exists());
}

#[test]
fn cancelled_build_deletes_no_other_files() {
    let (_root, data) = new_location();
    let staged = StagedDataDir::begin(&data).expect("started");
    fs::create_dir_all(staged.path.join("member")).expect("created");
    let member = data.directory.join("member");
    fs::create_dir(&member).expect("created");
    drop(staged);
    assert!(member.exists());
    assert!(!data.directory.join(STAGING_DIR).exists());
}

/// Starts to build a directory, and creates a file for the log and one for the rest.
fn partially_built(data: &Location) -> StagedDataDir {
    let staged = StagedDataDir::begin(data).expect("started");
    let location = staged.location();
    let log = location.log_directory.expect("a log directory");
    fs::create_dir(&log).expect("nothing is left there");
    fs::write(log.join("1.wal"), "").expect("written");
    assert!(!location.directory.exists());
    fs::create_dir_all(location.directory.join("member")).expect("created");
    staged
}

/// Leaves all files behind, as a killed process does.
fn kill(mut staged: StagedDataDir) {
    staged.finished = true;
}

fn names(directory: &Path) -> Vec<String> {
    directory::names(directory).expect("readable")
}

#[test]
fn files_of_a_killed_build_are_replaced() {
    let (root, data) = new_location_with_log();
    kill(partially_built(&data));
    assert_eq!(names(root.path()), ["a.etcd", "log.restoring"]);
    let probe = data.directory.join(directory::WRITE_TEST_FILE);
    fs::write(&probe, "").expect("written");
    drop(partially_built(&data));
    fs::remove_file(probe).expect("kept");
    assert_eq!(names(root.path()), ["a.etcd"]);
    kill(partially_built(&data));
    partially_built(&data).finish().expect("finished");
    assert_eq!(names(root.path()), ["a.etcd", "log"]);
    assert_eq!(names(&data.directory), ["member"]);
    assert_eq!(names(&root.path().join("log")), ["1.wal"]);
}

#[test]
fn write_test_of_a_killed_build_is_removed() {
    let (_root, data) = new_location_with_log();
    let staging = staged_log_path(data.log_directory.as_ref().expect("a log directory"));
    fs::create_dir(&staging).expect("created");
    fs::write(staging.join(directory::WRITE_TEST_FILE), "").expect("written");

    partially_built(&data).finish().expect("finished");

    assert!(!staging.exists());
}

#[test]
fn log_directory_can_be_inside_the_data_directory() {
    let (_root, mut data) = new_location();
    data.log_directory = Some(data.directory.join("log"));
    kill(partially_built(&data));
    assert_eq!(names(&data.directory), ["log.restoring", "restoring"]);
    partially_built(&data).finish().expect("finished");
    assert_eq!(names(&data.directory), ["log", "member"]);
}

#[test]
fn path_of_the_log_can_end_with_a_dot() {
    let (root, mut data) = new_location();
    data.log_directory = Some(root.path().join("log/."));
    partially_built(&data).finish().expect("finished");
    assert_eq!(names(&root.path().join("log")), ["1.wal"]);
}

#[test]
fn log_directory_with_files_is_rejected_and_preserved() {
    let (root, data) = new_location_with_log();
    let log = root.path().join("log");
    fs::create_dir(&log).expect("created");
    fs::write(log.join("1.wal"), "").expect("written");

    assert!(build_error(&data).contains("exists, and is not empty"));
    assert_eq!(names(&log), ["1.wal"]);
    assert!(!data.directory.exists());
}

#[test]
fn log_directory_that_cannot_be_filled_is_rejected_before_the_build() {
    let (root, mut data) = new_location_with_log();
    std::os::unix::fs::symlink("gone", root.path().join("log")).expect("a link");
    assert!(build_error(&data).contains("is a link to a directory that does not exist"));

    data.log_directory = Some(data.directory.join("member/wal"));
    assert!(build_error(&data).contains("inside its folder `member`"));
    assert!(!data.directory.exists());
}

#[test]
fn empty_log_directory_is_filled_without_being_replaced() {
    let (root, data) = new_location_with_log();
    let log = root.path().join("log");
    fs::create_dir_all(log.join(LOST_AND_FOUND)).expect("created");

    drop(partially_built(&data));
    assert_eq!(names(&log), [LOST_AND_FOUND]);

    let staged = partially_built(&data);
    assert_eq!(names(root.path()), ["a.etcd", "log"]);
    staged.finish().expect("finished");
    assert_eq!(names(&log), ["1.wal", LOST_AND_FOUND]);
}

#[test]
fn generated_certificates_stay_and_other_files_are_named() {
    let (_root, data) = new_location();
    fs::create_dir_all(data.directory.join("fixtures/peer")).expect("created");
    fs::write(data.directory.join("state.db"), "").expect("written");
    assert!(build_error(&data).ends_with(r#"move only ["state.db"] out of that directory"#));

    fs::remove_file(data.directory.join("state.db")).expect("removed");
    let staged = StagedDataDir::begin(&data).expect("started");
    fs::create_dir_all(staged.path.join("member")).expect("created");
    staged.finish().expect("finished");
    assert_eq!(names(&data.directory), ["fixtures", "member"]);
}
