//! The certificates and the flags that enable every guard.

use std::path::PathBuf;

use anyhow::Result;
use metastore_harness::{CertificateAuthority, Identity};
use tempfile::TempDir;

use super::table::Guard;

pub(super) const ALLOWED_SUITE: &str = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
const ALLOWED_NAME: &str = "allowed";
/// The address of all clients and listeners.
const LOCAL_HOST: &str = "127.0.0.1";
/// An address in certificates, because the peer port would look up a host name.
const ALLOWED_HOST: &str = "127.0.0.2";

/// Some flags exclude each other, so the table needs two runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Variant {
    /// TLS 1.3, allowed common names, and HTTP on the ports for gRPC.
    First,
    /// TLS 1.2 with one suite, allowed host names, and separate ports for HTTP. It also has the
    /// rows that take long.
    Second,
}

impl Variant {
    pub(super) fn has(self, guard: Guard) -> bool {
        match guard {
            Guard::MinVersion => self == Self::First,
            Guard::MaxVersion
            | Guard::CipherSuites
            | Guard::HandshakeTimeout
            | Guard::RequestBudget => self == Self::Second,
            _ => true,
        }
    }
}

/// Each certificate of a client violates one guard, except `allowed`.
pub(super) struct Configuration {
    pub(super) variant: Variant,
    pub(super) ca: CertificateAuthority,
    pub(super) allowed: Identity,
    pub(super) untrusted: Identity,
    pub(super) revoked: Identity,
    pub(super) with_other_names: Identity,
    pub(super) for_other_address: Identity,
    server: Identity,
    revocation_list: PathBuf,
    _directory: TempDir,
}

impl Configuration {
    pub(super) fn new(variant: Variant) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let ca = CertificateAuthority::generate(directory.path())?;
        let other_ca = CertificateAuthority::generate(&directory.path().join("other"))?;
        let hosts = [LOCAL_HOST, ALLOWED_HOST];

        let revoked = ca.issue(ALLOWED_NAME, &hosts)?;
        let revocation_list = directory.path().join("revoked.crl");
        ca.revoke(&[&revoked], &revocation_list)?;

        Ok(Self {
            variant,
            allowed: ca.issue(ALLOWED_NAME, &hosts)?,
            untrusted: other_ca.issue(ALLOWED_NAME, &hosts)?,
            revoked,
            with_other_names: ca.issue("other", &[LOCAL_HOST])?,
            for_other_address: ca.issue(ALLOWED_NAME, &[ALLOWED_HOST])?,
            server: ca.issue("server", &[LOCAL_HOST])?,
            ca,
            revocation_list,
            _directory: directory,
        })
    }

    /// Returns the flags of a member that has TLS, and no guard that a flag can disable.
    pub(super) fn lax_flags(&self) -> Vec<String> {
        let mut flags = self.key_pair_flags("");
        flags.push("--enable-pprof".to_owned());
        flags
    }

    pub(super) fn member_flags(&self) -> Vec<String> {
        let mut flags = self.shared_flags();
        flags.extend(self.key_pair_flags("peer-"));
        flags.extend([
            format!("--peer-trusted-ca-file={}", self.ca.file().display()),
            format!("--peer-crl-file={}", self.revocation_list.display()),
            format!("--host-whitelist={LOCAL_HOST}"),
            "--cors=http://allowed.test:80".to_owned(),
            "--enable-grpc-gateway=false".to_owned(),
        ]);
        flags.extend(match self.variant {
            Variant::First => vec![
                format!("--client-cert-allowed-cn={ALLOWED_NAME}"),
                format!("--peer-cert-allowed-cn={ALLOWED_NAME}"),
            ],
            Variant::Second => vec![
                format!("--client-cert-allowed-hostname={ALLOWED_HOST}"),
                format!("--peer-cert-allowed-hostname={ALLOWED_HOST}"),
                format!("--cipher-suites={ALLOWED_SUITE}"),
            ],
        });
        flags
    }

    pub(super) fn proxy_flags(&self) -> Vec<String> {
        let mut flags = self.shared_flags();
        if self.variant == Variant::Second {
            flags.push(format!("--listen-cipher-suites={ALLOWED_SUITE}"));
        }
        flags
    }

    /// Returns the flags of the metrics port of `metastore backup`.
    pub(super) fn backup_flags(&self) -> Vec<String> {
        let mut flags = self.shared_flags();
        flags.retain(|flag| !flag.starts_with("--enable-pprof"));
        flags.extend(match self.variant {
            Variant::First => vec![format!("--client-cert-allowed-cn={ALLOWED_NAME}")],
            Variant::Second => vec![
                format!("--client-cert-allowed-hostname={ALLOWED_HOST}"),
                format!("--cipher-suites={ALLOWED_SUITE}"),
            ],
        });
        flags
    }

    /// Returns the flags that have the same names in a member and in the proxy.
    fn shared_flags(&self) -> Vec<String> {
        let version = match self.variant {
            Variant::First => "--tls-min-version=TLS1.3",
            Variant::Second => "--tls-max-version=TLS1.2",
        };
        let mut flags = self.key_pair_flags("");
        flags.extend([
            format!("--trusted-ca-file={}", self.ca.file().display()),
            format!("--client-crl-file={}", self.revocation_list.display()),
            version.to_owned(),
            "--enable-pprof=false".to_owned(),
        ]);
        flags
    }

    fn key_pair_flags(&self, prefix: &str) -> Vec<String> {
        let certificate = self.server.certificate_file.display();
        let key = self.server.key_file.display();
        vec![
            format!("--{prefix}cert-file={certificate}"),
            format!("--{prefix}key-file={key}"),
        ]
    }
}
