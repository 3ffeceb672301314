//! Compares which certificates and keys etcd and MetaStore accept. The tables contain the results of Go.
//!
//! One member checks all clients of a table, connects to all servers of a table, or serves one key pair after another.

mod alerts;
mod chains;
mod clients;
mod contents;
mod key_files;
mod servers;

use std::path::PathBuf;

use anyhow::{Result, ensure};
use metastore_harness::Identity;
use metastore_harness::certificate::{CertificateKey, pem};

/// A chain or key pair, and whether Go accepts it.
struct Case {
    name: String,
    is_accepted: bool,
    identity: Identity,
}

/// Returns the certificate chain and key that one side presents.
fn identity(chain: &[Vec<u8>], key: &CertificateKey) -> Result<Identity> {
    Ok(Identity {
        certificate: chain.iter().map(|der| pem("CERTIFICATE", der)).collect(),
        key: pem("PRIVATE KEY", &key.pkcs8()?),
        certificate_file: PathBuf::new(),
        key_file: PathBuf::new(),
        serial: 0,
    })
}

/// Fails with all cases whose verdict is not Go's.
fn check_verdicts(verdicts: &[(String, bool, bool)]) -> Result<()> {
    let differences: Vec<String> = verdicts
        .iter()
        .filter(|(_, expected, actual)| expected != actual)
        .map(|(name, expected, _)| {
            let verdict = if *expected { "rejected" } else { "accepted" };
            format!("{verdict}: {name}")
        })
        .collect();
    ensure!(
        differences.is_empty(),
        "wrong verdicts:\n  {}",
        differences.join("\n  ")
    );
    Ok(())
}
