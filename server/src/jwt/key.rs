//! Reads the keys of JSON web tokens from their files, and creates and verifies signatures with
//! them (RFC 7518, RFC 8037). The parent module builds and parses the tokens.
//!
//! The files have the formats that `golang-jwt`, the library of etcd, accepts.

use std::path::{Path, PathBuf};

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    self, EcdsaKeyPair, Ed25519KeyPair, KeyPair, ParsedPublicKey, RsaKeyPair, UnparsedPublicKey,
};
use aws_lc_rs::{error, hmac};
use metastore_transport::tls::pem::{Content, Skipped, describe_error};
use rustls_pki_types::PrivateKeyDer;
use rustls_pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, Pem, X509Certificate};
use x509_parser::x509::SubjectPublicKeyInfo;

/// Why tokens cannot be signed or verified.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The options are invalid, for example an unknown method.
    #[error("auth: invalid auth options")]
    Options,
    #[error("auth: missing key data")]
    Missing,
    #[error("auth: public and private keys don't match")]
    Mismatch,
    /// Only the public key is given.
    #[error("auth: token signing attempted with verify-only key")]
    VerifyOnly,
    #[error("open {}: {error}", .path.display())]
    File {
        path: PathBuf,
        error: std::io::Error,
    },
    /// The file contains no key for the method.
    #[error("{}: {reason}", .path.display())]
    Content { path: PathBuf, reason: String },
    /// The random number generator has failed.
    #[error("a token could not be signed")]
    Signature,
}

/// The signing method of the option `sign-method`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Method {
    name: &'static str,
    kind: Kind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Hmac,
    Rsa,
    Ecdsa,
    Ed25519,
}

impl Method {
    const ALL: [Self; 13] = [
        Self::new("HS256", Kind::Hmac),
        Self::new("HS384", Kind::Hmac),
        Self::new("HS512", Kind::Hmac),
        Self::new("RS256", Kind::Rsa),
        Self::new("RS384", Kind::Rsa),
        Self::new("RS512", Kind::Rsa),
        Self::new("PS256", Kind::Rsa),
        Self::new("PS384", Kind::Rsa),
        Self::new("PS512", Kind::Rsa),
        Self::new("ES256", Kind::Ecdsa),
        Self::new("ES384", Kind::Ecdsa),
        Self::new("ES512", Kind::Ecdsa),
        Self::new("EdDSA", Kind::Ed25519),
    ];

    const fn new(name: &'static str, kind: Kind) -> Self {
        Self { name, kind }
    }

    pub(super) fn find(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|method| method.name == name)
    }

    pub(super) const fn name(self) -> &'static str {
        self.name
    }

    fn hmac(self) -> hmac::Algorithm {
        match self.name {
            "HS256" => hmac::HMAC_SHA256,
            "HS384" => hmac::HMAC_SHA384,
            _ => hmac::HMAC_SHA512,
        }
    }

    fn rsa(self) -> &'static dyn signature::RsaEncoding {
        match self.name {
            "RS256" => &signature::RSA_PKCS1_SHA256,
            "RS384" => &signature::RSA_PKCS1_SHA384,
            "RS512" => &signature::RSA_PKCS1_SHA512,
            "PS256" => &signature::RSA_PSS_SHA256,
            "PS384" => &signature::RSA_PSS_SHA384,
            _ => &signature::RSA_PSS_SHA512,
        }
    }

    fn ecdsa(self) -> &'static signature::EcdsaSigningAlgorithm {
        match self.name {
            "ES256" => &signature::ECDSA_P256_SHA256_FIXED_SIGNING,
            "ES384" => &signature::ECDSA_P384_SHA384_FIXED_SIGNING,
            _ => &signature::ECDSA_P521_SHA512_FIXED_SIGNING,
        }
    }

    fn verification(self) -> &'static dyn signature::VerificationAlgorithm {
        match self.name {
            "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
            "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
            "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
            "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
            "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
            "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
            "ES256" => &signature::ECDSA_P256_SHA256_FIXED,
            "ES384" => &signature::ECDSA_P384_SHA384_FIXED,
            "ES512" => &signature::ECDSA_P521_SHA512_FIXED,
            _ => &signature::ED25519,
        }
    }
}

/// A key or a key pair.
pub(super) enum Key {
    /// HMAC uses one secret for both signing and verification.
    Hmac(hmac::Key),
    /// An asymmetric key. If the private key is missing, this member can only verify tokens.
    Pair {
        method: Method,
        public: Vec<u8>,
        private: Option<Private>,
    },
}

pub(super) enum Private {
    Rsa(RsaKeyPair),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

impl Key {
    /// Reads the keys of a method from the given files. If there is a private key, the public key
    /// is derived from it. If both files are given, their keys must match.
    pub(super) fn read(
        method: Method,
        public: Option<&Path>,
        private: Option<&Path>,
    ) -> Result<Self, Error> {
        if method.kind == Kind::Hmac {
            // As in etcd, the whole file is the secret.
            let secret = private.map(read).transpose()?.unwrap_or_default();
            if secret.is_empty() {
                return Err(Error::Missing);
            }
            return Ok(Self::Hmac(hmac::Key::new(method.hmac(), &secret)));
        }

        let private = private
            .map(|path| Private::read(method, path))
            .transpose()?;
        let bits = public.map(public_key).transpose()?;
        let public = match (public.zip(bits), &private) {
            (None, None) => return Err(Error::Missing),
            (Some((_, bits)), Some(private)) if bits != private.public() => {
                return Err(Error::Mismatch);
            }
            (_, Some(private)) => private.public().to_vec(),
            (Some((path, bits)), None) => {
                // No private key confirms this public key, so it is checked by itself.
                ParsedPublicKey::new(method.verification(), &bits)
                    .map_err(|_| content(path, format_args!("no key for {}", method.name)))?;
                bits
            }
        };

        Ok(Self::Pair {
            method,
            public,
            private,
        })
    }

