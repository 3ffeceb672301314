//! Imports small directories that look like those of etcd. [`older`] and `tests/cluster` use real ones.

mod older;
mod runbooks;
mod waiting;

use std::fs;

use metastore_engine::{Batch, Kind, Options};
use metastore_etcd_wal::testing::TestLog;
use metastore_etcd_wal::{HardState, Position};
use metastore_member_id::MemberId;
use metastore_proto::etcdserverpb::Member;
use metastore_state_machine::LogPosition;
use metastore_state_machine::exported_state::{InitialCluster, put_initial_cluster};
use tempfile::TempDir;

use super::*;
use crate::directory::tests::new_location;
use crate::{Identity, snapshot};

const CLUSTER: u64 = 7;
const MEMBER: u64 = 8;

/// The log of an etcd whose database includes the entry 10.
const LOG: TestLog<'_> = TestLog {
    cluster_id: CLUSTER,
    member_id: MEMBER,
    hard_state: HardState {
        term: 4,
        vote: MEMBER,
        commit: 11,
    },
    snapshot: None,
    entries: &[(3, 10, "a"), (3, 11, "b"), (4, 12, "c")],
};

/// Writes a database that includes the log up to `index`, as etcd counts.
fn write_database(root: &TempDir, index: u64, path: &Path) {
    write_database_at(root, (3, index), path);
}

fn write_database_at(root: &TempDir, position: (u64, u64), path: &Path) {
    write_database_of(root, position, &[MEMBER], path);
}

fn write_database_of(root: &TempDir, (term, index): (u64, u64), voters: &[u64], path: &Path) {
    let engine = root
        .path()
        .join(format!("engine{term}-{index}-{}", voters.len()));
    let engine = metastore_engine::open(Kind::Memory, &engine, Options::default());
    let engine = engine.expect("an engine");
    let member = |&id: &u64| Member {
        id,
        name: "m1".to_owned(),
        peer_urls: vec!["http://127.0.0.1:2380".to_owned()],
        ..Member::default()
    };
    let cluster = InitialCluster {
        cluster_id: CLUSTER,
        members: voters.iter().map(member).collect(),
        cluster_version: Some("3.7.0".to_owned()),
        ..InitialCluster::default()
    };
    let applied = LogPosition {
        term,
        index: index - 1,
    };
    let mut batch = Batch::new();
    put_initial_cluster(&mut batch, &cluster, applied);
    engine.write(&batch).expect("written");
    snapshot::save(&engine, path).expect("saved");
}

/// Creates the directory of an etcd that has stored two entries more than it has applied.
fn etcd(root: &TempDir) -> Location {
    let directory = root.path().join("a.etcd");
    let snapshots = directory.join("member/snap");
    fs::create_dir_all(&snapshots).expect("created");
    write_database(root, 10, &snapshots.join("db"));
    LOG.write(&directory.join("member/wal"));
    Location {
        directory,
        log_directory: None,
        engine: Kind::Memory,
    }
}

fn open(location: &Location) -> EtcdDirectory {
    let opened = EtcdDirectory::open(location).expect("opened");
    opened.expect("data of etcd")
}

fn import(directory: &mut EtcdDirectory) -> anyhow::Result<ImportedEtcd> {
    directory.import(2, &mut |_| ControlFlow::Continue(()))
}

/// Starts a member as far as raft.
fn start(location: &Location) {
    let mut directory = open(location);
    if !directory.is_imported() {
        import(&mut directory).expect("imported");
    }
    directory.start().expect("started");
}

fn stores(location: &Location) -> Stores {
    Stores::read(&location.directory, location.log_directory.as_deref()).expect("read")
}

/// Returns whether the fence in the log exists, and the one beside `member`.
fn fences(location: &Location) -> [bool; 2] {
    let facts = stores(location).facts;
    [facts.has_log_fence, facts.has_outer_fence]
}

