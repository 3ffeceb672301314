//! Encodes X.509 certificates, also those that certificate libraries refuse to create: version 1, issuers that are no CA,
//! signatures that do not verify, extensions that no implementation knows.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use aws_lc_rs::digest::{self, SHA256, SHA384, SHA512};
use aws_lc_rs::encoding::{
    AsBigEndian, AsDer, EcPrivateKeyBin, EcPrivateKeyRfc5915Der, Pkcs8V1Der, PublicKeyX509Der,
};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{
    self, EcdsaCurve, EcdsaKeyPair, EcdsaSignatureFormat, EcdsaSigningAlgorithm, Ed25519KeyPair,
    KeyPair, RsaEncoding, RsaKeyPair,
};
use x509_parser::asn1_rs::{Any, FromDer};
use x509_parser::time::ASN1Time;

/// Tags of DER elements.
const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const NULL: u8 = 0x05;
const OBJECT_IDENTIFIER: u8 = 0x06;
const UTF8_STRING: u8 = 0x0c;
const UTC_TIME: u8 = 0x17;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;

/// The next serial number.
static SERIAL: AtomicU32 = AtomicU32::new(1);

/// Encodes a DER element of less than 64 KiB.
pub fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let [high, low] = (content.len() as u16).to_be_bytes();
    let header: &[u8] = match (high, low) {
        (0, 0..128) => &[tag, low],
        (0, _) => &[tag, 0x81, low],
        _ => &[tag, 0x82, high, low],
    };
    [header, &content].concat()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    P256,
    P384,
    P521,
    Rsa,
    Ed25519,
}

/// A hash function of signatures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

/// A key pair that signs certificates.
#[derive(Debug)]
pub enum CertificateKey {
    /// On one of the curves of NIST.
    Ecdsa(EcdsaKeyPair),
    /// 2,048 bits.
    Rsa(RsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

impl CertificateKey {
    pub fn generate(key_type: KeyType) -> Result<Self> {
        let ecdsa = |algorithm| EcdsaKeyPair::generate(algorithm).map(Self::Ecdsa);
        match key_type {
            KeyType::P256 => ecdsa(&signature::ECDSA_P256_SHA256_ASN1_SIGNING),
            KeyType::P384 => ecdsa(&signature::ECDSA_P384_SHA384_ASN1_SIGNING),
            KeyType::P521 => ecdsa(&signature::ECDSA_P521_SHA512_ASN1_SIGNING),
            KeyType::Rsa => RsaKeyPair::generate(KeySize::Rsa2048).map(Self::Rsa),
            KeyType::Ed25519 => Ed25519KeyPair::generate().map(Self::Ed25519),
        }
        .context("generating a key")
    }

    /// Returns the private key in PKCS #8.
    pub fn pkcs8(&self) -> Result<Vec<u8>> {
        Ok(match self {
            Self::Ecdsa(pair) => pair.to_pkcs8v1()?.as_ref().to_vec(),
            Self::Rsa(pair) => AsDer::<Pkcs8V1Der<'_>>::as_der(pair)?.as_ref().to_vec(),
            Self::Ed25519(pair) => AsDer::<Pkcs8V1Der<'_>>::as_der(pair)?.as_ref().to_vec(),
        })
    }

    /// Returns the private key of a curve as `openssl ecparam -genkey` writes it (RFC 5915).
    pub fn sec1(&self) -> Result<Vec<u8>> {
        let Self::Ecdsa(pair) = self else {
            bail!("the key is not on a curve of NIST");
        };
        let key = AsDer::<EcPrivateKeyRfc5915Der<'_>>::as_der(&pair.private_key())?;
        Ok(key.as_ref().to_vec())
    }

    /// Returns the private key in the same format without the public key, which is optional in it.
    pub fn sec1_without_public_key(&self) -> Result<Vec<u8>> {
        let Self::Ecdsa(pair) = self else {
            bail!("the key is not on a curve of NIST");
        };
        let curve: &[u8] = match pair.algorithm().curve() {
            EcdsaCurve::P256 => &[0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7],
            EcdsaCurve::P384 => &[0x2b, 0x81, 4, 0, 0x22],
            _ => &[0x2b, 0x81, 4, 0, 0x23],
        };
        let private: EcPrivateKeyBin<'_> = pair.private_key().as_be_bytes()?;
        let private = der(OCTET_STRING, &[private.as_ref()]);
        let curve = der(0xa0, &[&der(OBJECT_IDENTIFIER, &[curve])]);
        Ok(der(SEQUENCE, &[&[INTEGER, 1, 1], &private, &curve]))
    }

    /// Returns the private key in the format of its algorithm, which PKCS #8 contains.
    pub fn pkcs1(&self) -> Result<Vec<u8>> {
        let pkcs8 = self.pkcs8()?;
        let (_, pkcs8) = Any::from_der(&pkcs8)?;
        let (remaining, _version) = Any::from_der(pkcs8.data)?;
        let (remaining, _algorithm) = Any::from_der(remaining)?;
        let (_, key) = Any::from_der(remaining)?;
        Ok(key.data.to_vec())
    }

    /// Returns the encoded `SubjectPublicKeyInfo`.
    fn public_key(&self) -> Result<Vec<u8>> {
        let key: PublicKeyX509Der<'_> = match self {
            Self::Ecdsa(pair) => pair.public_key().as_der()?,
            Self::Rsa(pair) => pair.public_key().as_der()?,
            Self::Ed25519(pair) => pair.public_key().as_der()?,
        };
        Ok(key.as_ref().to_vec())
    }

    /// Returns the encoded algorithm and the signature.
    fn sign(&self, hash: Hash, message: &[u8]) -> Result<(Vec<u8>, Vec<u8>)> {
        let random = SystemRandom::new();
        let digest: &'static digest::Algorithm = match hash {
            Hash::Sha256 => &SHA256,
            Hash::Sha384 => &SHA384,
            Hash::Sha512 => &SHA512,
        };
        let hash_number = match hash {
            Hash::Sha256 => 0,
            Hash::Sha384 => 1,
            Hash::Sha512 => 2,
        };
        match self {
            Self::Ecdsa(pair) => {
                let curve: EcdsaCurve = pair.algorithm().curve();
                let algorithm =
                    EcdsaSigningAlgorithm::get(curve, digest, EcdsaSignatureFormat::ASN1)
                        .context("the curve supports the hash")?;
                let pair = pair.with_algorithm(algorithm)?;
                let oid = [0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2 + hash_number];
                let algorithm = der(SEQUENCE, &[&der(OBJECT_IDENTIFIER, &[&oid])]);
                Ok((algorithm, pair.sign(&random, message)?.as_ref().to_vec()))
            }
            Self::Rsa(pair) => {
                let encoding: &'static dyn RsaEncoding = match hash {
                    Hash::Sha256 => &signature::RSA_PKCS1_SHA256,
                    Hash::Sha384 => &signature::RSA_PKCS1_SHA384,
                    Hash::Sha512 => &signature::RSA_PKCS1_SHA512,
                };
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign(encoding, &random, message, &mut signature)?;
                let oid = [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 11 + hash_number];
                let oid = der(OBJECT_IDENTIFIER, &[&oid]);
                Ok((der(SEQUENCE, &[&oid, &[NULL, 0]]), signature))
            }
            Self::Ed25519(pair) => {
                let oid = der(OBJECT_IDENTIFIER, &[&[0x2b, 0x65, 0x70]]);
                Ok((der(SEQUENCE, &[&oid]), pair.sign(message).as_ref().to_vec()))
            }
        }
    }
}