    pub(super) fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        match self {
            Self::Hmac(key) => Ok(hmac::sign(key, message).as_ref().to_vec()),
            Self::Pair { private: None, .. } => Err(Error::VerifyOnly),
            Self::Pair {
                method,
                private: Some(private),
                ..
            } => private.sign(*method, message).map_err(|_| Error::Signature),
        }
    }

    pub(super) fn verifies(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            Self::Hmac(key) => hmac::verify(key, message, signature).is_ok(),
            Self::Pair { method, public, .. } => {
                UnparsedPublicKey::new(method.verification(), public)
                    .verify(message, signature)
                    .is_ok()
            }
        }
    }
}

impl Private {
    fn read(method: Method, path: &Path) -> Result<Self, Error> {
        let bytes = read(path)?;
        // `skipped` describes the parts of the file that the parser cannot use. They are added to
        // an error, or logged as a warning.
        let skipped = Skipped::find(&bytes, Content::PrivateKey);
        let der = PrivateKeyDer::from_pem_slice(&bytes)
            .map_err(|error| content(path, skipped.explain(describe_error(&error))))?;
        skipped.warn(path);

        let rejected = |error: error::KeyRejected| content(path, error);
        match (method.kind, &der) {
            (Kind::Rsa, PrivateKeyDer::Pkcs1(der)) => {
                RsaKeyPair::from_der(der.secret_pkcs1_der()).map(Self::Rsa)
            }
            (Kind::Rsa, PrivateKeyDer::Pkcs8(der)) => {
                RsaKeyPair::from_pkcs8(der.secret_pkcs8_der()).map(Self::Rsa)
            }
            (Kind::Ecdsa, PrivateKeyDer::Sec1(_) | PrivateKeyDer::Pkcs8(_)) => {
                EcdsaKeyPair::from_private_key_der(method.ecdsa(), der.secret_der())
                    .map(Self::Ecdsa)
            }
            (Kind::Ed25519, PrivateKeyDer::Pkcs8(der)) => {
                Ed25519KeyPair::from_pkcs8_maybe_unchecked(der.secret_pkcs8_der())
                    .map(Self::Ed25519)
            }
            _ => return Err(content(path, format_args!("no key for {}", method.name))),
        }
        .map_err(rejected)
    }

    /// Returns the public key that belongs to this private key.
    fn public(&self) -> &[u8] {
        match self {
            Self::Rsa(pair) => pair.public_key().as_ref(),
            Self::Ecdsa(pair) => pair.public_key().as_ref(),
            Self::Ed25519(pair) => pair.public_key().as_ref(),
        }
    }

    fn sign(&self, method: Method, message: &[u8]) -> Result<Vec<u8>, error::Unspecified> {
        let random = SystemRandom::new();
        match self {
            Self::Rsa(pair) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign(method.rsa(), &random, message, &mut signature)?;
                Ok(signature)
            }
            Self::Ecdsa(pair) => Ok(pair.sign(&random, message)?.as_ref().to_vec()),
            Self::Ed25519(pair) => Ok(pair.sign(message).as_ref().to_vec()),
        }
    }
}

/// Returns the raw public key in a PEM file, without the structure that names its algorithm. The
/// code calls this the bits. As in `golang-jwt`, the file may also contain a certificate, or a key
/// in the format of PKCS #1.
fn public_key(path: &Path) -> Result<Vec<u8>, Error> {
    let bytes = read(path)?;
    let skipped = Skipped::find(&bytes, Content::PublicKey);
    let section = Pem::iter_from_buffer(&bytes)
        .next()
        .ok_or_else(|| content(path, skipped.explain("no PEM data")))?;
    let der = section
        .map_err(|error| content(path, skipped.explain(error)))?
        .contents;
    skipped.warn(path);

    let bits = SubjectPublicKeyInfo::from_der(&der)
        .map(|(_, info)| info)
        .or_else(|_| {
            X509Certificate::from_der(&der)
                .map(|(_, certificate)| certificate.tbs_certificate.subject_pki)
        })
        .map(|info| info.subject_public_key.data.to_vec());
    // Any other content is taken as PKCS #1, which contains nothing but the bits.
    Ok(bits.unwrap_or(der))
}

fn read(path: &Path) -> Result<Vec<u8>, Error> {
    metastore_files::read(path).map_err(|error| Error::File {
        path: path.to_owned(),
        error,
    })
}

/// Returns the error for a file whose content is not a usable key.
fn content(path: &Path, reason: impl std::fmt::Display) -> Error {
    Error::Content {
        path: path.to_owned(),
        reason: reason.to_string(),
    }
}
