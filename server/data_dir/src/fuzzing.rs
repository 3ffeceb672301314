//! Lets the fuzz tests run the decoders of the small files in a data directory on mutated input.

use std::fs;
use std::path::Path;

use metastore_engine::Kind;
use metastore_fuzzing::{Decoder, directory, join_parts, split_parts};

use crate::etcd::fuzzing::{
    read_fingerprint, read_wait_record, write_fingerprint, write_wait_record,
};
use crate::{DataDirectory, Identity, Location};

/// Opens the data directory of a member and reads its identity and the state of etcd's files at
/// their import. The parts of the input are the marker file, the identity, and the files `ETCD` and
/// `WAITING`.
pub const MEMBER: Decoder = Decoder {
    name: "data-directory",
    generate: || vec![write_files()],
    decode: |input| open(&split_parts(input)).is_ok(),
    memory_factor: 100,
};

const FILES: [&str; 2] = ["METASTORE", "IDENTITY"];

fn location(directory: &Path) -> Location {
    Location {
        directory: directory.to_owned(),
        // If the path of the log is given, the path in the mutated marker file is never opened.
        log_directory: Some(directory.join("member/log")),
        engine: Kind::Memory,
    }
}

fn open(parts: &[&[u8]]) -> Result<(), Box<dyn std::error::Error>> {
    let files = directory();
    let member = files.path().join("member");
    // The directory gets a log, because a member without one is rejected.
    fs::create_dir_all(member.join("log"))?;
    fs::write(member.join("log/0000000000000001.wal"), "")?;
    for (name, content) in FILES.iter().zip(parts) {
        fs::write(member.join(name), content)?;
    }

    DataDirectory::open(&location(files.path()))?;
    Identity::load(files.path())?;
    if let Some(fingerprint) = parts.get(FILES.len()) {
        read_fingerprint(fingerprint)?;
    }
    if let Some(record) = parts.get(FILES.len() + 1) {
        read_wait_record(record)?;
    }
    Ok(())
}

/// Returns a valid input.
fn write_files() -> Vec<u8> {
    let files = directory();
    let data_directory = DataDirectory::open(&location(files.path())).expect("a data directory");
    data_directory.record_log_path().expect("written");
    Identity::example(8).save(files.path()).expect("written");

    let member = files.path().join("member");
    let read = |name: &str| fs::read(member.join(name)).expect("the file exists");
    let [marker, identity] = FILES.map(read);
    join_parts(&[marker, identity, write_fingerprint(), write_wait_record()])
}

#[cfg(test)]
mod tests {
    use metastore_fuzzing::CountingAllocator;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn any_data_directory_is_opened_or_rejected() {
        super::MEMBER.test();
    }
}
