//! Checks that the modules that observe do not write to the API server, and that those which
//! interpret an observation do no I/O.

use std::path::{Path, PathBuf};

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src");
/// Beginnings of the methods of `kube::Api` that write.
const WRITES: [&str; 8] = [
    ".patch",
    ".create(",
    ".create_",
    ".delete(",
    ".delete_",
    ".replace(",
    ".replace_",
    ".evict(",
];

/// Returns the source files of a module, without the tests at their ends.
fn sources(path: &Path, files: &mut Vec<(PathBuf, String)>) {
    if path.is_dir() {
        for entry in std::fs::read_dir(path).unwrap() {
            sources(&entry.unwrap().path(), files);
        }
    } else if !path.ends_with("tests.rs") {
        let text = std::fs::read_to_string(path).unwrap();
        let code = text.split("#[cfg(test)]\nmod tests").next().unwrap();
        files.push((path.to_owned(), code.to_owned()));
    }
}

#[test]
fn what_observes_does_not_write() {
    let mut files = Vec::new();
    for module in ["observe", "observe.rs"] {
        sources(&Path::new(SOURCES).join(module), &mut files);
    }
    assert!(files.len() > 10);
    for (path, code) in files {
        let written = WRITES.iter().find(|write| code.contains(**write));
        assert_eq!(written, None, "{}", path.display());
    }
}

#[test]
fn what_interprets_does_not_read() {
    let mut files = Vec::new();
    sources(&Path::new(SOURCES).join("observe/interpret"), &mut files);
    assert!(files.len() > 10);
    for (path, code) in files {
        for sign_of_io in ["async fn", "read::", "Reader"] {
            assert!(!code.contains(sign_of_io), "{}", path.display());
        }
    }
}
