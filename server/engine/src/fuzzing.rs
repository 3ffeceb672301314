//! The fuzz target for the files of the memory engine. The fuzzer mutates valid files, and the
//! engine must either load them or return an error.

use std::fs;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use metastore_fuzzing::{Decoder, directory, join_parts, split_parts};

use crate::{Batch, Engine, Error, Keyspace, Kind, Options};

/// Loads the rows, changes some of them, and loads them again. The input has two parts: the
/// contents of the file `FORMAT` and of the dump.
pub const MEMORY: Decoder = Decoder {
    name: "memory-engine",
    generate: || vec![write_files()],
    decode: |input| {
        let parts = split_parts(input);
        let [format, dump, ..] = parts[..] else {
            return false;
        };
        // The dump is loaded twice: as it is, and with corrected checksums.
        let is_valid = load(format, dump).is_ok();
        load(format, &with_checksums(dump)).is_ok() || is_valid
    },
    // This is the memory that a byte of input may need. The shortest block of a dump has only 16
    // bytes, but becomes a whole leaf in the engine's tree.
    memory_factor: 50,
};

/// The files of an engine after its first flush.
const FILES: [&str; 2] = ["FORMAT", "0000000000000001.dump"];

// These constants repeat the format of a dump, which `memory/dump.rs` describes.
const HEADER_BYTES: usize = 20;
const BLOCK_HEADER_BYTES: usize = 13;
/// The size of the checksum with which a block's header ends. The checksum covers the rest of the
/// header and the payload.
const CHECKSUM_BYTES: usize = 4;
const END_OF_DUMP: u8 = 255;

fn open(directory: &Path) -> Result<Arc<dyn Engine>, Error> {
    crate::open(Kind::Memory, directory, Options::default())
}

fn load(format: &[u8], dump: &[u8]) -> Result<(), Error> {
    let files = directory();
    for (name, content) in FILES.iter().zip([format, dump]) {
        fs::write(files.path().join(name), content).expect("the input can be written");
    }

    crate::offline::salvage(Kind::Memory, files.path())?;
    let engine = open(files.path())?;
    count_rows(&*engine)?;

    let mut batch = Batch::new();
    for space in Keyspace::ALL {
        batch.put(space, &[0, 0, 0, 0, 3], &[7; 30]);
        batch.delete(space, &[0, 0, 0, 0, 5]);
        batch.delete_range(space, &[0, 0, 0, 0, 9], &[0, 0, 0, 0, 20]);
    }
    engine.write(&batch)?;
    engine.flush()?;
    let rows = count_rows(&*engine)?;

    drop(engine);
    let engine = open(files.path()).expect("an engine can load what it has written");
    assert_eq!(count_rows(&*engine)?, rows, "rows after a restart");
    Ok(())
}

/// Returns the number of rows in all keyspaces. Each row must also be found by its key.
fn count_rows(engine: &dyn Engine) -> Result<usize, Error> {
    let mut rows = 0;
    for space in Keyspace::ALL {
        engine.scan(space, &[], None, &mut |key, value| {
            let found = engine.get(space, key).expect("rows are in memory");
            assert_eq!(found.as_deref(), Some(value), "the value of {key:02x?}");
            rows += 1;
            ControlFlow::Continue(())
        })?;
    }
    Ok(rows)
}

/// Returns the dump with correct checksums in all blocks and correct counts in the last block.
/// Otherwise the engine would reject a mutated dump before it decodes the rows.
fn with_checksums(dump: &[u8]) -> Vec<u8> {
    let mut dump = dump.to_vec();
    // The number of blocks, followed by the number of rows in each keyspace.
    let mut counts = [0_u64; 4];
    let mut at = HEADER_BYTES;
    while let Some(header) = dump.get(at..at + BLOCK_HEADER_BYTES) {
        let number = |at: usize| u32::from_le_bytes([0, 1, 2, 3].map(|byte| header[at + byte]));
        let payload_bytes = number(0) as usize;
        let rows = number(4);
        let space = header[8];

        let end = at + BLOCK_HEADER_BYTES + payload_bytes;
        let Some(block) = dump.get_mut(at..end) else {
            break;
        };
        let (header, payload) = block.split_at_mut(BLOCK_HEADER_BYTES);

        let expected = counts.map(u64::to_le_bytes).concat();
        if space == END_OF_DUMP && payload.len() == expected.len() {
            payload.copy_from_slice(&expected);
        }
        counts[0] += 1;
        if let Some(count) = counts[1..].get_mut(usize::from(space)) {
            *count += u64::from(rows);
        }

        let (covered, checksum) = header.split_at_mut(BLOCK_HEADER_BYTES - CHECKSUM_BYTES);
        let corrected = crc32c::crc32c_append(crc32c::crc32c(covered), payload);
        checksum.copy_from_slice(&corrected.to_le_bytes());
        at = end;
    }
    dump
}

/// Writes rows to all keyspaces of a new engine, and returns its files as one input for the fuzzer.
fn write_files() -> Vec<u8> {
    let files = directory();
    let engine = open(files.path()).expect("an engine");

    let mut batch = Batch::new();
    for number in 0..40 {
        // The keys of `Record` all have the same first four bytes, and those of `Meta` do not. A
        // leaf of the engine's tree uses a different search in each case.
        batch.put(Keyspace::Record, &[0, 0, 0, 0, number], &[7; 20]);
        batch.put(Keyspace::Meta, &[number], &[]);
    }
    batch.put(Keyspace::System, b"name", &[7; 200]);
    engine.write(&batch).expect("written");
    engine.flush().expect("written");

    let read = |name: &str| fs::read(files.path().join(name)).expect("the file exists");
    join_parts(&FILES.map(read))
}

#[cfg(test)]
mod tests {
    use metastore_fuzzing::CountingAllocator;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn any_files_of_the_memory_engine_are_loaded_or_rejected() {
        super::MEMORY.test();
    }
}
