//! The build script of this crate. It generates Rust code from the `.proto` files, without an
//! installed protoc: the messages and services, the descriptions for `src/description.rs`, and the
//! encoded descriptors for tests.

#[path = "build/describe.rs"]
mod describe;

use std::error::Error;
use std::path::Path;

use protox::prost_reflect::DescriptorPool;

const FOLDER: &str = "proto";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={FOLDER}");

    let mut files = Vec::new();
    for entry in std::fs::read_dir(FOLDER)? {
        let path = entry?.path();
        if path
            .extension()
            .is_some_and(|extension| extension == "proto")
        {
            println!("cargo::rerun-if-changed={}", path.display());
            files.push(path);
        }
    }
    files.sort();

    let described = protox::compile(&files, [FOLDER])?;
    let output = std::env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?;
    let pool = DescriptorPool::from_file_descriptor_set(described.clone())?;
    std::fs::write(
        Path::new(&output).join("descriptors.bin"),
        pool.encode_to_vec(),
    )?;
    std::fs::write(
        Path::new(&output).join("descriptions.rs"),
        describe::services(&pool),
    )?;

    let services = std::env::var_os("CARGO_FEATURE_SERVICES").is_some();
    tonic_prost_build::configure()
        .build_client(services)
        .build_server(services)
        .bytes(".")
        .boxed(".peerpb.AppendRequest.history")
        .boxed(".peerpb.HelloRequest.history")
        .boxed(".peerpb.HelloResponse.history")
        .boxed(".peerpb.SnapshotHeader.history")
        .boxed(".peerpb.VoteRequest.history")
        .compile_fds(described)?;
    Ok(())
}
