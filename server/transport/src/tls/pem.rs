//! Finds the blocks of a PEM file that the parser of rustls skips, and names the cause for each.
//! That parser skips a malformed block silently, so the code that reads certificates and keys adds
//! these causes to its errors and warnings.
//!
//! Guarantees: a message contains line numbers, but nothing of a block's content, which can be a
//! key. A skipped block is never repaired, because a CA that etcd does not trust must not become
//! trusted.

use std::io::{self, Write};
use std::path::Path;

use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::{self, PemObject};
use tracing::subscriber::NoSubscriber;
use x509_parser::prelude::{FromDer, X509Certificate};

const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";
/// The labels other than `CERTIFICATE` that a certificate can have. etcd accepts them only in a
/// file of CAs.
const CA_LABELS: [&str; 2] = ["TRUSTED CERTIFICATE", "X509 CERTIFICATE"];
const MAX_REPORTED_BLOCKS: usize = 8;

/// The kind of content that the caller reads from a file. Blocks of other kinds are ignored without
/// a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    Chain,
    Cas,
    PrivateKey,
    PublicKey,
    RevocationLists,
}

/// Why a block is skipped. The text tells the user what to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum Cause {
    #[error("a byte order mark (BOM) precedes it; save the file as UTF-8 without a BOM")]
    ByteOrderMark,
    #[error("two files were joined without a newline; add one before -----BEGIN")]
    Joined,
    #[error("it is indented; remove the white space at the start of its lines")]
    Indented,
    #[error("other text precedes -----BEGIN in its line; remove that text")]
    TextBefore,
    #[error("its line breaks are missing, or are written as \\n; restore them")]
    OneLine,
    #[error("its -----END line is missing; copy the whole block again")]
    Unfinished,
    #[error("the key is encrypted; decrypt it with `openssl pkey -in FILE -out NEW_FILE`")]
    Encrypted,
    #[error("the key has the format of OpenSSH; convert it with `ssh-keygen -p -m PKCS8 -f FILE`")]
    OpenSsh,
    #[error(
        "it is not a plain certificate; convert it with `openssl x509 -in FILE -out NEW_FILE`, \
         which drops OpenSSL's trust settings"
    )]
    NotPlain,
}

/// The text from one `-----BEGIN` to the next.
struct Block<'a> {
    line: usize,
    /// What precedes `-----BEGIN` in its line.
    prefix: &'a str,
    /// The kind of the block, such as `CERTIFICATE`.
    label: &'a str,
    /// The text after `-----BEGIN `.
    text: &'a str,
}

/// The descriptions of those parts of a file that the parser cannot use.
#[derive(Debug)]
pub struct Skipped(Vec<String>);

impl Skipped {
    pub fn find(bytes: &[u8], content: Content) -> Self {
        if let Some(encoding) = describe_file(bytes, content) {
            return Self(vec![encoding.to_owned()]);
        }

        let text = String::from_utf8_lossy(bytes);
        let describe = |block: Block<'_>| {
            let cause = block.skip_cause(content)?;
            Some(format!(
                "the PEM block in line {} is skipped: {cause}",
                block.line
            ))
        };
        Self(
            blocks(&text)
                .filter_map(describe)
                .take(MAX_REPORTED_BLOCKS)
                .collect(),
        )
    }

    /// Appends the causes to the reason for which the file is rejected.
    pub fn explain(&self, reason: impl std::fmt::Display) -> String {
        let causes: String = self.0.iter().map(|cause| format!(" ({cause})")).collect();
        format!("{reason}{causes}")
    }

    /// Logs a warning for each skipped part of a file that is used nevertheless.
    pub fn warn(&self, path: &Path) {
        let path = path.display().to_string();
        let has_log = tracing::dispatcher::get_default(|log| !log.is::<NoSubscriber>());
        for reason in &self.0 {
            if has_log {
                tracing::warn!(path, reason, "a part of a PEM file is not used");
            } else {
                // Client commands have no log. If writing to stderr fails, there is nowhere to
                // report that.
                let path = metastore_files::printable_line(&path);
                let _ = writeln!(io::stderr(), "warning: {path}: {reason}");
            }
        }
    }
}

