//! What administrators do with `member` after an import: it has the effect that it has in etcd.

use std::process::Command;
use std::time::{Duration, SystemTime};

use super::*;

/// The log that etcdutl writes beside a database that includes the entry 10.
const RESTORED_LOG: TestLog<'_> = TestLog {
    hard_state: HardState {
        term: 1,
        vote: MEMBER,
        commit: 10,
    },
    snapshot: Some(Position { term: 1, index: 10 }),
    entries: &[],
    ..LOG
};

/// Returns an imported directory with a file `written` in the data of MetaStore. With `is_earlier`, it looks as earlier
/// versions leave it.
fn imported(root: &TempDir, is_earlier: bool) -> Location {
    let location = etcd(root);
    start(&location);
    let path = |name: &str| location.directory.join(name);
    fs::write(path("metastore/written"), "").expect("written through the link");
    if is_earlier {
        stores(&location).files.remove_fence().expect("deleted");
        fs::remove_file(path("proxy")).expect("deleted");
        fs::remove_file(path("metastore")).expect("deleted");
        for name in ["metastore", "metastore.imported"] {
            fs::rename(path("member").join(name), path(name)).expect("moved");
        }
    }
    location
}

/// Returns whether a start continues with the data of [`imported`]; none if it starts as a new member.
fn continues(location: &Location) -> Option<bool> {
    let mut directory = EtcdDirectory::open(location).expect("opened")?;
    if directory.is_imported() {
        directory.start().expect("started");
        assert!(stores(location).facts.has_outer_fence);
    }
    let has_writes = directory.location().directory.join("written").exists();
    // Earlier versions look for the data here.
    assert_eq!(
        location.directory.join("metastore/written").exists(),
        has_writes
    );
    Some(has_writes)
}

#[test]
fn member_can_be_renamed_replaced_and_put_back() {
    for is_earlier in [false, true] {
        let [root, restored] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
        let location = imported(&root, is_earlier);
        assert_eq!(continues(&location), Some(true));
        let (member, backup) = (
            location.directory.join("member"),
            root.path().join("backup"),
        );
        fs::rename(&member, &backup).expect("renamed");
        fs::rename(etcd(&restored).directory.join("member"), &member).expect("replaced");
        // An older copy is refused, and a restore is not.
        assert!(import_error(&location).contains("replace the member"));
        // The database alone does not show a restore, because it lags behind the log.
        write_database_at(&restored, (1, 10), &member.join("snap/db"));
        assert!(import_error(&location).contains("replace the member"));
        RESTORED_LOG.write(&member.join("wal"));
        assert_eq!(continues(&location), Some(false));
        fs::remove_dir_all(&member).expect("deleted");
        assert_eq!(continues(&location), None);
        expect_only_the_fence_until_a_start(&location);
        fs::rename(&backup, &member).expect("put back");
        assert_eq!(continues(&location), Some(true));
    }
}

#[test]
fn an_earlier_import_without_the_files_of_etcd_continues() {
    let root = tempfile::tempdir().expect("a directory");
    let location = imported(&root, true);
    let member = location.directory.join("member");
    fs::remove_dir_all(&member).expect("deleted");
    assert_eq!(continues(&location), Some(true));
    fs::remove_dir_all(&member).expect("deleted again");
    assert_eq!(continues(&location), None);
}

#[test]
fn an_earlier_import_does_not_return_after_member_was_replaced_by_one_of_metastore() {
    let root = tempfile::tempdir().expect("a directory");
    let location = imported(&root, true);
    let member = location.directory.join("member");
    fs::remove_dir_all(&member).expect("deleted");
    drop(DataDirectory::open(&location).expect("another member"));
    assert_eq!(continues(&location), None);
    fs::remove_dir_all(&member).expect("deleted");
    assert_eq!(continues(&location), None);
    assert!(
        location
            .directory
            .join("metastore.former-1/written")
            .exists()
    );
}

/// Checks a data directory whose `member` was deleted, and leaves it empty.
fn expect_only_the_fence_until_a_start(location: &Location) {
    assert_eq!(names(&location.directory).expect("read"), ["proxy"]);

    let new_member = DataDirectory::open(location).expect("a new member");
    new_member.remove_stale_fence();
    assert_eq!(names(&location.directory).expect("read"), ["member"]);
    fs::remove_dir_all(location.directory.join("member")).expect("deleted");
}

#[test]
fn a_file_in_place_of_the_link_stays_until_member_is_deleted() {
    let root = tempfile::tempdir().expect("a directory");
    let location = imported(&root, false);
    let placeholder = location.directory.join("metastore");
    fs::remove_file(&placeholder).expect("deleted");
    fs::write(&placeholder, "").expect("written");
    start(&location);
    assert!(placeholder.is_file());
    fs::remove_dir_all(location.directory.join("member")).expect("deleted");
    assert_eq!(continues(&location), None);
    expect_only_the_fence_until_a_start(&location);
}

#[test]
fn a_file_with_content_in_place_of_the_link_is_never_deleted() {
    let root = tempfile::tempdir().expect("a directory");
    let location = imported(&root, false);
    let file = location.directory.join("metastore");
    fs::remove_file(&file).expect("deleted");
    fs::write(&file, "notes").expect("written");
    start(&location);
    fs::remove_dir_all(location.directory.join("member")).expect("deleted");
    assert_eq!(continues(&location), None);
    assert_eq!(fs::read_to_string(file).expect("read"), "notes");
}