fn import_error(location: &Location) -> String {
    let result = EtcdDirectory::open(location).and_then(|directory| {
        let mut directory = directory.context("no data of etcd")?;
        import(&mut directory)
    });
    format!("{:#}", result.expect_err("rejected"))
}

fn log_file(location: &Location) -> PathBuf {
    let name = format!("{:016x}-{:016x}.wal", 0, 0);
    location.directory.join("member/wal").join(name)
}

#[test]
fn stopped_etcd_is_imported_once() {
    let root = tempfile::tempdir().expect("a directory");
    let location = etcd(&root);
    let before = fs::read(location.directory.join("member/snap/db")).expect("read");
    let mut directory = open(&location);
    assert!(!directory.is_imported());
    let imported = import(&mut directory).expect("imported");
    assert_eq!((imported.applied_index, imported.entries), (10, 2));
    drop(directory);
    let after = fs::read(location.directory.join("member/snap/db")).expect("read");
    assert!(before == after);
    let directory = open(&location);
    assert!(directory.is_imported());
    let identity = Identity::load(&directory.location().directory).expect("read");
    let identity = identity.expect("an identity");
    assert_eq!(
        (identity.cluster_id, identity.member_id),
        (CLUSTER, MemberId::new(MEMBER))
    );
    DataDirectory::open(directory.location()).expect("a data directory");
}

#[test]
fn received_database_is_used_if_etcd_has_not_installed_it() {
    let root = tempfile::tempdir().expect("a directory");
    let location = etcd(&root);
    let member = location.directory.join("member");
    let log = TestLog {
        hard_state: HardState {
            commit: 31,
            ..LOG.hard_state
        },
        snapshot: Some(Position { term: 3, index: 30 }),
        entries: &[(3, 31, "d")],
        ..LOG
    };
    log.write(&member.join("wal"));
    assert!(import_error(&location).contains("000000000000001e.snap.db"));
    let received = member.join("snap/000000000000001e.snap.db");
    write_database(&root, 30, &received);
    let imported = import(&mut open(&location)).expect("imported");
    assert_eq!((imported.applied_index, imported.entries), (30, 1));
}

#[test]
fn a_log_whose_terms_fall_is_rejected() {
    let root = tempfile::tempdir().expect("a directory");
    let location = etcd(&root);
    let log = TestLog {
        entries: &[(3, 10, "a"), (2, 11, "b")],
        ..LOG
    };
    log.write(&location.directory.join("member/wal"));
    let error = import_error(&location);
    assert!(error.contains("the term falls after entry 10"), "{error}");
}

#[test]
fn separate_log_directory_is_used_for_both_logs() {
    let root = tempfile::tempdir().expect("a directory");
    let mut location = etcd(&root);
    let wal = root.path().join("wal");
    fs::rename(location.directory.join("member/wal"), &wal).expect("moved");
    assert!(import_error(&location).contains("start with the --wal-dir of etcd"));
    location.log_directory = Some(wal.clone());
    import(&mut open(&location)).expect("imported");
    for directory in [wal.clone(), wal.join("metastore")] {
        let log = log_directory(&directory).expect("read");
        assert_eq!(log, wal.join("metastore"));
    }
    let opened = DataDirectory::open(open(&location).location()).expect("a data directory");
    opened.record_log_path().expect("recorded");
    drop(opened);
    // If the flag is missing, opening the log reports it.
    location.log_directory = None;
    let error = DataDirectory::open(open(&location).location()).expect_err("no log");
    assert!(error.to_string().contains("log"), "{error}");
}