/// Returns a fixed text for an error of the parser. The error's own text is not used, because it
/// can contain a line of the file, and so a part of a key.
pub fn describe_error(error: &pem::Error) -> &'static str {
    match error {
        pem::Error::NoItemsFound => "no PEM data",
        pem::Error::MissingSectionEnd { .. } => "a PEM block has no end",
        pem::Error::IllegalSectionStart { .. } => "the first line of a PEM block is invalid",
        pem::Error::Base64Decode(_) => "a PEM block is not valid base64",
        _ => "a PEM block is invalid",
    }
}

/// Returns the CA certificates that have another label than `CERTIFICATE`.
pub fn relabelled_cas(bytes: &[u8]) -> Vec<CertificateDer<'static>> {
    let text = String::from_utf8_lossy(bytes);
    let candidates = blocks(&text).filter(|block| block.prefix.is_empty());
    candidates
        .filter_map(|block| block.relabelled_ca())
        .collect()
}

/// Returns why a file as a whole is not PEM, if its first bytes show that.
fn describe_file(bytes: &[u8], content: Content) -> Option<&'static str> {
    match bytes {
        [] => Some("the file is empty"),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => Some("the file is in UTF-16; save it as UTF-8"),
        // A large ASN.1 sequence begins with these bytes. Revocation lists may be in DER.
        [0x30, 0x81..=0x83, ..] if content != Content::RevocationLists => {
            Some("the file is in the binary format DER; convert it to PEM with openssl")
        }
        // This is "-----BEGIN" in base64.
        _ if bytes.starts_with(b"LS0tLS1CRUdJT") => {
            Some("the file is in base64, as in a Secret of Kubernetes; decode it with `base64 -d`")
        }
        _ => None,
    }
}

fn blocks(text: &str) -> impl Iterator<Item = Block<'_>> {
    let mut parts = text.split(BEGIN);
    let mut previous = parts.next().unwrap_or_default();
    let mut line = 1;
    parts.map(move |text| {
        line += previous.matches('\n').count();
        let prefix = previous.rsplit(['\n', '\r']).next().unwrap_or_default();
        previous = text;
        Block {
            line,
            prefix,
            label: text.split(DASHES).next().unwrap_or_default(),
            text,
        }
    })
}

impl Block<'_> {
    /// Returns whether the label says that this block has the wanted kind of content.
    fn holds(&self, content: Content) -> bool {
        let is_certificate = self.label.ends_with("CERTIFICATE");
        match content {
            Content::Chain | Content::Cas => is_certificate,
            Content::PrivateKey => self.label.ends_with("PRIVATE KEY"),
            Content::PublicKey => is_certificate || self.label.ends_with("PUBLIC KEY"),
            Content::RevocationLists => self.label == "X509 CRL",
        }
    }

    /// Returns why the parser skips this block, or `None` if the block is used or not wanted.
    fn skip_cause(&self, content: Content) -> Option<Cause> {
        let is_comment = self.prefix.trim_start().starts_with('#');
        if is_comment || !self.holds(content) {
            return None;
        }
        if !self.prefix.is_empty() {
            return Some(self.prefix_cause());
        }

        let first_line = self.text.split(['\n', '\r']).next().unwrap_or_default();
        if first_line.contains("-----END ") {
            return Some(Cause::OneLine);
        }
        if self.label.starts_with("ENCRYPTED") || self.text.contains("Proc-Type: 4,ENCRYPTED") {
            return Some(Cause::Encrypted);
        }
        if !self.text.contains("-----END ") {
            return Some(Cause::Unfinished);
        }
        match content {
            Content::PrivateKey if self.label.starts_with("OPENSSH") => Some(Cause::OpenSsh),
            Content::Cas if self.relabelled_ca().is_some() => None,
            Content::Cas | Content::Chain if self.label != "CERTIFICATE" => Some(Cause::NotPlain),
            _ => None,
        }
    }

    fn prefix_cause(&self) -> Cause {
        if self.prefix.contains("-----END ") {
            Cause::Joined
        } else if self.prefix.contains('\u{feff}') {
            Cause::ByteOrderMark
        } else if self.prefix.trim().is_empty() {
            Cause::Indented
        } else {
            Cause::TextBefore
        }
    }

    /// Returns the certificate of a block with one of the [`CA_LABELS`]. Returns `None` if trust
    /// settings follow the certificate, because they can forbid its use, and etcd rejects them.
    fn relabelled_ca(&self) -> Option<CertificateDer<'static>> {
        if !CA_LABELS.contains(&self.label) {
            return None;
        }
        let text = format!("{BEGIN}{}", self.text.replace(self.label, "CERTIFICATE"));
        let certificate = CertificateDer::from_pem_slice(text.as_bytes()).ok()?;
        let is_plain = matches!(X509Certificate::from_der(&certificate), Ok(([], _)));
        is_plain.then_some(certificate)
    }
}

