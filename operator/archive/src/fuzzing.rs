//! Entry points for fuzzing: the decoders of this crate that read files which may be corrupt. The
//! fuzzer mutates what `generate` returns, and passes it to `decode`. This module is compiled only
//! for tests and with the feature `fuzzing`.

use std::fs;

use futures::executor::block_on;
use metastore_fuzzing::{Decoder, directory};
use tokio::io::sink;

use crate::compression::{BackupHeader, FileDigest, compress, unpack};
use crate::metastore::SnapshotStatus;
use crate::save::{KeysHash, SavedBackup, read_saved};

/// Reads the source cluster from the header of a backup, and decompresses the backup.
pub const BACKUP: Decoder = Decoder {
    name: "backup",
    generate: || vec![write_backup(None), write_backup(Some(&header()))],
    decode: |input| {
        BackupHeader::read(input);
        block_on(unpack(input, &mut sink())).is_ok()
    },
    // Each compressed byte can stand for a thousand bytes, and a buffer is copied when it grows.
    memory_factor: 4_000,
};

/// Reads the description of a backup: the JSON file that the command `save` writes for the command
/// `verify`.
pub const DESCRIPTION: Decoder = Decoder {
    name: "backup-description",
    generate: || vec![serde_json::to_vec(&description()).expect("encoded")],
    decode: |input| {
        let scratch = directory();
        fs::write(scratch.path().join("saved.json"), input).expect("the input can be written");
        read_saved(scratch.path()).is_ok()
    },
    memory_factor: 20,
};

fn header() -> BackupHeader {
    BackupHeader {
        cluster: "shop/orders".to_owned(),
        time: 1_797_588_000,
    }
}

fn write_backup(header: Option<&BackupHeader>) -> Vec<u8> {
    let content: Vec<u8> = (0..20_000_u32).map(|at| (at / 100) as u8).collect();
    let mut file = Vec::new();
    block_on(compress(&mut &content[..], &mut file, header)).expect("compressed");
    file
}

fn description() -> SavedBackup {
    let content = SnapshotStatus {
        revision: 7,
        version: "3.7.0".to_owned(),
    };
    let digest = FileDigest {
        sha256: "ab".to_owned(),
        bytes: 4096,
    };
    let hash = KeysHash {
        revision: 6,
        hash: 99,
        compact_revision: 3,
    };
    SavedBackup::new(content, digest, Some(hash))
}

#[cfg(test)]
mod tests {
    use metastore_fuzzing::CountingAllocator;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn any_backup_is_decompressed_or_rejected() {
        super::BACKUP.test();
    }

    #[test]
    fn any_description_of_a_backup_is_read_or_rejected() {
        super::DESCRIPTION.test();
    }
}
