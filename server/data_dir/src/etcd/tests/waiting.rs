//! The files of a member that waits for a majority.

use super::*;

const VOTERS: [u64; 3] = [MEMBER, 20, 30];

/// Lets the etcd of one of three members write its database.
fn run_etcd(root: &TempDir, location: &Location, index: u64) {
    let database = location.directory.join("member/snap/db");
    write_database_of(root, (3, index), &VOTERS, &database);
}

fn waiting(root: &TempDir, has_wal_dir: bool) -> Location {
    let mut location = etcd(root);
    if has_wal_dir {
        let wal = root.path().join("wal");
        fs::rename(location.directory.join("member/wal"), &wal).expect("moved");
        location.log_directory = Some(wal);
    }
    run_etcd(root, &location, 10);
    import(&mut open(&location)).expect("imported");
    location
}

fn see_etcd(location: &Location) {
    let mut directory = open(location);
    let mut record = directory.wait_record().cloned().expect("a record");
    record.has_seen_etcd = true;
    directory.save_wait_record(&record).expect("saved");
}

fn finish(location: &Location) -> anyhow::Result<Vec<PathBuf>> {
    finish_import(&location.directory, location.log_directory.as_deref())
}

#[test]
fn an_unused_import_is_repeated_after_etcd_has_run() {
    for has_wal_dir in [false, true] {
        let root = tempfile::tempdir().expect("a directory");
        let location = waiting(&root, has_wal_dir);
        let error = finish(&location).expect_err("rejected");
        assert!(error.to_string().contains("still waits"), "{error}");
        run_etcd(&root, &location, 11);
        import(&mut open(&location)).expect("imported again");
        let record = open(&location).wait_record().cloned().expect("a record");
        assert_eq!((record.applied_index, record.voters), (11, VOTERS.into()));
    }
}

#[test]
fn a_used_import_is_never_discarded() {
    let start_earlier_version = |location: &Location| {
        fs::write(location.directory.join("metastore.imported"), "").expect("written");
    };
    for start in [&start as &dyn Fn(&Location), &start_earlier_version] {
        let root = tempfile::tempdir().expect("a directory");
        let location = waiting(&root, false);
        start(&location);
        run_etcd(&root, &location, 11);
        assert!(import_error(&location).contains("has written to"));
    }
}

#[test]
fn the_fences_stay_until_the_import_is_reverted() {
    for (has_wal_dir, reverts) in [(false, false), (false, true), (true, false), (true, true)] {
        let root = tempfile::tempdir().expect("a directory");
        let location = waiting(&root, has_wal_dir);
        assert_eq!(fences(&location), [false; 2]);
        start(&location);
        assert_eq!(fences(&location), [true; 2]);
        if reverts {
            revert_import(&location.directory, location.log_directory.as_deref())
                .expect("reverted");
        } else {
            finish(&location).expect("finished");
        }
        let directory = open(&location);
        assert_eq!(fences(&location), [!reverts; 2]);
        assert_eq!(directory.is_imported(), !reverts);
    }
}

#[test]
fn a_crash_after_the_fence_ends_the_wait() {
    let root = tempfile::tempdir().expect("a directory");
    let location = waiting(&root, false);
    stores(&location).files.create_fence().expect("created");
    assert_eq!(open(&location).wait_record(), None);
    // Neither the import nor its marks are needed to refuse another one.
    fs::remove_dir_all(location.directory.join("member/metastore")).expect("deleted");
    assert!(import_error(&location).contains("replace the member"));
}

#[test]
fn an_inspection_accepts_a_member_until_it_has_started() {
    let root = tempfile::tempdir().expect("a directory");
    let location = waiting(&root, false);
    let inspect = || EtcdInspection::of(&location.directory, None);
    let etcd = inspect().expect("inspected");
    assert_eq!(etcd.record.voters.len(), 3);
    assert!(etcd.needed_bytes() > 2 * etcd.database_bytes);
    start(&location);
    let error = inspect().expect_err("rejected");
    assert!(error.to_string().contains("already belongs"), "{error}");
}

#[test]
fn commands_use_an_import_only_while_it_is_current() {
    let root = tempfile::tempdir().expect("a directory");
    let location = waiting(&root, false);
    let current = || current_data_dir(&location.directory).map_err(|error| error.to_string());
    let warning = || database_warning(&location.directory.join("member/snap/db"));
    let import = location.directory.join("member/metastore");
    assert_eq!(current(), Ok(import.clone()));
    see_etcd(&location);
    assert!(current().is_err_and(|error| error.contains("still waits")));
    run_etcd(&root, &location, 11);
    assert!(current().is_err_and(|error| error.contains("has returned to etcd")));
    assert_eq!(warning(), None);
    finish(&location).expect_err("rejected");
    start(&location);
    assert_eq!(current(), Ok(import));
    assert!(warning().is_some_and(|warning| warning.contains("is outdated")));
}

#[test]
fn an_unused_import_is_deleted_only_if_etcd_has_newer_data() {
    for (index, is_kept) in [(9, true), (11, false)] {
        let root = tempfile::tempdir().expect("a directory");
        let location = waiting(&root, false);
        run_etcd(&root, &location, index);
        assert!(!open(&location).is_imported());
        let former = location.directory.join("member/metastore.former-1");
        assert_eq!(former.exists(), is_kept);
    }
}