#[cfg(test)]
mod tests {
    use metastore_harness::certificate::{CertificateContent, CertificateKey, KeyType, pem};

    use super::*;
    use crate::tls::{cipher, files};

    fn ca() -> Vec<u8> {
        let key = CertificateKey::generate(KeyType::P256).expect("a key");
        let certificate = CertificateContent::ca("ca").sign(&key, "ca", &key);
        certificate.expect("signed").to_vec()
    }

    fn write(text: &str) -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, text).expect("written");
        file
    }

    #[test]
    fn each_ca_of_a_bundle_is_either_trusted_or_named_with_the_cause() {
        let der = ca();
        let good = pem("CERTIFICATE", &der);
        let with_settings = [&der[..], &[0x30, 0]].concat();
        let line = good.lines().count() + 1;
        for (second, cause) in [
            (good.replace('\n', "\r\n"), None),
            (pem("TRUSTED CERTIFICATE", &der), None),
            (format!("\u{feff}{good}"), Some(Cause::ByteOrderMark)),
            (format!("  {good}"), Some(Cause::Indented)),
            (format!("ca: {good}"), Some(Cause::TextBefore)),
            (
                pem("TRUSTED CERTIFICATE", &with_settings),
                Some(Cause::NotPlain),
            ),
        ] {
            let text = format!("{good}{second}");
            let cas = files::read_ca_certificates(Some(write(&text).path())).expect("read");
            let Skipped(skipped) = Skipped::find(text.as_bytes(), Content::Cas);

            let describe = |cause| format!("the PEM block in line {line} is skipped: {cause}");
            assert_eq!(skipped, Vec::from_iter(cause.map(describe)));
            assert_eq!(cas.certificates.len() + skipped.len(), 2, "{second}");
        }

        let joined = format!("{}{good}", good.trim_end());
        let explained = Skipped::find(joined.as_bytes(), Content::Cas).explain("");
        assert!(
            explained.contains("joined without a newline"),
            "{explained}"
        );
    }

    #[test]
    fn a_rejected_key_is_explained_without_its_content() {
        let certificate = write(&pem("CERTIFICATE", &ca()));
        let key = pem("PRIVATE KEY", b"secret");
        let headers = "-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n";
        for (text, cause) in [
            (pem("ENCRYPTED PRIVATE KEY", b"secret"), Cause::Encrypted),
            (key.replacen("-----\n", headers, 1), Cause::Encrypted),
            (pem("OPENSSH PRIVATE KEY", b"secret"), Cause::OpenSsh),
            (key.replace('\n', "\\n"), Cause::OneLine),
            (
                key.replace("-----END PRIVATE KEY-----", ""),
                Cause::Unfinished,
            ),
            (format!("\u{feff}{key}"), Cause::ByteOrderMark),
        ] {
            let file = write(&text);
            let pair = files::read_key_pair(certificate.path(), file.path(), &cipher::provider());
            let error = pair.expect_err("rejected").to_string();
            assert!(
                error.ends_with(&format!("line 1 is skipped: {cause})")),
                "{error}"
            );
            // The content in base64, and its bytes as the parser prints them.
            assert!(
                !error.contains("c2Vj") && !error.contains("99, 50"),
                "{error}"
            );
        }
    }
}
