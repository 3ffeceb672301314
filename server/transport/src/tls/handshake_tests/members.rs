//! Connections between members.

use std::fs;

use metastore_harness::certificate::{CertificateContent, extension};
use metastore_harness::{CertificateAuthority, Identity};

use super::{HERE, TestPki, dialer, join, presenting, write_identity};
use crate::tls::{PeerClientTls, ServerTls, TlsOptions};

#[tokio::test]
async fn members_authenticate_with_the_same_files() {
    let pki = TestPki::new();
    let server = pki.serve(&pki.mutual());
    let member = dialer(&pki.mutual());
    assert_eq!(join(&server, &member, "localhost").await, Ok(()));
    assert_eq!(join(&server, &member, "127.0.0.1").await, Ok(()));
    let error = join(&server, &member, "elsewhere.example")
        .await
        .expect_err("an error");
    assert_eq!(
        error,
        "tls: failed to verify certificate: x509: certificate is valid for localhost, not elsewhere.example"
    );
    // The rule applies to outgoing connections as well.
    let strict = TlsOptions {
        allowed_cns: vec!["another".to_owned()],
        ..pki.mutual()
    };
    let strict = dialer(&strict);
    assert_eq!(
        join(&server, &strict, "localhost").await,
        Err("client certificate authentication failed".to_owned())
    );
}

#[tokio::test]
async fn a_member_does_not_connect_to_a_revoked_certificate() {
    let pki = TestPki::new();
    let server = pki.serve(&pki.options());
    let list = pki.directory.path().join("revoked.crl");
    pki.ca.revoke(&[], &list).expect("written");
    let member = dialer(&TlsOptions {
        crl_file: Some(list.clone()),
        ..pki.mutual()
    });
    assert_eq!(join(&server, &member, "localhost").await, Ok(()));

    pki.ca.revoke(&[&pki.server], &list).expect("written");
    let error = join(&server, &member, "localhost").await;
    let error = error.expect_err("an error");
    assert!(error.ends_with(" revoked"), "{error}");
}

#[tokio::test]
async fn a_renewal_cannot_add_a_forbidden_common_name() {
    let pki = TestPki::new();
    let server = pki.serve(&TlsOptions {
        allowed_cns: vec![String::new()],
        ..pki.mutual()
    });
    let anonymous = pki.issue("", HERE);
    let options = TlsOptions {
        trusted_ca_file: Some(pki.ca.file()),
        forbids_common_name: true,
        ..presenting(&anonymous)
    };
    let proxy = dialer(&options);
    assert_eq!(join(&server, &proxy, "localhost").await, Ok(()));

    let renewed = pki.issue("root", HERE);
    fs::rename(renewed.certificate_file, &anonymous.certificate_file).expect("renamed");
    fs::rename(renewed.key_file, &anonymous.key_file).expect("renamed");
    // The server accepts only the former certificate.
    assert_eq!(join(&server, &proxy, "localhost").await, Ok(()));
    let error = PeerClientTls::open(&options).err().expect("an error");
    assert!(error.to_string().contains("Common Name (root)"), "{error}");
}

/// A name in a certificate, a host, and whether Go's `VerifyHostname` accepts the pair.
const HOSTS: &[(&str, &str, bool)] = &[
    ("*.etcd", "etcd-0.etcd", true),
    ("*.etcd", "etcd", false),
    ("*.etcd", "a.b.etcd", false),
    ("*.etcd", ".etcd", false),
    ("*.etcd", "-a.etcd", false),
    ("*.etcd", "*.etcd", true),
    ("*.Etcd", "A.eTCD.", true),
    ("*", "etcd", false),
    ("etcd-*.svc", "etcd-0.svc", false),
    ("a.*.svc", "a.b.svc", false),
    ("*.*.svc", "a.b.svc", false),
    ("etcd", "ETCD.", true),
    ("etcd", "etcd..", false),
    ("etcd.", "etcd", false),
    ("etcd.", "etcd.", true),
    ("*.etcd.", "a.etcd.", false),
    (".", ".", false),
    ("my_etcd", "my_etcd", true),
    ("*.etcd-", "a-.etcd-", true),
    ("etcd.1", "etcd.1", true),
    ("etcd.1", "etcd.2", false),
    ("0.0.0.0", "etcd.1", false),
    ("a+b", "A+B", true),
    ("a+b", "a+b.", false),
    ("*.0.0.1", "127.0.0.1", false),
    ("127.0.0.1", "::ffff:127.0.0.1", true),
    ("::ffff:127.0.0.1", "127.0.0.1", true),
    ("::1", "[::1]", true),
    ("::1", "127.0.0.1", false),
    // The common name does not count.
    ("etcd", "member", false),
];

