use metastore_raft::initial_log::create_initial_log;

use super::*;
use crate::directory::tests::new_location_with_log;
use crate::directory::{DataDirectory, MARKER, names};

/// Creates a member and its log, as a build does. Returns the ID of the log.
fn create_member(data: &Location) -> u64 {
    let directory = DataDirectory::open(data).expect("created");
    create_initial_log(directory.log().to_owned(), None).expect("a log");
    directory.record_log_id().expect("recorded");
    log_id(directory.log()).expect("an ID")
}

fn log_of(data: &Location) -> &Path {
    data.log_directory.as_ref().expect("a log directory")
}

/// Leaves what a build leaves that is killed before its first rename. Returns the ID of its log.
fn stage(data: &Location) -> u64 {
    create_member(&Location {
        directory: data.directory.join(STAGING_DIR),
        log_directory: Some(staged_log_path(log_of(data)).join(LOG)),
        ..data.clone()
    })
}

fn rename_member(from: &Path, to: &Path) {
    fs::rename(from.join("member"), to.join("member")).expect("renamed");
}

/// Leaves what a build leaves that is killed between its renames. Returns the ID of its log.
fn stage_and_rename_member(data: &Location) -> u64 {
    let id = stage(data);
    rename_member(&data.directory.join(STAGING_DIR), &data.directory);
    id
}

fn move_files(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("created");
    for name in names(from).expect("readable") {
        fs::rename(from.join(&name), to.join(&name)).expect("moved");
    }
}

/// Asserts that a member starts with this log, and that nothing of a build is left.
fn assert_starts_with(data: &Location, id: u64) {
    let directory = DataDirectory::open(data).expect("opened");
    assert_eq!(log_id(directory.log()), Some(id));
    assert_eq!(names(&data.directory).expect("readable"), ["member"]);
    assert!(StagedLog::find(data).is_none());
}

#[test]
fn start_moves_the_log_of_a_killed_build() {
    // The final directory never exists, exists before the build, or appears after the kill.
    for (before, after) in [(false, false), (true, true), (false, true)] {
        let (_root, data) = new_location_with_log();
        let mount = || fs::create_dir_all(log_of(&data).join("lost+found")).expect("created");
        if before {
            mount();
        }
        let id = stage_and_rename_member(&data);
        // An earlier build, which was killed during its write test, has left this file.
        fs::write(staged_log_path(log_of(&data)).join(WRITE_TEST_FILE), "").expect("written");
        if after {
            mount();
        }

        assert_starts_with(&data, id);
        assert_starts_with(&data, id);
    }
}

#[test]
fn start_without_the_log_directory_leaves_the_staged_log_to_the_next_one() {
    let (_root, data) = new_location_with_log();
    let id = stage_and_rename_member(&data);

    let forgetful = Location {
        log_directory: None,
        ..data.clone()
    };
    drop(DataDirectory::open(&forgetful).expect("opened"));

    assert_starts_with(&data, id);
}

#[test]
fn old_files_that_are_moved_back_after_a_killed_build_stay() {
    for bits in 0..16 {
        let [has_run, is_of_earlier_version, is_mount_point, was_renamed] =
            [1, 2, 4, 8].map(|bit| bits & bit != 0);
        let (root, data) = new_location_with_log();
        let old_id = create_member(&data);
        if has_run {
            let directory = DataDirectory::open(&data).expect("opened");
            directory.record_log_path().expect("recorded");
        }
        if is_of_earlier_version {
            let marker = data.directory.join("member").join(MARKER);
            fs::write(marker, r#"{"format":1,"engine":"memory"}"#).expect("written");
        }

        let aside = root.path().join("aside");
        move_files(log_of(&data), &aside.join(LOG));
        rename_member(&data.directory, &aside);
        if !is_mount_point {
            fs::remove_dir(log_of(&data)).expect("removed");
        }

        if was_renamed {
            stage_and_rename_member(&data);
            fs::remove_dir_all(data.directory.join("member")).expect("removed");
        } else {
            stage(&data);
        }
        move_files(&aside.join(LOG), log_of(&data));
        rename_member(&aside, &data.directory);

        assert_starts_with(&data, old_id);
    }
}

#[test]
fn staged_log_waits_while_another_log_is_in_its_place() {
    let (root, data) = new_location_with_log();
    fs::create_dir(log_of(&data)).expect("created");
    let id = stage_and_rename_member(&data);
    let other = root.path().join("other");
    create_initial_log(other.clone(), None).expect("a log");
    let other_id = log_id(&other);
    let other_files = names(&other).expect("readable");
    move_files(&other, log_of(&data));

    let error = DataDirectory::open(&data).expect_err("rejected");
    assert!(matches!(error, Error::OtherLog(_)), "{error}");
    assert_eq!(log_id(log_of(&data)), other_id);

    for name in other_files {
        fs::remove_file(log_of(&data).join(name)).expect("removed");
    }
    assert_starts_with(&data, id);
}

#[test]
fn staged_log_does_not_replace_a_corrupt_segment() {
    let (_root, data) = new_location_with_log();
    fs::create_dir(log_of(&data)).expect("created");
    stage_and_rename_member(&data);
    let segment = log_of(&data).join("0000000000000001.wal");
    fs::write(&segment, "corrupt").expect("written");

    let error = DataDirectory::open(&data).expect_err("rejected");

    assert!(error.to_string().contains("is in the way"), "{error}");
    assert_eq!(fs::read_to_string(segment).expect("kept"), "corrupt");
}
