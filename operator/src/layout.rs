//! Checks that the modules that observe do not write to the API server.

use std::path::{Path, PathBuf};

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src");
/// Methods of `kube::Api` that write.
const WRITES: [&str; 7] = [
    ".patch(",
    ".patch_status(",
    ".create(",
    ".delete(",
    ".replace(",
    ".replace_status(",
    ".evict(",
];

/// Returns the source files of a module, without the tests at their ends.
fn sources(path: &Path, files: &mut Vec<(PathBuf, String)>) {
    for entry in std::fs::read_dir(path).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            sources(&path, files);
        } else if !path.ends_with("layout.rs") && !path.ends_with("tests.rs") {
            let text = std::fs::read_to_string(&path).unwrap();
            let code = text.split("#[cfg(test)]\nmod tests").next().unwrap();
            files.push((path, code.to_owned()));
        }
    }
}

#[test]
fn what_observes_does_not_write() {
    let mut files = Vec::new();
    sources(&Path::new(SOURCES).join("observe"), &mut files);
    assert!(files.len() > 10);
    for (path, code) in files {
        let written = WRITES.iter().find(|write| code.contains(**write));
        assert_eq!(written, None, "{}", path.display());
    }
}