#[tokio::test]
async fn hosts_match_certificates_as_in_go() {
    let pki = TestPki::new();
    let member = dialer(&pki.mutual());
    for &(name, host, is_valid) in HOSTS {
        let server = pki.serve(&presenting(&pki.issue("member", &[name])));
        let result = join(&server, &member, host).await;
        assert_eq!(result.is_ok(), is_valid, "{name} for {host}: {result:?}");
    }
}

#[tokio::test]
async fn members_replace_their_ca_without_a_restart() {
    let pki = TestPki::new();
    let server = pki.serve(&pki.mutual());
    let member = dialer(&pki.mutual());
    // Both sides present the same key pair, which is replaced as in Kubernetes: other files under
    // the same names.
    let present_certificate_of = |ca: &CertificateAuthority| {
        let next = ca.issue("next", HERE).expect("issued");
        fs::rename(next.certificate_file, &pki.server.certificate_file).expect("renamed");
        fs::rename(next.key_file, &pki.server.key_file).expect("renamed");
    };
    let successor = CertificateAuthority::generate(&pki.directory.path().join("new"));
    let successor = successor.expect("a CA");
    let trusted = pki.ca.file();
    assert_eq!(join(&server, &member, "localhost").await, Ok(()));
    successor.write_with(&[&pki.ca], &trusted).expect("written");
    assert_eq!(join(&server, &member, "localhost").await, Ok(()));
    present_certificate_of(&successor);
    assert_eq!(join(&server, &member, "localhost").await, Ok(()));
    successor.write_with(&[], &trusted).expect("written");
    assert_eq!(join(&server, &member, "localhost").await, Ok(()));
    // The connecting member no longer trusts the former CA either.
    present_certificate_of(&pki.ca);
    let error = join(&server, &member, "localhost").await;
    assert!(error.is_err(), "the former CA is still trusted");
}

/// Returns the options of a member whose certificate is the only trusted one.
fn trusting_itself(identity: &Identity) -> TlsOptions {
    TlsOptions {
        trusted_ca_file: Some(identity.certificate_file.clone()),
        ..presenting(identity)
    }
}

#[tokio::test]
async fn members_can_share_a_self_signed_certificate() {
    let directory = tempfile::tempdir().expect("a directory");
    let content = CertificateContent::ca("issuer").with(extension::hosts(HERE));
    let options = trusting_itself(&write_identity(directory.path(), &content, None));
    let server =
        ServerTls::open("test", &options, &[], directory.path()).expect("TLS of the server");
    let member = dialer(&options);
    for host in ["127.0.0.1", "localhost"] {
        assert_eq!(join(&server, &member, host).await, Ok(()));
    }
    let error = join(&server, &member, "elsewhere.example").await;
    let error = error.expect_err("an error");
    assert!(error.contains("elsewhere.example"), "{error}");
    // Another certificate of the same name is not trusted, and each side reports the reason.
    let other_directory = tempfile::tempdir().expect("a directory");
    let other_options = trusting_itself(&write_identity(other_directory.path(), &content, None));
    let untrusted = dialer(&other_options);
    let error = join(&server, &untrusted, "localhost").await;
    let error = error.expect_err("an error");
    assert!(
        error.starts_with("tls: failed to verify certificate: x509"),
        "{error}"
    );
    let trusting = TlsOptions {
        trusted_ca_file: options.trusted_ca_file,
        ..other_options
    };
    let untrusted = dialer(&trusting);
    let error = join(&server, &untrusted, "localhost").await;
    let error = error.expect_err("an error");
    assert!(error.starts_with("remote error: tls: "), "{error}");
}