#[derive(Clone, Debug)]
pub struct CertificateContent {
    /// The version, from 1 to 3.
    pub version: u8,
    /// The common name of the subject; none if empty.
    pub name: String,
    /// The first and the last day of the validity, relative to today.
    pub days: (i64, i64),
    pub extensions: Vec<Vec<u8>>,
    /// The hash function of the signature.
    pub hash: Hash,
}

impl CertificateContent {
    /// Version 3, valid for a month, without extensions.
    pub fn new(name: &str) -> Self {
        Self {
            version: 3,
            name: name.to_owned(),
            days: (-1, 30),
            extensions: Vec::new(),
            hash: Hash::Sha256,
        }
    }

    pub fn ca(name: &str) -> Self {
        Self::new(name).with(extension::basic_constraints(true, None))
    }

    #[must_use]
    pub fn with(mut self, extension: Vec<u8>) -> Self {
        self.extensions.push(extension);
        self
    }

    /// Encodes the certificate for `key`, signed by `issuer` with this name.
    pub fn sign(
        &self,
        key: &CertificateKey,
        issuer_name: &str,
        issuer: &CertificateKey,
    ) -> Result<Vec<u8>> {
        let (algorithm, _) = issuer.sign(self.hash, &[])?;
        let version = der(0xa0, &[&der(INTEGER, &[&[self.version - 1]])]);
        let serial = SERIAL.fetch_add(1, Ordering::Relaxed).to_be_bytes();
        let validity = [time(self.days.0)?, time(self.days.1)?].concat();
        let extensions = der(0xa3, &[&der(SEQUENCE, &[&self.extensions.concat()])]);
        let content = der(
            SEQUENCE,
            &[
                if self.version == 1 { &[] } else { &version },
                &der(INTEGER, &[&[1], &serial]),
                &algorithm,
                &encode_name(issuer_name),
                &der(SEQUENCE, &[&validity]),
                &encode_name(&self.name),
                &key.public_key()?,
                if self.extensions.is_empty() {
                    &[]
                } else {
                    &extensions
                },
            ],
        );
        let (algorithm, signature) = issuer.sign(self.hash, &content)?;
        let signature = der(BIT_STRING, &[&[0], &signature]);
        Ok(der(SEQUENCE, &[&content, &algorithm, &signature]))
    }
}