#[test]
fn a_copy_that_has_followed_the_link_is_rejected() {
    let root = tempfile::tempdir().expect("a directory");
    let mut location = imported(&root, false);
    location.directory = copy(&location.directory, "--dereference");
    assert!(import_error(&location).contains("both hold data"));
}

fn copy(directory: &Path, option: &str) -> PathBuf {
    let copy = directory.with_extension("copy");
    let mut command = Command::new("cp");
    let status = command
        .args(["--recursive", option])
        .args([directory, &copy])
        .status();
    assert!(status.expect("started").success());
    copy
}

#[test]
fn an_equal_restore_over_the_files_of_etcd_is_noticed_but_a_copy_is_none() {
    let root = tempfile::tempdir().expect("a directory");
    let location = imported(&root, false);
    let member = location.directory.join("member/metastore/member");
    let mut fingerprint = fs::read_to_string(member.join("ETCD")).expect("read");
    // Only the database of a restore has term 1.
    fingerprint = fingerprint.replace(r#""term":3"#, r#""term":1"#);
    fs::write(member.join("ETCD"), fingerprint).expect("written");
    write_database_at(&root, (1, 10), &location.directory.join("member/snap/db"));
    assert_eq!(continues(&location), Some(true));
    let copied = Location {
        directory: copy(&location.directory, "--no-preserve=timestamps"),
        ..location.clone()
    };
    for location in [location, copied] {
        assert_eq!(continues(&location), Some(true));
        let later = SystemTime::now() + Duration::from_secs(60);
        let log = File::open(log_file(&location)).expect("opened");
        log.set_modified(later).expect("touched");
        assert!(import_error(&location).contains("or a restore has"));
    }
}

#[test]
fn a_separate_log_is_reverted_replaced_and_finished_only_with_its_member() {
    let root = tempfile::tempdir().expect("a directory");
    let mut location = etcd(&root);
    let wal = root.path().join("wal");
    fs::rename(location.directory.join("member/wal"), &wal).expect("moved");
    location.log_directory = Some(wal.clone());
    let start = || {
        let mut directory = open(&location);
        import(&mut directory).expect("imported");
        let data = DataDirectory::open(directory.location()).expect("a data directory");
        data.record_log_path().expect("recorded");
        directory.start().expect("started");
        data
    };
    let running = start();
    let error = revert_import(&location.directory, None).expect_err("rejected");
    assert!(error.to_string().contains("in use"), "{error}");
    drop(running);
    assert_eq!(
        revert_import(&location.directory, None)
            .expect("reverted")
            .renamed
            .len(),
        2
    );
    drop(start());
    // A copy of `member` from before the import does not fit the log.
    let paths = ["metastore", "metastore.imported"];
    let paths = paths.map(|name| {
        (
            location.directory.join("member").join(name),
            root.path().join(name),
        )
    });
    for (inside, outside) in &paths {
        fs::rename(inside, outside).expect("moved");
    }
    assert!(import_error(&location).contains("replace the member"));
    // Earlier versions have no fences.
    stores(&location).files.remove_fence().expect("deleted");
    fs::remove_file(location.directory.join("proxy")).expect("deleted");
    assert!(import_error(&location).contains("belong together"));
    for (inside, outside) in &paths {
        fs::rename(outside, inside).expect("moved");
    }
    let _running = DataDirectory::open(open(&location).location()).expect("a data directory");
    finish_import(&location.directory, None).expect("finished");
    assert_eq!(
        names(&wal).expect("read"),
        ["metastore", "metastore.former-1"]
    );
    assert!(!location.directory.join("member/snap").exists());
}

#[test]
fn older_or_damaged_files_of_etcd_behind_the_fence_are_ignored() {
    let root = tempfile::tempdir().expect("a directory");
    let location = imported(&root, false);
    let database = location.directory.join("member/snap/db");
    write_database(&root, 9, &database);
    assert_eq!(continues(&location), Some(true));
    fs::write(&database, "damaged").expect("written");
    assert_eq!(continues(&location), Some(true));
    stores(&location).files.remove_fence().expect("deleted");
    assert!(import_error(&location).contains("cannot tell whether etcd has run"));
}

#[test]
fn the_log_of_metastore_gets_no_fence() {
    let root = tempfile::tempdir().expect("a directory");
    let mut location = imported(&root, true);
    let log = root.path().join("log");
    fs::rename(location.directory.join("metastore/member/log"), &log).expect("moved");
    location.log_directory = Some(log);
    start(&location);
    assert_eq!(fences(&location), [false, true]);
}

#[test]
fn only_a_member_that_has_run_before_starts_if_a_fence_cannot_be_created() {
    for has_run in [false, true] {
        let root = tempfile::tempdir().expect("a directory");
        let location = if has_run {
            imported(&root, true)
        } else {
            etcd(&root)
        };
        let fence = location.directory.join("proxy");
        std::os::unix::fs::symlink("missing/file", fence).expect("linked");
        if !has_run {
            import(&mut open(&location)).expect("imported");
        }
        for _ in 0..2 {
            assert_eq!(open(&location).start().is_ok(), has_run);
        }
    }
}

#[test]
fn a_deleted_member_is_reverted_to_an_empty_directory() {
    let root = tempfile::tempdir().expect("a directory");
    let location = imported(&root, false);
    fs::remove_dir_all(location.directory.join("member")).expect("deleted");
    revert_import(&location.directory, None).expect("reverted");
    assert_eq!(names(&location.directory).expect("read"), [""; 0]);
}
