//! The files, versions and cipher suites of the options.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use metastore_harness::{CertificateAuthority, Identity};
use rustls::ProtocolVersion::{TLSv1_2, TLSv1_3};

use super::{HERE, TestPki, UNKNOWN_CA, client, dialer, handshake, join};
use crate::tls::{ServerTls, TlsOptions, Version};
use crate::url::Url;

#[tokio::test]
async fn reloads_certificates_and_cas_without_a_restart() {
    let pki = TestPki::new();
    let server = pki.serve(&pki.mutual());
    let connect = async |trusted: &CertificateAuthority, identity: &Identity| {
        handshake(&server, client(trusted, Some(identity)), "127.0.0.1").await
    };
    let old = pki.issue("old", HERE);
    assert_eq!(connect(&pki.ca, &old).await, Ok(TLSv1_3));

    // The CA is replaced first: its clients are accepted, those of the old one are not.
    let successor = CertificateAuthority::generate(&pki.directory.path().join("new"));
    let successor = successor.expect("a CA");
    fs::rename(successor.file(), pki.ca.file()).expect("renamed");
    let new = successor.issue("new", HERE).expect("issued");
    assert_eq!(connect(&pki.ca, &new).await, Ok(TLSv1_3));
    let error = connect(&pki.ca, &old).await.expect_err("rejected");
    assert!(error.contains(UNKNOWN_CA), "{error}");

    // Then the server's own key pair is replaced.
    let next = successor.issue("server", HERE).expect("issued");
    fs::rename(next.certificate_file, &pki.server.certificate_file).expect("renamed");
    fs::rename(next.key_file, &pki.server.key_file).expect("renamed");
    assert_eq!(connect(&successor, &new).await, Ok(TLSv1_3));

    // An invalid file is ignored.
    fs::write(&pki.server.certificate_file, "rubbish").expect("written");
    fs::write(pki.ca.file(), "rubbish").expect("written");
    assert_eq!(connect(&successor, &new).await, Ok(TLSv1_3));
}

#[tokio::test]
async fn limits_versions_and_cipher_suites() {
    let pki = TestPki::new();
    let connect = async |options: TlsOptions| pki.connect(&pki.serve(&options), None).await;
    let tls_1_2 = |suites: &[&str]| TlsOptions {
        min_version: Some(Version::Tls12),
        max_version: Some(Version::Tls12),
        cipher_suites: suites.iter().map(|&name| name.to_owned()).collect(),
        ..pki.options()
    };
    assert_eq!(connect(tls_1_2(&[])).await, Ok(TLSv1_2));
    // The certificate is ECDSA, so with a suite for RSA every handshake fails.
    let rsa = tls_1_2(&["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"]);
    connect(rsa).await.expect_err("no common suite");
    let ecdsa = tls_1_2(&["TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"]);
    assert_eq!(connect(ecdsa).await, Ok(TLSv1_2));
    let error = pki.open_error(&tls_1_2(&["TLS_RSA_WITH_AES_128_CBC_SHA"]));
    assert!(error.starts_with("none of the cipher suites"), "{error}");
    let tls_1_3 = TlsOptions {
        min_version: Some(Version::Tls13),
        ..pki.options()
    };
    assert_eq!(connect(tls_1_3).await, Ok(TLSv1_3));
}

#[tokio::test]
async fn reuses_generated_certificates() {
    let pki = TestPki::new();
    let options = TlsOptions {
        auto: true,
        auto_validity_years: 1,
        ..TlsOptions::default()
    };
    let urls = [Url::parse("https://127.0.0.1:2380").expect("a URL")];
    let fixtures = pki.directory.path().join("fixtures/peer");
    let server = ServerTls::open("test", &options, &urls, &fixtures).expect("TLS of the server");
    assert_eq!(join(&server, &dialer(&options), "127.0.0.1").await, Ok(()));
    let certificate = || fs::read(fixtures.join("cert.pem")).expect("the certificate");
    let first = certificate();
    ServerTls::open("test", &options, &urls, &fixtures).expect("TLS of the server");
    assert_eq!(certificate(), first);
    let key = fs::metadata(fixtures.join("key.pem")).expect("the key");
    assert_eq!(key.permissions().mode() & 0o777, 0o600);
}

#[test]
fn reports_missing_and_mismatched_files_as_go() {
    let pki = TestPki::new();
    let missing = Some(PathBuf::from("/nope"));
    let other = pki.issue("other", HERE);
    for (options, error) in [
        (TlsOptions { key_file: None, ..pki.options() }, format!(
            "KeyFile and CertFile must both be present[key: , cert: {}]",
            pki.server.certificate_file.display()
        )),
        (TlsOptions { cert_file: missing.clone(), ..pki.options() }, "open /nope: no such file or directory".to_owned()),
        (TlsOptions { key_file: missing.clone(), ..pki.options() }, "open /nope: no such file or directory".to_owned()),
        (TlsOptions { trusted_ca_file: missing.clone(), ..pki.options() }, "open /nope: no such file or directory".to_owned()),
        (TlsOptions { crl_file: missing.clone(), ..pki.mutual() }, "open /nope: no such file or directory".to_owned()),
        (
            TlsOptions { client_cert_file: missing, ..pki.options() },
            "ClientKeyFile and ClientCertFile must both be present or both absent: key: , cert: /nope]".to_owned(),
        ),
        (
            TlsOptions { cert_file: Some(pki.server.key_file.clone()), ..pki.options() },
            format!("{}: tls: failed to find any PEM data in certificate input", pki.server.key_file.display()),
        ),
    ] {
        assert_eq!(pki.open_error(&options), error);
    }
    let mixed = pki.open_error(&TlsOptions {
        key_file: Some(other.key_file),
        ..pki.options()
    });
    assert!(
        mixed.ends_with("tls: private key does not match public key"),
        "{mixed}"
    );
}