#[test]
fn imported_data_is_rejected_after_etcd_has_run_again() {
    let root = tempfile::tempdir().expect("a directory");
    let location = etcd(&root);
    import(&mut open(&location)).expect("imported");
    let longer_log = TestLog {
        entries: &[(3, 10, "a"), (3, 11, "b"), (4, 12, "c"), (4, 13, "d")],
        ..LOG
    };
    longer_log.write(&location.directory.join("member/wal"));
    let error = EtcdDirectory::open(&location).expect_err("rejected");
    assert!(error.to_string().contains("has written to"), "{error}");
    // A tool such as `etcdutl defrag` rewrites the database with the same entries.
    LOG.write(&location.directory.join("member/wal"));
    write_database(&root, 10, &location.directory.join("member/snap/db"));
    assert!(open(&location).is_imported());
    write_database(&root, 11, &location.directory.join("member/snap/db"));
    assert!(import_error(&location).contains("has written to"));
    let error = current_data_dir(&location.directory).expect_err("rejected");
    assert!(error.to_string().contains("pass --data-dir"), "{error}");
    // Without etcd's files there is nothing to compare.
    finish_import(&location.directory, None).expect("deleted");
    assert_eq!(open(&location).database(), None);
    let error = revert_import(&location.directory, None).expect_err("rejected");
    assert!(error.to_string().contains("no longer holds"), "{error}");
    let error = revert_import(&location.directory.join("typo"), None).expect_err("rejected");
    assert!(error.to_string().contains("holds no member"), "{error}");
    assert!(open(&location).is_imported());
}

#[test]
fn data_is_not_imported_again_after_it_was_deleted() {
    let root = tempfile::tempdir().expect("a directory");
    let location = etcd(&root);
    start(&location);
    fs::remove_dir_all(location.directory.join("member/metastore")).expect("deleted");
    assert!(import_error(&location).contains("replace the member"));
    revert_import(&location.directory, None).expect("reverted");
    import(&mut open(&location)).expect("imported");
}

#[test]
fn running_etcd_is_not_imported() {
    let root = tempfile::tempdir().expect("a directory");
    let location = etcd(&root);
    let database = File::open(location.directory.join("member/snap/db")).expect("opened");
    database.lock().expect("locked");
    assert!(import_error(&location).starts_with("etcd is running on"));
}

#[test]
fn corrupt_log_is_rejected_without_leaving_files() {
    let root = tempfile::tempdir().expect("a directory");
    let location = etcd(&root);
    let mut bytes = fs::read(log_file(&location)).expect("read");
    bytes[60] ^= 1;
    fs::write(log_file(&location), bytes).expect("written");
    assert!(import_error(&location).contains("is damaged at byte"));
    assert_eq!(names(&location.directory).expect("read"), ["member"]);
    assert!(!location.directory.join("member/metastore").exists());
}

#[test]
fn failed_import_leaves_no_files() {
    let root = tempfile::tempdir().expect("a directory");
    let mut location = etcd(&root);
    // The log's directory cannot be created.
    let wal = location.directory.join("member/wal");
    fs::write(wal.join("metastore.restoring"), "").expect("written");
    location.log_directory = Some(wal);
    import_error(&location);
    assert_eq!(names(&location.directory).expect("read"), ["member"]);
    assert!(!location.directory.join("member/metastore").exists());
}

#[test]
fn other_directories_are_ignored() {
    let (_root, location) = new_location();
    assert!(EtcdDirectory::open(&location).expect("opened").is_none());
    drop(DataDirectory::open(&location).expect("a data directory"));
    assert!(EtcdDirectory::open(&location).expect("opened").is_none());
}

#[test]
fn files_of_a_failed_join_do_not_prevent_an_import() {
    let root = tempfile::tempdir().expect("a directory");
    let location = etcd(&root);
    fs::remove_dir_all(&location.directory).expect("deleted");
    drop(DataDirectory::open(&location).expect("opened"));
    etcd(&root);
    let record = EtcdInspection::of(&location.directory, None)
        .expect("importable")
        .record;
    assert_eq!((record.cluster_id, record.member_id), (CLUSTER, MEMBER));
    start(&location);
    assert!(!DataDirectory::exists(&location.directory));
}
