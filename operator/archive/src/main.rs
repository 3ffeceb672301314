//! The binary `metastore-archive`.

use std::process::ExitCode;

/// The main thread processes the data. The workers only drive its connections.
const MAX_WORKERS: usize = 4;

fn main() -> anyhow::Result<ExitCode> {
    let runtime = metastore_machine::runtime_builder(MAX_WORKERS)?.build()?;
    Ok(runtime.block_on(metastore_archive::run()))
}
