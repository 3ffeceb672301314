//! Translates the names in `--cipher-suites`, which are Go's, to the cipher suites of rustls.
//!
//! All names that etcd accepts are known. Of these, the suites with forward secrecy and
//! authenticated encryption are supported. As in Go, the suites of TLS 1.3 cannot be selected: all
//! are enabled with TLS 1.3.

use rustls::SupportedCipherSuite;
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::{self, cipher_suite as suite};

/// Go's names of the supported suites of TLS 1.2.
const SUPPORTED: [(&str, SupportedCipherSuite); 8] = [
    (
        "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
        suite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
    ),
    (
        "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
        suite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
    ),
    (
        "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
        suite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
    ),
    (
        "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
        suite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
    ),
    (
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
        suite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
    (
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
        suite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
    (
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305",
        suite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
    (
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305",
        suite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
];

/// Go's names of suites that are accepted without effect in TLS 1.2: those of TLS 1.3, and weak
/// ones.
const ACCEPTED_UNUSED: [&str; 19] = [
    "TLS_AES_128_GCM_SHA256",
    "TLS_AES_256_GCM_SHA384",
    "TLS_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
];

/// Returns whether etcd accepts the name.
pub fn is_known(name: &str) -> bool {
    SUPPORTED.iter().any(|(suite_name, _)| *suite_name == name) || ACCEPTED_UNUSED.contains(&name)
}

/// Returns the enabled suites: all those of TLS 1.3, and those of TLS 1.2 that are in `names`. If
/// `names` is empty, all suites are enabled.
pub(super) fn suites(names: &[String]) -> Vec<SupportedCipherSuite> {
    let supported = aws_lc_rs::ALL_CIPHER_SUITES;
    let listed = |candidate: &SupportedCipherSuite| {
        names.is_empty()
            || SUPPORTED
                .iter()
                .any(|(name, suite)| suite == candidate && names.iter().any(|n| n == name))
    };
    supported
        .iter()
        .filter(|suite| suite.tls13().is_some() || listed(suite))
        .copied()
        .collect()
}

/// Returns the cryptography provider for all connections.
pub(super) fn provider() -> CryptoProvider {
    aws_lc_rs::default_provider()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tls12(names: &[&str]) -> usize {
        let names: Vec<String> = names.iter().map(|&n| n.to_owned()).collect();
        suites(&names)
            .iter()
            .filter(|suite| suite.tls13().is_none())
            .count()
    }

    #[test]
    fn names_select_only_suites_of_tls_1_2() {
        assert_eq!(tls12(&[]), 6);
        assert_eq!(
            tls12(&[
                "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
                "TLS_RSA_WITH_AES_128_CBC_SHA"
            ]),
            1
        );
        assert_eq!(tls12(&["TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305"]), 1);
        assert_eq!(tls12(&["TLS_AES_128_GCM_SHA256"]), 0);
        assert_eq!(suites(&["TLS_AES_128_GCM_SHA256".to_owned()]).len(), 3);
    }

    #[test]
    fn all_cipher_names_of_etcd_are_accepted() {
        for name in [
            "TLS_RSA_WITH_AES_256_GCM_SHA384",
            "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305",
            "TLS_AES_128_GCM_SHA256",
        ] {
            assert!(is_known(name));
        }
        assert!(!is_known("foo") && !is_known("TLS_DHE_RSA_WITH_AES_128_CBC_SHA"));
    }
}
