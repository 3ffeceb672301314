//! Runs one decoder with libFuzzer. `METASTORE_DECODER` names it; with another name, the program prints all names.
//!
//! `METASTORE_CORPUS` is a directory for the generated input, which libFuzzer then reads.

#![no_main]

use std::path::Path;
use std::sync::LazyLock;
use std::{env, fs, process};

use libfuzzer_sys::fuzz_target;
use metastore_fuzzing::{CountingAllocator, Decoder, count_all_threads};

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

static DECODERS: &[Decoder] = &[
    metastore::discovery::fuzzing::REGISTRY,
    metastore::fuzzing::COMMAND_LINE,
    metastore::fuzzing::CONFIGURATION_FILE,
    metastore::fuzzing::JWT,
    metastore::fuzzing::JWT_KEY,
    metastore::fuzzing::LOG_ROTATION,
    metastore_api::fuzzing::GATEWAY,
    metastore_api::fuzzing::GRPC,
    metastore_api::fuzzing::HTTP_REQUEST,
    metastore_api::fuzzing::TOKEN,
    metastore_archive::fuzzing::BACKUP,
    metastore_archive::fuzzing::DESCRIPTION,
    metastore_bbolt::fuzzing::DATABASE,
    metastore_change_archive::fuzzing::ARCHIVE,
    metastore_data_dir::fuzzing::MEMBER,
    metastore_engine::fuzzing::MEMORY,
    metastore_etcd_wal::fuzzing::LOG,
    metastore_mvcc::fuzzing::INDEX_ROWS,
    metastore_node::fuzzing::TOKENS,
    metastore_past::fuzzing::METADATA,
    metastore_peer::fuzzing::FRAMES,
    metastore_proxy::fuzzing::REGISTRY,
    metastore_proxy::fuzzing::REQUESTS,
    metastore_raft::fuzzing::ENTRY,
    metastore_raft::fuzzing::REQUESTS,
    metastore_raft::fuzzing::RESPONSES,
    metastore_raft::fuzzing::SNAPSHOT,
    metastore_snapshot::fuzzing::SNAPSHOT,
    metastore_state_machine::fuzzing::COMMANDS,
    metastore_state_machine::fuzzing::ROWS,
    metastore_transport::authority_filter::fuzzing::CONNECTION,
    metastore_transport::dns::fuzzing::CONFIGURATION,
    metastore_transport::dns::fuzzing::RESPONSE,
    metastore_transport::tls::fuzzing::CHAIN,
    metastore_transport::tls::fuzzing::FILE,
    metastore_wal::fuzzing::LOG,
];

static DECODER: LazyLock<&'static Decoder> = LazyLock::new(|| {
    let name = env::var("METASTORE_DECODER").unwrap_or_default();
    let decoder = DECODERS.iter().find(|decoder| decoder.name == name);
    decoder.unwrap_or_else(|| {
        for decoder in DECODERS {
            println!("{}", decoder.name);
        }
        process::exit(0)
    })
});

fn write_generated_input() {
    count_all_threads();
    let decoder = *DECODER;
    let Some(corpus) = env::var_os("METASTORE_CORPUS") else {
        return;
    };
    for (number, input) in (decoder.generate)().iter().enumerate() {
        let path = Path::new(&corpus).join(format!("generated-{number}"));
        fs::write(path, input).expect("the corpus can be written");
    }
}

fuzz_target!(init: write_generated_input(), |input: &[u8]| {
    DECODER.check(input);
});
