use tempfile::TempDir;

use super::marker::MARKER_TEMPORARY;
use super::*;

/// Returns a temporary directory, and the location of a member in it that does not exist yet.
pub(crate) fn new_location() -> (TempDir, Location) {
    let root = tempfile::tempdir().expect("a directory");
    let location = Location {
        directory: root.path().join("a.etcd"),
        log_directory: None,
        engine: Kind::Memory,
    };
    (root, location)
}

/// As [`new_location`], with the separate log directory `log`.
pub(crate) fn new_location_with_log() -> (TempDir, Location) {
    let (root, mut location) = new_location();
    location.log_directory = Some(root.path().join("log"));
    (root, location)
}

fn open_error(data: &Location) -> String {
    DataDirectory::open(data).expect_err("rejected").to_string()
}

#[test]
fn new_directory_is_private_and_can_be_reopened() {
    let (_root, data) = new_location();
    let first = DataDirectory::open(&data).expect("a data directory");
    assert_eq!(first.log(), data.directory.join("member/log"));
    assert_eq!(first.state(), data.directory.join("member/state"));
    for path in [
        &data.directory,
        &data.directory.join("member"),
        first.log(),
        first.state(),
    ] {
        let mode = fs::metadata(path)
            .expect("a directory")
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o700, "{path:?}");
    }
    drop(first);
    DataDirectory::open(&data).expect("the same data directory");
}

#[test]
fn accepts_empty_directories_and_lost_and_found() {
    let (_root, data) = new_location();
    fs::create_dir_all(data.directory.join("lost+found")).expect("created");
    DataDirectory::open(&data).expect("a data directory");
}

#[test]
fn directory_is_locked_by_one_member() {
    let (_root, data) = new_location();
    let _first = DataDirectory::open(&data).expect("a data directory");
    assert!(open_error(&data).ends_with("a.etcd/member is in use by another process"));
}

#[test]
fn directory_of_etcd_is_rejected_unchanged() {
    for name in ["member/snap", "member/wal", "proxy"] {
        let (_root, data) = new_location();
        fs::create_dir_all(data.directory.join(name)).expect("created");
        let before = names(&data.directory.join("member")).expect("names");
        let text = open_error(&data);
        assert!(
            text.contains("metastore snapshot restore") && text.contains("metastore migrate"),
            "{text}"
        );
        assert_eq!(
            names(&data.directory.join("member")).expect("names"),
            before
        );
    }
}

#[test]
fn files_of_etcd_beside_a_member_are_named() {
    let (_root, data) = new_location();
    drop(DataDirectory::open(&data).expect("a data directory"));
    let paths = ["member/snap", "member/wal"].map(|name| data.directory.join(name));
    paths.iter().try_for_each(fs::create_dir).expect("created");
    assert!(open_error(&data).contains(&format!("move {paths:?} elsewhere")));
    paths.iter().try_for_each(fs::remove_dir).expect("deleted");
    DataDirectory::open(&data).expect("a data directory");
}

#[test]
fn log_directory_of_etcd_is_rejected() {
    let (root, data) = new_location_with_log();
    let log = root.path().join("log");
    fs::create_dir(&log).expect("created");
    fs::write(log.join("0000000000000000-0000000000000000.wal"), "").expect("written");
    assert!(open_error(&data).contains("holds data of etcd"));
    assert!(!data.directory.exists());
}

#[test]
fn separate_log_directory_can_be_reopened() {
    let (_root, data) = new_location_with_log();
    let first = DataDirectory::open(&data).expect("a data directory");
    fs::write(first.log().join("0000000000000001.wal"), "").expect("written");
    drop(first);
    DataDirectory::open(&data).expect("the same data directory");
}

#[test]
fn other_engines_newer_formats_and_files_of_other_programs_are_rejected() {
    let (_root, data) = new_location();
    let member = data.directory.join("member");
    drop(DataDirectory::open(&data).expect("a data directory"));
    let other_engine = Location {
        engine: Kind::RocksDb,
        ..data.clone()
    };
    assert!(
        open_error(&other_engine)
            .contains("--storage-engine=memory and cannot be used with --storage-engine=rocksdb")
    );
    fs::write(member.join(MARKER), "{\"format\":2,\"engine\":\"memory\"}").expect("written");
    assert!(open_error(&data).contains("has format 2"));
    fs::write(member.join(MARKER), "{").expect("written");
    assert!(open_error(&data).contains("cannot be understood"));
    fs::remove_file(member.join(MARKER)).expect("removed");
    assert!(open_error(&data).contains("files that MetaStore did not write"));
}

#[test]
fn interrupted_creation_is_continued() {
    let (_root, data) = new_location();
    let member = data.directory.join("member");
    fs::create_dir_all(&member).expect("created");
    fs::write(member.join(LOCK), "").expect("written");
    fs::write(member.join(MARKER_TEMPORARY), "{").expect("written");
    fs::write(member.join(WRITE_TEST_FILE), "").expect("written");
    DataDirectory::open(&data).expect("a data directory");
}

#[test]
fn file_instead_of_the_data_directory_is_an_error() {
    let (_root, data) = new_location();
    fs::write(&data.directory, "").expect("written");
    let error = open_error(&data);
    assert!(error.ends_with("not a directory"), "{error}");
}

#[test]
fn unfinished_restore_is_rejected() {
    let (_root, data) = new_location();
    fs::create_dir_all(data.directory.join("restoring/member")).expect("created");
    assert!(open_error(&data).contains("restore again"));
    assert!(!data.directory.join("member").exists());
}
