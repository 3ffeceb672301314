//! The fuzz targets for certificates and their files. The fuzzer, and a test in this file, mutate
//! valid inputs and decode them, which must neither panic nor use too much memory.

use std::fs;
use std::sync::LazyLock;

use metastore_fuzzing::{Decoder, directory, join_parts, split_parts};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams,
    SerialNumber, date_time_ymd,
};
use rustls::crypto::CryptoProvider;
use rustls_pki_types::{CertificateDer, UnixTime};

use super::files::{self, RevocationList};
use super::path::{PathRules, TrustedCertificate, Usage};
use super::{cipher, common_name, san};

/// Verifies the certificates of a client. The parts of the input are the client's own certificate,
/// and those of intermediate CAs.
pub const CHAIN: Decoder = Decoder {
    name: "certificate-chain",
    generate: || vec![join_parts(&PKI.chain)],
    decode: verify_chain,
    memory_factor: 200,
};

/// Reads a file with certificates, a key or revoked certificates.
pub const FILE: Decoder = Decoder {
    name: "certificate-file",
    generate: || PKI.files.clone(),
    decode: read_file,
    memory_factor: 200,
};

const MAX_INTERMEDIATES: usize = 10;

static PROVIDER: LazyLock<CryptoProvider> = LazyLock::new(cipher::provider);
static PKI: LazyLock<Pki> = LazyLock::new(Pki::generate);

/// A client's certificate with everything that is needed to verify it.
struct Pki {
    trusted: Vec<TrustedCertificate>,
    chain: [CertificateDer<'static>; 2],
    files: Vec<Vec<u8>>,
}

fn verify_chain(input: &[u8]) -> bool {
    let parts = split_parts(input);
    let mut chain = parts.into_iter().map(CertificateDer::from);
    let Some(certificate) = chain.next() else {
        return false;
    };
    let intermediates: Vec<_> = chain.take(MAX_INTERMEDIATES).collect();

    let rules = PathRules {
        trusted: &PKI.trusted,
        usage: Usage::Client,
        now: UnixTime::now(),
        algorithms: PROVIDER.signature_verification_algorithms.all,
    };
    let has_names = common_name(&certificate).is_some() && san::names_of(&certificate).is_ok();
    rules.verify(&certificate, &intermediates).is_ok() && has_names
}

fn read_file(input: &[u8]) -> bool {
    let directory = directory();
    let path = directory.path().join("input");
    fs::write(&path, input).expect("the input can be written");

    let has_cas = files::read_ca_certificates(Some(&path)).is_ok();
    let has_revocations = RevocationList::load(&path).is_ok();
    files::read_key_pair(&path, &path, &PROVIDER).is_ok() || has_cas || has_revocations
}

impl Pki {
    fn generate() -> Self {
        let root = CertifiedIssuer::self_signed(ca("root"), key(1)).expect("a CA");
        let intermediate = CertifiedIssuer::signed_by(ca("intermediate"), key(2), &root);
        let intermediate = intermediate.expect("a CA");

        let names = ["client.example.org".to_owned(), "192.0.2.1".to_owned()];
        let mut client = CertificateParams::new(names).expect("valid names");
        client.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let client_key = key(3);
        let client = client.signed_by(&client_key, &intermediate);
        let client = client.expect("a certificate");

        let revoked = revoked_certificates().signed_by(&root);
        let revoked = revoked.expect("a revocation list").pem().expect("encoded");
        let trusted = TrustedCertificate::new(root.der().clone()).expect("parsed");

        Self {
            trusted: vec![trusted],
            chain: [client.der().clone(), intermediate.der().clone()],
            files: vec![
                (client.pem() + &client_key.serialize_pem()).into_bytes(),
                revoked.into_bytes(),
            ],
        }
    }
}

/// Returns a fixed Ed25519 key. Its signatures are not random either, so each run has the same
/// input.
fn key(number: u8) -> KeyPair {
    /// The start of an Ed25519 key in PKCS #8 (RFC 8410).
    const PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
    KeyPair::try_from([PREFIX, &[number; 32]].concat()).expect("a key")
}

fn ca(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn revoked_certificates() -> CertificateRevocationListParams {
    let revoked = RevokedCertParams {
        serial_number: SerialNumber::from(7_u64),
        revocation_time: date_time_ymd(2026, 1, 1),
        reason_code: None,
        invalidity_date: None,
    };
    CertificateRevocationListParams {
        this_update: date_time_ymd(2026, 1, 1),
        next_update: date_time_ymd(2036, 1, 1),
        crl_number: SerialNumber::from(1_u64),
        issuing_distribution_point: None,
        revoked_certs: vec![revoked],
        key_identifier_method: KeyIdMethod::Sha256,
    }
}

#[cfg(test)]
mod tests {
    use metastore_fuzzing::CountingAllocator;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn any_chain_is_verified_or_rejected() {
        super::CHAIN.test();
    }

    #[test]
    fn any_certificate_file_is_read_or_rejected() {
        super::FILE.test();
    }
}
