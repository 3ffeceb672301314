//! Starts a temporary member from a backup, so that `verify` can request its hash. The member is a
//! child process that listens on the loopback address, with certificates that are made for it. Only
//! this process can reach it.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep};
use tonic::transport::ClientTlsConfig;

use crate::member::{Member, tls_config};
use crate::metastore::{BINARY, restore};

const CLIENTS: &str = "https://127.0.0.1:2379";
const PEERS: &str = "http://127.0.0.1:2380";
/// Timeout for a member to open its data.
const START_TIMEOUT: Duration = Duration::from_secs(1800);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The temporary member. It is stopped when this value is dropped.
pub(crate) struct TrialMember {
    pub(crate) member: Member,
    _process: Child,
}

impl TrialMember {
    /// Restores a backup and starts a member with it. All files are in the directory `scratch`.
    pub(crate) async fn start(backup: &Path, scratch: &Path) -> anyhow::Result<Self> {
        let data = scratch.join("trial");
        let flags = [
            "--name=trial".to_owned(),
            format!("--initial-cluster=trial={PEERS}"),
            format!("--initial-advertise-peer-urls={PEERS}"),
        ];
        restore(backup, &data, &flags).await?;
        make_certificates(scratch).context("creating certificates for the temporary member")?;

        let file = |flag: &str, name: &str| format!("--{flag}={}", scratch.join(name).display());
        let process = Command::new(BINARY)
            .args(flags)
            .arg(file("data-dir", "trial"))
            .arg(format!("--listen-peer-urls={PEERS}"))
            .arg(format!("--listen-client-urls={CLIENTS}"))
            .arg(format!("--advertise-client-urls={CLIENTS}"))
            .arg(file("cert-file", "tls.crt"))
            .arg(file("key-file", "tls.key"))
            .arg(file("trusted-ca-file", "ca.crt"))
            .args(["--client-cert-auth=true", "--log-level=warn"])
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .context("starting metastore")?;
        wait_ready(process, scratch).await
    }
}

/// Waits until the member serves. It fails if the process exits, or does not serve in time.
async fn wait_ready(mut process: Child, scratch: &Path) -> anyhow::Result<TrialMember> {
    let tls = tls_config(scratch)?.domain_name("localhost");
    let started = Instant::now();
    loop {
        let error = match connect_if_leader(&tls).await {
            Ok(member) => {
                return Ok(TrialMember {
                    member,
                    _process: process,
                });
            }
            Err(error) => error,
        };

        if let Some(status) = process.try_wait()? {
            bail!("the restored member does not start: {status}");
        }
        ensure!(
            started.elapsed() < START_TIMEOUT,
            "the restored member does not respond: {error:#}"
        );
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns a connection to the member if it has elected itself the leader already. `catch_up` is a
/// linearizable request, which succeeds only then.
async fn connect_if_leader(tls: &ClientTlsConfig) -> anyhow::Result<Member> {
    let (member, _) = Member::connect(CLIENTS, Some(tls)).await?;
    member.catch_up().await?;
    Ok(member)
}

/// Creates a CA, and one certificate that both the member and its client use. Its common name is
/// root, which the member requires if the backup has authentication enabled.
pub(crate) fn make_certificates(directory: &Path) -> anyhow::Result<()> {
    let ca_key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let mut ca = CertificateParams::default();
    ca.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    ca.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    fs::write(directory.join("ca.crt"), ca.self_signed(&ca_key)?.pem())?;

    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let mut leaf = CertificateParams::new(["localhost".to_owned()])?;
    leaf.distinguished_name = DistinguishedName::new();
    leaf.distinguished_name.push(DnType::CommonName, "root");
    leaf.use_authority_key_identifier_extension = true;
    leaf.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    leaf.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    let issuer = Issuer::new(ca, ca_key);
    fs::write(
        directory.join("tls.crt"),
        leaf.signed_by(&key, &issuer)?.pem(),
    )?;
    fs::write(directory.join("tls.key"), key.serialize_pem())?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trial_member_uses_certificates_on_both_ports() {
        let directory = tempfile::tempdir().unwrap();
        make_certificates(directory.path()).unwrap();
        tls_config(directory.path()).unwrap();
    }
}
