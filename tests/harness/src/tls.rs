//! Certificates for tests.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SerialNumber,
};

const DAY: Duration = Duration::from_secs(86_400);

/// The next certificate's serial number.
static SERIAL: AtomicU64 = AtomicU64::new(1000);

/// A CA with its files.
#[derive(Debug)]
pub struct CertificateAuthority {
    directory: PathBuf,
    params: CertificateParams,
    key: KeyPair,
    pem: String,
}

/// A certificate and its key, as PEM and as files.
#[derive(Debug)]
pub struct Identity {
    /// The certificate, PEM.
    pub certificate: String,
    /// Its private key, PEM.
    pub key: String,
    /// The file that contains the certificate.
    pub certificate_file: PathBuf,
    /// The file that contains the key.
    pub key_file: PathBuf,
    pub serial: u64,
}

impl CertificateAuthority {
    /// Creates a new CA and writes `ca.crt` into `directory`.
    pub fn generate(directory: &Path) -> Result<Self> {
        fs::create_dir_all(directory).context("the directory of certificates")?;
        let key = KeyPair::generate().context("a key")?;
        let mut params = CertificateParams::new(Vec::new()).context("a CA")?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params
            .distinguished_name
            .push(DnType::CommonName, "metastore test authority");
        let pem = params.self_signed(&key).context("signing the CA")?.pem();
        fs::write(directory.join("ca.crt"), &pem).context("writing ca.crt")?;
        Ok(Self {
            directory: directory.to_owned(),
            params,
            key,
            pem,
        })
    }

    /// Returns the CA's certificate as PEM.
    pub fn pem(&self) -> &str {
        &self.pem
    }

    /// Returns the file that contains the certificate.
    pub fn file(&self) -> PathBuf {
        self.directory.join("ca.crt")
    }

    /// Issues a certificate for a server and a client, with this common name and these host names or addresses.
    pub fn issue(&self, common_name: &str, hosts: &[&str]) -> Result<Identity> {
        self.issue_until(common_name, hosts, None)
    }

    /// Like [`Self::issue`], but the certificate has expired yesterday.
    pub fn issue_expired(&self, common_name: &str, hosts: &[&str]) -> Result<Identity> {
        self.issue_until(common_name, hosts, Some(SystemTime::now() - DAY))
    }

    fn issue_until(
        &self,
        common_name: &str,
        hosts: &[&str],
        end: Option<SystemTime>,
    ) -> Result<Identity> {
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let mut params = CertificateParams::new(hosts).context("a certificate's names")?;
        params.not_after = end.map_or(params.not_after, Into::into);
        let serial = SERIAL.fetch_add(1, Ordering::Relaxed);
        params.serial_number = Some(SerialNumber::from(serial));
        params.distinguished_name = DistinguishedName::new();
        params
            .distinguished_name
            .push(DnType::CommonName, common_name);
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let key = KeyPair::generate().context("a key")?;
        let issuer = Issuer::from_params(&self.params, &self.key);
        let certificate = params
            .signed_by(&key, &issuer)
            .context("signing a certificate")?
            .pem();
        let identity = Identity {
            certificate,
            key: key.serialize_pem(),
            certificate_file: self.directory.join(format!("{common_name}.crt")),
            key_file: self.directory.join(format!("{common_name}.key")),
            serial,
        };
        fs::write(&identity.certificate_file, &identity.certificate)
            .context("writing a certificate")?;
        fs::write(&identity.key_file, &identity.key).context("writing a key")?;
        Ok(identity)
    }

    /// Writes a revocation list (DER) with these certificates to `file`.
    pub fn revoke(&self, revoked: &[&Identity], file: &Path) -> Result<()> {
        let now = SystemTime::now();
        let revoked = revoked.iter().map(|identity| RevokedCertParams {
            serial_number: SerialNumber::from(identity.serial),
            revocation_time: now.into(),
            reason_code: None,
            invalidity_date: None,
        });
        let issuer = Issuer::from_params(&self.params, &self.key);
        let list = CertificateRevocationListParams {
            this_update: now.into(),
            next_update: (now + DAY).into(),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let list = list.signed_by(&issuer).context("signing a list")?;
        fs::write(file, list.der()).context("writing a list")
    }

    /// Writes the certificates of this CA and of `other_cas` to `file`.
    pub fn write_with(&self, other_cas: &[&Self], file: &Path) -> Result<()> {
        let other_cas = other_cas.iter().map(|other| other.pem.as_str());
        let text: String = other_cas.chain([self.pem.as_str()]).collect();
        fs::write(file, text).context("writing CAs")
    }
}

impl Identity {
    /// Returns the flags for a client port that uses this certificate and requires client certificates.
    pub fn server_flags(&self, ca: &CertificateAuthority) -> Vec<OsString> {
        self.flags(ca, "")
    }

    /// Returns the flags for peer connections with certificates on both sides.
    pub fn peer_flags(&self, ca: &CertificateAuthority) -> Vec<OsString> {
        self.flags(ca, "peer-")
    }

    fn flags(&self, ca: &CertificateAuthority, prefix: &str) -> Vec<OsString> {
        let flag = |name: &str, value: &Path| {
            let mut flag = OsString::from(format!("--{prefix}{name}="));
            flag.push(value);
            flag
        };
        vec![
            flag("cert-file", &self.certificate_file),
            flag("key-file", &self.key_file),
            flag("trusted-ca-file", &ca.file()),
            format!("--{prefix}client-cert-auth").into(),
        ]
    }
}
