//! Certificate and key files of a client port.

use anyhow::{Context, Result};
use metastore_conformance::{Session, Setup, check_with};
use metastore_harness::certificate::{CertificateContent as Content, KeyType, pem};
use metastore_harness::server_certificate;

use super::chains::{CertifiedKey, unknown_extension, valid, version_1};
use super::check_verdicts;

/// The content of both files, and the certificate that a client sees if they are usable.
struct Files {
    name: &'static str,
    is_usable: bool,
    certificate: String,
    key: String,
    leaf: Vec<u8>,
}

fn files(name: &'static str, is_usable: bool, certified: &CertifiedKey, key: String) -> Files {
    Files {
        name,
        is_usable,
        certificate: pem("CERTIFICATE", &certified.certificate),
        key,
        leaf: certified.certificate.clone(),
    }
}

fn pkcs8(certified: &CertifiedKey) -> Result<String> {
    Ok(pem("PRIVATE KEY", &certified.key.pkcs8()?))
}

/// Returns all types of keys in the formats of openssl. A member can keep using the last valid files, so each case has
/// its own certificate.
fn keys(ca: &CertifiedKey) -> Result<Vec<Files>> {
    let mut table = Vec::new();
    let issue = |key_type| ca.issue(Content::new("server"), key_type);
    for (name, key_type) in [
        ("P-256", KeyType::P256),
        ("P-384", KeyType::P384),
        ("P-521", KeyType::P521),
        ("RSA", KeyType::Rsa),
        ("Ed25519", KeyType::Ed25519),
    ] {
        let leaf = issue(key_type)?;
        table.push(files(name, true, &leaf, pkcs8(&leaf)?));
    }
    for key_type in [KeyType::P256, KeyType::P384, KeyType::P521] {
        let leaf = issue(key_type)?;
        let sec1 = pem("EC PARAMETERS", &[6, 0]) + &pem("EC PRIVATE KEY", &leaf.key.sec1()?);
        table.push(files("openssl ecparam -genkey", true, &leaf, sec1));
        let leaf = issue(key_type)?;
        let without_public_key = pem("EC PRIVATE KEY", &leaf.key.sec1_without_public_key()?);
        table.push(files(
            "without the public key",
            true,
            &leaf,
            without_public_key,
        ));
    }
    let leaf = issue(KeyType::Rsa)?;
    let pkcs1 = pem("RSA PRIVATE KEY", &leaf.key.pkcs1()?);
    table.push(files("RSA in PKCS #1", true, &leaf, pkcs1));
    Ok(table)
}

fn table() -> Result<Vec<Files>> {
    let ca = CertifiedKey::root(Content::ca("ca"), KeyType::P256)?;
    let mut table = keys(&ca)?;
    for (name, content) in [
        ("version 1", version_1("server")),
        ("a CA", Content::ca("server")),
        ("expired", valid(Content::new("server"), -9, -2)),
        ("not valid yet", valid(Content::new("server"), 2, 9)),
        (
            "an unknown critical extension",
            Content::new("server").with(unknown_extension(true)),
        ),
    ] {
        let leaf = ca.leaf(content)?;
        table.push(files(name, true, &leaf, pkcs8(&leaf)?));
    }
    let changes: [(&str, Change); 3] = [
        ("a wrong PEM label", |key| {
            key.replace("PRIVATE", "RSA PRIVATE")
        }),
        ("Windows line endings", |key| key.replace('\n', "\r\n")),
        ("a key with text before it", |key| format!("a key\n{key}")),
    ];
    for (name, change) in changes {
        let leaf = ca.leaf(Content::new("server"))?;
        table.push(files(name, true, &leaf, change(&pkcs8(&leaf)?)));
    }
    let leaf = ca.leaf(Content::new("server"))?;
    let combined = pkcs8(&leaf)? + &pem("CERTIFICATE", &leaf.certificate);
    table.push(Files {
        certificate: combined.clone(),
        ..files("key and certificate in one file", true, &leaf, combined)
    });
    table.extend(unusable_files(&ca)?);
    Ok(table)
}

/// Another way to write a key.
type Change = fn(&str) -> String;

/// Returns files with a certificate that no usable files have.
fn unusable_files(ca: &CertifiedKey) -> Result<Vec<Files>> {
    let leaf = ca.leaf(Content::new("server"))?;
    let other_leaf = ca.leaf(Content::new("other"))?;
    let ed25519 = ca.issue(Content::new("other"), KeyType::Ed25519)?;
    let key = pkcs8(&leaf)?;
    let certificate = pem("CERTIFICATE", &leaf.certificate);
    let encrypted = pem("ENCRYPTED PRIVATE KEY", &[0x30, 0]);
    let mut table: Vec<_> = [
        ("the key of another certificate", pkcs8(&other_leaf)?),
        ("a key of another type", pkcs8(&ed25519)?),
        ("an encrypted key", encrypted),
        ("no key", String::new()),
        ("a certificate as the key", certificate.clone()),
    ]
    .into_iter()
    .map(|(name, key)| files(name, false, &leaf, key))
    .collect();
    for (name, certificate) in [
        (
            "the CA before the certificate",
            pem("CERTIFICATE", &ca.certificate) + &certificate,
        ),
        (
            "a certificate of openssl x509 -trustout",
            pem("TRUSTED CERTIFICATE", &leaf.certificate),
        ),
    ] {
        table.push(Files {
            certificate,
            ..files(name, false, &leaf, key.clone())
        });
    }
    Ok(table)
}

#[test]
fn key_pairs_are_usable_as_in_etcd() -> Result<()> {
    let table = &table()?;
    let setup = Setup {
        client_tls: true,
        ..Setup::single()
    };
    check_with(&setup, async |t| check_files(t, table).await)
}

/// etcd and MetaStore read changed files for the next connection.
async fn check_files(t: &Session, table: &[Files]) -> Result<()> {
    let url = t.url().to_owned();
    let cluster = t.cluster().await;
    let ca = cluster.ca().context("a CA")?;
    let client = ca.issue("client", &["client"])?;
    // The files of the member.
    let server_identity = ca.issue("m1", &["localhost", "127.0.0.1"])?;
    let mut verdicts = Vec::new();
    for files in table {
        std::fs::write(&server_identity.certificate_file, &files.certificate)?;
        std::fs::write(&server_identity.key_file, &files.key)?;
        let certificate = server_certificate(&url, &client).await.ok();
        let is_usable = certificate.as_ref() == Some(&files.leaf);
        verdicts.push((files.name.to_owned(), files.is_usable, is_usable));
    }
    check_verdicts(&verdicts)
}
