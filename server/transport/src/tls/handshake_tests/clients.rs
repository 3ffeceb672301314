//! Which certificates a server accepts from clients.

use std::fs;

use metastore_harness::Identity;
use metastore_harness::certificate::{CertificateContent, CertificateKey, KeyType, extension, pem};
use rustls::ProtocolVersion::TLSv1_3;

use super::{HERE, TestPki, UNKNOWN_CA, client, dialer, handshake, join, write_identity};
use crate::tls::{TlsOptions, Version};

#[tokio::test]
async fn requires_certificates_of_the_ca_only_if_there_is_one() {
    let pki = TestPki::new();
    let open = pki.serve(&pki.options());
    assert_eq!(pki.connect(&open, None).await, Ok(TLSv1_3));
    let closed = pki.serve(&pki.mutual());
    let error = pki.connect(&closed, None).await.expect_err("rejected");
    assert_eq!(error, "tls: client didn't provide a certificate");
    let trusted = pki.issue("client", HERE);
    assert_eq!(pki.connect(&closed, Some(&trusted)).await, Ok(TLSv1_3));
    let content = CertificateContent::new("untrusted");
    let untrusted = write_identity(pki.directory.path(), &content, None);
    let error = pki.connect(&closed, Some(&untrusted)).await;
    let error = error.expect_err("rejected");
    assert!(error.contains(UNKNOWN_CA), "{error}");
}

#[tokio::test]
async fn rejects_revoked_certificates_and_reloads_the_list() {
    let pki = TestPki::new();
    let first = pki.issue("first", HERE);
    let second = pki.issue("second", HERE);
    let crl = pki.directory.path().join("crl.der");
    pki.ca.revoke(&[&first], &crl).expect("written");
    let server = pki.serve(&TlsOptions {
        crl_file: Some(crl.clone()),
        ..pki.mutual()
    });
    let expect_revoked = async |revoked: &Identity, valid: &Identity| {
        // The harness's serial numbers have two bytes.
        let error = format!(
            "transport: certificate serial {:04x} revoked",
            revoked.serial
        );
        assert_eq!(pki.connect(&server, Some(revoked)).await, Err(error));
        assert_eq!(pki.connect(&server, Some(valid)).await, Ok(TLSv1_3));
    };
    expect_revoked(&first, &second).await;
    // PEM is supported as well, without a restart.
    pki.ca.revoke(&[&second], &crl).expect("written");
    fs::write(&crl, pem("X509 CRL", &fs::read(&crl).expect("read"))).expect("written");
    expect_revoked(&second, &first).await;
}

#[tokio::test]
async fn accepts_only_allowed_names() {
    let pki = TestPki::new();
    let allowed = pki.issue("wanted", HERE);
    let other = pki.issue("other", &["other.example", "127.0.0.1"]);
    let by_name = TlsOptions {
        allowed_cns: vec!["a".to_owned(), "wanted".to_owned()],
        ..pki.mutual()
    };
    let by_host = TlsOptions {
        allowed_hostnames: vec!["b".to_owned(), "localhost".to_owned()],
        ..pki.mutual()
    };
    for options in [&by_name, &by_host] {
        let server = pki.serve(options);
        assert_eq!(pki.connect(&server, Some(&allowed)).await, Ok(TLSv1_3));
        let error = "client certificate authentication failed".to_owned();
        assert_eq!(pki.connect(&server, Some(&other)).await, Err(error));
    }
    let conflicting = TlsOptions {
        allowed_hostnames: by_host.allowed_hostnames,
        ..by_name
    };
    assert_eq!(
        pki.open_error(&conflicting),
        "AllowedCNs and AllowedHostnames are mutually exclusive (cns=[\"a\", \"wanted\"], \
         hostnames=[\"b\", \"localhost\"])"
    );
}

#[tokio::test]
async fn verifies_the_address_unless_that_is_disabled() {
    let pki = TestPki::new();
    let elsewhere = pki.issue("elsewhere", &["10.9.8.7"]);
    let server = pki.serve(&pki.mutual());
    let error = "x509: certificate is valid for 10.9.8.7, not 127.0.0.1".to_owned();
    assert_eq!(pki.connect(&server, Some(&elsewhere)).await, Err(error));
    let config = client(&pki.ca, Some(&elsewhere));
    assert_eq!(handshake(&server, config, "10.9.8.7").await, Ok(TLSv1_3));
    let lenient = pki.serve(&TlsOptions {
        skip_client_san_verification: true,
        ..pki.mutual()
    });
    assert_eq!(pki.connect(&lenient, Some(&elsewhere)).await, Ok(TLSv1_3));
}

/// Adds a CA with the name `issuer` to the trusted ones, and returns its key.
fn trust_issuer(pki: &TestPki) -> CertificateKey {
    let issuer = CertificateKey::generate(KeyType::P256).expect("a key");
    let ca = CertificateContent::ca("issuer");
    let ca = ca.sign(&issuer, "issuer", &issuer).expect("signed");
    let bundle = pki.ca.pem().to_owned() + &pem("CERTIFICATE", &ca);
    fs::write(pki.ca.file(), bundle).expect("written");
    issuer
}

#[tokio::test]
async fn accepts_client_certificates_of_version_1() {
    let pki = TestPki::new();
    let issuer = trust_issuer(&pki);
    let server = pki.serve(&pki.mutual());
    let content = CertificateContent {
        version: 1,
        ..CertificateContent::new("old")
    };
    let identity = write_identity(pki.directory.path(), &content, Some(&issuer));
    for max_version in [Version::Tls12, Version::Tls13] {
        let options = TlsOptions {
            client_cert_file: Some(identity.certificate_file.clone()),
            client_key_file: Some(identity.key_file.clone()),
            max_version: Some(max_version),
            ..pki.mutual()
        };
        assert_eq!(join(&server, &dialer(&options), "localhost").await, Ok(()));
    }
}

#[tokio::test]
async fn both_sides_report_rejections_as_go() {
    let pki = TestPki::new();
    let issuer = trust_issuer(&pki);
    let regenerated = CertificateKey::generate(KeyType::P256).expect("a key");
    let server = pki.serve(&pki.mutual());
    let for_servers = extension::purposes(&[extension::SERVER_AUTH]);
    let expired = CertificateContent {
        days: (-9, -2),
        ..CertificateContent::new("expired")
    };
    for (content, issuer, alert, reason) in [
        (
            CertificateContent::new("a"),
            &regenerated,
            "unknown certificate authority",
            "x509: certificate signed by unknown authority (possibly because of \"x509: invalid signature\" while trying to \
             verify candidate authority certificate \"CN=issuer\")",
        ),
        (
            CertificateContent::new("b").with(for_servers),
            &issuer,
            "bad certificate",
            "x509: certificate specifies an incompatible key usage",
        ),
        (
            expired,
            &issuer,
            "expired certificate",
            "x509: certificate has expired or is not yet valid",
        ),
    ] {
        let identity = write_identity(pki.directory.path(), &content, Some(issuer));
        let error = pki.connect(&server, Some(&identity)).await;
        let error = error.expect_err("an error");
        let expected = format!("tls: failed to verify certificate: {reason}");
        assert!(error.starts_with(&expected), "{error}");
        let options = TlsOptions {
            client_cert_file: Some(identity.certificate_file),
            client_key_file: Some(identity.key_file),
            ..pki.mutual()
        };
        let error = join(&server, &dialer(&options), "localhost").await;
        assert_eq!(error, Err(format!("remote error: tls: {alert}")));
    }
}