fn encode_name(common_name: &str) -> Vec<u8> {
    if common_name.is_empty() {
        return der(SEQUENCE, &[]);
    }
    let oid = der(OBJECT_IDENTIFIER, &[&[0x55, 4, 3]]);
    let value = der(UTF8_STRING, &[common_name.as_bytes()]);
    der(SEQUENCE, &[&der(SET, &[&der(SEQUENCE, &[&oid, &value])])])
}

fn time(days_from_now: i64) -> Result<Vec<u8>> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    let seconds = i64::try_from(now)? + days_from_now * 86_400;
    let time = ASN1Time::from_timestamp(seconds)?.to_datetime();
    let text = format!(
        "{:02}{:02}{:02}{:02}{:02}{:02}Z",
        time.year() % 100,
        u8::from(time.month()),
        time.day(),
        time.hour(),
        time.minute(),
        time.second()
    );
    Ok(der(UTC_TIME, &[text.as_bytes()]))
}

pub mod extension {
    use std::net::IpAddr;

    use super::{BIT_STRING, INTEGER, OBJECT_IDENTIFIER, OCTET_STRING, SEQUENCE, der};

    /// Purposes in `extKeyUsage` (`1.3.6.1.5.5.7.3.*`).
    pub const SERVER_AUTH: u8 = 1;
    /// For clients.
    pub const CLIENT_AUTH: u8 = 2;
    /// For signed programs.
    pub const CODE_SIGNING: u8 = 3;

    /// The bit of `keyUsage` for signatures.
    pub const DIGITAL_SIGNATURE: u8 = 0x80;
    /// The bit for signatures of certificates.
    pub const KEY_CERT_SIGN: u8 = 0x04;

    /// An extension `2.5.29.<number>`.
    pub fn new(number: u8, is_critical: bool, value: &[u8]) -> Vec<u8> {
        let critical: &[u8] = if is_critical { &[1, 1, 0xff] } else { &[] };
        let oid = der(OBJECT_IDENTIFIER, &[&[0x55, 0x1d, number]]);
        der(SEQUENCE, &[&oid, critical, &der(OCTET_STRING, &[value])])
    }

    /// `basicConstraints`, critical.
    pub fn basic_constraints(is_ca: bool, max_intermediates: Option<u8>) -> Vec<u8> {
        let ca: &[u8] = if is_ca { &[1, 1, 0xff] } else { &[] };
        let length = max_intermediates.map_or(Vec::new(), |max| der(INTEGER, &[&[max]]));
        new(19, true, &der(SEQUENCE, &[ca, &length]))
    }

    /// `keyUsage`, critical.
    pub fn key_usage(bits: u8) -> Vec<u8> {
        new(15, true, &der(BIT_STRING, &[&[0, bits]]))
    }

    /// `extKeyUsage` with these purposes.
    pub fn purposes(purposes: &[u8]) -> Vec<u8> {
        let prefix = [0x2b, 6, 1, 5, 5, 7, 3];
        let purposes: Vec<u8> = purposes
            .iter()
            .flat_map(|purpose| der(OBJECT_IDENTIFIER, &[&prefix, &[*purpose]]))
            .collect();
        new(37, false, &der(SEQUENCE, &[&purposes]))
    }

    /// `extKeyUsage` for any purpose.
    pub fn any_purpose() -> Vec<u8> {
        let any = der(OBJECT_IDENTIFIER, &[&[0x55, 0x1d, 37, 0]]);
        new(37, false, &der(SEQUENCE, &[&any]))
    }

    /// `subjectAltName` with these addresses and host names.
    pub fn hosts(hosts: &[&str]) -> Vec<u8> {
        let name = |host: &&str| match host.parse() {
            Ok(IpAddr::V4(address)) => der(0x87, &[&address.octets()]),
            Ok(IpAddr::V6(address)) => der(0x87, &[&address.octets()]),
            Err(_) => der(0x82, &[host.as_bytes()]),
        };
        let names: Vec<u8> = hosts.iter().flat_map(name).collect();
        new(17, false, &der(SEQUENCE, &[&names]))
    }

    /// `nameConstraints` that permits only hosts in `domain`, critical.
    pub fn permitted_domain(domain: &str) -> Vec<u8> {
        let base = der(SEQUENCE, &[&der(0x82, &[domain.as_bytes()])]);
        new(30, true, &der(SEQUENCE, &[&der(0xa0, &[&base])]))
    }
}

/// Encodes a PEM section.
pub fn pem(label: &str, der: &[u8]) -> String {
    use base64::Engine;
    let text = base64::engine::general_purpose::STANDARD.encode(der);
    let lines: Vec<&str> = text
        .as_bytes()
        .chunks(64)
        .filter_map(|line| std::str::from_utf8(line).ok())
        .collect();
    format!(
        "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
        lines.join("\n")
    )
}
