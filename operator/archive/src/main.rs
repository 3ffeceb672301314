//! The binary `metastore-archive`.

use std::process::ExitCode;

#[tokio::main]
async fn main() -> ExitCode {
    metastore_archive::run().await
}
