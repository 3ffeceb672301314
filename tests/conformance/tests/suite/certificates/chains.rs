//! CAs, and the chains that they issue.

use anyhow::Result;
use metastore_harness::certificate::{
    CertificateContent as Content, CertificateKey, KeyType, extension,
};

use super::{Case, identity};

pub(super) struct CertifiedKey {
    pub(super) content: Content,
    pub(super) key: CertificateKey,
    pub(super) certificate: Vec<u8>,
}

impl CertifiedKey {
    /// Signs itself with a new key.
    pub(super) fn root(content: Content, key_type: KeyType) -> Result<Self> {
        let key = CertificateKey::generate(key_type)?;
        Ok(Self {
            certificate: content.sign(&key, &content.name, &key)?,
            content,
            key,
        })
    }

    /// Signs a certificate with a new key.
    pub(super) fn issue(&self, content: Content, key_type: KeyType) -> Result<Self> {
        let key = CertificateKey::generate(key_type)?;
        Ok(Self {
            certificate: content.sign(&key, &self.content.name, &self.key)?,
            content,
            key,
        })
    }

    /// Signs another certificate with and for the same key.
    pub(super) fn issue_for_itself(&self, content: Content) -> Result<Vec<u8>> {
        content.sign(&self.key, &self.content.name, &self.key)
    }

    /// Signs a certificate with a P-256 key.
    pub(super) fn leaf(&self, content: Content) -> Result<Self> {
        self.issue(content, KeyType::P256)
    }

    /// Returns a case in which one side presents this certificate, followed by those of `issuers`.
    pub(super) fn case(&self, name: &str, is_accepted: bool, issuers: &[&Self]) -> Result<Case> {
        let mut chain = vec![self.certificate.clone()];
        chain.extend(issuers.iter().map(|other| other.certificate.clone()));
        Ok(Case {
            name: name.to_owned(),
            is_accepted,
            identity: identity(&chain, &self.key)?,
        })
    }
}

/// A certificate of version 1.
pub(super) fn version_1(name: &str) -> Content {
    Content {
        version: 1,
        ..Content::new(name)
    }
}

/// The content with another validity in days.
pub(super) fn valid(content: Content, first_day: i64, last_day: i64) -> Content {
    Content {
        days: (first_day, last_day),
        ..content
    }
}

/// An extension that no implementation knows.
pub(super) fn unknown_extension(is_critical: bool) -> Vec<u8> {
    extension::new(99, is_critical, &[5, 0])
}
