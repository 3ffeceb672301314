//! Tests which directories an engine accepts.

use std::fs;
use std::path::{Path, PathBuf};

use metastore_engine::{Engine, Error, Keyspace, Kind};

use super::support::{create_engine, open, options, pseudorandom_bytes, revision, write};

fn open_error(kind: Kind, directory: &Path) -> Error {
    match metastore_engine::open(kind, directory, options()) {
        Ok(_) => panic!("{} was opened", directory.display()),
        Err(error) => error,
    }
}

fn names(directory: &Path) -> Vec<String> {
    let mut names: Vec<String> = fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

pub(crate) fn directory_of_another_engine_is_rejected_unchanged(kind: Kind) {
    let directory = tempfile::tempdir().unwrap();
    let other = match kind {
        Kind::Memory => "rocksdb",
        Kind::RocksDb => "memory",
    };
    let format = format!("metastore-engine {other} 1\n");
    fs::write(directory.path().join("FORMAT"), format).unwrap();
    let error = open_error(kind, directory.path());
    assert!(!error.is_corruption(), "{error}");
    let Error::NotAnEngineDirectory {
        found, expected, ..
    } = &error
    else {
        panic!("{error}");
    };
    assert_eq!(found, &format!("a {other} engine of format 1"));
    assert_eq!(expected, &format!("a {} engine of format 1", kind.name()));
    assert_eq!(names(directory.path()), ["FORMAT"]);
}

pub(crate) fn newer_formats_are_rejected(kind: Kind) {
    let (directory, engine) = create_engine(kind);
    drop(engine);
    let format = directory.path().join("FORMAT");
    let text = fs::read_to_string(&format).unwrap();
    assert_eq!(text, format!("metastore-engine {} 1\n", kind.name()));
    for (text, is_corruption) in [
        (text.replace(" 1", " 3"), false),
        (format!("{text} and more"), false),
        ("etcd".to_owned(), true),
        (String::new(), true),
    ] {
        fs::write(&format, text).unwrap();
        let error = open_error(kind, directory.path());
        assert!(
            matches!(error, Error::NotAnEngineDirectory { .. }),
            "{error}"
        );
        assert_eq!(error.is_corruption(), is_corruption, "{error}");
    }
}

pub(crate) fn directory_with_unexpected_files_is_rejected_unchanged(kind: Kind) {
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir(directory.path().join("member")).unwrap();
    let error = open_error(kind, directory.path());
    assert!(
        matches!(error, Error::NotAnEngineDirectory { .. }),
        "{error}"
    );
    assert!(error.to_string().contains("member"), "{error}");
    assert_eq!(names(directory.path()), ["member"]);
}

pub(crate) fn missing_directories_are_created(kind: Kind) {
    let directory = tempfile::tempdir().unwrap();
    let deep = directory.path().join("a/b/c");
    drop(open(kind, &deep));
    assert!(names(&deep).contains(&"FORMAT".to_owned()));
    open(kind, &deep);
}

pub(crate) fn directory_is_locked(kind: Kind) {
    let (directory, engine) = create_engine(kind);
    assert!(matches!(
        open_error(kind, directory.path()),
        Error::Locked { .. }
    ));
    drop(engine);
    open(kind, directory.path());
}

pub(crate) fn corruption_error_names_the_file(kind: Kind) {
    let (directory, engine) = create_engine(kind);
    for main in 0..1000 {
        let (key, value) = (revision(main, 0), pseudorandom_bytes(main, 300));
        write(&*engine, |batch| batch.put(Keyspace::Record, &key, &value));
    }
    engine.flush().unwrap();
    drop(engine);
    let file = largest_file(directory.path());
    let name = file.file_name().unwrap().to_str().unwrap();
    let original = fs::read(&file).unwrap();
    for at in [original.len() / 3, original.len() / 2] {
        let mut corrupted = original.clone();
        corrupted[at] ^= 1;
        fs::write(&file, corrupted).unwrap();
        check_corruption(kind, directory.path(), name);
    }
    fs::write(&file, &original[..original.len() / 2]).unwrap();
    check_corruption(kind, directory.path(), name);
    fs::write(&file, original).unwrap();
    read_all(&*open(kind, directory.path())).unwrap();
}

fn check_corruption(kind: Kind, directory: &Path, name: &str) {
    let result = metastore_engine::open(kind, directory, options());
    let error = match result.and_then(|engine| read_all(&*engine)) {
        Ok(()) => panic!("the corruption was not detected"),
        Err(error) => error,
    };
    assert!(matches!(error, Error::Corrupt { .. }), "{error}");
    assert!(error.is_corruption());
    assert!(
        error.to_string().contains(name),
        "{error} does not name {name}"
    );
}

fn read_all(engine: &dyn Engine) -> Result<(), Error> {
    engine.scan(Keyspace::Record, &[], None, &mut |_, _| {
        std::ops::ControlFlow::Continue(())
    })
}

fn largest_file(directory: &Path) -> PathBuf {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let entry = entry.unwrap();
        if entry.file_type().unwrap().is_dir() {
            files.push(largest_file(&entry.path()))
        } else {
            files.push(entry.path())
        }
    }
    let size = |file: &PathBuf| fs::metadata(file).unwrap().len();
    files.into_iter().max_by_key(size).unwrap()
}
